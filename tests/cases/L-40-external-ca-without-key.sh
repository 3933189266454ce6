# The certificate authority on the first control plane has no key.
# round: without-key
# nodes: cp-1
# says: ca.key
# shellcheck shell=bash

prepare() {
    mkdir -p /etc/kubernetes/pki
    openssl req -x509 -newkey rsa:2048 -nodes -days 3650 -subj '/CN=company kubernetes ca' -addext 'basicConstraints=critical,CA:TRUE' -keyout /tmp/ca.key -out /etc/kubernetes/pki/ca.crt
}

remedy() {
    rm /etc/kubernetes/pki/ca.crt
}
