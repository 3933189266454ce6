//! Reads the databases of etcd's members, and the quota in force.

use futures_util::future::join_all;
use quorate_proto::EtcdDatabase;

use crate::backup::servers;
use crate::host::{Host, OWN_MEMBER, Result};
use crate::kubeadm::manifest;

/// Returns the client URL of this node's member, and its database with the quota in force.
pub(crate) async fn own(host: &dyn Host) -> Result<(&'static str, EtcdDatabase)> {
    let [first, second] = OWN_MEMBER;
    let (url, database) = match host.etcd_database(first).await {
        Ok(database) => (first, database),
        Err(error) => (second, host.etcd_database(second).await.or(Err(error))?),
    };
    Ok((url, EtcdDatabase { quota_bytes: quota(host, &database).await?, ..database }))
}

/// Returns the client URL and the answer of each voter, on a member or a control plane.
pub(crate) async fn of_voters(host: &dyn Host) -> Result<Vec<(String, Result<EtcdDatabase>)>> {
    let api_server = manifest::read(host, "kube-apiserver").await?.unwrap_or_default();
    let servers = api_server.arg("etcd-servers").into_iter().flat_map(|urls| urls.split(','));
    let facts = host.etcd(&Vec::from_iter(servers.map(str::to_owned))).await?;
    let hosts = facts.voters().filter_map(|voter| voter.peer_urls.first()?.rsplit_once(':'));
    let urls = Vec::from_iter(hosts.map(|(host, _)| format!("{host}:2379")));
    let answers = join_all(urls.iter().map(|url| host.etcd_database(url))).await;
    Ok(urls.into_iter().zip(answers).collect())
}

/// Returns the client URL and the database of each voter.
///
/// # Errors
/// Also if one of them does not answer.
pub(crate) async fn of_api_server(host: &dyn Host) -> Result<Vec<(String, EtcdDatabase)>> {
    of_voters(host).await?.into_iter().map(|(url, answer)| Ok((url, answer?))).collect()
}

/// Returns the quota of a member in bytes. If it reports none, as etcd 3.5, that of this node's
/// member stands for it; `None` if the node has no member either.
pub(crate) async fn quota(host: &dyn Host, database: &EtcdDatabase) -> Result<Option<u64>> {
    match database.quota_bytes {
        Some(bytes) => Ok(Some(bytes)),
        None => servers::quota(host, manifest::read(host, "etcd").await?.as_ref()).await,
    }
}
