# The only name server is on the loopback interface.
# round: refused
# nodes: cp-1
# says: has the name server 127.0.0.1
# shellcheck shell=bash

prepare() {
    rm -f /etc/resolv.conf; echo 'nameserver 127.0.0.1' >/etc/resolv.conf
}

remedy() {
    echo 'nameserver 10.77.0.1' >/etc/resolv.conf
}
