//! Facts about the parts of Kubernetes on a node. `Host::machine` has those about the machine.

mod ca_rotation;
mod certificates;
mod etcd_log;
pub(crate) mod mounts;

use std::time::Duration;

use quorate_proto::goal::{HookPoint, kubelet_managers};
use quorate_proto::{EtcdFacts, EtcdPki, InForce, KubernetesFacts, NodeFacts, NodeName, Version};
use serde_json::Value;

use crate::goal::{balancers_in_use, external_etcd_version};
use crate::host::{ApiMethod, ApiRequest, ApiServer, Command, Host, Result};
use crate::kubeadm::kubeconfig::Kubeconfig;
use crate::kubeadm::{
    ADMIN_CONF, CA_KEY, ETCD_CA, ETCD_CA_KEY, ETCD_CLIENT, ETCD_CONFIG, ETCD_DATA, ETCD_ISSUED,
    ETCD_SERVER, KUBELET_CONF, KUBELET_CONFIG, KUBELET_FLAGS, KUBELET_PEM, MANIFESTS,
    SUPER_ADMIN_CONF, kubelet_flags, manifest, pki,
};
use crate::{backup, drift, hosts_file, keepalived};

pub(crate) use self::ca_rotation::{authority, of as ca_rotation};
pub(crate) use self::certificates::{of as certificates, served};
pub(crate) use self::etcd_log::commit as etcd_commit;

/// The annotation of drained nodes. Its value says who uncordons them.
pub(crate) const DRAINED: &str = "quorate.dev/drained";
/// quorate does, after a change.
pub(crate) const FOR_CHANGE: &str = "true";
/// A person does, after work on the machine.
pub(crate) const FOR_MAINTENANCE: &str = "maintenance";
/// Describe must be fast, so a slower API server counts as unreachable.
const NODES_WITHIN: Duration = Duration::from_secs(2);

/// Returns the parts of a cluster that are on the disk of the node.
pub async fn kubernetes(host: &dyn Host) -> Result<KubernetesFacts> {
    let etcd_data = !host.list(ETCD_DATA).await?.is_empty();
    let kubelet = manifest::yaml(&host.read(KUBELET_CONFIG).await?.unwrap_or_default());
    Ok(KubernetesFacts {
        ca: authority(host).await?,
        ca_key: host.read(CA_KEY).await?.is_some(),
        super_admin: host.read(SUPER_ADMIN_CONF).await?.is_some(),
        kubelet_conf: host.read(KUBELET_CONF).await?.is_some(),
        static_pods: static_pods(host).await?,
        etcd_data,
        kubelet_version: kubelet_version(host).await,
        in_force: in_force(host, etcd_data, &kubelet).await?,
        etcd_pki: etcd_pki(host).await?,
        certificates: certificates::of(host, &kubelet).await?,
        ca_rotation: ca_rotation::of(host).await?,
        backup: backup::reported(host).await,
        restore: backup::restore::record(host).await?,
        servers: backup::servers::reported(host).await?,
        etcd_database: None,
        drift: drift::record(host).await?,
        hooks: host.list(HookPoint::FOLDER).await?,
        restricted_folders: mounts::restricted(host).await?,
        containerd_version: containerd_version(host).await,
        ..KubernetesFacts::default()
    })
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
        etcd_version: external_etcd_version(host).await?.filter(|_| etcd_data),
        token_issuer: owned(api_server.arg("service-account-issuer")),
        dns_domain: owned(kubelet.get("clusterDomain").and_then(Value::as_str)),
        cgroup_driver: owned(kubelet.get("cgroupDriver").and_then(Value::as_str)),
        balances: !balancers_in_use(host).await?.is_empty(),
        virtual_ip: owned(keepalived::virtual_ip(&failover)),
        node_ip: owned(flag("node-ip")),
        kubelet_managers: kubelet.as_object().map(|it| kubelet_managers(it, flag)),
        kubelet_node: pki::common_name(&pem)
            .and_then(|name| Some(name.strip_prefix("system:node:")?.to_owned())),
    })
}

