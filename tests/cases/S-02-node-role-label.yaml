# expected: error spec.kubeadm.extraArgs.kubelet.node-labels
# A kubelet exits if it is to set a label of node-role.kubernetes.io.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 10.0.0.10, port: 6443}
  network: {plugin: {flannel: {}}}
  loadBalancer: haproxy
  kubeadm:
    extraArgs:
      kubelet: {node-labels: "node-role.kubernetes.io/worker=,topology.kubernetes.io/zone=a"}
  nodes:
  - {name: lb-1, address: 10.0.0.10, roles: [load-balancer]}
  - {name: "cp-[1-3]", address: 10.0.0.11, roles: [control-plane]}
  - {name: "worker-[1-2]", address: 10.0.0.21, roles: [worker]}
