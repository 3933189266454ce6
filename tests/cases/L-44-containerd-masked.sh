# containerd is masked.
# round: refused
# nodes: worker-2
# says: containerd is masked
# shellcheck shell=bash

prepare() {
    systemctl stop containerd || true
    systemctl mask containerd
}

remedy() {
    systemctl unmask containerd
}
