# expected: warning spec.kubeadm.kubeletConfiguration.maxPods
# A /26 has fewer addresses than a node has pods.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 10.0.0.10, port: 6443}
  network: {plugin: {flannel: {}}, podSubnet: 10.244.0.0/20}
  loadBalancer: haproxy
  kubeadm:
    kubeletConfiguration: {maxPods: 110}
    extraArgs:
      controllerManager: {node-cidr-mask-size: "26"}
  nodes:
  - {name: lb-1, address: 10.0.0.10, roles: [load-balancer]}
  - {name: "cp-[1-3]", address: 10.0.0.11, roles: [control-plane]}
  - {name: "worker-[1-2]", address: 10.0.0.21, roles: [worker]}
