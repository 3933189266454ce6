# The repository of Kubernetes is already a source of apt, with another path of its key.
# round: prepared
# nodes: worker-1
# shellcheck shell=bash

prepare() {
    mkdir -p /etc/apt/keyrings
    curl -fsS http://10.77.0.1:8080/core:/stable:/v1.33/deb/Release.key -o /etc/apt/keyrings/kubernetes-apt-keyring.asc
    echo 'deb [signed-by=/etc/apt/keyrings/kubernetes-apt-keyring.asc] http://10.77.0.1:8080/core:/stable:/v1.33/deb/ /' >/etc/apt/sources.list.d/kubernetes.list
}

check() {
    apt-get check
    apt-cache policy kubelet | grep 'Installed: 1'
}
