# shellcheck shell=bash
# Clients that ask a cluster RATE=20 times a second, each time over a new connection: the API server
# through the endpoint, with reads and writes, and a Deployment through its Service.

VEGETA=v12.13.0

make_load() {
    artefact "vegeta-$VEGETA" go_program 0 '-s -w' github.com/tsenart/vegeta/v12 "github.com/tsenart/vegeta/v12@$VEGETA"
}

# start_load FOLDER KUBECTL...: creates the Deployment, and starts both clients, which
# write their results to the folder.
start_load() {
    deploy_load "${@:2}"
    start_clients "$@"
}

deploy_load() {
    load_manifest | "$@" apply --filename - >/dev/null
    "$@" --namespace load rollout status deployment/web --timeout 3m >/dev/null
}

start_clients() {
    local folder=$1 server attack
    shift
    unpack_kubeconfig "$folder"
    server=$(sed -n 's/^ *server: //p' "$QUORATE_LAB/site/kubeconfig")/api/v1/namespaces/load
    echo '{"metadata": {"generateName": "written-"}}' >"$folder/body"
    printf 'GET %s/services/web\n\nPOST %s/configmaps\nContent-Type: application/json\n@%s\n' \
        "$server" "$server" "$folder/body" >"$folder/api.targets"
    printf 'GET http://%s/health\n' "$("$@" --namespace load get service web --output 'jsonpath={.spec.clusterIP}')" \
        >"$folder/service.targets"
    attack=("$(cached "vegeta-$VEGETA")" attack -rate "${RATE:-20}/s" -timeout 1s -keepalive=false)
    "${attack[@]}" -http2=false -root-certs "$folder/certificate-authority" -cert "$folder/client-certificate" \
        -key "$folder/client-key" -targets "$folder/api.targets" -output "$folder/api.results" &
    echo "$!" >"$folder/api.pid"
    # A Service has no address outside of the cluster.
    nsenter --target "$(node_pid worker-1)" --net -- "${attack[@]}" \
        -targets "$folder/service.targets" -output "$folder/service.results" &
    echo "$!" >"$folder/service.pid"
}

# start_controller FOLDER: adds what a controller does, after start_clients: the same requests over
# one HTTP/2 connection, and a watch of the written objects.
start_controller() {
    local folder=$1
    "$(cached "vegeta-$VEGETA")" attack -rate "${RATE:-20}/s" -timeout 1s -root-certs "$folder/certificate-authority" \
        -cert "$folder/client-certificate" -key "$folder/client-key" -targets "$folder/api.targets" -output "$folder/http2.results" &
    echo "$!" >"$folder/http2.pid"
    unpack_kubeconfig "$QUORATE_LAB/site/watch"
    "$(cached watcher)" -lab "$QUORATE_LAB" events &
    echo "$!" >"$folder/watch.pid"
}

# CoreDNS answers /health, and ends five seconds after it has said that it is about to.
load_manifest() {
    cat <<YAML
apiVersion: v1
kind: Namespace
metadata: {name: load}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: web, namespace: load}
data:
  Corefile: ".:1053 {\n  health {\n    lameduck 5s\n  }\n  ready\n}\n"
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: load}
spec:
  replicas: 4
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: web}}}
      containers:
      - name: web
        image: registry.k8s.io/coredns/coredns:$(image_tag "$KUBERNETES" coredns)
        args: [-conf, /etc/web/Corefile]
        readinessProbe: {httpGet: {path: /ready, port: 8181}, periodSeconds: 1}
        volumeMounts: [{name: web, mountPath: /etc/web}]
      volumes: [{name: web, configMap: {name: web}}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web, namespace: load}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: load}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
YAML
}

# Ends the clients, if they are running.
stop_load() {
    local name pid
    for name in api http2 service watch; do
        [[ -e $1/$name.pid ]] || continue
        pid=$(<"$1/$name.pid")
        rm "$1/$name.pid"
        kill -INT "$pid" 2>/dev/null || true
        wait "$pid" || true
    done
}

# Prints for each client the number of requests, of failed ones, of those that timed out and of
# those after which no request within a second succeeded, and the longest time between two successes.
report_load() {
    local name
    for name in api http2 service; do
        # In milliseconds, when a request started and ended.
        "$(cached "vegeta-$VEGETA")" encode -to csv "$1/$name.results" |
            awk -F , '{ printf "%.1f %.1f %d\n", $1 / 1e6, ($1 + $3) / 1e6, ($2 >= 200 && $2 < 300) }' | sort -n |
            awk -v name="$name" '
                { start[NR] = $1; end[NR] = $2; good[NR] = $3 }
                END {
                    for (i = 1; i <= NR; i++) {
                        if (good[i]) continue
                        failed++
                        if (end[i] - start[i] >= 1000) late++
                        for (j = i + 1; j <= NR && start[j] <= end[i] + 1000; j++) if (good[j] && start[j] >= end[i]) break
                        if (j > NR || start[j] > end[i] + 1000) uncured++
                    }
                    for (i = 1; i <= NR; i++) if (good[i]) { if (last && end[i] - last > gap) gap = end[i] - last; if (end[i] > last) last = end[i] }
                    printf "%s: %d requests, %d failed, %d by timeout, %d also a second later; longest gap %.2f s\n", name, NR, failed, late, uncured, gap / 1000
                }'
    done
}

# report_failures FOLDER BEGAN: counts the failed requests by their second since that time, their
# status and the end of their error, to compare them with the timeline of a run.
report_failures() {
    local name
    for name in api http2 service; do
        "$(cached "vegeta-$VEGETA")" encode -to csv "$1/$name.results" | sort -n |
            awk -F , -v name="$name" -v began="$2" '$2 < 200 || $2 >= 300 {
                sub(/.*: /, "", $6)
                printf "%s at %d s: %d %s\n", name, $1 / 1e9 - began, $2, $6
            }' | uniq --count
    done
}
