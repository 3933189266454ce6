# systemd gives all services a proxy, which does not reach the cluster.
# round: prepared
# nodes: cp-1
# shellcheck shell=bash

prepare() {
    mkdir -p /etc/systemd/system.conf.d
    cat >/etc/systemd/system.conf.d/proxy.conf <<'C'
[Manager]
DefaultEnvironment="http_proxy=http://10.77.0.1:9" "https_proxy=http://10.77.0.1:9" "HTTP_PROXY=http://10.77.0.1:9" "HTTPS_PROXY=http://10.77.0.1:9"
C
    systemctl daemon-reexec
}

check() {
    test -z "$(grep -il http_proxy /etc/kubernetes/manifests/*.yaml)"
}
