# expected: error spec.nodes[0].address
# kubeadm rejects a link-local address.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: api.example.org, port: 6443}
  network: {plugin: {flannel: {}}}
  loadBalancer: none
  nodes:
  - {name: cp-1, address: 169.254.10.11, roles: [control-plane]}
