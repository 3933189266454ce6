# shellcheck shell=bash
# Lists, removes and restores the files and objects that a bring-up has added.
#
#   list PART                          prints group, place and name of each item, sorted by group
#   begin, end                         create and delete the account that changes objects
#   remove|exists|restore PLACE NAME   `restore` keeps an item that has returned meanwhile
set -euo pipefail
export LC_ALL=C
HERE=$(dirname "$0")
KEPT=$LAB_STATE/missing-parts
# A path is tested on the first of these nodes that has it.
NODES=(worker-2 worker-1 cp-3 cp-2 cp-1 lb-1)

as_admin() { "$KUBECTL" --kubeconfig "$LAB_STATE/site/kubeconfig" "$@"; }
kubectl() { "$KUBECTL" --kubeconfig "$KEPT/kubeconfig" "$@"; }
on() { "$LAB_COMMAND" exec "$1" -- bash -euc "$2"; }
needed() { grep -vP "$(grep -vE '^(#|$)' "$HERE/excluded.txt" | paste -sd '|')"; }

# added_files NODE: prints the files and links of the node's overlay that its base image lacks, and
# those of the directories that are mounted into it.
added_files() {
    local disks=$LAB_STATE/nodes/$1 base name
    base=$(findmnt --noheadings --output OPTIONS --mountpoint "$disks/root" | grep -oP 'lowerdir\+?=\K[^,]+')
    comm -23 <(find "$disks/upper" -type f,l -printf '/%P\n' | sort) <(find "$base/" -printf '/%P\n' | sort)
    for name in kubelet containerd etcd; do
        # Directories of pods can vanish during the search.
        find "$disks/$name" -xdev -type f,l -printf "/var/lib/$name/%P\n" || true
    done
}

