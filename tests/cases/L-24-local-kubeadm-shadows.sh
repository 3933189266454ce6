# PATH finds an old kubeadm.
# round: prepared
# nodes: cp-1
# shellcheck shell=bash

prepare() {
    printf '#!/bin/sh\necho "I am an old kubeadm: $*" >&2; exit 1\n' >/usr/local/bin/kubeadm
    chmod 755 /usr/local/bin/kubeadm
}

check() {
    test -e /etc/kubernetes/admin.conf
}
