# The network plugin of a former cluster has left its configuration.
# round: prepared
# nodes: worker-1
# says: 10-calico.conflist
# shellcheck shell=bash

prepare() {
    mkdir -p /etc/cni/net.d
    cat >/etc/cni/net.d/10-calico.conflist <<'C'
{"name":"k8s-pod-network","cniVersion":"0.3.1","plugins":[{"type":"calico","log_level":"info","datastore_type":"kubernetes","nodename":"old","ipam":{"type":"calico-ipam"},"kubernetes":{"kubeconfig":"/etc/cni/net.d/calico-kubeconfig"}}]}
C
}

check() {
    test ! -e /etc/cni/net.d/10-calico.conflist
    ls /etc/cni/net.d/10-calico.conflist.quorate-backup-*
}
