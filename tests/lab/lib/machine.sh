# shellcheck shell=bash
# Requirements of the lab for this machine.

# Commands and their Debian packages.
TOOLS='systemd-nspawn systemd-container
mmdebstrap mmdebstrap
ip iproute2
nsenter util-linux
curl curl
busybox busybox
dnsmasq dnsmasq-base
rclone rclone
apt-ftparchive apt-utils
dpkg-deb dpkg
gpg gpg
jq jq
nft nftables
socat socat
ssh openssh-client
gcc gcc'

missing_packages() {
    local tool package
    while read -r tool package; do
        command -v "$tool" >/dev/null || printf '%s\n' "$package"
    done <<<"$TOOLS"
}

install_missing() {
    local missing
    mapfile -t missing < <(missing_packages)
    ((${#missing[@]} > 0)) || return 0
    say "installing the Debian packages ${missing[*]}"
    # A new machine may have no package lists yet.
    apt-get update >"$QUORATE_CACHE/log/tools.log" 2>&1 || true
    DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends "${missing[@]}" >>"$QUORATE_CACHE/log/tools.log" 2>&1 ||
        fail "apt-get install ${missing[*]} failed (see $QUORATE_CACHE/log/tools.log); see that apt has Debian's packages"
}

# Prints a line for each reason why this machine cannot run the lab.
obstacles() {
    [[ $(uname -m) == x86_64 ]] || echo "the lab builds for x86_64, this is $(uname -m)"
    command -v apt-get >/dev/null || echo 'there is no apt-get: the lab needs Debian'
    command -v cargo >/dev/null || echo 'there is no cargo: install Rust 1.95 or newer, from https://rustup.rs'
    command -v cc >/dev/null || echo 'there is no C compiler: apt install build-essential'
    command -v go >/dev/null || echo 'there is no go, which builds etcd and containerd: install Go 1.26 or newer, from https://go.dev/dl'
    if [[ $(id -u) != 0 ]]; then echo 'you are not root, who alone can start its containers'; return; fi
    grep -qw overlay /proc/filesystems || modprobe overlay 2>/dev/null || echo 'the kernel has no overlay file system'
    unshare --mount --net --pid --fork true 2>/dev/null || { echo 'making namespaces is not allowed here (a container?)'; return; }
    obstacle_of_network
}

obstacle_of_network() {
    # Runs in a separate network namespace, so no changes remain.
    command -v ip >/dev/null || return 0
    unshare --net sh -c 'ip link add name qlab-b type bridge && ip link add name qlab-v type veth &&
            ip link add name qlab-x type vxlan id 1 dstport 4789' \
        >/dev/null 2>&1 || echo 'the kernel makes no bridge, veth or vxlan interface'
}

why_not() {
    local why
    why=$(obstacles | sed 's/^/  /')
    [[ -z $why ]] || fail "this machine cannot run the lab:"$'\n'"$why"
}

# Six nodes, each with systemd, containerd and kubelet, share the inotify instances of this kernel.
# The default of 128 is too low.
raise_limits() {
    local setting=/proc/sys/fs/inotify/max_user_instances
    if (($(cat "$setting") < 1024)); then
        say "raising fs.inotify.max_user_instances of this machine from $(cat "$setting") to 1024"
        echo 1024 >"$setting"
    fi
}
