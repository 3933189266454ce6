//! Facts about the parts of Kubernetes on a node. `Host::machine` has those about the machine.

mod ca_rotation;
mod certificates;
pub(crate) mod mounts;
mod victims;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_proto::goal::{HookPoint, kubelet_managers};
use quorate_proto::victims::VictimFacts;
use quorate_proto::{
    EtcdFacts, EtcdPki, InForce, KubernetesFacts, NodeFacts, NodeName, PasswordTag, Version,
    Vitals, in_one_line,
};
use serde_json::Value;

use crate::host::systemd::ServiceState;
use crate::host::{Command, Host, Result, within};
use crate::kubeadm::external_etcd;
use crate::kubeadm::keyring::Keyring;
use crate::kubeadm::kubeconfig::Kubeconfig;
use crate::kubeadm::{
    ADMIN_CONF, CA_KEY, CONTROLLER_MANAGER_CONF, ETCD_CA, ETCD_CA_KEY, ETCD_CLIENT, ETCD_CONFIG,
    ETCD_ISSUED, ETCD_SERVER, KUBELET_CONF, KUBELET_CONFIG, KUBELET_FLAGS, KUBELET_PEM, MANIFESTS,
    SUPER_ADMIN_CONF, additions, etcd_folder, kubelet_flags, manifest, pki, transfer,
};
use crate::kubernetes::{nodes, workloads};
use crate::node::balancers;
use crate::node::drift;
use crate::node::observe::vitals;
use crate::node::{firewall, hosts_file, keepalived};
use crate::{backup, etcd_data};

pub(crate) use self::ca_rotation::{authority, of as ca_rotation};
pub(crate) use self::certificates::{of as certificates, self_signed, served};

/// Describe must be fast, so an API server that sends no page for so long counts as unreachable.
const API_WITHIN: Duration = Duration::from_secs(3);
/// The coordinator waits five seconds for the facts.
const DESCRIBE_WITHIN: Duration = Duration::from_secs(4);
/// A part that starts late still gets this time.
const LEAST_LEFT: Duration = Duration::from_millis(300);

/// The time by which the slow parts of a Describe have to end.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Deadline {
    /// The uptime of the machine at the start of the Describe.
    began_ms: u64,
}

impl Deadline {
    /// Returns the deadline of a Describe that starts now.
    pub(crate) fn start(host: &dyn Host) -> Self {
        Self { began_ms: host.uptime_ms() }
    }

    fn left(self, host: &dyn Host) -> Duration {
        let used = Duration::from_millis(host.uptime_ms().saturating_sub(self.began_ms));
        DESCRIBE_WITHIN.saturating_sub(used).max(LEAST_LEFT)
    }
}

/// Returns the parts of a cluster that are on the disk of the node.
pub async fn kubernetes(host: &dyn Host) -> Result<KubernetesFacts> {
    let etcd_data = etcd_folder::has_data(host).await?;
    let kubelet = manifest::yaml(&host.read(KUBELET_CONFIG).await?.unwrap_or_default());
    let restore = backup::restore::record(host).await?;
    let mut etcd_state = etcd_data::facts(host).await?;
    if let Some(state) = etcd_state.as_mut().filter(|_| restore.is_some()) {
        // They are about the data that the restore replaces.
        state.contradictions.clear();
    }
    let facts = KubernetesFacts {
        ca: authority(host).await?,
        ca_key: host.read(CA_KEY).await?.is_some(),
        super_admin: host.read(SUPER_ADMIN_CONF).await?.is_some(),
        kubelet_conf: host.read(KUBELET_CONF).await?.is_some(),
        static_pods: static_pods(host).await?,
        etcd_data,
        etcd_state,
        kubelet_version: kubelet_version(host).await,
        in_force: in_force(host, etcd_data, &kubelet).await?,
        etcd_pki: etcd_pki(host).await?,
        certificates: certificates::of(host, &kubelet).await?,
        ca_rotation: ca_rotation::of(host).await?,
        backup: backup::reported(host).await,
        backup_password: password_tag(host).await,
        restore,
        servers: backup::servers::reported(host).await?,
        etcd_database: None,
        drift: drift::record(host).await?,
        watched: host.sha256(drift::WATCHED).await.unwrap_or_default(),
        hooks: host.list(HookPoint::FOLDER).await?,
        restricted_folders: mounts::restricted(host).await?,
        containerd_version: containerd_version(host).await,
        additions: additions::names(host).await?,
        updates: super::updates::backlog(host).await,
        has_firewall: firewall::is_in_use(host).await.ok(),
        transfer: transfer::facts(host).await?,
        keys: Keyring::read(host).await?.facts(),
        other_layout: super::layout::of(host).await?,
        out_of_service: super::failover::silent(host).await,
        ..KubernetesFacts::default()
    };
    with_processes(host, facts).await
}

