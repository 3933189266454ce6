# shellcheck shell=bash
# The packages that the lab installs on this machine.

# Commands and their packages, which have the same names on Debian and Ubuntu.
TOOLS='systemd-nspawn systemd-container
mmdebstrap mmdebstrap
ip iproute2
nsenter util-linux
sysctl procps
modprobe kmod
curl curl
busybox busybox
dnsmasq dnsmasq-base
apt-ftparchive apt-utils
dpkg-deb dpkg
gpg gpg
gpg-agent gpg-agent
nft nftables
ssh openssh-client'
STORY_TOOLS='rclone rclone
jq jq
socat socat'

# Prints the tools for the present settings.
lab_tools() {
    echo "$TOOLS"
    [[ -n $FOR_DEMO ]] || echo "$STORY_TOOLS"
    [[ -z $PUBLISHED ]] || echo 'skopeo skopeo'
    if has_newer_libc; then echo 'patchelf patchelf'; fi
}

missing_packages() {
    local tool package
    while read -r tool package; do
        PATH=$PATH:$SYSTEM_PATH command -v "$tool" >/dev/null || printf '%s\n' "$package"
    done <<<"$TOOLS"
}

install_missing() {
    local missing log=$QUORATE_CACHE/log/tools.log
    mapfile -t missing < <(missing_packages)
    ((${#missing[@]} > 0)) || return 0
    say "installing the packages ${missing[*]}"
    # A new machine may have no package lists yet.
    apt-get update >"$log" 2>&1 || true
    # Automatic updates hold dpkg's lock for minutes after a boot. Ubuntu's needrestart would restart
    # services that have nothing to do with the lab.
    DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get install --yes --no-install-recommends --no-remove \
        -o DPkg::Lock::Timeout=600 "${missing[@]}" </dev/null >>"$log" 2>&1 ||
        fail "apt-get cannot install ${missing[*]}:
$(tail -n 5 "$log")
hint: all of its output is in $log. On Ubuntu, some of these packages need \`sudo add-apt-repository universe\`"
    printf '%s\n' "${missing[@]}" >>"$QUORATE_CACHE/installed-packages"
}
