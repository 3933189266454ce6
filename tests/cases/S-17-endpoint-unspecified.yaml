# expected: error spec.endpoint.host
# Clients cannot connect to 0.0.0.0.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 0.0.0.0, port: 6443}
  network: {plugin: {flannel: {}}}
  loadBalancer: none
  nodes:
  - {name: "cp-[1-3]", address: 10.0.0.11, roles: [control-plane]}
