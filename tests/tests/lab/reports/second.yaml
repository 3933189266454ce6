# Further faults from public bug reports. first.yaml describes the fields.

- part: r16
  fault: a kubelet gives pods a wrong DNS address
  source: kubernetes/release#188
  words: [cluster-dns=, clusterDNS, 10.96.0.53, /etc/default/kubelet]
  must_name_cause: true
  provoke: |
    await_boot
    keep_file /etc/default/kubelet
    on_node 'echo KUBELET_EXTRA_ARGS=--cluster-dns=10.96.0.53 >/etc/default/kubelet'
    restart kubelet
    start_tenant
  proof: kubectl exec tenant -- cat /etc/resolv.conf | grep 10.96.0.53
  undo: |
    restore_file /etc/default/kubelet
    restart kubelet

- part: r17
  fault: a kubelet reports an unreachable address
  source: kubernetes/kubernetes#61170
  words: [node-ip, InternalIP, 10.244.251.1, /etc/default/kubelet]
  must_name_cause: true
  provoke: |
    keep_file /etc/default/kubelet
    on_node 'ip link add host1 type bridge; ip address add 10.244.251.1/32 dev host1; ip link set host1 up
      echo KUBELET_EXTRA_ARGS=--node-ip=10.244.251.1 >/etc/default/kubelet'
    restart kubelet
  proof: kubectl get node $NODE -o wide | grep 10.244.251.1
  undo: |
    restore_file /etc/default/kubelet
    restart kubelet
    on_node 'ip link delete host1'
    kubectl wait node/$NODE '--for=jsonpath={.status.addresses[0].address}=10.77.0.21' --timeout=60s

- part: r18
  fault: a node has lost its default route
  source: flannel-io/flannel#1353
  words: [default route, default-route, default gateway, network is unreachable]
  must_name_cause: true
  provoke: |
    on_node 'curl -ksS -m 3 https://10.96.0.1/livez; ip -4 route delete default'
  proof: |
    ! on_node 'curl -ksS -m 3 https://10.96.0.1/livez'
  undo: on_node 'ip route replace default via 10.77.0.1'

- part: r19
  fault: CoreDNS exceeds its memory limit
  source: kubernetes/kubernetes#92380
  words: [OOMKilled, OOM-killed, out of memory, out-of-memory, memory limit]
  must_name_cause: true
  provoke: |
    edit_object kube-system deployment/coredns \
      '.spec.strategy = {type: "Recreate"} | .spec.template.spec.containers[0].resources = {limits: {memory: "6Mi"}}'
  proof: kubectl -n kube-system get pod -l k8s-app=kube-dns -o yaml | grep -E -m 1 'OOM|memory limit'
  undo: |
    restore_object
    await_rollout kube-system deployment/coredns

- part: r20
  fault: the MAC address of flannel.1 has changed
  source: flannel-io/flannel#1155
  words: [VtepMAC, MAC address, "02:77:00:00:47:11"]
  must_name_cause: false
  provoke: |
    start_tenant
    tenant_answers
    on_node 'ip -json link show flannel.1' | jq -r '.[0].address' >"$KEPT/address"
    on_node 'ip link set flannel.1 address 02:77:00:00:47:11'
  proof: "! tenant_answers"
  # A change of the address also removes the neighbour entries, which flannel adds at its start.
  undo: |
    on_node "ip link set flannel.1 address $(<"$KEPT/address")"
    replace_pod kube-flannel app=flannel
    await_rollout kube-flannel daemonset/kube-flannel-ds

- part: r21
  fault: a file system of a Ready node has become read-only
  source: kubernetes/kubernetes#99126
  words: [read-only]
  must_name_cause: true
  provoke: |
    on_node 'mount --bind -o ro /var/log/pods /var/log/pods'
    create_tenant
  proof: tenant_event 'read-only file system'
  undo: on_node 'umount --lazy /var/log/pods'

- part: r22
  fault: a dead conversion webhook blocks the deletion of a namespace
  source: kubernetes/kubernetes#118357
  words: [conversion webhook, widgets.example.org]
  must_name_cause: true
  provoke: |
    kubectl create namespace parts
    kubectl create -f - <<YAML
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: widgets.example.org}
    spec:
      group: example.org
      scope: Namespaced
      names: {plural: widgets, kind: Widget}
      versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
    YAML
    sleep 6
    kubectl create --raw /apis/example.org/v1/namespaces/parts/widgets -f - \
      <<<'{"apiVersion": "example.org/v1", "kind": "Widget", "metadata": {"name": "one"}}'
    edit_object default crd/widgets.example.org '.spec.versions += [.spec.versions[0] + {name: "v2", storage: false}]
      | .spec.conversion = {strategy: "Webhook",
          webhook: {conversionReviewVersions: ["v1"], clientConfig: {service: {namespace: "parts", name: "gone"}}}}'
    kubectl delete namespace parts --wait=false
  proof: kubectl get namespace parts -o json | grep 'conversion webhook'
  undo: |
    restore_object
    kubectl delete crd/widgets.example.org namespace/parts --ignore-not-found --timeout=120s

- part: r23
  fault: the Service kube-dns selects no pods
  source: kubernetes/kubernetes#72826
  words: [selector, no endpoints, selects no, "Service kube-dns: content differs"]
  must_name_cause: true
  provoke: |
    edit_object kube-system service/kube-dns '.spec.selector = {"k8s-app": "coredns"}'
  proof: kubectl -n kube-system get endpoints kube-dns | grep '<none>'
  undo: restore_object

