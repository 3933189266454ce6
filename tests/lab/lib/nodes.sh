# shellcheck shell=bash
# The names and roles of the lab's nodes.

# The nodes of the sample specification. A spare node is only booted if it is named.
node_names() { awk '$3 != "spare" { print $1 }' <<<"$NODE_TABLE"; }
names_of_role() { awk -v role="$1" '$3 == role { print $1 }' <<<"$NODE_TABLE"; }

# Prints the address that `lab move` has given to a node, or that of the table.
node_address() {
    local moved=$QUORATE_LAB/nodes/$1/address
    if [[ -s $moved ]]; then cat "$moved"; return; fi
    awk -v name="$1" '$1 == name { print $2; found = 1 } END { exit !found }' <<<"$NODE_TABLE" ||
        fail "there is no node $1; the nodes are: $(cut -d ' ' -f 1 <<<"$NODE_TABLE" | paste -sd ' ')"
}

# Prints the role with which a node is enrolled and specified.
node_role() {
    case $1 in
    lb-*) echo load-balancer ;;
    worker-* | etcd-*) echo "${1%%-*}" ;;
    *) echo control-plane ;;
    esac
}

# Prints the artefact with the root file system of a node.
node_system() {
    if grep -qsxF "$1" "$QUORATE_LAB/dnf-5"; then echo "rpm-$DNF_5"; return; fi
    case $1 in
    rpm-*) echo "rpm-$DEBIAN" ;;
    *-13) echo "debian-$DEBIAN_13" ;;
    *) echo "debian-$DEBIAN" ;;
    esac
}

# Prints the settings of `make demo` that its nodes keep until they are removed.
demo_settings() {
    local source=local
    if [[ -n $PUBLISHED ]]; then source=published; fi
    echo "DEMO_SOURCE=$source KUBERNETES=$KUBERNETES${SMALL:+ SMALL=1}"
}
