# shellcheck shell=bash
# The lab's network: a switch, and a virtual cable for each node.
#
# The switch is a bridge in a network namespace of its own, so the firewall of this machine never
# sees the traffic between nodes. This machine has one cable to it, with the gateway's address.

switch_pid() { remembered_process "$QUORATE_LAB/switch.pid"; }

in_switch() {
    local pid
    pid=$(switch_pid) || fail "the lab's network is down; 'lab up' starts it"
    nsenter --target "$pid" --net -- "$@"
}

network_up() {
    local folder
    if ! switch_pid >/dev/null || ! ip link show "$UPLINK" >/dev/null 2>&1; then
        # A running node cannot get a cable to a new switch.
        for folder in "$QUORATE_LAB"/nodes/*/; do
            if [[ -d $folder ]]; then node_kill "$(basename "$folder")"; fi
        done
        network_down
        switch_up
        # With a fixed MAC address, udev does not replace it while nodes have it in their ARP caches.
        ip link add "$UPLINK" address 02:77:00:00:00:01 type veth peer name uplink netns "$(switch_pid)"
    fi
    configure_uplink
    [[ $(ip route get "$SWITCH") == *" dev $UPLINK "* ]] ||
        fail "this machine routes the lab's addresses elsewhere: $(ip route get "$SWITCH" | head -n 1)
hint: disconnect the VPN that has added this route, and run the same command again"
}

# A process keeps the namespace alive, because `ip netns` would leave a mount on this machine.
switch_up() {
    start_server switch unshare --net sleep infinity
    for _ in {1..600}; do
        if [[ $(cat "/proc/$(switch_pid)/comm" 2>/dev/null) == sleep ]]; then break; fi
        sleep 0.1
    done
    [[ $(in_switch readlink /proc/self/ns/net) != "$(readlink /proc/self/ns/net)" ]] ||
        fail "the lab's switch has no network namespace; see $QUORATE_LAB/switch.log"
    in_switch ip -batch - <<COMMANDS
link set lo up
link add $BRIDGE address $BRIDGE_MAC type bridge
address add $SWITCH/24 dev $BRIDGE
link set $BRIDGE up
COMMANDS
    divert_to_switch
}

# Firewalls such as ufw and firewalld reject connections to this machine, and its port 53 or 8080
# may be taken. So the switch itself answers on these ports of the gateway's address.
divert_to_switch() {
    local divert="meta pkttype set host ether daddr set $BRIDGE_MAC"
    # ARP has to keep resolving that address to this machine.
    in_switch sysctl --quiet net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2
    in_switch ip address add "$GATEWAY/32" dev lo
    in_switch nft -f - <<RULES
table bridge servers {
    chain divert {
        type filter hook prerouting priority 100;
        ip daddr $GATEWAY tcp dport {53, $HTTP_PORT} $divert
        ip daddr $GATEWAY udp dport 53 $divert
    }
}
RULES
}

configure_uplink() {
    in_switch ip link set uplink master "$BRIDGE" up
    # Nodes have no route out, also if this machine forwards packets for Docker or libvirt.
    sysctl --quiet "net.ipv4.conf.$UPLINK.forwarding=0"
    ip address replace "$GATEWAY/24" dev "$UPLINK"
    if has_ipv6; then
        sysctl --quiet "net.ipv6.conf.$UPLINK.disable_ipv6=0"
        ip address replace "fd77::${GATEWAY##*.}/64" dev "$UPLINK" nodad
    fi
    ip link set "$UPLINK" up
}

# Both subnets share the switch. Neither reaches the other, because this machine forwards nothing
# from its cable. Only the gateway's first address, with the lab's servers, answers in both.
second_subnet_up() {
    ip address replace "$SECOND_GATEWAY/24" dev "$UPLINK"
    in_switch ip address replace "$SECOND_SWITCH/24" dev "$BRIDGE"
}

# Empties the ARP caches, because an address may belong to another node from now on.
forget_neighbours() {
    local folder name
    ip -4 neighbour flush dev "$UPLINK"
    in_switch ip -4 neighbour flush dev "$BRIDGE"
    for folder in "$QUORATE_LAB"/nodes/*/; do
        name=$(basename "$folder")
        if node_pid "$name" >/dev/null; then in_network "$name" ip -4 neighbour flush dev host0; fi
    done
}

has_ipv6() { [[ -d /proc/sys/net/ipv6 ]]; }

network_down() {
    local name
    if ip link show "$UPLINK" >/dev/null 2>&1; then ip link delete "$UPLINK"; fi
    for name in switch-web names switch; do stop_server "$name"; done
}

# plug_tap NAME: connects the tap device of a virtual machine to the switch. qemu has to have opened
# it already, because it leaves qemu's network namespace.
plug_tap() {
    ip link set "$1" netns "$(switch_pid)" && in_switch ip link set "$1" master "$BRIDGE" up
}

# Sets the addresses of the node's interface from outside, so that the new node needs no network
# service. cp-1 has 10.77.0.11 and fd77::11.
plug_in() {
    local name=$1 address router=$GATEWAY
    address=$(node_address "$name")
    if [[ ${address%.*} == "${SECOND_GATEWAY%.*}" ]]; then
        router=$SECOND_GATEWAY
        second_subnet_up
    fi
    in_network "$name" ip link set lo up
    in_network "$name" ip address replace "$address/24" dev host0
    in_network "$name" ip link set host0 up
    # kubeadm and flannel use the interface of the default route. Packets to it are not forwarded.
    in_network "$name" ip route replace default via "$router"
    has_ipv6 || return 0
    in_network "$name" ip address replace "fd77::${address##*.}/64" dev host0 nodad
    # Connections to Services need a route before kube-proxy's rules change their target.
    in_network "$name" ip -6 route replace default dev host0
}

in_network() {
    local pid
    pid=$(node_pid "$1") || fail "node $1 does not run; 'lab boot $1' starts it, 'lab logs $1' shows its console"
    shift
    nsenter --target "$pid" --net -- "$@"
}

# cut_node NODE [in|out]: drops all packets of the node, or only incoming or outgoing ones.
cut_node() {
    local name=$1
    case ${2:-both} in
    both) set_cable "$name" down ;;
    in) drop_frames "$name" 'type filter hook postrouting priority 0;' oifname ;;
    out) drop_frames "$name" 'type filter hook prerouting priority 0;' iifname ;;
    *) fail "a node is cut 'in' or 'out', or both ways where nothing is said; not '$2'" ;;
    esac
}

mend_node() {
    if in_switch nft list table bridge "$(cut_table "$1")" >/dev/null 2>&1; then
        in_switch nft delete table bridge "$(cut_table "$1")"
    fi
    set_cable "$1" up
}

cut_table() { printf 'quorate-lab-%s\n' "$1"; }

drop_frames() {
    local name=$1 hook=$2 side=$3 table
    table=$(cut_table "$name")
    in_switch nft -f - <<RULES
table bridge $table {
    chain cut { $hook $side "vb-$name" drop; }
}
RULES
}

set_cable() {
    node_address "$1" >/dev/null
    in_switch ip link set "vb-$1" "$2" || fail "node $1 has no cable to set $2: it does not run; 'lab boot $1' starts it"
}
