# A former installation has given the kubelet a flag that Kubernetes has removed.
# round: prepared
# nodes: worker-2
# says: --keep-terminated-pod-volumes
# shellcheck shell=bash

prepare() {
    echo 'KUBELET_EXTRA_ARGS=--keep-terminated-pod-volumes=true' >/etc/default/kubelet
}

check() {
    systemctl is-active kubelet
    ls /etc/default/kubelet.quorate-backup-*
}
