# A former installation has given the kubelet a flag that Kubernetes has removed.
# round: prepared
# nodes: worker-2
# says: --pod-infra-container-image
# shellcheck shell=bash

prepare() {
    echo 'KUBELET_EXTRA_ARGS=--pod-infra-container-image=registry.k8s.io/pause:3.9' >/etc/default/kubelet
}

check() {
    systemctl is-active kubelet
    ls /etc/default/kubelet.quorate-backup-*
}
