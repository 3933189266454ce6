# shellcheck shell=bash
# Helm, packed as in the archive of its release.

# conda-forge has the first version, and the Go module the second.
if command -v micromamba >/dev/null; then HELM=v4.2.0; else HELM=v4.2.1; fi

# helm_conda OUT VERSION
helm_conda() {
    local prefix
    prefix=$(mktemp -d)
    micromamba create --yes --prefix "$prefix/helm" --override-channels --channel conda-forge --no-deps \
        "kubernetes-helm=${2#v}"
    install "$prefix/helm/bin/helm" "$1"
    rm -rf "$prefix"
}

# helm_archive OUT PROGRAM
helm_archive() {
    local work
    work=$(mktemp -d)
    install -D "$2" "$work/linux-amd64/helm"
    tar --create --use-compress-program='gzip -1n' --mtime=@0 --file "$1" -C "$work" linux-amd64
    chmod 644 "$1"
    rm -rf "$work"
}

make_helm() {
    local module=helm.sh/helm/v4
    if command -v micromamba >/dev/null; then
        artefact helm helm_conda "$HELM"
    else
        artefact helm go_program 0 "-s -w -X $module/internal/version.version=$HELM" "$module/cmd/helm" "$module@$HELM"
    fi
    artefact "helm-$HELM-linux-amd64.tar.gz" helm_archive "$(cached helm)"
}

# Prints `spec.helm` for a specification, and builds the archive, which `lab up` then serves.
lab_helm() {
    lock "$QUORATE_CACHE"
    make_helm >&2
    printf '{version: %s, mirror: "http://%s:%s", sha256: {amd64: %s}}\n' "$HELM" "$GATEWAY" "$HTTP_PORT" \
        "$(sha256sum <"$(cached "helm-$HELM-linux-amd64.tar.gz")" | cut -d ' ' -f 1)"
}
