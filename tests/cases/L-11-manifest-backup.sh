# A copy of a manifest is in the folder of the static pods.
# round: overridden
# nodes: cp-2
# says: kube-apiserver.yaml.bak
# shellcheck shell=bash

prepare() {
    cp /etc/kubernetes/manifests/kube-apiserver.yaml /etc/kubernetes/manifests/kube-apiserver.yaml.bak
}

remedy() {
    systemctl stop kubelet
    mv /etc/kubernetes/manifests/kube-apiserver.yaml.bak /root
    systemctl start kubelet
}
