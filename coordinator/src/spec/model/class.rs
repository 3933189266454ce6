//! How each field of cluster.yaml can be changed on a running cluster.

use Class::{Fixed, Free, Procedure, Rolling};

/// How `apply` handles a changed field after the cluster is initialised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// Applied immediately, as it interrupts no service.
    Free,
    /// Applied node by node, as it restarts or replaces a service.
    Rolling,
    /// Blocked: needs another procedure.
    Procedure,
    /// Blocked: cannot change.
    Fixed,
}

/// A field, or all fields below it without an entry of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Field {
    pub path: &'static str,
    pub class: Class,
    /// The reason, or the effect.
    pub why: &'static str,
}

const fn field(path: &'static str, class: Class, why: &'static str) -> Field {
    Field { path, class, why }
}

/// Every field of cluster.yaml, as listed in docs/reference/cluster-yaml.md.
pub const FIELDS: &[Field] = &[
    field("apiVersion", Fixed, "identifies the file format"),
    field("kind", Fixed, "identifies the file format"),
    field("metadata.name", Fixed, "kubeconfigs and controllers contain it"),
    field("spec.kubernetes.version", Procedure, "an upgrade replaces the components node by node"),
    field("spec.endpoint", Procedure, "kubeconfigs and certificates contain it"),
    field("spec.apiPort", Fixed, "kubeconfigs and load balancers contain it"),
    field("spec.network.podSubnet", Fixed, "nodes and pods have addresses in it"),
    field("spec.network.serviceSubnet", Fixed, "Services have addresses in it"),
    field("spec.network.dnsDomain", Fixed, "pods resolve names with it"),
    field(
        "spec.network.plugin",
        Rolling,
        "its pods restart node by node; a switch to another plugin is rejected",
    ),
    field("spec.network.plugin.flannel.backend", Fixed, "nodes with others do not reach its pods"),
    field("spec.network.plugin.flannel.port", Fixed, "nodes with others do not reach its pods"),
    field(
        "spec.network.networkPolicy",
        Rolling,
        "kube-router is installed, or deleted if no policy exists",
    ),
    field("spec.etcd", Procedure, "the data must be moved to other members"),
    field("spec.etcd.external.version", Procedure, "an upgrade restarts one member at a time"),
    field("spec.etcd.external.archive", Free, "new members install it"),
    field("spec.etcd.external.archives", Free, "new members install them"),
    field(
        "spec.etcd.external.endpoints",
        Rolling,
        "API servers restart; one of the former members has to stay",
    ),
    field("spec.etcd.external.caFile", Rolling, "API servers restart"),
    field("spec.etcd.external.certFile", Rolling, "API servers restart"),
    field("spec.etcd.external.keyFile", Rolling, "API servers restart"),
    field("spec.etcd.local.dataDir", Fixed, "a member would start without its data"),
    field("spec.loadBalancer", Free, "HAProxy and nginx reload without closing connections"),
    field(
        "spec.loadBalancer.virtualIP",
        Rolling,
        "keepalived restarts on one load balancer at a time",
    ),
    field(
        "spec.loadBalancer.virtualIP.address",
        Procedure,
        "clients may use it: see `Change or remove a virtual IP address` in docs/tasks/endpoint.md",
    ),
    field("spec.loadBalancer.nodeLocal", Procedure, "kubelets reach the cluster by it"),
    field("spec.nodes", Free, "new nodes join; `quorate node remove` removes nodes"),
    field("spec.nodes[].address", Procedure, "certificates, etcd and kubelets contain it"),
    field(
        "spec.nodes[].roles",
        Procedure,
        "remove the node and join it again; to end a load balancer, disable its service",
    ),
    field("spec.nodes[].agentAddress", Free, "only quorate uses it"),
    field("spec.nodes[].agentPort", Free, "only quorate uses it"),
    field("spec.nodes[].ssh", Free, "only quorate uses it"),
    field("spec.nodes[].bmc", Free, "as spec.fencing"),
    field("spec.nodes[].labels", Free, "the Node objects get them"),
    field("spec.nodes[].annotations", Free, "the Node objects get them"),
    field("spec.nodes[].taints", Free, "the Node objects get them; NoExecute evicts pods"),
    field("spec.nodes[].zone", Free, "a label of the Node objects"),
    field("spec.nodes[].region", Free, "a label of the Node objects"),
    field("spec.nodes[].kubeletExtraArgs", Rolling, "the kubelets of these nodes restart"),
    field(
        "spec.nodes[].kernelModules",
        Free,
        "they are loaded; a removed one is unloaded if quorate loaded it and it is not in use",
    ),
    field("spec.nodes[].sysctls", Free, "they are set; a removed one gets its former value"),
    field("spec.nodes[].kubeletConfiguration", Rolling, "the kubelets of these nodes restart"),
    field(
        "spec.nodes[].packages",
        Free,
        "they are installed; a removed one is uninstalled if quorate installed it",
    ),
    field("spec.nodes[].files", Rolling, "as spec.files"),
    field("spec.ssh", Free, "only quorate uses it"),
    field("spec.kubeadm.kubeletConfiguration", Rolling, "every kubelet restarts"),
    field("spec.kubeadm.kubeProxy", Free, "a missing kube-proxy is installed; none is deleted"),
    field("spec.kubeadm.kubeProxyConfiguration", Rolling, "kube-proxy restarts on every node"),
    field("spec.kubeadm.extraArgs", Rolling, "the components restart node by node"),
    field(
        "spec.kubeadm.extraArgs.apiServer.etcd-prefix",
        Fixed,
        "API servers would have an empty cluster",
    ),
    field(
        "spec.kubeadm.extraArgs.apiServer.encryption-provider-config",
        Procedure,
        "API servers could not read encrypted Secrets without it",
    ),
    field(
        "spec.kubeadm.extraArgs.apiServer.service-account-issuer",
        Fixed,
        "tokens of running pods contain it, so it has to stay one of the values",
    ),
    field("spec.kubeadm.files", Rolling, "the components that have them restart node by node"),
    field("spec.kubeadm.ignorePreflightErrors", Free, "applies to later joins"),
    field("spec.kubeadm.imageRepository", Rolling, "control plane pods are replaced"),
    field("spec.kubeadm.certSANs", Free, "API servers reload their certificate"),
    field("spec.kubeadm.patches", Rolling, "their targets restart node by node"),
    field("spec.kubeadm.extraVolumes", Rolling, "the components restart node by node"),
    field("spec.kubeadm.extraEnvs", Rolling, "the components restart node by node"),
    field("spec.kubeadm.staticPods", Rolling, "they restart or end node by node"),
    field(
        "spec.kubeadm.certificateValidityPeriod",
        Rolling,
        "certificates are renewed; controller managers and schedulers restart",
    ),
    field(
        "spec.kubeadm.caCertificateValidityPeriod",
        Free,
        "applies to the authority of the next `quorate certs rotate-ca`",
    ),
    field(
        "spec.kubeadm.encryptionAlgorithm",
        Rolling,
        "certificates are renewed; authorities keep their keys",
    ),
    field("spec.kubeadm.dns", Rolling, "the pods of CoreDNS are replaced"),
    field("spec.kubeadm.dns.disabled", Free, "a missing CoreDNS is installed; none is deleted"),
    field("spec.keyAlgorithms", Rolling, "certificates are renewed; authorities keep their keys"),
    field(
        "spec.keyAlgorithms.serviceAccounts",
        Free,
        "applies to the key of the next `quorate certs rotate-keys`",
    ),
    field("spec.hardening", Rolling, "control planes and kubelets restart; Secrets stay encrypted"),
    field("spec.oidc", Rolling, "API servers restart"),
    field("spec.encryption", Rolling, "API servers restart twice; it cannot be removed"),
    field(
        "spec.podSecurity",
        Rolling,
        "API servers restart; running pods and the labels of namespaces stay",
    ),
    field("spec.verifyKubelets", Rolling, "kubelets and API servers restart"),
    field("spec.failover", Rolling, "kube-proxy restarts, and load balancers reload"),
    field("spec.backup", Free, "the timers of the nodes get the schedule"),
    field("spec.containerd", Rolling, "containerd restarts; containers keep running"),
    field("spec.containerd.package", Free, "applies to nodes without containerd"),
    field("spec.containerd.version", Rolling, "containerd is upgraded node by node, drained"),
    field("spec.containerd.systemdCgroup", Fixed, "kubelets would stop all running pods"),
    field("spec.packages.upstream", Free, "nothing is installed"),
    field("spec.packages.repository", Free, "nothing is installed"),
    field("spec.packages.rpmRepository", Free, "nothing is installed"),
    field("spec.packages.kubernetes", Rolling, "kubelets restart node by node"),
    field("spec.images", Free, "fetches images"),
    field("spec.proxy", Rolling, "containerd restarts; containers keep running"),
    field("spec.registries", Free, "containerd reads them at each pull"),
    field("spec.bundle", Free, "applies to later downloads"),
    field(
        "spec.addons",
        Rolling,
        "pods are replaced as their workloads say; a removed entry stays",
    ),
    field("spec.addons[].namespace", Procedure, "uninstall the add-on first"),
    field("spec.files", Rolling, "their services restart node by node; a removed file is undone"),
    field("spec.helm", Free, "applies to later changes of charts"),
    field("spec.joins", Free, "applies to later joins"),
    field("spec.updates", Free, "applies to later changes"),
    field("spec.maintenance", Free, "the daemon uses it from the next `apply` on"),
    field("spec.fencing", Free, "the daemon uses it from the next `apply` on"),
    field("spec.timeSync", Free, "an NTP client starts"),
    field("spec.metrics", Free, "the agents listen there within five seconds"),
    field("spec.ntpServers", Free, "the NTP clients restart"),
    field("spec.firewall", Free, "rules are added"),
    field("spec.doctor", Free, "only `quorate doctor` reads it"),
];

/// Returns the entry of a field, or of the nearest field above it.
pub(crate) fn class_of(path: &str) -> Option<&'static Field> {
    let mut at = path;
    loop {
        if let Some(field) = FIELDS.iter().find(|field| field.path == at) {
            return Some(field);
        }
        at = at.rsplit_once('.')?.0.trim_end_matches("[]");
    }
}
