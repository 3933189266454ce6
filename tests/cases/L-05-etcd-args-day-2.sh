# An argument of etcd is changed in cluster.yaml.
# round: changed
# nodes: cp-1 cp-2 cp-3
# shellcheck shell=bash

check() {
    grep --text -e --quota-backend-bytes=4294967296 "/proc/$(pidof etcd)/cmdline" >/dev/null
}
