# The folder of network plugins is read-only.
# round: refused
# nodes: worker-1
# says: remount,rw /opt/cni
# shellcheck shell=bash

prepare() {
    mkdir -p /opt/cni
    mount --bind /opt/cni /opt/cni
    mount -o remount,bind,ro /opt/cni
}

remedy() {
    umount /opt/cni
}
