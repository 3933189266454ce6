# A third set of faults from public bug reports. first.yaml describes the fields.

- part: r31
  fault: the admission webhook of a removed add-on rejects all new pods
  source: kai-scheduler/KAI-Scheduler#751
  words: [pod-defaults, admission webhook, failed calling webhook, MutatingWebhookConfiguration]
  must_name_cause: true
  provoke: |
    kubectl create -f - <<YAML
    apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingWebhookConfiguration
    metadata: {name: pod-defaults}
    webhooks:
    - name: pod-defaults.example.org
      admissionReviewVersions: [v1]
      sideEffects: None
      failurePolicy: Fail
      clientConfig: {service: {namespace: default, name: pod-defaults}}
      rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
    YAML
  proof: create_tenant 2>&1 | grep 'failed calling webhook'
  undo: kubectl delete mutatingwebhookconfiguration pod-defaults --ignore-not-found

- part: r32
  fault: an APIService without a server blocks the deletion of namespaces
  source: prometheus-operator/kube-prometheus#275
  words: [APIService, metrics.k8s.io, metrics-server]
  must_name_cause: true
  provoke: |
    kubectl create namespace retired
    kubectl create -f - <<YAML
    apiVersion: apiregistration.k8s.io/v1
    kind: APIService
    metadata: {name: v1beta1.metrics.k8s.io}
    spec:
      group: metrics.k8s.io
      version: v1beta1
      groupPriorityMinimum: 100
      versionPriority: 100
      insecureSkipTLSVerify: true
      service: {namespace: kube-system, name: metrics-server}
    YAML
    kubectl wait apiservice/v1beta1.metrics.k8s.io --for=condition=Available=False --timeout=30s
    sleep 3
    kubectl delete namespace retired --wait=false
  proof: kubectl get namespace retired -o json | grep metrics.k8s.io
  undo: |
    kubectl delete apiservice v1beta1.metrics.k8s.io --ignore-not-found
    kubectl delete namespace retired --ignore-not-found --timeout=120s

- part: r33
  fault: a node lacks the standard CNI plugins
  source: k0sproject/k0s#582
  words: [failed to find plugin, /opt/cni/bin, kubernetes-cni]
  must_name_cause: true
  provoke: |
    on_node 'mkdir /root/kept.d; find /opt/cni/bin -mindepth 1 -maxdepth 1 ! -name flannel -exec mv -t /root/kept.d {} +'
    create_tenant
  proof: tenant_event 'failed to find plugin'
  undo: |
    on_node 'find /root/kept.d -mindepth 1 -maxdepth 1 -exec mv -t /opt/cni/bin {} +; rmdir /root/kept.d'

- part: r34
  fault: bridged packets bypass iptables, so Services fail within a node
  source: kubernetes/kubernetes#87426
  words: [bridge-nf-call, br_netfilter]
  must_name_cause: true
  # CoreDNS's health endpoint stands in for a web server. The tenant has no curl, so it borrows the node's.
  provoke: |
    image=$(kubectl -n kube-system get deployment coredns -o 'jsonpath={.spec.template.spec.containers[0].image}')
    kubectl create configmap web --from-literal=Corefile=$'.:5353 {\n  health :8080\n}\n'
    kubectl create -f - <<YAML
    apiVersion: v1
    kind: Pod
    metadata: {name: web, labels: {app: web}}
    spec:
      nodeSelector: {kubernetes.io/hostname: $NODE}
      containers:
      - {name: web, image: "$image", args: [-conf, /etc/web/Corefile], volumeMounts: [{name: web, mountPath: /etc/web}]}
      volumes: [{name: web, configMap: {name: web}}]
    YAML
    kubectl expose pod web --port=8080
    start_tenant
    kubectl wait pod/web --for=condition=Ready --timeout=60s
    echo "nsenter --net --target $(on_node 'pgrep -nfx "sleep 3600"') curl -fsS -m 2" >"$KEPT/curl"
    kubectl get service web -o 'jsonpath={.spec.clusterIP}' >"$KEPT/address"
    on_node "$(<"$KEPT/curl") --retry 10 --retry-delay 1 --retry-all-errors http://$(<"$KEPT/address"):8080/health"
    on_node 'sysctl -w net.bridge.bridge-nf-call-iptables=0'
  proof: |
    on_node "$(<"$KEPT/curl") http://$(kubectl get pod web -o 'jsonpath={.status.podIP}'):8080/health" &&
      ! on_node "$(<"$KEPT/curl") http://$(<"$KEPT/address"):8080/health"
  undo: |
    on_node 'sysctl -w net.bridge.bridge-nf-call-iptables=1'
    kubectl delete service/web pod/web configmap/web --ignore-not-found --grace-period=1 --timeout=60s

