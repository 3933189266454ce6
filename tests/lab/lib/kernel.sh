# shellcheck shell=bash
# The kernel that this machine shares with the nodes: what the lab changes in it and restores, and
# what it hides from the nodes.

# Nodes have no module files, so this machine loads what their agents look for.
KERNEL_MODULES=(overlay br_netfilter)
# Six nodes, each with systemd, containerd and a kubelet, need more than the default of 128.
INOTIFY_SETTING=fs.inotify.max_user_instances
INOTIFY_INSTANCES=1024
# The kubelet exits unless it can set these. On this machine they would turn a kernel oops into a
# reboot.
KUBELET_SETTINGS=(kernel/keys/root_max{bytes,keys} kernel/panic{,_on_oops} vm/{overcommit_memory,panic_on_oom})

has_module() {
    case $1 in
    overlay) grep -qw overlay /proc/filesystems ;;
    br_netfilter) [[ -d /proc/sys/net/bridge ]] ;;
    esac
}

missing_modules() {
    local module
    for module in "${KERNEL_MODULES[@]}"; do has_module "$module" || echo "$module"; done
}

load_modules() {
    local module
    for module in $(missing_modules); do
        modprobe "$module" || fail "the kernel cannot load the module $module: $(remedy_for_modules)"
        # The module's defaults would send the traffic of this machine's own bridges, such as those of
        # libvirt, through its firewall. Each node has its own copy of these settings.
        if [[ $module == br_netfilter ]] && ! configures_bridge_filter; then
            sysctl --quiet net.bridge.bridge-nf-call-{ip,ip6,arp}tables=0
        fi
    done
}

# Whether the administrator has chosen values, which udev applies when the module is loaded.
configures_bridge_filter() {
    grep -qsE '^[^#;]*bridge-nf-call' /etc/sysctl.conf /{etc,run,usr/lib}/sysctl.d/*.conf
}

inotify_limit() { cat "/proc/sys/${INOTIFY_SETTING//.//}"; }

raise_inotify_limit() {
    (($(inotify_limit) < INOTIFY_INSTANCES)) || return 0
    inotify_limit >"$QUORATE_LAB/previous-inotify-limit"
    sysctl --quiet "$INOTIFY_SETTING=$INOTIFY_INSTANCES"
}

# A value that somebody has set in the meantime is preserved.
restore_inotify_limit() {
    local record=$QUORATE_LAB/previous-inotify-limit
    if [[ -s $record ]] && (($(inotify_limit) == INOTIFY_INSTANCES)); then
        sysctl --quiet "$INOTIFY_SETTING=$(<"$record")"
    fi
}

# hide_kernel_settings ROOT: gives a node its own files in place of the kubelet's settings. nspawn
# makes the rest of /proc/sys read-only, except for the settings of the node's network.
hide_kernel_settings() {
    local units=$1/usr/local/lib/systemd/system
    write_file 755 "$1/usr/local/sbin/lab-kernel-settings" <<SCRIPT
#!/bin/sh -e
for name in ${KUBELET_SETTINGS[*]}; do
    echo 0 | install -D -m 644 /dev/stdin "/run/lab-kernel-settings/\$name"
    mount --bind "/run/lab-kernel-settings/\$name" "/proc/sys/\$name"
done
# Only the top directory, which is a tmpfs. Cilium creates a mount point in it.
[ "\$(stat --file-system --format=%T /sys)" != tmpfs ] || mount -o remount,bind,rw /sys
SCRIPT
    write_file 644 "$units/lab-kernel-settings.service" <<'UNIT'
[Unit]
Description=Hide the kernel settings of the lab's host
DefaultDependencies=no
Before=sysinit.target systemd-sysctl.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/local/sbin/lab-kernel-settings
UNIT
    mkdir -p "$units/sysinit.target.wants"
    ln -sf ../lab-kernel-settings.service "$units/sysinit.target.wants"
    # systemd mounts a new /proc for the executor, in which everything would be writable.
    write_file 644 "$units/quorate-executor.service.d/lab-kernel-settings.conf" <<<$'[Service]\nBindPaths=/proc/sys'
}