# package_of NODE PATH: prints the path itself if no package has it.
package_of() {
    local list
    if list=$(grep -lxF -e "$2" -e "${2#/usr}" "$LAB_STATE/nodes/$1"/upper/var/lib/dpkg/info/*.list); then
        basename "$list" .list
    else
        echo "$2"
    fi
}

# classify NODE PATH: prints the part and the group.
classify() {
    case $2 in
    *.so.*) echo programs libraries ;;
    */bin/* | */sbin/*) echo programs "$(package_of "$1" "$2")" ;;
    */systemd/*.wants/*) echo units enablement ;;
    */systemd/*) echo units "$(package_of "$1" "$2")" ;;
    /etc/kubernetes/pki/*ca.* | /etc/kubernetes/pki/sa.*) echo pki "shared-${2##*.}" ;;
    /etc/kubernetes/pki/*) echo pki "leaf-${2##*.}" ;;
    /etc/kubernetes/*.conf) echo pki kubeconfigs ;;
    /var/lib/quorate-agent/identity/*) echo pki identity ;;
    */pki/*) echo pki "$2" ;;
    *) echo files "$2" ;;
    esac
}

list_files() {
    local node path part group
    for node in "${NODES[@]}"; do
        added_files "$node" | needed | sed "s/^/$node /"
    done | awk '!seen[$2]++' | while read -r node path; do
        read -r part group < <(classify "$node" "$path")
        if [[ $part == "$1" ]]; then printf '%s\t%s\t%s\n' "$node:$group" "$node" "$path"; fi
    done
}

# Prints the namespace and `kind/name` of each needed object.
added_objects() {
    as_admin get --all-namespaces -o json "$(as_admin api-resources --verbs=list,delete -o name | paste -sd ,)" |
        jq -r '.items[] | [.metadata.namespace // "-", "\(.kind | ascii_downcase)/\(.metadata.name)",
            (select(.metadata.ownerReferences) | "owned"), .metadata.labels["kubernetes.io/bootstrapping"] // empty] | join(" ")' |
        needed
}

list_objects() {
    local namespace name part group
    added_objects | while read -r namespace name; do
        part=objects
        group=$name@$namespace
        case $name in
        node/*) part=node ;;
        # Without it admin.conf has no permissions, which would hide the other bindings.
        */kubeadm:cluster-admins) ;;
        role/* | rolebinding/* | clusterrole/* | clusterrolebinding/*) group=${name%%/*} ;;
        esac
        if [[ $part == "$1" ]]; then printf '%s\t%s\t%s\n' "$group" "$namespace" "$name"; fi
    done
}

# The administrator's own ClusterRoleBinding is among the items, so the test needs another account.
begin() {
    local token
    end
    mkdir -m 700 "$KEPT"
    as_admin create serviceaccount missing-parts
    as_admin create clusterrolebinding missing-parts --clusterrole=cluster-admin --serviceaccount=default:missing-parts
    token=$(as_admin create token missing-parts --duration=3h)
    as_admin config view --raw --minify -o json | jq --arg token "$token" '.users[0].user = {token: $token}' >"$KEPT/kubeconfig"
}

end() {
    as_admin delete --ignore-not-found serviceaccount/missing-parts clusterrolebinding/missing-parts
    rm -rf "$KEPT"
}

aside() { echo "/var/tmp/missing-${1//\//_}"; }
remove_file() { on "$1" "mv -T '$2' '$(aside "$2")'"; }
exists_file() { on "$1" "[[ -e '$2' || -L '$2' ]]"; }

restore_file() {
    local unit=${2##*/}
    if exists_file "$@"; then
        on "$1" "rm -f '$(aside "$2")'"
        return
    fi
    on "$1" "mkdir -p '${2%/*}'; mv -T '$(aside "$2")' '$2'"
    if [[ $2 == */systemd/* ]]; then on "$1" 'systemctl daemon-reload'; fi
    # systemd closes a socket if it is reloaded without the unit file.
    if [[ $2 == /usr/*.socket ]]; then on "$1" "systemctl stop ${unit%.*}.service; systemctl restart $unit"; fi
}

in_namespace() { kubectl --namespace "${1/#-/default}" "${@:2}"; }
copy_of() { echo "$KEPT/$1_${2//\//_}.json"; }
with_account() { in_namespace "$1" "${@:3}" pods --field-selector "spec.serviceAccountName=${2#*/}"; }

# An account has only returned with its pods, whose tokens are bound to its UID.
exists_object() {
    local created
    created=$(in_namespace "$1" get "$2" -o 'jsonpath={.metadata.creationTimestamp}') || return
    [[ $2 != serviceaccount/* ]] || with_account "$@" get -o json |
        jq -e --arg created "$created" 'all(.items[].metadata; .deletionTimestamp or .creationTimestamp >= $created)'
}

keep_object() {
    in_namespace "$1" get "$2" -o json --show-managed-fields |
        jq 'del(.metadata.uid, .metadata.resourceVersion, .metadata.creationTimestamp)' >"$(copy_of "$@")"
}

remove_object() {
    local name cascade=background
    keep_object "$@"
    case $2 in
    # The pods continue, so that only the object is missing.
    daemonset/* | deployment/*) cascade=orphan ;;
    namespace/*)
        added_objects | awk -v namespace="${2#*/}" '$1 == namespace { print $2 }' >"$KEPT/content"
        while read -r name; do keep_object "${2#*/}" "$name"; done <"$KEPT/content"
        ;;
    esac
    in_namespace "$1" delete "$2" --cascade="$cascade" --timeout=120s
}

recreate() { in_namespace "$1" get "$2" -o name 2>/dev/null || kubectl create -f "$(copy_of "$@")"; }

restore_object() {
    local name
    recreate "$@"
    case $2 in
    namespace/*) while read -r name; do recreate "${2#*/}" "$name"; done <"$KEPT/content" ;;
    serviceaccount/*) exists_object "$@" || with_account "$@" delete --grace-period=1 --timeout=60s ;;
    esac
}

case $1:${2:-}:${3:-} in
list:objects: | list:node:) list_objects "$2" | sort ;;
list:*) list_files "$2" | sort ;;
begin:: | end::) "$1" ;;
*:/*) "$1_file" "$2" "$3" ;;
*) "$1_object" "$2" "$3" ;;
esac
