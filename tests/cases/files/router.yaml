apiVersion: apps/v1
kind: DaemonSet
metadata: {name: kube-router}
spec:
  template:
    spec:
      volumes: [{name: kubeconfig, configMap: {name: kube-proxy}}]
