# containerd has its data on another disk.
# round: prepared
# nodes: cp-1
# says: config.toml.quorate-backup
# shellcheck shell=bash

prepare() {
    mkdir -p /etc/containerd /data/containerd
    mount --bind /var/lib/containerd /data/containerd
    printf 'version = 2\nroot = "/data/containerd"\n' >/etc/containerd/config.toml
}

check() {
    containerd config dump | grep "^root = ['\"]/data/containerd['\"]"
}
