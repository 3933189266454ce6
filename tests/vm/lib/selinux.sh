# shellcheck shell=bash
# The machine as the external etcd of a control plane in the lab, with SELinux enforcing. The policy
# is Debian's, not Red Hat's.

HOOK=/etc/quorate/hooks/before-join

selinux_backup() {
    local etcd
    etcd=$("$LAB/lab" etcd)
    lab_nodes_up
    sed -i "s|^  etcd: stacked|  etcd: $etcd|" "$SPEC"
    add_to_lab etcd
    user_data --role etcd
    guest_make
    guest_medium first
    serve
    guest_boot
    step 'powered on'
    eventually 1800 'the machine has installed the agent and enrolled' enrolled
    cloud_init_is_done 'cloud-init has ended'
    is_enforcing
    try_direct_start
    in_guest "mkdir -p ${HOOK%/*}; printf '#!/bin/sh\nid -Z >/var/tmp/hook\n' >$HOOK; chmod +x $HOOK"
    agent_answers
    apply_until '' 3600
    in_guest test -s /var/tmp/hook || fail 'the hook has not run'
    step "the hook ran as $(in_guest cat /var/tmp/hook)"
    quorate backup now >"$VM/backup.log" 2>&1 || fail "quorate backup now: $(tail -n 20 "$VM/backup.log")"
    quorate backup list
    quorate backup list --output json |
        jq --exit-status --arg node "$NODE" '.unverified == [] and any(.backups[]; .node == $node and .etcd.keys > 0)' >/dev/null ||
        fail "$NODE has no verified backup"
    is_enforcing
    step "$NODE has a verified backup"
}

is_enforcing() {
    [[ $(in_guest getenforce) == Enforcing ]] || fail 'SELinux is not enforcing'
    [[ $(in_guest ps -o label= 1) == *:init_t:* ]] || fail 'systemd is not in its domain: the disk has no labels'
    step 'SELinux is enforcing'
}

# Shows whether the policy lets systemd execute a program where a stacked member has its copy of
# etcd, and where hooks are. Debian 12 permits that, unlike CentOS Stream 9. Through env, as the agent
# starts them, any policy has to.
try_direct_start() {
    local program result run='systemd-run --quiet --wait --collect'
    for program in /var/lib/probe /etc/probe; do
        in_guest cp /usr/bin/true "$program"
        in_guest "$run /usr/bin/env $program" || fail "systemd cannot start $program through env"
        if in_guest "$run $program"; then result=permits; else result=denies; fi
        step "the policy $result a direct start of $(in_guest ls -Z "$program")"
        in_guest rm "$program"
    done
}
