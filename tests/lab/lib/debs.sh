# shellcheck shell=bash
# The Debian packages of Kubernetes, with the dependencies and scripts of those at pkgs.k8s.io.

# deb_control TREE NAME VERSION SUMMARY [FIELD...]
deb_control() {
    local tree=$1 name=$2 version=$3 summary=$4
    shift 4
    mkdir -p "$tree/DEBIAN"
    # The package's top folder becomes / of the node.
    chmod 755 "$tree"
    {
        printf 'Package: %s\nVersion: %s\nArchitecture: amd64\nSection: net\nPriority: optional\n' "$name" "$version"
        printf 'Maintainer: quorate lab <lab@quorate.invalid>\nDescription: %s\n' "$summary"
        (($# == 0)) || printf '%s\n' "$@"
    } >"$tree/DEBIAN/control"
}

# deb_script TREE NAME: writes a maintainer script from standard input.
deb_script() {
    { printf '#!/bin/sh\nset -e\n'; cat; } >"$1/DEBIAN/$2"
    chmod 755 "$1/DEBIAN/$2"
}

# No compression: most of the data is Go programs, which apt unpacks on six nodes
# simultaneously.
deb_pack() { dpkg-deb --root-owner-group -Znone --build "$1" "$2"; }

# deb_newer DEB VERSION OUT: packs the same package as another version.
deb_newer() {
    local tree
    tree=$(mktemp -d)
    dpkg-deb --raw-extract "$1" "$tree"
    chmod 755 "$tree"
    sed -i "s/^Version: .*/Version: $2/" "$tree/DEBIAN/control"
    deb_pack "$tree" "$3" >/dev/null
    rm -rf "$tree"
}

# deb_tool OUT VERSION PROGRAM-FILE NAME [FIELD...]: packs one program, such as kubeadm (with the
# kubelet's drop-in) or kubectl.
deb_tool() {
    local out=$1 version=$2 program=$3 name=$4 tree
    shift 4
    tree=$(mktemp -d)
    install -D -m 755 "$program" "$tree/usr/bin/$name"
    if [[ $name == kubeadm ]]; then deb_kubelet_drop_in "$tree"; fi
    deb_control "$tree" "${name/crictl/cri-tools}" "$version" "Command-line utility of Kubernetes" "$@"
    deb_pack "$tree" "$out"
    rm -rf "$tree"
}

deb_kubelet_drop_in() {
    mkdir -p "$1/usr/lib/systemd/system/kubelet.service.d"
    cat >"$1/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf" <<'UNIT'
# Note: This dropin only works with kubeadm and kubelet v1.11+
[Service]
Environment="KUBELET_KUBECONFIG_ARGS=--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf"
Environment="KUBELET_CONFIG_ARGS=--config=/var/lib/kubelet/config.yaml"
# "kubeadm init" and "kubeadm join" write this file
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
# The last resort of an operator
EnvironmentFile=-/etc/default/kubelet
ExecStart=
ExecStart=/usr/bin/kubelet $KUBELET_KUBECONFIG_ARGS $KUBELET_CONFIG_ARGS $KUBELET_KUBEADM_ARGS $KUBELET_EXTRA_ARGS
UNIT
}

# deb_kubelet OUT VERSION PROGRAM-FILE. The first installation enables the service by its preset.
# No script starts or restarts it.
deb_kubelet() {
    local out=$1 version=$2 program=$3 tree
    tree=$(mktemp -d)
    install -D -m 755 "$program" "$tree/usr/bin/kubelet"
    mkdir -p "$tree/usr/lib/systemd/system" "$tree/etc/default" "$tree/etc/kubernetes/manifests" "$tree/var/lib/kubelet"
    cat >"$tree/usr/lib/systemd/system/kubelet.service" <<'UNIT'
[Unit]
Description=kubelet: The Kubernetes Node Agent
Documentation=https://kubernetes.io/docs/
Wants=network-online.target
After=network-online.target

[Service]
ExecStart=/usr/bin/kubelet
Restart=always
StartLimitInterval=0
RestartSec=10

[Install]
WantedBy=multi-user.target
UNIT
    echo 'KUBELET_EXTRA_ARGS=' >"$tree/etc/default/kubelet"
    touch "$tree/etc/kubernetes/manifests/.kubelet-keep" "$tree/var/lib/kubelet/.kubelet-keep"
    deb_control "$tree" kubelet "$version" 'Node agent for Kubernetes clusters' \
        'Depends: iptables (>= 1.4.21), kubernetes-cni (>= 1.2.0), mount, util-linux'
    echo /etc/default/kubelet >"$tree/DEBIAN/conffiles"
    deb_script "$tree" postinst <<'SCRIPT'
if [ "$1" = configure ] && [ -z "$2" ]; then systemctl preset kubelet.service || true; fi
SCRIPT
    deb_script "$tree" prerm <<'SCRIPT'
if [ "$1" = remove ]; then systemctl --no-reload disable --now kubelet.service || true; fi
SCRIPT
    deb_pack "$tree" "$out"
    rm -rf "$tree"
}

# deb_kubernetes_cni OUT VERSION CLOSURE: packs the plugins of Debian's package in the folder of
# Kubernetes. Like the community's package it has no flannel plugin, which is in flannel's image.
deb_kubernetes_cni() {
    local out=$1 version=$2 closure=$3 tree plugins
    tree=$(mktemp -d)
    plugins=$(mktemp -d)
    dpkg-deb -x "$closure"/debs/containernetworking-plugins_*.deb "$plugins"
    mkdir -p "$tree/opt/cni" "$tree/etc/cni/net.d"
    cp -a "$plugins/usr/lib/cni" "$tree/opt/cni/bin"
    rm -f "$tree/opt/cni/bin/flannel"
    touch "$tree/etc/cni/net.d/.kubernetes-cni-keep"
    deb_control "$tree" kubernetes-cni "$version" 'Binaries required to provision kubernetes container networking'
    deb_pack "$tree" "$out"
    rm -rf "$tree" "$plugins"
}

make_debs() {
    local version package needed
    for version in "${VERSIONS[@]}"; do
        package=$(package_version "$version") needed=()
        if needs_crictl "$version"; then
            make_crictl
            artefact "crictl-$CRICTL.deb" deb_tool "$(package_version "$CRICTL")" "$(cached "crictl-$CRICTL")" crictl
            needed=('Depends: cri-tools (>= 1.30.0)')
        fi
        artefact "kubelet-$version.deb" deb_kubelet "$package" "$(cached "kubelet-$version")"
        artefact "kubeadm-$version.deb" deb_tool "$package" "$(cached "kubeadm-$version")" kubeadm "${needed[@]}"
        artefact "kubectl-$version.deb" deb_tool "$package" "$(cached "kubectl-$version")" kubectl
    done
    artefact "kubernetes-cni-$CNI_PACKAGE.deb" deb_kubernetes_cni "$CNI_PACKAGE" "$(cached "debian-$DEBIAN")"
}
