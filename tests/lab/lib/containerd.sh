# shellcheck shell=bash
# containerd 2 from its Go module, packed as Ubuntu packs it: with a unit that starts, and without a
# configuration.

# containerd_programs OUT VERSION
containerd_programs() {
    local module=github.com/containerd/containerd/v2 program
    mkdir "$1"
    for program in containerd ctr containerd-shim-runc-v2; do
        GOFLAGS=-tags=no_btrfs,no_devmapper,no_zfs go_program "$1/$program" 0 \
            "-s -w -X $module/version.Version=${2#v}" "$module/cmd/$program" "$module@$2"
    done
    sed s,/usr/local/bin,/usr/bin, "$(go_file_of Dir "$module" "$2")/containerd.service" >"$1/containerd.service"
}

# runtime_deb OUT VERSION PROGRAMS
runtime_deb() {
    local tree
    tree=$(mktemp -d)
    install -D -t "$tree/usr/bin" "$3"/{containerd,ctr,containerd-shim-runc-v2}
    install -D -m 644 -t "$tree/lib/systemd/system" "$3/containerd.service"
    deb_control "$tree" containerd "${2#v}-0lab1~12.2" 'daemon to control runC' 'Depends: runc'
    deb_script "$tree" postinst <<'SCRIPT'
deb-systemd-helper enable containerd.service
systemctl daemon-reload
deb-systemd-invoke restart containerd.service
SCRIPT
    deb_pack "$tree" "$1"
    rm -rf "$tree"
}

# Each version has a repository of its own, so that the sources of a node select its version.
make_containerd() {
    artefact "containerd-$1" containerd_programs "$1"
    artefact "containerd-$1.deb" runtime_deb "$1" "$(cached "containerd-$1")"
    artefact "apt-containerd-$1" apt_repository "$(cached distribution-key)" "$(cached "containerd-$1.deb")"
}

# Prints the version of containerd 2 that a node with apt installs; nothing for that of its Debian.
node_containerd() {
    [[ -n $CONTAINERD_2 ]] || return 0
    case $1 in
    cp-1 | cp-4) echo "$UBUNTU_CONTAINERD" ;;
    cp-3 | worker-2) echo "$NEWEST_CONTAINERD" ;;
    esac
}
