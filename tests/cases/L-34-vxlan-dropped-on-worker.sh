# A firewall drops the packets between pods.
# round: cut-off
# nodes: worker-2
# says: pod network of worker-2
# shellcheck shell=bash

prepare() {
    ip rule add ipproto 17 dport 8472 blackhole
}

remedy() {
    ip rule delete ipproto 17 dport 8472 blackhole
}
