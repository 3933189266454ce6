# expected: error spec.network.serviceSubnet spec.nodes[1].address
# For dual-stack, Services and nodes need IPv6 too.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 10.0.0.10, port: 6443}
  network: {plugin: {flannel: {}}, podSubnet: "10.244.0.0/16,fd00:244::/56"}
  loadBalancer: haproxy
  nodes:
  - {name: lb-1, address: 10.0.0.10, roles: [load-balancer]}
  - {name: "cp-[1-3]", address: 10.0.0.11, roles: [control-plane]}
  - {name: "worker-[1-2]", address: 10.0.0.21, roles: [worker]}