- part: r35
  fault: flannel has chosen an interface that other nodes cannot reach
  source: flannel-io/flannel#535
  words: [10.77.9.15, nat0, public-ip, --iface]
  must_name_cause: true
  # As in a virtual machine with a second adapter for NAT, which has the default route. quorate's
  # manifest prevents this with --iface, which upstream's lacks.
  provoke: |
    start_tenant
    tenant_answers
    on_node 'ip link add nat0 type bridge; ip address add 10.77.9.15/24 dev nat0; ip link set nat0 up
      ip route replace default via 10.77.9.2 dev nat0'
    kubectl -n kube-flannel patch daemonset kube-flannel-ds --type json --patch '[{"op": "remove", "path": "/spec/template/spec/containers/0/args/2"}]'
    await_rollout kube-flannel daemonset/kube-flannel-ds
  proof: |
    kubectl get node $NODE -o json | grep 'public-ip": "10.77.9.15"' && ! tenant_answers
  undo: |
    on_node 'ip route replace default via 10.77.0.1 dev host0; ip link delete nat0'
    kubectl -n kube-flannel patch daemonset kube-flannel-ds --type json --patch '[{"op": "add", "path": "/spec/template/spec/containers/0/args/2", "value": "--iface=$(HOST_IP)"}]'
    await_rollout kube-flannel daemonset/kube-flannel-ds
    kubectl wait node/$NODE '--for=jsonpath={.metadata.annotations.flannel\.alpha\.coreos\.com/public-ip}=10.77.0.21' --timeout=60s

- part: r36
  fault: CoreDNS forwards to a name server of the nodes that does not answer
  source: coredns/coredns#2514
  words: [10.77.0.98, resolv.conf, upstream DNS, upstream resolver, upstream name server, upstream nameserver]
  must_name_cause: true
  provoke: |
    for NODE in cp-{1..3} worker-{1,2}; do
      keep_file /etc/resolv.conf
      on_node 'echo nameserver 10.77.0.98 >/etc/resolv.conf'
    done
    replace_dns
    await_rollout kube-system deployment/coredns
  # At its start, CoreDNS asks for an outside name to detect loops.
  proof: kubectl -n kube-system logs -l k8s-app=kube-dns --tail=100 | grep -m 1 'ERROR.*10.77.0.98:53'
  undo: |
    for NODE in cp-{1..3} worker-{1,2}; do restore_file /etc/resolv.conf; done
    replace_dns
    await_rollout kube-system deployment/coredns

