# expected: warning spec.encryption spec.kubeadm.kubeletConfiguration.maxPods
# Neither has an effect.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: api.example.org}
  network: {plugin: flannel}
  encryption:
  kubeadm:
    kubeletConfiguration:
      maxPods:
    extraArgs:
  nodes:
  - {name: "cp-[1-3]", address: 10.0.0.11, roles: [control-plane]}
  - {name: "worker-[1-2]", address: 10.0.0.21, roles: [worker]}
