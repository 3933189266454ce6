# The addresses for Services of type LoadBalancer: free ones in the nodes' subnet, outside the range
# of DHCP, and without the cluster's endpoint.
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: services, namespace: metallb-system}
spec:
  addresses: [192.0.2.200-192.0.2.219]
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: services, namespace: metallb-system}
spec:
  ipAddressPools: [services]