/// Adds which components do not run although the node has their files, and the API server's age.
async fn with_processes(host: &dyn Host, mut facts: KubernetesFacts) -> Result<KubernetesFacts> {
    let pods =
        facts.static_pods.iter().map(String::as_str).filter(|it| manifest::COMPONENTS.contains(it));
    let mut stopped = Vec::new();
    for program in ["containerd", "kubelet"].into_iter().filter(|_| facts.kubelet_conf).chain(pods)
    {
        let started_ms = host.processes(program).await?.iter().map(|it| it.started_ms).max();
        stopped.extend(started_ms.is_none().then_some(program));
        if program == "kube-apiserver" {
            facts.api_server_up_ms = started_ms.map(|at_ms| host.uptime_ms().saturating_sub(at_ms));
        }
    }
    // These rename their processes.
    let mut units = balancers::in_use(host).await?;
    units.extend(facts.in_force.virtual_ip.as_ref().map(|_| "keepalived"));
    for unit in units {
        let is_stopped = ServiceState::of(host, unit).await.is_ok_and(|state| !state.active());
        stopped.extend(is_stopped.then_some(unit));
    }
    facts.stopped = stopped.into_iter().map(str::to_owned).collect();
    Ok(facts)
}

/// The goal of backups reports a file that cannot be read.
async fn password_tag(host: &dyn Host) -> Option<PasswordTag> {
    Some(PasswordTag::of(&host.read_secret(backup::PASSWORD).await.ok()??))
}

/// Returns the public parts of the certificates for external etcd.
async fn etcd_pki(host: &dyn Host) -> Result<EtcdPki> {
    let mut pki = EtcdPki {
        member_request: host.text(&format!("{ETCD_SERVER}.csr")).await?,
        client_request: host.text(&format!("{ETCD_CLIENT}.csr")).await?,
        ..EtcdPki::default()
    };
    for file in host.list(ETCD_ISSUED).await? {
        let node = file.strip_suffix(".crt").and_then(|node| NodeName::try_from(node).ok());
        let certificate = host.text(&format!("{ETCD_ISSUED}/{file}")).await?;
        pki.issued.extend(node.zip(certificate));
    }
    if host.read(ETCD_CA_KEY).await?.is_some() {
        pki.authority = host.text(ETCD_CA).await?;
    }
    Ok(pki)
}

