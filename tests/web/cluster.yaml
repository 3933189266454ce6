# The simulated cluster behind the page in tests/tests/web.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: shop}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 192.0.2.10}
  loadBalancer: {haproxy: {}, virtualIP: {}}
  network: {plugin: flannel}
  backup: {repository: "s3:https://backups.example.com/shop"}
  nodes:
  - {name: lb-1, address: 192.0.2.8, roles: [load-balancer]}
  - {name: lb-2, address: 192.0.2.9, roles: [load-balancer]}
  - {name: cp-1, address: 192.0.2.11, roles: [control-plane], zone: room-a}
  - {name: cp-2, address: 192.0.2.12, roles: [control-plane], zone: room-b}
  - {name: cp-3, address: 192.0.2.13, roles: [control-plane], zone: room-c}
  - {name: "worker-[1-3]", address: 192.0.2.21, roles: [worker], zone: room-a}
  - {name: "worker-[4-5]", address: 192.0.2.24, roles: [worker], zone: room-b}
  - name: worker-6
    address: 192.0.2.26
    roles: [worker]
    zone: room-c
    labels: {disk: ssd}
    annotations:
      example.com/owner: "<img src=x onerror=alert(1)>"
      example.com/api-token: canary-in-an-annotation
