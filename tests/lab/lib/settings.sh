# shellcheck shell=bash
# The settings of the lab: versions, addresses and folders.
# shellcheck disable=SC2034  # the other files use these

QUORATE_CACHE=${QUORATE_CACHE:-/var/cache/quorate}
QUORATE_LAB=${QUORATE_LAB:-/var/lib/quorate-lab}

KUBERNETES=${KUBERNETES:-v1.35.4}
# The versions to which tests can upgrade. UPGRADES="v1.36.3 v1.37.2" selects real ones. By default
# the next patch version and the next minor version have the same programs under another version,
# since each further version takes six minutes to build.
NEXT_PATCH=${KUBERNETES%.*}.$((${KUBERNETES##*.} + 1))
MINOR=${KUBERNETES#v1.}
read -ra NEXT <<<"${UPGRADES:-$NEXT_PATCH v1.$((${MINOR%.*} + 1)).${KUBERNETES##*.}}"

# Prints the program of etcd for a version of Kubernetes, and the tags of the images of etcd,
# CoreDNS and pause that its kubeadm uses. The images contain the nearest available programs.
images_of_kubeadm() {
    case $1 in
    v1.30.*) echo 'v3.5.36 3.5.15-0 v1.11.3 3.9' ;;
    v1.31.* | v1.32.*) echo 'v3.5.36 3.5.24-0 v1.11.3 3.10' ;;
    v1.33.*) echo 'v3.5.36 3.5.24-0 v1.12.0 3.10' ;;
    v1.34.*) echo 'v3.6.8 3.6.5-0 v1.12.1 3.10.1' ;;
    v1.35.*) echo 'v3.6.8 3.6.6-0 v1.13.1 3.10.1' ;;
    v1.36.*) echo 'v3.6.8 3.6.8-0 v1.14.2 3.10.2' ;;
    v1.37.*) echo 'v3.7.4 3.7.0-0 v1.14.6 3.10.2' ;;
    *) echo "the lab has no Kubernetes $1" >&2; exit 2 ;;
    esac
}
images=$(images_of_kubeadm "$KUBERNETES")
read -r ETCD _ _ PAUSE_TAG <<<"$images"
COREDNS=v1.13.1
FLANNEL=v0.28.4
FLANNEL_CNI=v0.9.1
FLANNEL_CNI_TAG=v1.8.0-flannel1
# A dependency of flannel's build that is missing in its go.mod.
TENCENT_COMMON=v1.3.103
# The preflight checks of kubeadm need it up to 1.30.
CRICTL=v1.34.0
PACKAGE_REVISION=1.1
CNI_PACKAGE=1.8.0-1.1

DEBIAN=bookworm
# Of the nodes whose names end in -13.
DEBIAN_13=trixie
KUBE_PROGRAMS=(kubeadm kubelet kubectl kube-apiserver kube-controller-manager kube-scheduler kube-proxy)

BRIDGE=qlab0
GATEWAY=10.77.0.1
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
rpm-1 10.77.0.41 spare
lb-13 10.77.0.51 spare
cp-13 10.77.0.52 spare
worker-13 10.77.0.53 spare'
