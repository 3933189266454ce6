//! Writes a key to etcd at intervals, and checks that every voter still has the last write.
//!
//! A lower revision alone would prove a loss only until the cluster has passed it again. The key
//! proves it permanently, because the node stops writing it.

use std::time::Duration;

use futures_util::future::join_all;
use quorate_proto::{ClusterIdentity, Contradiction, EtcdFacts, Sha256};
use tokio::sync::Mutex;

use super::record::{self, Record};
use super::{Member, client_url, wal};
use crate::host::{Host, HostError, Result};
use crate::kubeadm::{etcd_folder, manifest};

/// A loss of fewer seconds of writes may go unnoticed. Each kubelet renews its Lease as often.
pub(crate) const INTERVAL: Duration = Duration::from_secs(10);
/// Kubernetes keeps its keys below another prefix.
const KEYS: &str = "/quorate/witness";

/// A round that began before a restore or a join must not write the previous identity afterwards.
static ONE_AT_A_TIME: Mutex<()> = Mutex::const_new(());

/// Checks all voters, and writes again if none contradicts the record. Records the cluster if the
/// node has no record yet.
///
/// # Errors
/// Also if no member answers.
pub(crate) async fn round(host: &dyn Host) -> Result<()> {
    let _one = ONE_AT_A_TIME.lock().await;
    let (member, servers) = (Member::of(host).await?, external_servers(host).await?);
    if (member.is_none() && servers.is_empty()) || etcd_folder::is_unmanaged(host).await? {
        return Ok(());
    }
    let own = member.as_ref().and_then(|member| member.url.as_deref());
    let known = record::read(host).await?;
    let facts = members(host, known.as_ref()).await?;
    let Some(known) = known else { return begin(host, own, &facts, None).await };

    let urls = voters(&facts);
    let answers = join_all(urls.iter().map(|url| contradiction(host, &known, url))).await;
    let (mut confirmed, mut contradictions) = (Vec::new(), Vec::new());
    for (url, answer) in urls.iter().zip(answers) {
        match answer {
            Ok(None) => confirmed.push(url.as_str()),
            Ok(Some(found)) => {
                contradictions.push(Contradiction::new(url.clone(), own == Some(url), found));
            }
            // A member that is down has not got other data by that.
            Err(_) => {
                contradictions
                    .extend(known.contradictions.iter().find(|it| it.url == *url).cloned());
            }
        }
    }
    // A control plane with an external etcd may have missed a restore, and has no data to defend.
    let is_restored = |it: &Contradiction| it.found.succeeds(&known.identity);
    if member.is_none() && !contradictions.is_empty() && contradictions.iter().all(is_restored) {
        return begin(host, own, &facts, None).await;
    }
    let is_changed = contradictions != known.contradictions;
    let known = Record { contradictions, ..known };
    if is_changed {
        record::write(host, &known).await?;
    }
    let url = own.filter(|own| confirmed.contains(own)).or_else(|| confirmed.first().copied());
    match url.filter(|_| known.contradictions.is_empty()) {
        Some(url) => write(host, Record { members: urls.clone(), ..known }, url, own).await,
        None => Ok(()),
    }
}

/// Returns the members, as the node's own one or any other that it knows lists them.
pub(super) async fn members(host: &dyn Host, known: Option<&Record>) -> Result<EtcdFacts> {
    let recorded = known.into_iter().flat_map(|known| known.members.clone());
    host.etcd(&Vec::from_iter(recorded.chain(external_servers(host).await?))).await
}

/// Replaces the record by one of the data that these members serve.
pub(super) async fn begin_again(host: &dyn Host, facts: &EtcdFacts) -> Result<()> {
    let _one = ONE_AT_A_TIME.lock().await;
    let own = Member::of(host).await?.and_then(|member| member.url);
    begin(host, own.as_deref(), facts, Some(host.clock_s().await)).await
}

/// Removes the record, because the node initialises, joins or has restored a cluster.
pub(crate) async fn forget(host: &dyn Host) -> Result<()> {
    let _one = ONE_AT_A_TIME.lock().await;
    if host.read(record::PATH).await?.is_some() { host.remove(record::PATH).await } else { Ok(()) }
}

/// Returns whether the node has such a record.
pub(crate) async fn remembers(host: &dyn Host) -> Result<bool> {
    Ok(host.read(record::PATH).await?.is_some())
}

/// Returns why the node's data may be the best copy; `None` if it has none, or the members at these
/// client URLs have all its writes.
///
/// # Errors
/// If that is unknown.
pub(crate) async fn best_copy(host: &dyn Host, peers: &[String]) -> Result<Option<String>> {
    if !etcd_folder::has_data(host).await? {
        return Ok(None);
    }
    let facts = host.etcd_at(peers).await?;
    let urls = voters(&facts);
    let Some(known) = record::read(host).await? else {
        let (cluster_id, own) =
            (wal::cluster_id(host).await, wal::end(host).await.map(|end| end.commit));
        let Some(own) = own.filter(|_| cluster_id == Some(facts.cluster_id)) else {
            return Ok(None);
        };
        let commits = answered(join_all(urls.iter().map(|url| host.etcd_commit(url))).await)?;
        let theirs = commits.into_iter().max().unwrap_or_default();
        return Ok((theirs < own)
            .then(|| format!("its log ends at raft index {own}, and that of etcd at {theirs}")));
    };
    let answers = answered(join_all(urls.iter().map(|it| contradiction(host, &known, it))).await)?;
    let lacking = answers.into_iter().flatten().find(|found| !found.succeeds(&known.identity));
    let revision = known.identity.revision;
    Ok(lacking.map(|_| format!("etcd lacks a write that it acknowledged at revision {revision}")))
}

