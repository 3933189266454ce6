# shellcheck shell=bash
# The settings of the lab: versions, addresses and folders.
# shellcheck disable=SC2034  # the other files use these

QUORATE_CACHE=${QUORATE_CACHE:-/var/cache/quorate}
QUORATE_LAB=${QUORATE_LAB:-/var/lib/quorate-lab}
# Saved clusters are beside the nodes, because they share files by hard links.
SAVED=$QUORATE_LAB-saved

# `make demo` sets these. With the first, the lab leaves out what only stories need. With the second,
# the nodes get the published packages and images, instead of those that the lab builds.
FOR_DEMO=${FOR_DEMO:-}
PUBLISHED=${PUBLISHED:-}
# If it is set, the sample has one control plane and one worker.
SMALL=${SMALL:-}

if [[ -n $PUBLISHED ]]; then KUBERNETES=${KUBERNETES:-v1.36.8}; fi
KUBERNETES=${KUBERNETES:-v1.33.4}
# The versions to which tests can upgrade: the next minor version, and a patch version of that.
if [[ $KUBERNETES == v1.33.4 ]]; then UPGRADES=${UPGRADES-v1.34.0 v1.34.3}; fi
read -ra VERSIONS <<<"$KUBERNETES ${UPGRADES:-}"
# conda-forge has the programs of these versions. Each other one takes six minutes to compile.
CONDA_VERSIONS='v1.30.3 v1.31.4 v1.32.3 v1.33.4 v1.34.0 v1.34.3'

# An external etcd.
ETCD=v3.6.5
# That of Ubuntu 22.04 and 24.04, whose `ctr images mount` fails.
UBUNTU_CONTAINERD=v2.2.1
NEWEST_CONTAINERD=v2.4.3
# If it is empty, as in the demo, neither is compiled, and all nodes have Debian's containerd.
CONTAINERD_2=${CONTAINERD_2-1}
COREDNS=v1.13.1
FLANNEL=v0.28.4
FLANNEL_CNI=v0.9.1
FLANNEL_CNI_TAG=v1.8.0-flannel1
KUBE_ROUTER=v2.12.1
# A dependency of flannel's build that is missing in its go.mod.
TENCENT_COMMON=v1.3.103
# The preflight checks of kubeadm need it up to 1.30.
CRICTL=v1.34.0
CNI_PACKAGE=1.8.0-1.1

DEBIAN=bookworm
DEBIAN_LIBC=2.36
# Of the nodes whose names end in -13.
DEBIAN_13=trixie
# Has the dnf of the nodes that `lab up --dnf-5` names.
DNF_5=forky
KUBE_PROGRAMS=(kubeadm kubelet kubectl kube-apiserver kube-controller-manager kube-scheduler kube-proxy)

# The bridge of the switch, and this machine's interface to it.
BRIDGE=switch0
BRIDGE_MAC=02:77:00:00:00:02
UPLINK=qlab0
GATEWAY=10.77.0.1
SWITCH=10.77.0.2
# The same two in a second subnet, which exists only after `lab move` has put a node there.
SECOND_GATEWAY=10.79.0.1
SECOND_SWITCH=10.79.0.2
HTTP_PORT=8080
ENDPOINT=10.77.0.10:6443
POD_SUBNET=10.244.0.0/16

# One node per line: name, address, role. A spare node is only used by some tests.
NODE_TABLE='lb-1 10.77.0.10 load-balancer
lb-2 10.77.0.9 spare
cp-1 10.77.0.11 control-plane
cp-2 10.77.0.12 control-plane
cp-3 10.77.0.13 control-plane
cp-4 10.77.0.14 spare
cp-5.lab 10.77.0.15 spare
worker-1 10.77.0.21 worker
worker-2 10.77.0.22 worker
etcd-1 10.77.0.31 spare
etcd-2 10.77.0.32 spare
etcd-3 10.77.0.33 spare
etcd-4 10.77.0.34 spare
etcd-5 10.77.0.35 spare
etcd-6 10.77.0.36 spare
etcd-7 10.77.0.37 spare
rpm-1 10.77.0.41 spare
lb-13 10.77.0.51 spare
cp-13 10.77.0.52 spare
worker-13 10.77.0.53 spare
admin 10.77.0.61 spare
jump 10.77.0.62 spare'
if [[ -n $SMALL ]]; then NODE_TABLE=$(sed -E 's/^((cp-[23]|worker-2) [^ ]+) .*/\1 spare/' <<<"$NODE_TABLE"); fi
