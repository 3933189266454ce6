# The kubelet has the certificate of a former cluster.
# round: prepared
# nodes: worker-1
# says: kubelet-client-current.pem
# shellcheck shell=bash

prepare() {
    mkdir -p /var/lib/kubelet/pki
    openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj '/O=system:nodes/CN=system:node:old' -keyout /tmp/k -out /tmp/c 2>/dev/null || { echo x >/tmp/k; echo x >/tmp/c; }
    cat /tmp/c /tmp/k >/var/lib/kubelet/pki/kubelet-client-2025-01-01-00-00-00.pem
    ln -sf kubelet-client-2025-01-01-00-00-00.pem /var/lib/kubelet/pki/kubelet-client-current.pem
    rm -f /etc/kubernetes/kubelet.conf /etc/kubernetes/bootstrap-kubelet.conf
}

check() {
    kubectl --kubeconfig /etc/kubernetes/kubelet.conf auth whoami | grep system:node:worker-1
}
