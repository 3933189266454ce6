# The umask is that of the CIS benchmark.
# round: prepared
# nodes: cp-1
# shellcheck shell=bash

prepare() {
    sed -i 's/^UMASK.*/UMASK 077/' /etc/login.defs
    echo 'umask 077' >/etc/profile.d/umask.sh
}

check() {
    for path in /etc/hosts /opt/cni/bin /etc/apt/sources.list.d/kubernetes.sources; do
        stat --format %A "$path" | grep 'r..$'
    done
}
