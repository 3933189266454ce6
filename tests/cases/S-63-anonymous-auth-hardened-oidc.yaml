# expected: error spec.kubeadm.extraArgs.apiServer.anonymous-auth
# kube-apiserver exits if it has this flag, and `anonymous` in its authentication file.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: s-case}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 10.0.0.10, port: 6443}
  network: {plugin: {flannel: {}}}
  loadBalancer: haproxy
  hardening: cis
  oidc: {issuer: "https://login.example.org", clientID: kubernetes}
  kubeadm:
    extraArgs:
      apiServer: {anonymous-auth: "true"}
  nodes:
  - {name: lb-1, address: 10.0.0.10, roles: [load-balancer]}
  - {name: "cp-[1-3]", address: 10.0.0.11, roles: [control-plane]}
  - {name: "worker-[1-2]", address: 10.0.0.21, roles: [worker]}
