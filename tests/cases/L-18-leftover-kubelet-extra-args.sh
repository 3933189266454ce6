# A former installation has given the kubelet another address.
# round: prepared
# nodes: worker-1
# says: --node-ip=10.66.0.22
# shellcheck shell=bash

prepare() {
    ip addr add 10.66.0.22/24 dev host0
    echo 'KUBELET_EXTRA_ARGS=--node-ip=10.66.0.22' >/etc/default/kubelet
}

check() {
    kubectl --kubeconfig /etc/kubernetes/kubelet.conf get node worker-1 --output wide | grep 10.77.0.21
}
