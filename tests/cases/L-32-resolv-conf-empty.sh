# There is no name server.
# round: refused
# nodes: worker-1
# says: has no name server
# shellcheck shell=bash

prepare() {
    rm -f /etc/resolv.conf; : >/etc/resolv.conf
}

remedy() {
    echo 'nameserver 10.77.0.1' >/etc/resolv.conf
}
