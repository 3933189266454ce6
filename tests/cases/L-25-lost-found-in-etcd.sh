# etcd has a disk of its own.
# round: prepared
# nodes: cp-1
# shellcheck shell=bash

prepare() {
    mkdir -p /var/lib/etcd/lost+found
}

check() {
    test -d /var/lib/etcd/lost+found
    test -d /var/lib/etcd/member
}
