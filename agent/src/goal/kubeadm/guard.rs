//! Refuses changes of a node that has data of another cluster.
//!
//! The plan has checked this. The agent checks it again right before it writes.

use quorate_proto::goal::{Entry, KubeNode};
use quorate_proto::{JoinMaterial, Sha256};

use crate::host::{Host, HostError, Result};
use crate::kubeadm::keyring::SA_KEY;
use crate::kubeadm::kubeconfig::Kubeconfig;
use crate::kubeadm::{ADMIN_CONF, CA, CA_KEY, KUBELET_CONF, etcd_folder, pki};
use crate::node::facts;

const REMEDY: &str = "if it is to join this cluster, move /var/lib/etcd/member to a safe place, run \
                      `kubeadm reset` on the node, empty /etc/kubernetes and /var/lib/kubelet, then \
                      run `quorate apply` again";

/// Refuses the operation if the node has data of another or an unknown cluster.
pub(super) async fn refuse_foreign_data(
    host: &dyn Host,
    node: &KubeNode,
    material: Option<&JoinMaterial>,
) -> Result<()> {
    let pem = material.and_then(|material| material.ca_pem.as_deref());
    let received = pem.and_then(|pem| pki::authority(pem).ok()).map(|authority| authority.spki);
    // The front end of another node has reported it, and only the digest is that of the plan.
    let is_single = pem.is_none_or(|pem| pem.matches("BEGIN CERTIFICATE").count() == 1);
    let ca = node.cluster.ca.as_ref();
    if let Some(why) = foreign_data(host, node, ca.or(received.as_ref())).await? {
        return Err(HostError::Refused(why));
    }
    if ca.is_none() || pem.is_none() {
        return Ok(());
    }
    // While the authority is replaced, a run may have received the former one before.
    let is_right = received.as_ref() == ca
        || facts::authority(host)
            .await?
            .zip(received)
            .is_some_and(|(own, received)| own.trusts(&received));
    if !is_right || !is_single {
        return Err(HostError::Refused(format!(
            "{} received another certificate authority than that of the cluster: compare \
             /etc/kubernetes/pki/ca.crt of the control planes",
            node.node
        )));
    }
    Ok(())
}

/// Returns the reason why the node must not be changed; `None` if it may be. `ca` is the digest of
/// the cluster's CA key, if it is known.
pub(super) async fn foreign_data(
    host: &dyn Host,
    node: &KubeNode,
    ca: Option<&Sha256>,
) -> Result<Option<String>> {
    let why = match host.read(CA).await? {
        Some(pem) => with_authority(host, node, ca, &pem).await?,
        None => without_authority(host, node, ca).await?,
    };
    Ok(why.map(|why| format!("{} {why}: {REMEDY}", node.node)))
}

/// Returns whether the node has no data of any cluster. An administrator may have given it a
/// certificate authority, but kubeadm creates the key for service accounts.
pub(in crate::goal) async fn is_pristine(host: &dyn Host) -> Result<bool> {
    let has_own_authority = host.read(CA_KEY).await?.is_some();
    let files = [if has_own_authority { SA_KEY } else { CA }, KUBELET_CONF, ADMIN_CONF];
    for file in files {
        if host.read(file).await?.is_some() {
            return Ok(false);
        }
    }
    Ok(!etcd_folder::has_files(host).await? && facts::static_pods(host).await?.is_empty())
}

async fn with_authority(
    host: &dyn Host,
    node: &KubeNode,
    ca: Option<&Sha256>,
    pem: &[u8],
) -> Result<Option<String>> {
    let Ok(found) = pki::authority(&String::from_utf8_lossy(pem)) else {
        return Ok(Some(format!("has a {CA} that is not a certificate")));
    };
    if let Some(ca) = ca.filter(|ca| !found.trusts(ca)) {
        return Ok(Some(format!(
            "has data of another cluster ({CA} has the key {}, and this cluster's has {ca})",
            found.spki
        )));
    }
    // The authority identifies the cluster. Its endpoint may change.
    let is_known = node.cluster.ca.is_some();
    let admin = if is_known { None } else { host.read(ADMIN_CONF).await? };
    let Some(admin) = admin else { return Ok(None) };
    let wanted = format!("https://{}", node.cluster.endpoint);
    let server = Kubeconfig::parse(&admin).map(|config| config.server).ok();
    let other = server.filter(|server| *server != wanted);
    Ok(other.map(|server| {
        format!("belongs to a cluster with the endpoint {server}, and this cluster's is {wanted}")
    }))
}

async fn without_authority(
    host: &dyn Host,
    node: &KubeNode,
    ca: Option<&Sha256>,
) -> Result<Option<String>> {
    if node.cluster.custom.unmanaged_etcd.is_none() && etcd_folder::has_files(host).await? {
        return Ok(Some(format!(
            "has etcd data in {}, but no {CA}",
            etcd_folder::member(host).await?
        )));
    }
    if host.read(KUBELET_CONF).await?.is_some() {
        return Ok(Some(format!("has {KUBELET_CONF}, but no {CA}")));
    }
    if node.entry == Entry::Init && ca.is_some() {
        return Ok(Some(
            "would initialise a cluster that exists already, and has no data of it".to_owned(),
        ));
    }
    Ok(None)
}
