# A cluster of real machines: two load balancers, three control planes and six workers in three racks.
# Check it with `quorate spec check cluster.yaml`; docs/reference/cluster-yaml.md describes every field.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: production}
spec:
  kubernetes: {version: v1.37.4}
  # A free address in the load balancers' subnet. Only `quorate endpoint change` moves it later.
  endpoint: {host: 192.0.2.10, port: 6443}
  network:
    # They may overlap neither each other nor the machines' own network.
    podSubnet: 10.244.0.0/16
    serviceSubnet: 10.96.0.0/12
    plugin: {flannel: {}}
  loadBalancer: {haproxy: {}, virtualIP: {}}
  nodes:
  - {name: lb-1, address: 192.0.2.8, roles: [load-balancer]}
  - {name: lb-2, address: 192.0.2.9, roles: [load-balancer]}
  - {name: cp-1, address: 192.0.2.11, zone: a, roles: [control-plane]}
  - {name: cp-2, address: 192.0.2.12, zone: b, roles: [control-plane]}
  - {name: cp-3, address: 192.0.2.13, zone: c, roles: [control-plane]}
  - {name: "worker-[1-2]", address: "192.0.2.[101-102]", zone: a, roles: [worker]}
  - {name: "worker-[3-4]", address: "192.0.2.[103-104]", zone: b, roles: [worker]}
  - {name: "worker-[5-6]", address: "192.0.2.[105-106]", zone: c, roles: [worker]}

  # Kubernetes' own packages. The key lies beside this file:
  #   curl -fsSLo Release.key https://pkgs.k8s.io/core:/stable:/v1.37/deb/Release.key
  # Leave this out if the nodes' own package sources have kubeadm, kubelet and kubectl.
  packages:
    repository: {url: "https://pkgs.k8s.io/core:/stable:/v{minor}/deb/", suite: /, keyFile: Release.key}

  # ECDSA keys are quick to create. Tokens are signed with RSA, which all outside verifiers accept.
  keyAlgorithms: {certificates: ECDSA-P256, serviceAccounts: RSA-2048}
