# Docker's package is installed, whose configuration disables the CRI. This stand-in has the
# programs of the lab's containerd.
# round: cut-off
# nodes: worker-1
# shellcheck shell=bash

prepare() {
    tree=$(mktemp -d)
    for file in $(curl -fsS http://10.77.0.1:8080/apt/bookworm/Packages | awk '/^Filename: .*(containerd|runc)_/ { print $2 }'); do
        curl -fsS "http://10.77.0.1:8080/apt/bookworm/$file" -o /tmp/part.deb
        dpkg-deb --extract /tmp/part.deb "$tree"
    done
    echo 'disabled_plugins = ["cri"]' >"$tree/etc/containerd/config.toml"
    mkdir "$tree/DEBIAN"
    echo /etc/containerd/config.toml >"$tree/DEBIAN/conffiles"
    cat >"$tree/DEBIAN/control" <<'C'
Package: containerd.io
Version: 2.1.4-1~debian.12~bookworm
Architecture: amd64
Provides: containerd, runc
Conflicts: containerd, runc
Replaces: containerd, runc
Maintainer: quorate lab <lab@quorate.invalid>
Description: stands for Docker's package
C
    dpkg-deb --build -Znone --root-owner-group "$tree" /tmp/containerd.io.deb
    dpkg --install /tmp/containerd.io.deb
    systemctl enable --now containerd
}

check() {
    dpkg --status containerd.io | grep 'Status: .* installed'
    systemctl is-active kubelet
    pidof kube-proxy
}
