# The host name is not the name of the node.
# round: prepared
# nodes: worker-2
# shellcheck shell=bash

prepare() {
    hostnamectl set-hostname "$(hostname).corp.example.org" || hostname "$(hostname).corp.example.org"
}

check() {
    kubectl --kubeconfig /etc/kubernetes/kubelet.conf get node worker-2
}
