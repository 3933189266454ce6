# Three machines with addresses for Services, a Gateway, volumes, metrics, logins, and backups on a
# fourth. docs/tasks/production.md says where the other files come from.
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: production}
spec:
  kubernetes: {version: v1.36.8}
  endpoint: {host: 192.0.2.10, port: 8443}
  loadBalancer: {haproxy: {}, virtualIP: {}}
  # You cannot change the plugin or the subnets later.
  network:
    plugin:
      cilium:
        version: 1.20.5
        values:
          # Without this, a pod's hostPort stays closed.
          cni: {chainingMode: portmap}
          # Policies for HTTP and DNS need the first two, and Hubble shows the traffic.
          l7Proxy: false
          envoy: {enabled: false}
          hubble: {enabled: false}
    podSubnet: 10.244.0.0/16
    serviceSubnet: 10.96.0.0/12
  packages: {upstream: true}
  nodes:
  - name: cp-[1-3]
    address: 192.0.2.[11-13]
    roles: [control-plane, load-balancer]
    # With workers, remove this line before the first run: no taint returns later.
    taints: []
    # For the backups. They replace any such files of root.
    files:
    - {path: /root/.ssh/id_ed25519, from: sftp-key, secret: true}
    - {path: /root/.ssh/known_hosts, from: sftp-host}

  backup: {repository: "sftp:restic@192.0.2.62:/srv/restic/production"}

  oidc:
    issuer: https://login.example.com
    clientID: kubernetes
    usernameClaim: email
    # These differ between providers: docs/tasks/logins.md has a table. For Dex:
    # groupsClaim: groups
    # scopes: [groups, offline_access]

  # ECDSA keys are quick to create. Tokens are signed with RSA, which all outside verifiers accept.
  keyAlgorithms: {certificates: ECDSA-P256, serviceAccounts: RSA-2048}

  kubeadm:
    kubeletConfiguration:
      # The cluster signs the kubelets' certificates, so that metrics-server can verify them.
      serverTLSBootstrap: true

  addons:
  - name: metallb
    manifests: [metallb-native.yaml]
  - name: addresses
    manifests: [addresses.yaml]
  - name: gateway-api
    manifests: [standard-install.yaml]
  - name: traefik
    namespace: traefik
    repo: https://traefik.github.io/charts
    chart: traefik
    version: 41.6.0
    values:
      # The node that announces the address serves it too, so Traefik sees the clients' addresses.
      deployment: {kind: DaemonSet}
      service:
        annotations: {metallb.io/loadBalancerIPs: 192.0.2.200}
        spec: {externalTrafficPolicy: Local}
      providers: {kubernetesGateway: {enabled: true}, kubernetesIngress: {enabled: false}}
      # Otherwise Traefik also serves the Ingresses of another controller, without its annotations.
      ingressClass: {enabled: false}
      gateway:
        name: public
        listeners:
          web: {namespacePolicy: {from: All}}
          websecure:
            # The pods' port. The Service has 443.
            port: 8443
            protocol: HTTPS
            namespacePolicy: {from: All}
            certificateRefs: [{name: public}]
  - name: local-path
    manifests: [local-path-storage.yaml]
  - name: metrics-server
    namespace: kube-system
    repo: https://kubernetes-sigs.github.io/metrics-server
    chart: metrics-server
    version: 3.13.0
    values:
      replicas: 2
      # A new pod needs the node of an old one, if there is no further node.
      updateStrategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
      podDisruptionBudget: {enabled: true, maxUnavailable: 1}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector: {matchLabels: {app.kubernetes.io/name: metrics-server}}
