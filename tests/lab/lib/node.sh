# shellcheck shell=bash
# A node: an overlay over the base root file system, booted by systemd-nspawn, and entered through
# its PID 1.

node_folder() { printf '%s/nodes/%s\n' "$QUORATE_LAB" "$1"; }
node_pid() { remembered_process "$(node_folder "$1")/init.pid"; }

# in_node NAME COMMAND...: runs a command as root in all namespaces of the node's PID 1. Standard
# input and exit status are passed on.
in_node() {
    local name=$1 pid
    pid=$(node_pid "$name") || fail "node $name does not run; 'lab boot $name' starts it, 'lab logs $name' shows its console"
    shift
    nsenter --target "$pid" --mount --uts --ipc --net --pid --cgroup -- env --ignore-environment HOME=/root \
        LANG=C.UTF-8 TERM="${TERM:-dumb}" PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
        "$@"
}

# Creates the node's folders at the first boot, and mounts its root if it is not mounted.
node_prepare() {
    local name=$1 folder lower
    folder=$(node_folder "$name")
    lower=$(cached "$(node_system "$name")")/root
    if [[ ! -d $folder/root ]]; then
        # An interrupted boot may have left a part of it.
        rm -rf --one-file-system "$folder/upper"
        mkdir -p "$folder"/{upper,work,containerd,etcd,kubelet}
        chmod 755 "$folder/upper"
        mkdir -p "$folder/upper/etc"
        tr -d - </proc/sys/kernel/random/uuid >"$folder/upper/etc/machine-id"
        echo "$name" >"$folder/upper/etc/hostname"
        echo '127.0.0.1 localhost' >"$folder/upper/etc/hosts"
        node_sources "$name" "$folder/upper"
        ssh_prepare "$name" "$folder/upper"
        hide_kernel_settings "$folder/upper"
        [[ -z ${QUORATE_LAB_NO_TIMED_BACKUPS:-} ]] || postpone_backups "$folder/upper"
        # The host's AppArmor applies by path, also in nodes. Ubuntu's profile for /usr/bin/curl would
        # stop the agent's downloads. The agent searches /usr/sbin first.
        if grep -qs '^curl ' /sys/kernel/security/apparmor/profiles; then install -D -t "$folder/upper/usr/sbin" "$lower/usr/bin/curl"; fi
        mkdir "$folder/root"
    fi
    mountpoint -q "$folder/root" || mount -t overlay "quorate-lab-$name" \
        -o "lowerdir=$lower,upperdir=$folder/upper,workdir=$folder/work" "$folder/root"
}

# postpone_backups ROOT: keeps the hourly backup from becoming the newest one during a story.
postpone_backups() {
    mkdir -p "$1/etc/systemd/system/quorate-backup.timer.d"
    printf '[Timer]\nRandomizedDelaySec=1000d\n' >"$1/etc/systemd/system/quorate-backup.timer.d/lab.conf"
}

# node_sources NAME ROOT: configures the repositories of the node's distribution.
node_sources() {
    local system containerd
    system=$(node_system "$1") containerd=$(node_containerd "$1")
    case $system in
    rpm-*) add_base_repository "$2" "${system#*-}" ;;
    *) add_sources "$2" "${system#*-}" ${containerd:+"containerd-$containerd"} ;;
    esac
}

# node_agent NAME: copies the program given to `lab up`, if it was a program, with its units and its
# user to the node; see agent.sh. The tests enable it.
node_agent() {
    local root packaging=$LAB/../../packaging
    root=$(node_folder "$1")/root
    [[ -e $QUORATE_LAB/quorate-agent ]] || return 0
    install_program "$QUORATE_LAB/quorate-agent" "$root"
    install -D -m 644 -t "$root/usr/lib/systemd/system" "$packaging"/quorate-{agent,executor}.service \
        "$packaging"/quorate-{executor.socket,backup.service,backup.timer}
    install -D -m 644 "$packaging/quorate-agent.sysusers" "$root/usr/lib/sysusers.d/quorate-agent.conf"
    install -D -m 644 "$packaging/quorate-agent.tmpfiles" "$root/usr/lib/tmpfiles.d/quorate-agent.conf"
    # Nodes that are not running do this at boot.
    if node_pid "$1" >/dev/null; then
        in_node "$1" systemd-sysusers quorate-agent.conf
        in_node "$1" systemd-tmpfiles --create quorate-agent.conf
    fi
}

# Starts nspawn in its own session and cgroup, and does not wait for it.
node_launch() {
    local name=$1 folder
    folder=$(node_folder "$name")
    node_clear "$name"
    (
        enter_cgroups "$name" "$BASHPID"
        # Allows keyrings, BPF programs and mounts, because nodes run containers themselves.
        # Since version 256 systemd boots on cgroup v1 only with the last argument.
        SYSTEMD_NSPAWN_API_VFS_WRITABLE=network exec setsid nsenter --target "$(switch_pid)" --net -- \
            systemd-nspawn --quiet --register=no --keep-unit \
            --directory="$folder/root" --machine="$name" --hostname="$name" --network-bridge="$BRIDGE" \
            --capability=all --system-call-filter='@keyring bpf perf_event_open @mount @module' \
            --bind=/dev/kmsg --bind="$folder/containerd:/var/lib/containerd" --bind="$folder/etcd:/var/lib/etcd" \
            --bind="$folder/kubelet:/var/lib/kubelet" --resolv-conf=off --timezone=off --link-journal=no \
            --boot --console=pipe SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1
    ) </dev/null >>"$folder/console.log" 2>&1 9>&- &
    disown
    remember_process "$!" "$folder/nspawn.pid"
}

