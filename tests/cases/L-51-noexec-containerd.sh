# The folder of containerd gets noexec while the agent runs.
# round: refused
# nodes: worker-1
# says: remount,exec /var/lib/containerd
# shellcheck shell=bash

prepare() {
    mkdir -p /var/lib/containerd
    mount --bind /var/lib/containerd /var/lib/containerd
    mount -o remount,bind,noexec /var/lib/containerd
}

remedy() {
    umount /var/lib/containerd
}
