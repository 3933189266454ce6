# shellcheck shell=bash
# Builds Cilium from its Go module: its chart, and images with the names that the chart uses. They
# lack Envoy, so policies of layer 7 do not work.

CILIUM=v1.20.5
CILIUM_MODULE=github.com/cilium/cilium
# The agent compiles its BPF programs on each node.
CILIUM_TOOLS=bash,grep,sed,mawk,findutils,mount,util-linux,ipset,bpftool,clang-19

# ciliumgo_programs OUT VERSION
ciliumgo_programs() {
    local source flags="-s -w -X '$CILIUM_MODULE/pkg/version.ciliumVersion=${2#v} 00000000 1970-01-01T00:00:00Z'"
    source=$(go_file_of Dir "$CILIUM_MODULE" "$2")
    mkdir "$1"
    # Optimising would take longer than the story runs. The tag selects the generic operator.
    CGO_ENABLED=0 nice -n 5 go build -C "$source" -trimpath -gcflags='all=-N -l' -ldflags "$flags" \
        -tags osusergo,ipam_provider_operator -o "$1" \
        ./daemon ./operator ./cilium-dbg ./plugins/cilium-cni ./tools/mount ./tools/sysctlfix
}

# cilium_layer OUT VERSION TOOLS PROGRAMS: adds Cilium to a layer of tools.
cilium_layer() {
    local out=$1 programs=$4 source tree name
    source=$(go_file_of Dir "$CILIUM_MODULE" "$2")
    tree=$(mktemp -d)
    tar --extract --file "$3" -C "$tree"
    for name in daemon:agent cilium-dbg:dbg mount:mount sysctlfix:sysctlfix; do
        install "$programs/${name%:*}" "$tree/usr/bin/cilium-${name#*:}"
    done
    install -D -t "$tree/opt/cni/bin" "$programs/cilium-cni"
    install -t "$tree" "$source/images/cilium/init-container.sh" "$source"/plugins/cilium-cni/*.sh
    mkdir -p "$tree/var/lib/cilium" "$tree/run"
    cp -r --no-preserve=mode "$source/bpf" "$tree/var/lib/cilium/"
    ln -sfn /run "$tree/var/run"
    ln -s clang-19 "$tree/usr/bin/clang"
    ln -s mawk "$tree/usr/bin/awk"
    image_tar "$out" "$tree"
    rm -rf "$tree"
}

# cilium_folder OUT VERSION LAYER PROGRAMS: the files that the lab's web server offers.
cilium_folder() {
    local out=$1 version=$2
    mkdir "$out"
    image_archive "$out/cilium.tar" "quay.io/cilium/cilium:$version" '' "$3"
    image_archive "$out/operator.tar" "quay.io/cilium/operator-generic:$version" '' '' \
        "/usr/bin/cilium-operator-generic=$4/operator"
    tar --create --gzip --file "$out/cilium-${version#v}.tgz" \
        -C "$(go_file_of Dir "$CILIUM_MODULE" "$version")/install/kubernetes" cilium
    # shellcheck disable=SC2164  # recipes run under set -e
    cd "$out"
    sha256sum -- *.tar >SHA256SUMS
    folder_list "http://$GATEWAY:$HTTP_PORT/cilium" >images.yaml
    "$(cached helm)" repo index .
    chmod -R a+rX .
}

make_cilium() {
    local programs
    make_helm
    artefact "cilium-programs-$CILIUM" ciliumgo_programs "$CILIUM"
    programs=$(cached "cilium-programs-$CILIUM")
    artefact "cilium-tools-$DEBIAN" image_tools "$DEBIAN" "$IMAGE_TOOLS,$CILIUM_TOOLS"
    artefact "cilium-layer-$CILIUM" cilium_layer "$CILIUM" "$(cached "cilium-tools-$DEBIAN")" "$programs"
    artefact cilium cilium_folder "$CILIUM" "$(cached "cilium-layer-$CILIUM")" "$programs"
}

lab_cilium() {
    lock "$QUORATE_CACHE"
    make_cilium >&2
    cat "$(cached cilium)/images.yaml"
}
