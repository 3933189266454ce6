# shellcheck shell=bash
# The lab's network: a bridge, a web server on it, and a virtual cable for each node.

bridge_up() {
    # Otherwise it has the lowest MAC address of its ports, which changes when a machine starts.
    ip link show "$BRIDGE" >/dev/null 2>&1 || ip link add "$BRIDGE" address 02:77:00:00:00:01 type bridge
    ip address replace "$GATEWAY/24" dev "$BRIDGE"
    ip address replace "fd77::${GATEWAY##*.}/64" dev "$BRIDGE" nodad
    ip link set "$BRIDGE" up
}

bridge_down() {
    if ip link show "$BRIDGE" >/dev/null 2>&1; then ip link delete "$BRIDGE"; fi
}

# start_server NAME COMMAND...: starts a server for the nodes in its own session and cgroup.
start_server() {
    local name=$1
    shift
    if remembered_process "$QUORATE_LAB/$name.pid" >/dev/null; then return; fi
    (
        enter_cgroups "$name" "$BASHPID"
        exec setsid "$@"
    ) </dev/null >"$QUORATE_LAB/$name.log" 2>&1 9>&- &
    disown
    remember_process "$!" "$QUORATE_LAB/$name.pid"
}

stop_server() {
    end_process "$QUORATE_LAB/$1.pid" || fail "the lab's $1 server does not end; its pid is in $QUORATE_LAB/$1.pid"
    clear_cgroups "$1"
}

# publish_cache FOLDER: links the repositories, images and archives of the cache into a folder.
publish_cache() {
    local www=$1 artefact name
    mkdir -p "$www"/{apt,rpm}
    ln -sfn "$(cached images)" "$www/images"
    for artefact in "$QUORATE_CACHE"/*; do
        name=${artefact##*/}
        case $name in
        apt-v1.*) publish_files "$artefact" "$www/$(repository_path "${name#*-}")/deb" ;;
        dnf-v1.*) publish_files "$artefact" "$www/$(repository_path "${name#*-}")/rpm" ;;
        apt-*) ln -sfn "$artefact" "$www/apt/${name#*-}" ;;
        dnf-*) ln -sfn "$artefact" "$www/rpm/${name#*-}" ;;
        etcd-v*.tar.gz | helm-v*.tar.gz | cilium) ln -sfn "$artefact" "$www/$name" ;;
        esac
    done
}

# Links each file, so that a test can replace the key of a repository.
publish_files() {
    mkdir -p "$2"
    cp --recursive --symbolic-link --remove-destination "$1/." "$2"
}

# Serves the cache, to the nodes only.
web_up() {
    local www=$QUORATE_LAB/www
    publish_cache "$www"
    # Exists if `lab up` was given a package of the agent.
    ln -sfn "$QUORATE_LAB/agent/repository" "$www/agent"
    start_server web busybox httpd -f -p "$GATEWAY:$HTTP_PORT" -h "$www"
    for _ in {1..50}; do
        if curl -fsS -o /dev/null "http://$GATEWAY:$HTTP_PORT/images/SHA256SUMS" 2>/dev/null; then return; fi
        sleep 0.1
    done
    fail "the lab's web server on $GATEWAY:$HTTP_PORT does not answer; see $QUORATE_LAB/web.log (is the port taken?)"
}

# names_up [NAME...]: a DNS server that has the bridge's address for these names, and immediately
# answers that any other does not exist. Without it every lookup in a node times out.
names_up() {
    local name records=()
    for name; do records+=("--host-record=$name,$GATEWAY"); done
    start_server names dnsmasq --keep-in-foreground --conf-file=/dev/null --pid-file= --log-facility=- --user=root \
        --no-resolv --no-hosts --bind-interfaces --listen-address="$GATEWAY" --except-interface=lo --address=/#/ \
        "${records[@]}"
}

servers_down() {
    local name
    for name in web names outside-web proxy tokens registry internet internet-registry; do stop_server "$name"; done
}

# Sets the addresses of the node's interface from outside, so that the new node needs no network
# service. cp-1 has 10.77.0.11 and fd77::11.
plug_in() {
    local name=$1 address
    address=$(node_address "$name")
    in_network "$name" ip link set lo up
    in_network "$name" ip address replace "$address/24" dev host0
    in_network "$name" ip address replace "fd77::${address##*.}/64" dev host0 nodad
    in_network "$name" ip link set host0 up
    # kubeadm and flannel use the interface of the default route. Packets to it are not forwarded.
    in_network "$name" ip route replace default via "$GATEWAY"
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
    if nft list table bridge "$(cut_table "$1")" >/dev/null 2>&1; then nft delete table bridge "$(cut_table "$1")"; fi
    set_cable "$1" up
}

cut_table() { printf 'quorate-lab-%s\n' "$1"; }

drop_frames() {
    local name=$1 hook=$2 side=$3 table
    table=$(cut_table "$name")
    nft -f - <<RULES
table bridge $table {
    chain cut { $hook $side "vb-$name" drop; }
}
RULES
}

set_cable() {
    node_address "$1" >/dev/null
    ip link set "vb-$1" "$2" || fail "node $1 has no cable to set $2: it does not run; 'lab boot $1' starts it"
}
