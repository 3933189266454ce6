# The taint of the control planes was removed, and cluster.yaml has `taints: []`.
# round: changed
# nodes: cp-1
# shellcheck shell=bash

prepare() {
    kubectl --kubeconfig /etc/kubernetes/admin.conf taint node "$(hostname)" node-role.kubernetes.io/control-plane- || true
}

check() {
    test -z "$(kubectl --kubeconfig /etc/kubernetes/admin.conf get nodes --output 'jsonpath={.items[*].spec.taints}')"
}
