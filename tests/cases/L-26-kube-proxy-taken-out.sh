# kube-proxy was deleted for a network plugin that replaces it, and cluster.yaml has
# `kubeProxy: false`.
# round: without-kube-proxy
# nodes: cp-1
# shellcheck shell=bash

prepare() {
    kubectl --kubeconfig /etc/kubernetes/admin.conf -n kube-system delete ds kube-proxy
    kubectl --kubeconfig /etc/kubernetes/admin.conf -n kube-system delete cm kube-proxy
}

check() {
    test -z "$(kubectl --kubeconfig /etc/kubernetes/admin.conf -n kube-system get daemonset kube-proxy --ignore-not-found)"
}
