# The cluster of the lab (`make demo`): a load balancer, three control planes and two workers.
# A cluster of real machines needs what stands above the line; docs/reference/cluster-yaml.md describes every field.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  kubernetes: {version: v1.35.12}
  # Where clients reach the cluster, here the load balancer. `quorate endpoint change` changes it.
  endpoint: {host: 10.77.0.10, port: 6443}
  network:
    podSubnet: 10.244.0.0/16
    serviceSubnet: 10.96.0.0/12
    plugin: {flannel: {}}
  etcd: stacked
  loadBalancer: haproxy
  nodes:
  - {name: lb-1, address: 10.77.0.10, roles: [load-balancer]}
  - {name: "cp-[1-3]", address: "10.77.0.[11-13]", roles: [control-plane]}
  - {name: "worker-[1-2]", address: "10.77.0.[21-22]", roles: [worker]}
  # ECDSA keys are quick to create. Tokens are signed with RSA, which all outside verifiers accept.
  keyAlgorithms: {certificates: ECDSA-P256, serviceAccounts: RSA-2048}

  # The lab's own package repository. Real machines can use pkgs.k8s.io instead:
  # packages: {upstream: true}
  packages:
    repository: {url: "http://10.77.0.1:8080/core:/stable:/v{minor}/deb/", suite: /, keyFile: key.asc}
  # Images come from archives, as where there is no registry. Without this nodes pull them.
  images: {archivesFile: images.yaml}

  # ---- The rest is for nodes that are containers, not for real machines: leave it out there. ----
  kubeadm:
    kubeletConfiguration:
      # The kubelet refuses cgroup v1 unless told otherwise, and the lab's host may have it.
      failCgroupV1: false
      # On a host with cgroup v1, systemd in a container cannot make the pods' cgroups, so cgroupfs does.
      cgroupDriver: cgroupfs
      # The nodes share the disk of their host, which may be fuller than a kubelet likes.
      imageGCHighThresholdPercent: 100
      evictionHard: {memory.available: 100Mi, nodefs.available: 0%, nodefs.inodesFree: 0%, imagefs.available: 0%}
    kubeProxyConfiguration:
      mode: nftables
      # A container may not set the kernel's connection tracking; zero leaves it as it is.
      conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
    # It refuses cgroup v1, and kernels whose configuration a container cannot see.
    ignorePreflightErrors: [SystemVerification]
  containerd:
    # Goes with cgroupDriver: cgroupfs.
    systemdCgroup: false
    # Containers lack CAP_SYS_RESOURCE, and without it no pod starts.
    restrictOomScoreAdj: true
