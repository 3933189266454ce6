# shellcheck shell=bash
# Builds Kubernetes' conformance suite from its Go module, and stand-ins for the images of its pods.

CONFORMANCE_TOOLS=bash,bind9-dnsutils,curl,iproute2,libc-bin,netcat-openbsd,nginx-light

# suite_programs OUT MODULE-DIRECTORY VERSION
suite_programs() {
    local module flags="-s -w -X k8s.io/component-base/version.gitVersion=$3"
    module=$(mktemp -d)
    # The suite needs further modules, which the builds add to the copy.
    cp "$2"/go.{mod,sum} "$module"
    mkdir "$1"
    export CGO_ENABLED=0
    go test -C "$module" -mod=mod -trimpath -vet=off -ldflags "$flags" -c -o "$1/e2e.test" k8s.io/kubernetes/test/e2e
    go build -C "$module" -mod=mod -trimpath -ldflags "$flags" -o "$1" \
        github.com/onsi/ginkgo/v2/ginkgo k8s.io/sample-apiserver k8s.io/kubernetes/test/images/{agnhost,nonewprivs}
}

# standin_base TREE TOOLS: completes Debian's tools with BusyBox, as Alpine has them.
standin_base() {
    local tree=$1 applet
    tar --extract --file "$2" -C "$tree"
    install "$(command -v busybox)" "$tree/bin/busybox"
    ln -sf nc.openbsd "$tree/bin/nc"
    for applet in $(busybox --list); do
        [[ -e $tree/bin/$applet || -L $tree/bin/$applet || -e $tree/usr/bin/$applet ]] || ln -s busybox "$tree/bin/$applet"
    done
    ln -sf busybox "$tree/bin/sh"
    # Unlike upstream's, Debian's BusyBox drops variables such as data-1. Their specs search PATH.
    mkdir -p "$tree"/{usr/local/bin,uploads,var/lib/nginx,var/log/nginx,usr/local/apache2/htdocs,tmp,run}
    ln -s /bin/bash "$tree/usr/local/bin/sh"
    chmod 1777 "$tree/tmp"
    printf '%s\n' root:x:0:0:root:/root:/bin/sh user-defined-in-image:x:1000:1000::/:/bin/sh \
        nobody:x:65534:65534::/:/bin/false >"$tree/etc/passwd"
    printf '%s\n' root:x:0: user-defined-in-image:x:1000: group-defined-in-image:x:50000:user-defined-in-image \
        nogroup:x:65534: >"$tree/etc/group"
    # nginx also stands in for httpd, whose page the specs of StatefulSets move away.
    echo 'It works!' >"$tree/usr/local/apache2/htdocs/index.html"
    echo 'daemon off; events {} http { access_log /dev/stdout; server { listen 80; root /usr/local/apache2/htdocs; } }' \
        >"$tree/etc/nginx/nginx.conf"
}

# Prints the configuration of the stand-in for an image, or nothing if no conformance spec starts it.
standin_config() {
    case $1 in
    */e2e-test-images/agnhost:*) echo '{"Entrypoint": ["/agnhost"], "Cmd": ["pause"]}' ;;
    */nautilus:* | */kitten:*) echo '{"Entrypoint": ["/agnhost"], "Cmd": ["test-webserver"]}' ;;
    */busybox:* | */jessie-dnsutils:*) echo '{"Cmd": ["sh"]}' ;;
    */nonroot:*) echo '{"Cmd": ["sh"], "User": "1234"}' ;;
    */nonewprivs:*) echo '{"Cmd": ["nnp"]}' ;;
    */nginx:* | */httpd:*) echo '{"Cmd": ["nginx"]}' ;;
    */sample-apiserver:*) echo '{"Entrypoint": ["/sample-apiserver"]}' ;;
    esac
}

# standin_images OUT VERSION TOOLS PROGRAMS: builds one archive, whose images share their only layer.
standin_images() {
    local programs=$4 work tree source digest names name config number=0
    source=$(go_file_of Dir k8s.io/kubernetes "$2")/test/images
    work=$(mktemp -d)
    tree=$work/tree
    mkdir "$tree" "$work/archive"
    standin_base "$tree" "$3"
    install -t "$tree" "$programs"/{agnhost,sample-apiserver}
    ln -s agnhost "$tree/agnhost-2"
    install -m 644 -t "$tree" "$source"/agnhost/porter/localhost.* "$source"/nautilus/html/*
    install -m 6755 "$programs/nonewprivs" "$tree/usr/local/bin/nnp"
    image_tar "$work/archive/layer.tar" "$tree"
    digest=$(sha256sum <"$work/archive/layer.tar" | cut -d ' ' -f 1)
    names=$("$programs/e2e.test" --list-images)
    for name in $names; do
        config=$(standin_config "$name")
        [[ -n $config ]] || continue
        number=$((number + 1))
        # The label gives each image an ID of its own, by which the kubelet reports its name.
        jq --arg name "$name" --arg digest "sha256:$digest" '{
            architecture: "amd64", os: "linux", rootfs: {type: "layers", diff_ids: [$digest]},
            config: (. + {Labels: {name: $name}, Env: ["PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"]})
        }' <<<"$config" >"$work/archive/$number.json"
        printf '{"Config": "%s.json", "RepoTags": ["%s"], "Layers": ["layer.tar"]}\n' "$number" "$name"
    done | jq --slurp . >"$work/archive/manifest.json"
    image_tar "$1" "$work/archive"
    rm -rf "$work"
}

# make_conformance VERSION
make_conformance() {
    artefact "kubernetes-module-$1" go_kubernetes_module "$1"
    artefact "conformance-programs-$1" suite_programs "$(cached "kubernetes-module-$1")" "$1"
    artefact "conformance-tools-$DEBIAN" image_tools "$DEBIAN" "$CONFORMANCE_TOOLS"
    artefact "conformance-images-$1" standin_images "$1" "$(cached "conformance-tools-$DEBIAN")" \
        "$(cached "conformance-programs-$1")"
}
