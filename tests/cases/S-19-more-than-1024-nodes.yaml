# expected: warning spec.etcd
# The limit is 5000 nodes. So many should have an external etcd.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 10.0.0.10, port: 6443}
  network: {plugin: {flannel: {}}, podSubnet: 10.32.0.0/12, serviceSubnet: 10.96.0.0/12}
  loadBalancer: haproxy
  nodes:
  - {name: lb-1, address: 10.0.0.10, roles: [load-balancer]}
  - {name: "cp-[1-3]", address: 10.0.0.11, roles: [control-plane]}
  - {name: "a-[1-600]", address: 10.1.0.1, roles: [worker]}
  - {name: "b-[1-600]", address: 10.2.0.1, roles: [worker]}
