# expected: error spec.kubeadm.extraArgs.controllerManager.node-cidr-mask-size
# kubeadm assumes a /64.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: api.example.org}
  network: {podSubnet: "fd00:244::/104", serviceSubnet: "fd00:96::/112", plugin: flannel}
  kubeadm:
    extraArgs:
      controllerManager: {node-cidr-mask-size: 112}
  nodes:
  - {name: "cp-[1-3]", address: "fd00::11", roles: [control-plane]}
  - {name: "worker-[1-2]", address: "fd00::21", roles: [worker]}
