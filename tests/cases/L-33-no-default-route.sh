# There is no default route.
# round: refused
# nodes: worker-2
# says: add a default route
# shellcheck shell=bash

prepare() {
    ip route del default || true
}

remedy() {
    ip route add default via 10.77.0.1
}
