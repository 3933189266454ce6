# The company has put its own certificate authority on the first control plane.
# round: prepared
# nodes: cp-1
# shellcheck shell=bash

prepare() {
    mkdir -p /etc/kubernetes/pki
    openssl req -x509 -newkey rsa:2048 -nodes -days 3650 -subj '/CN=company kubernetes ca' -addext 'basicConstraints=critical,CA:TRUE' -keyout /etc/kubernetes/pki/ca.key -out /etc/kubernetes/pki/ca.crt
}

check() {
    openssl x509 -noout -issuer -in /etc/kubernetes/pki/apiserver.crt | grep 'company kubernetes ca'
}