/// Returns the settings in the files of the node. They are known even if no service answers.
async fn in_force(host: &dyn Host, etcd_data: bool, kubelet: &Value) -> Result<InForce> {
    let api_server = manifest::read(host, "kube-apiserver").await?.unwrap_or_default();
    let manager = manifest::read(host, "kube-controller-manager").await?.unwrap_or_default();
    let owned = |value: Option<&str>| value.map(str::to_owned);
    let flags = kubelet_flags(&host.read(KUBELET_FLAGS).await?.unwrap_or_default());
    let flag = |name: &str| flags.get(name).map(String::as_str);
    let pem = host.read(KUBELET_PEM).await?.unwrap_or_default();
    let endpoint = endpoint(host).await?;
    let hosts = host.text(hosts_file::PATH).await?.unwrap_or_default();
    let failover = host.text(keepalived::PATH).await?.unwrap_or_default();
    Ok(InForce {
        name: owned(manager.arg("cluster-name")),
        version: api_server.tag().parse().ok(),
        node_local: endpoint.as_deref().is_some_and(|endpoint| is_local(endpoint, &hosts)),
        endpoint,
        api_port: owned(api_server.arg("secure-port")),
        pod_subnet: owned(manager.arg("cluster-cidr")),
        service_subnet: owned(api_server.arg("service-cluster-ip-range")),
        etcd_servers: owned(api_server.arg("etcd-servers")),
        etcd_prefix: owned(api_server.arg("etcd-prefix")),
        encryption: owned(api_server.arg("encryption-provider-config")),
        audit_log: owned(
            api_server.arg("audit-policy-file").and_then(|_| api_server.arg("audit-log-path")),
        ),
        kubelet_ca: owned(api_server.arg(quorate_proto::goal::KUBELET_CA_FLAG)),
        etcd_version: external_etcd::used_version(host).await?.filter(|_| etcd_data),
        token_issuer: owned(api_server.arg("service-account-issuer")),
        dns_domain: owned(kubelet.get("clusterDomain").and_then(Value::as_str)),
        cgroup_driver: owned(kubelet.get("cgroupDriver").and_then(Value::as_str)),
        balances: !balancers::in_use(host).await?.is_empty(),
        virtual_ip: owned(keepalived::virtual_ip(&failover)),
        node_ip: owned(flag("node-ip")),
        server_address: match api_server.arg("advertise-address") {
            Some(address) => address.parse().ok(),
            None => external_etcd::address(host).await?.filter(|_| etcd_data),
        },
        kubelet_managers: kubelet.as_object().map(|it| kubelet_managers(it, flag)),
        kubelet_node: pki::common_name(&pem)
            .and_then(|name| Some(name.strip_prefix("system:node:")?.to_owned())),
    })
}

/// On a control plane, kubelet.conf has the API server of the node. Its admin.conf may be missing
/// while it is replaced.
pub(crate) async fn endpoint(host: &dyn Host) -> Result<Option<String>> {
    let is_control_plane =
        host.read(CA_KEY).await?.is_some() || host.read(CONTROLLER_MANAGER_CONF).await?.is_some();
    let path = if is_control_plane { ADMIN_CONF } else { KUBELET_CONF };
    let Some(content) = host.read(path).await? else { return Ok(None) };
    let server = Kubeconfig::parse(&content).map(|config| config.server).ok();
    Ok(server.and_then(|url| Some(url.strip_prefix("https://")?.to_owned())))
}

/// Returns whether quorate's lines in /etc/hosts have the name of an endpoint at 127.0.0.1.
fn is_local(endpoint: &str, hosts: &str) -> bool {
    let host = endpoint.rsplit_once(':').map_or(endpoint, |(host, _)| host);
    let (own, _) = hosts_file::split(hosts);
    let mut entries = own.into_iter().filter_map(hosts_file::entry);
    entries.any(|(address, names)| address == "127.0.0.1" && names.contains(&host))
}

/// Returns the answer of this node's own etcd member; `None` if there is none or it is unreachable.
pub async fn etcd(host: &dyn Host) -> Option<EtcdFacts> {
    let has_pod = static_pods(host).await.is_ok_and(|pods| pods.iter().any(|pod| pod == "etcd"));
    if has_pod || host.read(ETCD_CONFIG).await.is_ok_and(|config| config.is_some()) {
        host.etcd(&[]).await.ok()
    } else {
        None
    }
}