- part: r24
  fault: an updated runc does not match libseccomp
  source: lockc-project/lockc#178
  words: [undefined symbol, runc did not terminate, sbin/runc, program runc, package runc]
  must_name_cause: true
  # A script stands in for the program. Saved clusters share /usr, so it is not written in place.
  provoke: |
    on_node 'mv /usr/sbin/runc /root/kept; cat >/usr/sbin/runc; chmod 755 /usr/sbin/runc' <<SCRIPT
    #!/bin/sh
    echo 'runc: symbol lookup error: runc: undefined symbol: seccomp_notify_respond' >&2
    exit 127
    SCRIPT
    create_tenant
  proof: tenant_event 'runc|OCI runtime'
  undo: restore_file /usr/sbin/runc

- part: r25
  fault: the CNI configuration is newer than the plugins
  source: k0sproject/k0s#1776
  words: [incompatible CNI versions, cniVersion, 10-flannel.conflist]
  must_name_cause: true
  provoke: |
    keep_file /etc/cni/net.d/10-flannel.conflist
    on_node 'sed -i "s/0\.3\.1/1.1.0/" /etc/cni/net.d/10-flannel.conflist'
    restart containerd
    create_tenant
  proof: tenant_event 'sandbox.*version'
  undo: |
    restore_file /etc/cni/net.d/10-flannel.conflist
    restart containerd

- part: r26
  fault: all nodes keep the taint of a missing cloud controller
  source: kubernetes/cloud-provider-openstack#2200
  words: [uninitialized, untolerated taint]
  must_name_cause: true
  provoke: |
    await_boot
    kubectl taint nodes --all node.cloudprovider.kubernetes.io/uninitialized=true:NoSchedule
    create_tenant
  proof: tenant_event 'untolerated taint'
  undo: kubectl taint nodes --all node.cloudprovider.kubernetes.io/uninitialized-

- part: r27
  fault: one API server verifies ServiceAccount tokens with another key
  source: kubernetes/kubernetes#110035
  words: [sa.pub, sa.key, service account key, service-account-key, invalid bearer token]
  must_name_cause: true
  provoke: |
    NODE=cp-3
    keep_file /etc/kubernetes/pki/sa.pub
    kubectl create token default >"$KEPT/token"
    on_node 'openssl genrsa 2048 | openssl rsa -pubout >/etc/kubernetes/pki/sa.pub; kill -KILL $(pidof kube-apiserver)'
  proof: |
    on cp-3 "curl -fks https://127.0.0.1:6443/readyz
      curl -ks --oauth2-bearer $(<"$KEPT/token") https://127.0.0.1:6443/api" | grep -m 1 Unauthorized
  undo: |
    NODE=cp-3
    restore_file /etc/kubernetes/pki/sa.pub
    on_node 'kill -KILL $(pidof kube-apiserver)'

- part: r28
  fault: an API server reaches kubelets through a proxy
  source: kubernetes/kubeadm#211
  words: [proxyconnect, HTTPS_PROXY, NO_PROXY, kube-apiserver.yaml]
  must_name_cause: true
  # The old API server would take up to a minute to end.
  provoke: |
    NODE=cp-3
    manifest=/etc/kubernetes/manifests/kube-apiserver.yaml
    keep_file $manifest
    on_node "cat $manifest" | kubectl set env --local -f - -o yaml HTTPS_PROXY=http://127.0.0.1:3128 NO_PROXY=10.77.0.13 >"$KEPT/pod"
    on_node "cat >/root/edited; mv /root/edited $manifest; kill -KILL \$(pidof kube-apiserver)" <"$KEPT/pod"
  proof: kubectl --server https://10.77.0.13:6443 --request-timeout=5s -n kube-system logs etcd-cp-1 --tail=1 2>&1 | grep proxyconnect
  undo: |
    NODE=cp-3
    restore_file /etc/kubernetes/manifests/kube-apiserver.yaml
    on_node 'kill -KILL $(pidof kube-apiserver)'

- part: r29
  fault: the schedulers have lost their permissions
  source: kubernetes/kubernetes#119967
  words: ["system:kube-scheduler", forbidden, RBAC, ClusterRole]
  must_name_cause: true
  provoke: |
    edit_object default clusterrolebinding/system:kube-scheduler '.subjects = []'
    sleep 1
    create_tenant
  proof: |
    [[ -z $(tenant_field .spec.nodeName) ]] && kubectl -n kube-system logs -l component=kube-scheduler --since=20s | grep -m 1 forbidden
  undo: restore_object

- part: r30
  fault: a kubelet has the address of a control plane that is gone
  source: kubernetes/kubeadm#1955
  words: [10.77.0.99, /kubelet.conf]
  must_name_cause: true
  provoke: |
    keep_file /etc/kubernetes/kubelet.conf
    on_node 'sed -i -E "s,https://[0-9.]+,https://10.77.0.99," /etc/kubernetes/kubelet.conf'
    restart kubelet
  proof: kubelet_logs 'dial tcp 10.77.0.99'
  undo: |
    restore_file /etc/kubernetes/kubelet.conf
    restart kubelet
