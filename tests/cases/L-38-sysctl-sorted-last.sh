# A later file of the administrator turns forwarding off at boot.
# round: changed
# nodes: worker-1
# says: zz-hardening.conf
# shellcheck shell=bash

prepare() {
    echo 'net.ipv4.ip_forward = 0' >/etc/sysctl.d/zz-hardening.conf
}

check() {
    /lib/systemd/systemd-sysctl --prefix=/net/ipv4/ip_forward
    grep -x 1 /proc/sys/net/ipv4/ip_forward
}
