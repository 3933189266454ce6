# shellcheck shell=bash
# The base root file system of all nodes, and the Debian packages that nodes install later.

# The packages of a small server before it is prepared for Kubernetes.
ROOT_PACKAGES=systemd,systemd-sysv,dbus,iproute2,kmod,procps,ca-certificates,curl,iputils-ping,openssh-server,sudo
# Packages that quorate or the baseline install with apt. The lab's repository contains them with
# their dependencies.
NODE_PACKAGES=(containerd runc conntrack socat ethtool iptables nftables haproxy keepalived nginx restic libnginx-mod-stream jq
    containernetworking-plugins chrony ufw)

# debian_tree MMDEBSTRAP-ARGUMENT...: runs mmdebstrap with Debian's keys, which Ubuntu lacks.
debian_tree() {
    local keys key status=0
    keys=$(mktemp -d)
    # mmdebstrap would use only the machine's own keyring, however old, if that has a further key.
    for key in "$LAB"/debian-keys/*.asc /usr/share/keyrings/debian-archive-keyring.gpg; do
        if [[ -e $key ]]; then install -m 644 -t "$keys" "$key"; fi
    done
    chmod 755 "$keys"
    mmdebstrap --mode=root --keyring="$keys" "$@" || status=$?
    rm -rf "$keys"
    return "$status"
}

# root_debian OUT SUITE BASE-PACKAGES PACKAGE...: creates OUT/root, the root file system, and
# OUT/debs, the packages with their dependencies. Both come from the same state of Debian's archive.
# Without a mirror mmdebstrap uses Debian's own, with updates and security.
root_debian() {
    local out=$1 suite=$2 base=$3
    shift 3
    mkdir -p "$out/debs"
    # shellcheck disable=SC2016  # mmdebstrap's shell expands the last hook
    debian_tree --variant=minbase --include="$base" \
        --customize-hook="APT_CONFIG=\"\$MMDEBSTRAP_APT_CONFIG\" apt-get install --yes --no-install-recommends \
            --download-only -o Dir::Cache::Archives=$out/debs/ $*" \
        --customize-hook='rm -f "$1"/var/cache/apt/archives/*.deb' \
        "$suite" "$out/root"
    rm -rf "$out/debs/lock" "$out/debs/partial"
    root_settle "$out/root"
}

# Removes machine-specific files and configures the root file system for nodes.
root_settle() {
    local root=$1 unit
    # Nodes reach only the lab's repositories.
    : >"$root/etc/apt/sources.list"
    rm -rf "$root"/etc/apt/sources.list.d/* "$root"/var/lib/apt/lists/*
    # CoreDNS forwards to the servers in this file, and crashes repeatedly if there are none.
    echo 'nameserver 10.77.0.1' >"$root/etc/resolv.conf"
    : >"$root/etc/machine-id"
    rm -f "$root"/etc/ssh/ssh_host_*
    # These units have no task in a container, and would make `is-system-running` report "degraded".
    for unit in console-getty.service getty.target systemd-resolved.service systemd-networkd-wait-online.service \
        systemd-timesyncd.service apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer \
        fstrim.timer systemd-journald-audit.socket; do
        ln -sfn /dev/null "$root/etc/systemd/system/$unit"
    done
    mkdir -p "$root/etc/systemd/journald.conf.d"
    printf '[Journal]\nStorage=volatile\nRuntimeMaxUse=32M\n' >"$root/etc/systemd/journald.conf.d/lab.conf"
}

# make_debian SUITE: builds the root file system, and the repository of its distribution.
make_debian() {
    artefact "debian-$1" root_debian "$1" "$ROOT_PACKAGES" "${NODE_PACKAGES[@]}"
    artefact "apt-$1" apt_repository "$(cached distribution-key)" "$(cached "debian-$1")"/debs/*.deb
}
