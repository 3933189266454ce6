# expected: error spec.kubeadm.extraArgs.apiServer.enable-admission-plugins
# The API server exits.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: api.example.org}
  network: {plugin: flannel}
  kubeadm:
    extraArgs:
      apiServer: {enable-admission-plugins: "EventRateLimit,NodeRestriction"}
  nodes:
  - {name: "cp-[1-3]", address: 10.0.0.11, roles: [control-plane]}
  - {name: "worker-[1-2]", address: 10.0.0.21, roles: [worker]}
