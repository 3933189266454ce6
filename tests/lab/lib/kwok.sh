# shellcheck shell=bash
# Nodes and pods without machines, in a real control plane: kwok reports them as Ready and running.

KWOK=v0.8.0
# So many pods share a namespace and a disruption budget.
PODS_OF_TENANT=100

# kwok_program OUT VERSION: builds kwok, and copies the stages of its module that let nodes and pods
# start and end immediately.
kwok_program() {
    local stages
    mkdir "$1"
    go_program "$1/kwok" 0 '-s -w' sigs.k8s.io/kwok/cmd/kwok "sigs.k8s.io/kwok@$2"
    stages=$(go_file_of Dir sigs.k8s.io/kwok "$2")/kustomize/stage
    awk 'FNR == 1 { print "---" } 1' "$stages"/{node/fast/node-initialize,pod/fast/pod-{ready,delete}}.yaml >"$1/stages.yaml"
}

make_kwok() { artefact "kwok-$KWOK" kwok_program "$KWOK"; }

# start_kwok KUBECONFIG LEASE_SECONDS: with 0, the nodes renew no leases.
start_kwok() {
    local folder
    folder=$(cached "kwok-$KWOK")
    "$folder/kwok" --kubeconfig "$1" --config "$folder/stages.yaml" --manage-nodes-with-label-selector type=kwok \
        --node-lease-duration-seconds "$2" </dev/null >"$QUORATE_LAB/kwok.log" 2>&1 &
    remember_process "$!" "$QUORATE_LAB/kwok.pid"
    disown
}

# Creates the objects on the lines of standard input, by four clients.
create_objects() {
    split --number r/4 --elide-empty-files --filter "$(cached "kubectl-$KUBERNETES") create --validate=false --filename - >/dev/null"
}

# Waits until kwok has started all pods.
await_kwok_pods() {
    local name kubectl
    kubectl=$(cached "kubectl-$KUBERNETES")
    for name in kube-system/kube-proxy kube-flannel/kube-flannel-ds; do
        "$kubectl" --namespace "${name%/*}" rollout status "daemonset/${name#*/}" --timeout 20m >/dev/null
    done
    for _ in {1..120}; do
        [[ -n $("$kubectl" get pods --all-namespaces --field-selector status.phase=Pending --output name) ]] || return 0
        sleep 10
    done
    fail "pods are still pending after 20 minutes; see $QUORATE_LAB/kwok.log"
}

# kwok_nodes COUNT: prints a Node on each line. The taint keeps CoreDNS on real nodes, and the
# images give the objects a usual size.
kwok_nodes() {
    jq --null-input --compact-output --argjson count "$1" --arg version "$KUBERNETES" 'range($count) | "kwok-\(.)" as $name | {
        apiVersion: "v1", kind: "Node",
        metadata: {name: $name, labels: {type: "kwok", "kubernetes.io/hostname": $name, "kubernetes.io/os": "linux"}},
        spec: {taints: [{key: "kwok", effect: "NoSchedule"}]},
        status: {
            allocatable: {cpu: "32", memory: "256Gi", pods: "110"},
            nodeInfo: {kubeletVersion: $version, containerRuntimeVersion: "containerd://2.2.1"},
            images: [range(25) | "registry.example.com/team/image-\(.)" as $image
                | {names: ["\($image)@sha256:\("0" * 64)", "\($image):v1"], sizeBytes: 100000000}]
        }}'
}

# kwok_tenants COUNT: prints namespaces.
kwok_tenants() {
    jq --null-input --compact-output --argjson count "$1" 'range($count) | "tenant-\(.)" as $name |
        {apiVersion: "v1", kind: "Namespace", metadata: {name: $name}}'
}

# kwok_pods TENANTS NODES: prints the pods of all tenants, which need no scheduler.
kwok_pods() {
    jq --null-input --compact-output --argjson tenants "$1" --argjson nodes "$2" --argjson each "$PODS_OF_TENANT" '
        range($tenants * $each) | {
            apiVersion: "v1", kind: "Pod",
            metadata: {name: "web-\(.)", namespace: "tenant-\(. / $each | floor)", labels: {app: "web"}},
            spec: {nodeName: "kwok-\(. % $nodes)", containers: [{name: "web", image: "registry.example.com/team/image-0:v1"}]}}'
}

# kwok_budgets TENANTS: prints a budget for each tenant. That of the last one allows no eviction.
kwok_budgets() {
    jq --null-input --compact-output --argjson tenants "$1" --argjson each "$PODS_OF_TENANT" 'range($tenants) | {
        apiVersion: "policy/v1", kind: "PodDisruptionBudget", metadata: {name: "web", namespace: "tenant-\(.)"},
        spec: {minAvailable: (if . == $tenants - 1 then $each else $each - 1 end), selector: {matchLabels: {app: "web"}}}}'
}