# Prints the ID of the node's PID 1: the descendant of nspawn with ID 1 in its namespace.
node_find_init() {
    local name=$1 folder launcher child
    folder=$(node_folder "$name")
    for _ in {1..100}; do
        launcher=$(remembered_process "$folder/nspawn.pid") || break
        # shellcheck disable=SC2013  # one line of words
        for child in $(cat "/proc/$launcher/task/$launcher/children" 2>/dev/null); do
            if grep -qs "^NSpid:.*[[:space:]]1$" "/proc/$child/status" && [[ $(cat "/proc/$child/comm") == systemd ]]; then
                remember_process "$child" "$folder/init.pid"
                return
            fi
        done
        sleep 0.1
    done
    tail -n 5 "$folder/console.log" >&2
    fail "node $name does not boot (its console: $folder/console.log); 'lab wipe $name' creates it again"
}

# Waits until the node's systemd has finished booting.
node_settle() {
    local name=$1 state=none
    node_find_init "$name"
    plug_in "$name"
    open_cgroups "$name"
    for _ in {1..300}; do
        state=$(in_node "$name" systemctl is-system-running 2>/dev/null) || true
        case $state in running | degraded) return ;; esac
        sleep 0.2
    done
    fail "node $name is '$state' a minute after its boot; 'lab logs $name' shows its console"
}

node_boot() {
    node_address "$1" >/dev/null
    if node_pid "$1" >/dev/null; then
        node_agent "$1"
    else
        node_prepare "$1"
        node_agent "$1"
        node_launch "$1"
        node_settle "$1"
    fi
    agent_package "$1"
}

# node_move NAME ADDRESS: sets the address for the next boots of a node, until the node is removed.
node_move() {
    local name=$1 address=$2 folder number=${2##*.}
    folder=$(node_folder "$name")
    [[ -d $folder/root ]] || fail "node $name has not been booted yet: 'lab boot $name'"
    if node_pid "$name" >/dev/null; then fail "node $name is running; 'lab kill $name' switches it off"; fi
    if [[ ! $number =~ ^[1-9][0-9]{0,2}$ ]] || ((number < 3 || number > 254)); then
        fail "'$address' is no address for a node: its last number has to be from 3 to 254"
    fi
    case ${address%.*} in
    "${GATEWAY%.*}") ;;
    "${SECOND_GATEWAY%.*}") refuse_with 'a node in the second subnet' obstacle_of_second_subnet ;;
    *) fail "$address is neither in ${GATEWAY%.*}.0/24 nor in ${SECOND_GATEWAY%.*}.0/24" ;;
    esac
    echo "$address" >"$folder/address"
    ssh_record_host_key "$name" "$folder/upper"
    forget_neighbours
}

# Sends SIGKILL to PID 1, which ends all processes of the node, like a power failure. Its files
# remain.
node_kill() {
    local name=$1 folder
    folder=$(node_folder "$name")
    node_address "$name" >/dev/null
    end_process "$folder/init.pid" || fail "node $name: PID 1 does not die; see $folder/init.pid"
    for _ in {1..50}; do
        remembered_process "$folder/nspawn.pid" >/dev/null || break
        sleep 0.1
    done
    end_process "$folder/nspawn.pid" || fail "node $name: its systemd-nspawn does not die; see $folder/nspawn.pid"
    node_clear "$name"
}

# Ends the remaining processes of a node. If nspawn is among them, its newer versions leave a mount,
# because of which they refuse to boot the node again.
node_clear() {
    local mount
    clear_cgroups "$1"
    for mount in /run/systemd/nspawn/{unix-export/"$1","$1"/unix-export}; do
        if mountpoint -q "$mount"; then umount "$mount" && rmdir "$mount"; fi
    done
}

# Kills a node, and unmounts its root.
node_unmount() {
    local name=$1 folder
    folder=$(node_folder "$name")
    node_kill "$name"
    while mountpoint -q "$folder/root"; do
        umount "$folder/root" || fail "node $name: cannot unmount $folder/root; see who uses it with: fuser -vm $folder/root"
    done
}

node_remove() {
    node_unmount "$1"
    rm -rf --one-file-system "$(node_folder "$1")"
}

# share_mounts NAME...: systemd shares all mounts of a machine, but not those of a container, which has
# no /sys/fs/bpf either. Cilium also sets two kernel settings, which the nodes share with the lab's
# machine, so they become files.
share_mounts() {
    local name
    for name; do
        in_node "$name" tee /etc/systemd/system/lab-mounts.service >/dev/null <<'UNIT'
[Unit]
Before=containerd.service kubelet.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=mount --make-rshared /
ExecStart=mkdir -p /sys/fs/bpf
ExecStart=sh -c 'for name in unprivileged_bpf_disabled timer_migration; do echo 0 >/run/$$name; mount --bind /run/$$name /proc/sys/kernel/$$name; done'
[Install]
WantedBy=multi-user.target
UNIT
        in_node "$name" systemctl enable --quiet --now lab-mounts
    done
}
