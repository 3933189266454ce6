# expected: error spec.nodes[1].name spec.nodes[2].name spec.nodes[3].name
# Upper case, a final dot, and more than 63 letters.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 10.0.0.10, port: 6443}
  network: {plugin: {flannel: {}}}
  loadBalancer: haproxy
  nodes:
  - {name: lb-1, address: 10.0.0.10, roles: [load-balancer]}
  - {name: CP-1, address: 10.0.0.11, roles: [control-plane]}
  - {name: "cp-2.example.org.", address: 10.0.0.12, roles: [control-plane]}
  - {name: cp-3aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa, address: 10.0.0.13, roles: [control-plane]}
