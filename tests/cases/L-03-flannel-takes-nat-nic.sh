# The default route leads to a NAT network, in which all machines have the same address.
# round: prepared
# nodes: cp-1 worker-1 worker-2
# shellcheck shell=bash

prepare() {
    ip link add nat0 type veth peer name nat0p
    ip link set nat0 up; ip link set nat0p up
    ip addr add 10.0.2.15/24 dev nat0
    ip route replace default via 10.0.2.2 dev nat0
}

check() {
    ip -details link show flannel.1 | grep 'local 10.77.0'
}