/// Returns the same, and adds the member's database, log and differences to the other facts. A slow
/// member leaves these unknown, so that its agent does not count as down.
pub(crate) async fn etcd_in_detail(
    host: &dyn Host,
    facts: &mut KubernetesFacts,
    deadline: Deadline,
) -> Option<EtcdFacts> {
    let etcd = etcd(host).await;
    let left = deadline.left(host);
    let lacks_leader = facts.etcd_data && etcd.as_ref().is_none_or(|etcd| etcd.leader.is_none());
    let log = async { if lacks_leader { etcd_data::wal::end(host).await } else { None } };
    let diverged = Box::pin(etcd_data::diverged(host, etcd.as_ref()));
    let database = Box::pin(async {
        etcd.as_ref()?;
        super::etcd_space::own(host).await.ok().map(|(_, own)| own)
    });
    let (log, diverged, database) =
        tokio::join!(log, within(host, left, diverged), within(host, left, database));
    (facts.etcd_commit, facts.etcd_last_entry) =
        log.map(|end| (end.commit, end.last_entry)).unzip();
    facts.etcd_database = database.flatten();
    if let Some(state) = &mut facts.etcd_state {
        state.diverged = diverged.unwrap_or_default();
    }
    etcd
}

/// Returns all nodes of the cluster from the API server on this node; `None` if they are unknown.
pub async fn nodes(host: &dyn Host) -> Option<Vec<NodeFacts>> {
    let is_arriving = AtomicBool::new(false);
    let list = nodes::list_by_pages(host, || is_arriving.store(true, Ordering::Relaxed));
    of_api_server(host, Box::pin(list), || is_arriving.swap(false, Ordering::Relaxed)).await
}

/// Returns the vitals of the cluster, without those of its nodes; `None` if they are unknown.
pub(crate) async fn vitals(host: &dyn Host) -> Option<Vitals> {
    of_api_server(host, Box::pin(vitals::of_cluster(host)), || false).await
}

/// Returns the vitals of the lost nodes and their victims, as far as the deadline allows. The
/// failover has taken the `silent` nodes out of service.
pub(crate) async fn of_lost_nodes(
    host: &dyn Host,
    nodes: &[NodeFacts],
    silent: &BTreeSet<String>,
    deadline: Deadline,
) -> (Vitals, Option<VictimFacts>) {
    let (objects, victims) = victims::of(host, nodes, silent, deadline.left(host)).await;
    let now_s = host.clock_s().await;
    (vitals::of_nodes(&objects, now_s), victims)
}

/// Returns the workloads of others that lack ready pods; `None` if they are unknown.
pub(crate) async fn troubled_workloads(host: &dyn Host) -> Option<Vec<String>> {
    of_api_server(host, Box::pin(workloads::troubled(host)), || false).await
}

async fn of_api_server<T>(
    host: &dyn Host,
    mut read: impl Future<Output = Result<T>> + Send + Unpin,
    has_advanced: impl Fn() -> bool + Send,
) -> Option<T> {
    static_pods(host).await.ok()?.iter().find(|pod| *pod == "kube-apiserver")?;
    let read = loop {
        match within(host, API_WITHIN, &mut read).await {
            Some(read) => break read,
            None if has_advanced() => {}
            None => return None,
        }
    };
    read.inspect_err(|error| tracing::debug!("a fact is unknown: {}", in_one_line(error))).ok()
}

/// Returns the names of the static pods. The kubelet's package has a hidden file in their folder.
pub(crate) async fn static_pods(host: &dyn Host) -> Result<Vec<String>> {
    let files = host.list(MANIFESTS).await?;
    let pods = files.iter().filter_map(|file| file.strip_suffix(".yaml"));
    Ok(pods.map(str::to_owned).collect())
}

pub(crate) async fn kubelet_version(host: &dyn Host) -> Option<Version> {
    // It fails if the kubelet is not installed.
    let output = host.run_remembered(&Command::new("kubelet", &["--version"])).await.ok()?;
    output.stdout.trim().strip_prefix("Kubernetes ")?.parse().ok()
}

/// containerd prints `containerd PACKAGE VERSION COMMIT`.
async fn containerd_version(host: &dyn Host) -> Option<String> {
    let output = host.run_remembered(&Command::new("containerd", &["--version"])).await.ok()?;
    output.stdout.split_whitespace().nth(2).map(str::to_owned)
}
