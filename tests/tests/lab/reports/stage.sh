# shellcheck shell=bash
# stage.sh provoke|proof|undo SCRIPT: runs a script of a case outside the nodes, with these functions.
# shellcheck disable=SC2317,SC2329  # the cases call the functions
set -u
NODE=worker-1
KEPT=$LAB_STATE/reports

kubectl() { "$KUBECTL" --kubeconfig "$LAB_STATE/site/kubeconfig" "$@"; }
on() { "$LAB_COMMAND" exec "$1" -- bash -euc "$2"; }
on_node() { on "$NODE" "$1"; }

# keep_file PATH, restore_file PATH: a case can keep one file.
keep_file() { on_node "cp -a $1 /root/kept"; }
restore_file() { on_node "mv -T /root/kept $1"; }

# edit_object NAMESPACE OBJECT JQ-FILTER, restore_object: a case can edit one object.
edit_object() {
    kubectl -n "$1" get "$2" -o json | jq 'del(.metadata.resourceVersion, .status)' >"$KEPT/object.json"
    jq "$3" "$KEPT/object.json" | kubectl replace -f -
}
restore_object() { kubectl replace -f "$KEPT/object.json"; }

# doctor gives some parts of a node two minutes after its boot.
await_boot() { while (($(on_node 'ps -o etimes= -p 1') < 120)); do sleep 2; done; }
restart() { on_node "systemctl restart $1"; }
kubelet_logs() { on_node "journalctl -u kubelet -o cat --since @$(<"$KEPT/began")" | grep -iE -m 1 "$1"; }

# replace_pod NAMESPACE LABEL, pod_logs NAMESPACE LABEL PATTERN: for the node's pod of a DaemonSet.
replace_pod() { kubectl -n "$1" delete pod -l "$2" --field-selector "spec.nodeName=$NODE" --grace-period=1 --timeout=60s; }
pod_logs() {
    kubectl -n "$1" logs "$(kubectl -n "$1" get pod -l "$2" --field-selector "spec.nodeName=$NODE" -o name)" | grep -E -m 1 "$3"
}
replace_dns() { kubectl -n kube-system delete pod -l k8s-app=kube-dns --grace-period=1 --timeout=60s; }
await_rollout() { kubectl -n "$1" rollout status "$2" --timeout=90s; }

# Creates a tenant's pod for the node, like the one with which a reporter has noticed the fault.
# flannel's image has coreutils.
create_tenant() {
    local image
    image=$(kubectl -n kube-flannel get daemonset kube-flannel-ds -o 'jsonpath={.spec.template.spec.containers[0].image}')
    kubectl run tenant --image="$image" --overrides="{\"spec\": {\"nodeSelector\": {\"kubernetes.io/hostname\": \"$NODE\"}}}" \
        --command -- sleep 3600
}
start_tenant() { create_tenant && kubectl wait pod/tenant --for=condition=Ready --timeout=60s; }
delete_tenant() { kubectl delete pod tenant --ignore-not-found --grace-period=1 --timeout=90s; }
tenant_field() { kubectl get pod tenant -o "jsonpath={$1}"; }
tenant_answers() { on cp-1 "ping -c 1 -W 2 $(tenant_field .status.podIP)"; }
tenant_event() { kubectl get events --field-selector "involvedObject.uid=$(tenant_field .metadata.uid)" | grep -iE -m 1 "$1"; }

case $1 in
provoke)
    set -e
    rm -rf "$KEPT"
    mkdir "$KEPT"
    date +%s >"$KEPT/began"
    eval "$2"
    ;;
proof) eval "$2" ;;
undo)
    # Each command runs, also after a fault that was provoked only in part.
    status=0
    trap 'status=1' ERR
    eval "$2"
    delete_tenant
    exit "$status"
    ;;
esac
