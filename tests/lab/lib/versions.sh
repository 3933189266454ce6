# shellcheck shell=bash
# What belongs to a version of Kubernetes: its images, its packages and their repository.

# image_tag VERSION NAME: prints the tag of an image that kubeadm uses, such as that of etcd.
image_tag() {
    "$(cached "kubeadm-$1")" config images list --kubernetes-version "$1" | sed -n "s|.*/$2:||p"
}

# Prints the version of the programs in the image of etcd: that of its tag, or a near one that other
# images need anyway.
etcd_of() {
    local tag
    tag=$(image_tag "$1" etcd)
    case $tag in
    3.5.1[256]-*) echo v3.5.21 ;;
    3.5.24-*) echo v3.5.36 ;;
    3.6.[46]-*) echo v3.6.5 ;;
    3.7.0-*) echo v3.7.3 ;;
    *) echo "v${tag%-*}" ;;
    esac
}

# Prints the version of the packages. pkgs.k8s.io has some releases only as -2.1; here these are the
# odd patch versions.
package_version() { echo "${1#v}-$((${1##*.} % 2 + 1)).1"; }

# Prints the folder of a minor version's repositories, as at pkgs.k8s.io.
repository_path() { echo "core:/stable:/$1"; }

# Prints the minor versions of the lab, such as v1.33.
minors() { printf '%s\n' "${VERSIONS[@]%.*}" | uniq; }

# Prints the lab's versions of a minor version.
versions_of() { printf '%s\n' "${VERSIONS[@]}" | grep -F "$1."; }

# Whether the package of kubeadm depends on cri-tools.
needs_crictl() { [[ $1 == v1.3[01]* ]]; }