/// On a control plane, kubelet.conf has the API server of the node. Its admin.conf may be missing
/// while it is replaced.
pub(crate) async fn endpoint(host: &dyn Host) -> Result<Option<String>> {
    let is_control_plane = host.read(CA_KEY).await?.is_some();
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

/// Returns the cluster's nodes from the API server on this node.
pub async fn nodes(host: &dyn Host) -> Option<Vec<NodeFacts>> {
    let pods = static_pods(host).await.ok()?;
    if !pods.iter().any(|pod| pod == "kube-apiserver") {
        return None;
    }
    let path = "/api/v1/nodes".to_owned();
    let request = ApiRequest { method: ApiMethod::Table, path, at: ApiServer::Own };
    let answer = tokio::select! {
        answer = host.api(&request) => answer.ok()?,
        () = host.pause(NODES_WITHIN) => return None,
    };
    (answer.status == 200).then(|| rows(&answer.body))?
}

/// Returns the value of the annotation for drained nodes.
pub(crate) fn drained(node: &Value) -> Option<&str> {
    node.pointer("/metadata/annotations")?.get(DRAINED)?.as_str()
}

/// Reads a table of nodes with the columns of `kubectl get nodes -o wide`.
pub(crate) fn rows(table: &Value) -> Option<Vec<NodeFacts>> {
    let columns = table.get("columnDefinitions").and_then(Value::as_array)?;
    let column = |name: &str| columns.iter().position(|column| column["name"] == name);
    let (name, status) = (column("Name")?, column("Status")?);
    let (version, address) = (column("Version")?, column("Internal-IP")?);
    let runtime = column("Container-Runtime");
    let rows = table.get("rows").and_then(Value::as_array)?.iter().map(|row| {
        let cell = |at: usize| row.pointer(&format!("/cells/{at}")).and_then(Value::as_str);
        let has_status = |status: &str, wanted| status.split(',').any(|word| word == wanted);
        let drained = row.get("object").and_then(drained);
        Some(NodeFacts {
            name: cell(name)?.to_owned(),
            ready: has_status(cell(status)?, "Ready"),
            kubelet_version: cell(version).and_then(|version| version.parse().ok()),
            address: cell(address).and_then(|address| address.parse().ok()),
            runtime: runtime.and_then(cell).map(str::to_owned),
            drained: drained == Some(FOR_CHANGE),
            handed_over: drained == Some(FOR_MAINTENANCE),
            unschedulable: has_status(cell(status)?, "SchedulingDisabled"),
        })
    });
    rows.collect()
}

/// Returns the names of the static pods. The kubelet's package has a hidden file in their folder.
pub(crate) async fn static_pods(host: &dyn Host) -> Result<Vec<String>> {
    let files = host.list(MANIFESTS).await?;
    let pods = files.iter().filter_map(|file| file.strip_suffix(".yaml"));
    Ok(pods.map(str::to_owned).collect())
}

async fn kubelet_version(host: &dyn Host) -> Option<Version> {
    // It fails if the kubelet is not installed.
    let output = host.run_remembered(&Command::new("kubelet", &["--version"])).await.ok()?;
    output.stdout.trim().strip_prefix("Kubernetes ")?.parse().ok()
}

/// containerd prints `containerd PACKAGE VERSION COMMIT`.
async fn containerd_version(host: &dyn Host) -> Option<String> {
    let output = host.run_remembered(&Command::new("containerd", &["--version"])).await.ok()?;
    output.stdout.split_whitespace().nth(2).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_read_from_the_table_of_kubectl() {
        let column = |name: &str| serde_json::json!({"name": name});
        let columns: Vec<Value> =
            ["Name", "Status", "Roles", "Age", "Version", "Internal-IP"].map(column).to_vec();
        let row = |cells: [&str; 6]| serde_json::json!({"cells": cells});
        let rows_of = |status: &str| {
            let cells = ["cp-1", status, "control-plane", "3d", "v1.35.4", "10.0.0.11"];
            rows(&serde_json::json!({"columnDefinitions": columns, "rows": [row(cells)]})).unwrap()
        };
        let ready = |status: &str| rows_of(status)[0].ready;
        assert!(ready("Ready") && ready("Ready,SchedulingDisabled"));
        assert!(!ready("NotReady") && !ready("NotReady,SchedulingDisabled"));
        let node = rows_of("Ready").remove(0);
        assert_eq!(node.kubelet_version, "v1.35.4".parse().ok());
        assert_eq!(node.address, "10.0.0.11".parse().ok());
        assert_eq!(rows(&serde_json::json!({"kind": "NodeList", "items": []})), None);
    }
}
