# An unrelated source of apt is broken, and there are no package lists.
# round: prepared
# nodes: worker-2
# shellcheck shell=bash

prepare() {
    rm -rf /var/lib/apt/lists/*
    mkdir -p /srv/unsigned; : >/srv/unsigned/Packages
    echo 'deb file:/srv/unsigned ./' >/etc/apt/sources.list.d/third-party.list
}

check() {
    test -e /etc/apt/sources.list.d/third-party.list
    dpkg --status kubelet | grep 'Status: .* installed'
}
