# A setting of the kubelet is changed in cluster.yaml.
# round: changed
# nodes: cp-3 worker-1
# shellcheck shell=bash

check() {
    grep 'maxPods: 200' /var/lib/kubelet/config.yaml
    kubectl --kubeconfig /etc/kubernetes/kubelet.conf get node "$(hostname)" --output 'jsonpath={.status.capacity.pods}' | grep -x 200
}
