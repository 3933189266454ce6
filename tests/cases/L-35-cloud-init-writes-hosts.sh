# cloud-init writes /etc/hosts at every boot.
# round: prepared
# nodes: worker-2
# says: zz-quorate.cfg
# shellcheck shell=bash

prepare() {
    mkdir -p /etc/cloud/cloud.cfg.d
    echo 'manage_etc_hosts: true' >/etc/cloud/cloud.cfg.d/99-site.cfg
}

check() {
    grep 'manage_etc_hosts: *\(false\|localhost\)' /etc/cloud/cloud.cfg.d/zz-quorate.cfg
}
