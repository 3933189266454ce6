# The configuration of containerd has the credentials of a registry.
# round: prepared
# nodes: worker-1
# shellcheck shell=bash

prepare() {
    mkdir -p /etc/containerd
    cat >/etc/containerd/config.toml <<'C'
version = 2
[plugins."io.containerd.grpc.v1.cri".registry.configs."registry.example:5000".auth]
  username = "puller"
  password = "example"
C
}

check() {
    containerd config dump | grep 'username = "puller"'
}