- part: r37
  fault: the certificate of one API server lacks the load balancer's address
  source: puppetlabs/puppetlabs-kubernetes#283
  words: [apiserver.crt, subjectAltName, alternative name, certSANs, not 10.77.0.10, not valid for, NotValidForName]
  must_name_cause: true
  # The API server loads a changed certificate without a restart.
  provoke: |
    NODE=cp-3
    keep_file /etc/kubernetes/pki/apiserver.crt
    on_node 'cd /etc/kubernetes/pki
      names=$(openssl x509 -in apiserver.crt -noout -ext subjectAltName | tail -n 1 | tr -d " " | tr , "\n" |
        sed s/^IPAddress:/IP:/ | grep -vxF IP:10.77.0.10 | paste -s -d ,)
      issued=$(openssl req -new -key apiserver.key -subj /CN=kube-apiserver -addext "subjectAltName=$names" \
        -addext keyUsage=critical,digitalSignature,keyEncipherment -addext extendedKeyUsage=serverAuth |
        openssl x509 -req -CA ca.crt -CAkey ca.key -set_serial 4711 -days 365 -copy_extensions copy)
      echo "$issued" >apiserver.crt'
  proof: |
    on cp-3 'curl -sS -m 3 --cacert /etc/kubernetes/pki/ca.crt --connect-to ::10.77.0.13:6443 https://10.77.0.10:6443/livez' 2>&1 |
      grep 'no alternative certificate subject name'
  undo: |
    NODE=cp-3
    restore_file /etc/kubernetes/pki/apiserver.crt
    on_node 'curl -sS -m 3 --retry 70 --retry-delay 1 --retry-all-errors --cacert /etc/kubernetes/pki/ca.crt \
      --connect-to ::10.77.0.13:6443 https://10.77.0.10:6443/livez'

- part: r38
  fault: a control plane that is gone still has a vote in etcd
  source: kubernetes/kubernetes#100677
  words: [10.77.0.99, member remove, stale member, unknown member, unexpected member, extra member]
  must_name_cause: true
  # Unlike in the report, the member has never run, so it has no name. The other three are a quorum.
  provoke: |
    cat >"$KEPT/functions" <<'SCRIPT'
    member() {
      local pki=/etc/kubernetes/pki/etcd
      kubectl -n kube-system exec etcd-cp-1 -- etcdctl --endpoints=https://127.0.0.1:2379 --cacert=$pki/ca.crt \
        --cert=$pki/healthcheck-client.crt --key=$pki/healthcheck-client.key member "$@"
    }
    SCRIPT
    . "$KEPT/functions"
    member add cp-old --peer-urls=https://10.77.0.99:2380
  proof: |
    . "$KEPT/functions"
    member list | grep '10.77.0.99:2380.*false$'
  undo: |
    . "$KEPT/functions"
    for id in $(member list | grep -F 10.77.0.99:2380 | cut -d , -f 1); do member remove "$id"; done

- part: r39
  fault: the Node of a running worker is deleted, and its kubelet does not register again
  source: kubernetes/kubernetes#71398
  words: [Node object, not registered, unregistered, register again, re-register, has no Node, Node is missing, Node was deleted]
  must_name_cause: true
  provoke: |
    kubectl get node $NODE -o json | jq 'del(.metadata.uid, .metadata.resourceVersion, .metadata.creationTimestamp)' >"$KEPT/node.json"
    kubectl delete node $NODE --timeout=30s
  proof: |
    ! kubectl get node $NODE && kubelet_logs "$NODE.{1,3} not found"
  # A Node that the kubelet creates would get another pod subnet.
  undo: |
    kubectl get node $NODE || kubectl create -f "$KEPT/node.json"
    restart kubelet
    replace_pod kube-flannel app=flannel
    await_rollout kube-flannel daemonset/kube-flannel-ds
    await_rollout kube-system daemonset/kube-proxy

- part: r40
  fault: a clean-up has removed the folder of containerd's snapshots
  source: containerd/containerd#7834
  words: [snapshotter, snapshot dir, "containerd's snapshots", snapshots of containerd]
  must_name_cause: true
  # The folder stays on its file system, so running containers keep their files.
  provoke: |
    on_node 'cd /var/lib/containerd; mv -T io.containerd.snapshotter.v1.overlayfs/snapshots kept'
    create_tenant
  proof: tenant_event 'snapshot.*no such file'
  undo: |
    on_node 'cd /var/lib/containerd; mv -T kept io.containerd.snapshotter.v1.overlayfs/snapshots'

