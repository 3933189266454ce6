# shellcheck shell=bash
# Why this machine cannot run the lab. Each check prints its obstacles with their remedies, or nothing.

# refuse_with SUBJECT CHECK: fails if the function CHECK finds obstacles.
refuse_with() {
    local found
    found=$("$2")
    [[ -z $found ]] || fail "this machine cannot run $1:"$'\n'"$found"
}

why_not() { refuse_with 'the lab' obstacles_of_lab; }

obstacles_of_lab() {
    obstacles_of_platform | grep . && return
    obstacles_of_builds obstacle_of_c obstacle_of_go
    obstacle_of_subnet "$GATEWAY"
    obstacles_of_directories
    if ((EUID != 0)); then
        obstacle 'only root can start its containers' 'run this command as root; "make demo" calls sudo by itself'
    elif ! unshare --mount --net --pid --fork true 2>/dev/null; then
        obstacle 'root cannot create namespaces here, as in an unprivileged container' 'use a virtual machine, or start the container with --privileged'
    else
        obstacles_of_kernel
        obstacles_of_file_systems
    fi
}

obstacles_of_platform() {
    local remedy='use a virtual machine with Debian 12 for x86_64'
    if [[ $(uname -sm) != 'Linux x86_64' ]]; then
        obstacle "the lab needs Linux on x86_64, and this is $(uname -sm)" "$remedy"
    elif ! command -v apt-get >/dev/null; then
        obstacle 'there is no apt-get: the lab needs Debian or Ubuntu' "$remedy"
    fi
}

# obstacles_of_builds CHECK...: the compilers are necessary only while the cache lacks a program of the
# nodes.
obstacles_of_builds() {
    local found
    [[ -z $PUBLISHED ]] || return 0
    found=$(for check; do "$check"; done)
    if [[ -n $found ]] && ! is_prepared; then echo "$found"; fi
}

# A wider route is an obstacle only if it belongs to a connected network. With that of a VPN, such as
# 10.0.0.0/8, only the lab's own addresses leave the VPN.
obstacle_of_subnet() {
    local subnet=${1%.*}.0/24 route device remedy='use a virtual machine, which has another network'
    command -v ip >/dev/null || return 0
    route=$({ ip -4 route show table all root "$subnet"; ip -4 route show match "$subnet" proto kernel; } |
        sed -n "/ dev $UPLINK /!p" | sed -n 1p)
    [[ -n $route ]] || return 0
    device=$(sed -n 's/.* dev \([^ ]*\).*/\1/p' <<<"$route")
    # The user may be logged in through the device of the default route.
    if [[ -n $device && -z $(ip -4 route show default dev "$device") ]]; then
        remedy="disconnect that VPN or network; if nothing uses it: sudo ip address flush dev $device"
    fi
    obstacle "the lab's subnet $subnet is in use: $route" "$remedy"
}

obstacle_of_second_subnet() { obstacle_of_subnet "$SECOND_GATEWAY"; }

obstacles_of_directories() {
    local variable directory
    for variable in QUORATE_CACHE QUORATE_LAB; do
        is_of_lab "${!variable}" || obstacle "${!variable} has files that are not the lab's, and the lab deletes files in $variable" \
            "export $variable=DIRECTORY, with a new directory"
    done
    directory=$(other_lab)
    [[ -z $directory ]] || obstacle "another lab is running in $directory" "make demo-down QUORATE_LAB=$directory"
}

obstacles_of_kernel() {
    local release name remedy
    release=$(uname -r)
    remedy=$(remedy_for_modules)
    is_at_least "$release" 5.13 ||
        obstacle "the kernel $release is too old: kube-proxy needs 5.13 for nftables" 'upgrade to Debian 12 or Ubuntu 22.04, or to a later release'
    # The lab installs modprobe and ip if they are missing, and repeats these checks before it boots nodes.
    if command -v modprobe >/dev/null; then
        for name in $(missing_modules); do
            modprobe --dry-run "$name" 2>/dev/null || obstacle "the kernel $release does not have the module $name" "$remedy"
        done
    fi
    for name in $(missing_network_features); do obstacle "the kernel $release lacks $name" "$remedy"; done
    for name in $(missing_controllers); do
        obstacle "the cgroup controller $name is off, and the kubelet needs it" \
            "remove cgroup_disable=$name from /etc/default/grub, then run: sudo update-grub && sudo reboot"
    done
}

remedy_for_modules() {
    local package=linux-image-amd64
    if [[ $(uname -r) == *microsoft* ]]; then echo 'run "wsl --update" in Windows, or use a virtual machine'; return; fi
    if grep -qsi '^ID.*=.*ubuntu' /etc/os-release; then package=linux-modules-extra-$(uname -r); fi
    echo "reboot if the kernel has been upgraded; otherwise: $APT_INSTALL $package && sudo reboot"
}

# Tries each feature in a new network namespace, so that nothing of it remains.
missing_network_features() {
    command -v ip >/dev/null || return 0
    unshare --net sh 2>/dev/null <<'SCRIPT'
ip link add type bridge || echo bridge
ip link add type veth || echo veth
ip link add type vxlan id 1 dstport 4789 || echo vxlan
command -v nft >/dev/null || exit 0
nft 'table ip t { chain c { type nat hook postrouting priority 0; masquerade; }; }' || echo nft_masq
nft 'table bridge t { chain c { type filter hook prerouting priority 0; meta pkttype set host; }; }' || echo nf_tables_bridge
SCRIPT
}

# Prints the nearest directory of a path that exists.
existing_directory() {
    local path=$1
    until [[ -d $path ]]; do path=$(dirname "$path"); done
    echo "$path"
}

obstacles_of_file_systems() {
    local variable directory elsewhere='export QUORATE_LAB=DIRECTORY, with a new directory on ext4 or XFS'
    for variable in QUORATE_CACHE QUORATE_LAB; do
        directory=$(existing_directory "${!variable}")
        if [[ ,$(findmnt --noheadings --output OPTIONS --target "$directory" | tail -n 1), == *,@(ro|nodev|noexec|nosuid),* ]]; then
            obstacle "$directory is mounted read-only, nodev, noexec or nosuid, and cannot hold the nodes' files" \
                "export $variable=DIRECTORY, with a new directory on another file system"
        fi
    done
    directory=$(existing_directory "$QUORATE_LAB")
    if has_module overlay && ! can_hold_overlay "$directory"; then
        obstacle "the file system of $directory cannot hold an overlay, which is the disk of a node" "$elsewhere"
    elif [[ $(stat --file-system --format=%T "$directory") == btrfs ]]; then
        obstacle "$directory is on Btrfs, where a kubelet needs the block device, which a node does not have" "$elsewhere"
    fi
}

can_hold_overlay() {
    local trial status=0
    trial=$(mktemp -d --tmpdir="$1" .quorate-lab-XXXXXX 2>/dev/null) || return 0
    mkdir "$trial"/{lower,upper,work,root}
    unshare --mount mount -t overlay trial -o "lowerdir=$trial/lower,upperdir=$trial/upper,workdir=$trial/work" \
        "$trial/root" 2>/dev/null || status=$?
    rm -rf "$trial"
    return "$status"
}
