# An argument of the API server is changed in cluster.yaml.
# round: changed
# nodes: cp-1 cp-2 cp-3
# shellcheck shell=bash

check() {
    grep --text -e --profiling=false "/proc/$(pidof kube-apiserver)/cmdline" >/dev/null
    kubectl --kubeconfig /etc/kubernetes/admin.conf -n kube-system get configmap kubeadm-config -o yaml | grep profiling
}