- part: r41
  fault: kube-proxy hangs, and keeps its previous rules
  source: kubernetes/kubernetes#38372
  words: [kube-proxy-stale]
  must_name_cause: true
  provoke: |
    on_node 'pkill -STOP -x kube-proxy'
    kubectl create service clusterip late --tcp=80
  # A node that knows a Service without endpoints has a rule that rejects its connections. Only the
  # image of kube-proxy has nft.
  proof: |
    address=$(kubectl get service late -o 'jsonpath={.spec.clusterIP}')
    rules='nsenter --target "$(pidof -s kube-proxy)" --mount nft list table ip kube-proxy'
    on cp-1 "$rules" | grep -wF "$address" && stale=$(on_node "$rules") && ! grep -wF "$address" <<<"$stale"
  undo: |
    on_node 'pkill -CONT -x kube-proxy'
    kubectl delete service late --ignore-not-found

- part: r42
  fault: a Secret was encrypted with a key that no API server has
  source: kubernetes/kubernetes#66844
  words: [decrypt]
  must_name_cause: true
  # Writing the value with etcdctl saves two restarts of each API server.
  provoke: |
    cat >"$KEPT/functions" <<'SCRIPT'
    etcd() {
      local pki=/etc/kubernetes/pki/etcd
      kubectl -n kube-system exec etcd-cp-1 -- etcdctl --endpoints=https://127.0.0.1:2379 --cacert=$pki/ca.crt \
        --cert=$pki/healthcheck-client.crt --key=$pki/healthcheck-client.key "$@"
    }
    SCRIPT
    . "$KEPT/functions"
    etcd put /registry/secrets/default/lost "k8s:enc:aescbc:v1:previous:$(printf '%096d' 0)"
  proof: kubectl get secrets -A --request-timeout=5s 2>&1 | grep transform
  undo: |
    . "$KEPT/functions"
    etcd del /registry/secrets/default/lost

- part: r43
  fault: a search domain of the nodes answers every name
  source: kubernetes/kubernetes#49113
  words: [search domain lan.test]
  must_name_cause: true
  # A program on the load balancer stands in for the name server of that domain.
  provoke: |
    keep_file /etc/resolv.conf
    on_node 'echo search lan.test >>/etc/resolv.conf'
    edit_object kube-system configmap/coredns '.data.Corefile += "\nlan.test:53 {\n  forward . 10.77.0.10\n}\n"'
    program='use IO::Socket::INET;
      my $socket = IO::Socket::INET->new(LocalAddr => "10.77.0.10:53", Proto => "udp") or die $!;
      while (defined $socket->recv(my $query, 512)) {
        my $question = substr $query, 12, index($query, "\0", 12) - 7;
        my $is_a = unpack("n", substr $question, -4) == 1 ? 1 : 0;
        my $record = $is_a ? pack("n3NnC4", 0xc00c, 1, 1, 5, 4, 10, 77, 0, 97) : "";
        $socket->send(substr($query, 0, 2) . pack("n5", 0x8180, 1, $is_a, 0, 0) . $question . $record);
      }'
    on lb-1 "printf %s ${program@Q} >/run/wildcard.pl; systemd-run --collect --unit=wildcard perl /run/wildcard.pl"
    replace_dns
    await_rollout kube-system deployment/coredns
  # The node resolves an outside name with the settings of a pod.
  proof: |
    dns=$(kubectl -n kube-system get service kube-dns -o 'jsonpath={.spec.clusterIP}')
    on_node "{ echo nameserver $dns; echo options ndots:5; grep ^search /etc/resolv.conf; } >/run/of-pod
      unshare --mount sh -c 'mount --bind /run/of-pod /etc/resolv.conf && getent ahostsv4 www.example.org'" | grep -F 10.77.0.97
  undo: |
    on lb-1 'systemctl stop wildcard; rm /run/wildcard.pl'
    restore_file /etc/resolv.conf
    restore_object
    replace_dns
    await_rollout kube-system deployment/coredns
