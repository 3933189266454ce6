# shellcheck shell=bash
# A cgroup for each node, so that it keeps running after the session that started it, and its
# systemd has its own tree.

# The kubelet exits without one of these.
CONTROLLERS=(cpu cpuset memory pids)

cgroup_v2() { [[ -e /sys/fs/cgroup/cgroup.controllers ]]; }

missing_controllers() {
    local name
    for name in "${CONTROLLERS[@]}"; do
        if cgroup_v2; then
            grep -qw "$name" /sys/fs/cgroup/cgroup.controllers || echo "$name"
        elif [[ ! -e /sys/fs/cgroup/$name/cgroup.procs ]]; then
            echo "$name"
        fi
    done
}

# In cgroup v2, a node has only the controllers that each of its ancestors passes on.
delegate_controllers() {
    local root=/sys/fs/cgroup name
    cgroup_v2 || return 0
    mkdir -p "$root/quorate-lab"
    for name in "${CONTROLLERS[@]}" $(grep -ow io "$root/cgroup.controllers"); do
        if ! grep -qw "$name" "$root/cgroup.subtree_control"; then
            echo "$name" >>"$QUORATE_LAB/enabled-controllers"
            echo "+$name" >"$root/cgroup.subtree_control" ||
                fail "cannot enable the cgroup controller $name in $root/cgroup.subtree_control
hint: real-time processes prevent that for cpu, and processes in the top cgroup of a container for all controllers"
        fi
        echo "+$name" >"$root/quorate-lab/cgroup.subtree_control"
    done
}

withdraw_controllers() {
    local root=/sys/fs/cgroup record=$QUORATE_LAB/enabled-controllers name
    if [[ -d $root/quorate-lab ]]; then rmdir "$root/quorate-lab"; fi
    [[ -e $record ]] || return 0
    while read -r name; do
        # The kernel refuses if another cgroup has started to pass the controller on.
        { echo "-$name" >"$root/cgroup.subtree_control"; } 2>/dev/null || true
    done <"$record"
}

# Prints the node's folder in each cgroup hierarchy.
node_cgroups() {
    local hierarchy
    if cgroup_v2; then
        printf '/sys/fs/cgroup/quorate-lab/%s\n' "$1"
        return
    fi
    for hierarchy in /sys/fs/cgroup/*/; do
        if [[ ! -L ${hierarchy%/} && -e $hierarchy/cgroup.procs ]]; then printf '%squorate-lab-%s\n' "$hierarchy" "$1"; fi
    done
}

# Moves the calling shell into the node's cgroups.
enter_cgroups() {
    local folder setting
    node_cgroups "$1" | while read -r folder; do
        mkdir -p "$folder"
        # A new cpuset accepts processes only after processors and memory are assigned.
        for setting in cpuset.cpus cpuset.mems; do
            if ! cgroup_v2 && [[ -e $folder/$setting ]]; then cat "${folder%/*}/$setting" >"$folder/$setting"; fi
        done
        echo "$2" >"$folder/cgroup.procs"
    done
}

# limit_processor NODE PERCENT: lets a node use only this share of one processor.
limit_processor() {
    if cgroup_v2; then
        echo "$(($2 * 1000)) 100000" >"$(node_cgroups "$1")/cpu.max"
    else
        echo "$(($2 * 1000))" >"/sys/fs/cgroup/cpu/quorate-lab-$1/cpu.cfs_quota_us"
    fi
}

# Kills all processes in the node's cgroups, also those whose ID was lost in a crash, and removes
# the cgroups.
clear_cgroups() {
    local folder pid
    node_cgroups "$1" | while read -r folder; do
        [[ -d $folder ]] || continue
        for _ in {1..50}; do
            find "$folder" -name cgroup.procs -exec cat {} + 2>/dev/null | while read -r pid; do
                kill -KILL "$pid" 2>/dev/null || true
            done
            find "$folder" -depth -type d -exec rmdir {} + 2>/dev/null || true
            [[ -d $folder ]] || break
            sleep 0.1
        done
        [[ ! -d $folder ]] || fail "node $1 still has processes in $folder; see cgroup.procs there, end them and try again"
    done
}

# Prints the names of all cgroups of the lab, also of those that a crash has left.
cgroup_names() {
    local folder
    for folder in /sys/fs/cgroup/quorate-lab/*/ /sys/fs/cgroup/*/quorate-lab-*/; do
        if [[ -d $folder ]]; then basename "$folder" | sed 's/^quorate-lab-//'; fi
    done | sort -u
}

# nspawn mounts the controllers of cgroup v1 read-only, but the kubelet and containerd write to
# them.
open_cgroups() {
    if cgroup_v2; then return; fi
    # shellcheck disable=SC2016  # the node's shell expands it
    in_node "$1" sh -c 'for c in /sys/fs/cgroup/*/; do
        if [ ! -L "${c%/}" ] && mountpoint -q "$c"; then mount -o remount,bind,rw "$c"; fi
    done
    mount -o remount,bind,rw /sys/fs/cgroup 2>/dev/null || true'
}
