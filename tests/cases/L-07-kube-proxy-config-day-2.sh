# A setting of kube-proxy is changed in cluster.yaml.
# round: changed
# nodes: cp-1 worker-1
# shellcheck shell=bash

check() {
    ss -ltn | grep '0.0.0.0:10249\|\*:10249'
}
