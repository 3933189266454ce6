# The administrator has own lines in the files that the documentation of Kubernetes names.
# round: prepared
# nodes: worker-1
# shellcheck shell=bash

prepare() {
    cat >/etc/sysctl.d/k8s.conf <<'C'
net.ipv4.ip_forward = 1
net.bridge.bridge-nf-call-iptables = 1
vm.max_map_count = 262144
net.core.somaxconn = 32768
C
    printf 'overlay\nbr_netfilter\nnf_conntrack\n' >/etc/modules-load.d/k8s.conf
}

check() {
    grep vm.max_map_count /etc/sysctl.d/k8s.conf
    grep nf_conntrack /etc/modules-load.d/k8s.conf
    grep ip_forward /etc/sysctl.d/zzz-quorate.conf
}