/// Returns the data of a member if they lack the recorded write. The read is linearizable, so a
/// member that is only behind never contradicts.
pub(crate) async fn contradiction(
    host: &dyn Host,
    known: &Record,
    url: &str,
) -> Result<Option<ClusterIdentity>> {
    let found = host.etcd_get(url, &known.key).await?;
    // A write may have succeeded without its record.
    let has_write = found.modified.is_some_and(|revision| revision >= known.identity.revision);
    if has_write && found.cluster_id == known.identity.cluster_id {
        return Ok(None);
    }
    Ok(Some(ClusterIdentity::new(found.cluster_id, uid(host, url).await?, found.revision)))
}

/// Returns the UID of the namespace kube-system; `None` if it does not exist yet, or is encrypted.
pub(crate) async fn uid(host: &dyn Host, url: &str) -> Result<Option<String>> {
    let api_server = manifest::read(host, "kube-apiserver").await?.unwrap_or_default();
    let prefix = api_server.arg("etcd-prefix").unwrap_or("/registry").trim_matches('/');
    let stored = host.etcd_get(url, &format!("/{prefix}/namespaces/kube-system")).await?;
    Ok(uid_in(&stored.value))
}

/// Finds the UID in a Namespace that Kubernetes has stored as protobuf: it is field 5 of the
/// metadata, has 36 bytes, and precedes all labels and annotations.
pub(super) fn uid_in(stored: &[u8]) -> Option<String> {
    let is_uid = |text: &&[u8]| text.iter().all(|it| it.is_ascii_hexdigit() || *it == b'-');
    let mut fields = stored.strip_prefix(b"k8s\0")?.windows(38);
    let uid = fields.find_map(|field| field.strip_prefix(&[5 << 3 | 2, 36]).filter(is_uid))?;
    String::from_utf8(uid.to_vec()).ok()
}

/// Records the cluster if all voters agree. A member that is down might have other data, and an
/// empty etcd is not a cluster yet.
async fn begin(
    host: &dyn Host,
    own: Option<&str>,
    facts: &EtcdFacts,
    accepted_s: Option<i64>,
) -> Result<()> {
    let members = voters(facts);
    let agrees = facts.leader.is_some() && facts.voters().all(|voter| voter.healthy);
    let url = members.iter().find(|url| own.is_none_or(|own| own == *url)).cloned();
    let (Some(url), Some(authority)) = (url, record::authority(host).await?) else { return Ok(()) };
    if !agrees || facts.revision <= 1 {
        return Ok(());
    }
    // The machine ID itself is not meant to leave the machine.
    let machine = Sha256::of(host.machine().await?.machine_id.as_bytes());
    let key = format!("{KEYS}/{:.16}", machine.as_str());
    let identity = ClusterIdentity::new(facts.cluster_id, None, 0);
    let record =
        Record { authority, key, identity, members, contradictions: Vec::new(), accepted_s };
    write(host, record, &url, own).await
}

/// Writes the key through a member, and then records its revision.
async fn write(host: &dyn Host, mut known: Record, url: &str, own: Option<&str>) -> Result<()> {
    let identity = &mut known.identity;
    if identity.uid.is_none() {
        identity.uid = uid(host, url).await?;
    }
    // etcd does not sync a new commit index by itself, but with the next entry.
    if own == Some(url) {
        identity.commit = Some(host.etcd_commit(url).await?);
    }
    identity.at_s = host.clock_s().await;
    identity.revision = host.etcd_put(url, &known.key, &identity.at_s.to_string()).await?;
    record::write(host, &known).await
}

/// Returns the client URLs of the voters.
pub(super) fn voters(facts: &EtcdFacts) -> Vec<String> {
    facts.voters().filter_map(|voter| client_url(voter.peer_urls.first()?)).collect()
}

/// Returns the members that the node's API server uses, unless that is its own.
async fn external_servers(host: &dyn Host) -> Result<Vec<String>> {
    let api_server = manifest::read(host, "kube-apiserver").await?.unwrap_or_default();
    let servers = api_server.arg("etcd-servers").filter(|it| !etcd_folder::is_local(it));
    Ok(servers.into_iter().flat_map(|urls| urls.split(',')).map(str::to_owned).collect())
}

/// Returns the answers, or an error if there is none.
fn answered<T>(results: Vec<Result<T>>) -> Result<Vec<T>> {
    let answers = Vec::from_iter(results.into_iter().flatten());
    if answers.is_empty() {
        return Err(HostError::unreachable("etcd", "no member has a leader"));
    }
    Ok(answers)
}
