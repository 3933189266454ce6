# containerd imports the runtime of a GPU from another file.
# round: prepared
# nodes: worker-2
# shellcheck shell=bash

prepare() {
    mkdir -p /etc/containerd/conf.d
    cat >/etc/containerd/conf.d/99-nvidia.toml <<'C'
version = 2
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.nvidia]
  runtime_type = "io.containerd.runc.v2"
C
    if [ -e /etc/containerd/config.toml ]; then sed -i '1i imports = ["/etc/containerd/conf.d/*.toml"]' /etc/containerd/config.toml
    else printf 'imports = ["/etc/containerd/conf.d/*.toml"]\nversion = 2\n' >/etc/containerd/config.toml; fi
}

check() {
    containerd config dump | grep runtimes.nvidia
}
