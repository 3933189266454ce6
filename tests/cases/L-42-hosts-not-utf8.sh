# A comment in /etc/hosts is in Latin-1.
# round: prepared
# nodes: cp-1
# shellcheck shell=bash

prepare() {
    printf '10.77.0.200 drucker # B\xfcro\n' >>/etc/hosts
}

check() {
    LC_ALL=C grep $'B\xfcro' /etc/hosts
}
