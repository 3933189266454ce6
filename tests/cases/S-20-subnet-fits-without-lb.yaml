# expected: valid
# Load balancers take none of the eight blocks for pods.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: api.example.org, port: 6443}
  network: {plugin: {flannel: {}}, podSubnet: 10.244.0.0/21}
  loadBalancer: haproxy
  nodes:
  - {name: "lb-[1-4]", address: 10.0.0.31, roles: [load-balancer]}
  - {name: "cp-[1-3]", address: 10.0.0.11, roles: [control-plane]}
  - {name: "worker-[1-2]", address: 10.0.0.21, roles: [worker]}
