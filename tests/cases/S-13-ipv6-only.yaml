# expected: valid
# Agents listen on IPv6, and quorate turns its forwarding on.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: "fd00::10", port: 6443}
  network: {plugin: none, podSubnet: "fd00:244::/56", serviceSubnet: "fd00:96::/112"}
  loadBalancer: haproxy
  nodes:
  - {name: lb-1, address: "fd00::10", roles: [load-balancer]}
  - {name: "cp-[1-3]", address: "fd00::11", roles: [control-plane]}
  - {name: worker-1, address: "fd00::21", roles: [worker]}
