# expected: error spec.network.plugin.manifest.file
# The manifest of flannel has its default subnet.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: api.example.org}
  network: {podSubnet: 172.28.0.0/16, plugin: {manifest: {file: files/flannel.yaml}}}
  nodes:
  - {name: "cp-[1-3]", address: 10.0.0.11, roles: [control-plane]}
  - {name: "worker-[1-2]", address: 10.0.0.21, roles: [worker]}
