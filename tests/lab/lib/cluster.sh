# shellcheck shell=bash
# Functions of clusters: of the baselines, the clients and `lab unjoin`.

cluster_nodes() { names_of_role control-plane; names_of_role worker; }

# script_in_node NODE [ARGUMENT...]: in_node with a script on standard input; the node's shell stops
# at the first error.
script_in_node() { in_node "$1" bash -euo pipefail -s -- "${@:2}"; }

# image_names NODE: prints the names of the archives with the images that a node needs.
image_names() {
    local version=$KUBERNETES names
    names=("kube-proxy-$version" "coredns-$(image_tag "$version" coredns)" "pause-$(image_tag "$version" pause)")
    names+=("flannel-$FLANNEL" "flannel-cni-plugin-$FLANNEL_CNI_TAG")
    if [[ $1 != worker-* ]]; then
        names+=(kube-{apiserver,controller-manager,scheduler}-"$version" "etcd-$(image_tag "$version" etcd)")
    fi
    echo "${names[*]}"
}

# import_images NODE: imports the images that a node needs from the lab's web server.
import_images() {
    local names
    read -ra names <<<"$(image_names "$@")"
    script_in_node "$1" "${names[@]}" <<SCRIPT
for name; do
    curl -fsS "http://$GATEWAY:$HTTP_PORT/images/\$name.tar" | ctr --namespace k8s.io images import -
done
SCRIPT
}

# unpack_kubeconfig FOLDER: writes the credentials in the site's admin kubeconfig to files that only
# root can read.
unpack_kubeconfig() (
    umask 077
    mkdir -p "$1"
    for field in certificate-authority client-certificate client-key; do
        sed -n "s/^ *$field-data: //p" "$QUORATE_LAB/site/kubeconfig" | base64 -d >"$1/$field"
    done
)

# Removes the node's cluster and keeps its preparation. `kubeadm reset` does not remove the files
# and rules of the network plugin and kube-proxy, nor an external etcd.
unjoin_node() {
    script_in_node "$1" "$POD_SUBNET" <<'SCRIPT'
if command -v kubeadm >/dev/null; then
    # All members are removed at the same time: leaving etcd one by one would wait for a lost
    # quorum.
    kubeadm reset --force --skip-phases remove-etcd-member --cri-socket unix:///run/containerd/containerd.sock
    systemctl stop kubelet
fi
if [[ -d /etc/etcd ]]; then
    systemctl disable --now etcd
    rm -rf /etc/etcd
fi
# Also deletes pod logs, because new static pods derive their restart count from them.
rm -rf /etc/cni/net.d/* /var/lib/cni /run/flannel /root/.kube /root/kubeadm.yaml /var/log/pods/* /var/log/containers/*
for folder in /etc/kubernetes /var/lib/etcd; do
    if [[ -d $folder ]]; then find "$folder" -mindepth 1 -delete; fi
done
if [[ -d /etc/kubernetes ]]; then mkdir /etc/kubernetes/manifests; fi
for link in flannel.1 flannel-v6.1 cni0; do
    if ip link show "$link" >/dev/null 2>&1; then ip link delete "$link"; fi
done
# Flannel's host-gw leaves routes to the addresses of former nodes, which this node may get later.
ip route flush root "$1"
for namespace in $(ip netns list | sed -n 's/^\(cni-[^ ]*\).*/\1/p'); do ip netns delete "$namespace"; done
# No other program on these nodes has rules.
if command -v nft >/dev/null; then nft flush ruleset; fi
SCRIPT
}

# unjoin [NODE...]: these nodes, or all of the sample specification's cluster.
unjoin() {
    local nodes=("$@")
    if (($# == 0)); then mapfile -t nodes < <(cluster_nodes); fi
    side_by_side unjoin_node "${nodes[@]}"
}
