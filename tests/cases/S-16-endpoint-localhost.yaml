# expected: error spec.endpoint.host
# Each node would connect to itself.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: localhost, port: 8443}
  network: {plugin: {flannel: {}}}
  loadBalancer: none
  nodes:
  - {name: "cp-[1-3]", address: 10.0.0.11, roles: [control-plane]}
