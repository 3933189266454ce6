//! Reads the members of etcd and their health, changes the membership, and frees space.

mod agreement;
mod keys;
mod space;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use hyper_util::rt::TokioIo;
use quorate_proto::generated::etcd::cluster_client::ClusterClient;
use quorate_proto::generated::etcd::maintenance_client::MaintenanceClient;
use quorate_proto::generated::etcd::{
    Member, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest, MoveLeaderRequest, StatusRequest, StatusResponse,
};
use quorate_proto::{Divergence, EtcdDatabase, EtcdFacts, EtcdMember};
use rustls::ClientConfig;
use rustls::client::Resumption;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Status};

use self::agreement::{Hash, Progress};
use super::etcd_snapshot;
use super::tls::{self, Authority};
use crate::host::linux::LinuxHost;
use crate::host::{
    Comparison, Etcd, EtcdValue, HostError, MemberChange, OWN_MEMBER as OWN, Result, Upkeep, shared,
};
use crate::kubeadm::paths::{ETCD_CA, ETCD_CLIENT, ETCD_SERVER};

/// A healthy member answers in milliseconds; one in an election may take a second.
const DEADLINE: Duration = Duration::from_secs(2);
/// A quorum has to write a change; etcd itself times out after 7 s.
const CHANGE_DEADLINE: Duration = Duration::from_secs(15);
/// For 8 GiB, the largest database that etcd recommends, on a slow disk.
const HASH_DEADLINE: Duration = Duration::from_mins(10);

/// The ID of a cluster, and its members.
type List = (u64, Vec<Member>);

#[async_trait]
impl Etcd for LinuxHost {
    /// Lists the members at this node's own member or, as a learner does not serve the list, at
    /// `peers`; then requests the status of each.
    async fn etcd(&self, peers: &[String]) -> Result<EtcdFacts> {
        let query = async {
            let config = Arc::new(credentials().await?);
            let list = first_list(&config, &[&OWN.map(str::to_owned), peers]).await?;
            Ok(self.facts(&config, list).await)
        };
        shared::once(format!("etcd {peers:?}"), query).await
    }

    async fn etcd_at(&self, urls: &[String]) -> Result<EtcdFacts> {
        let config = Arc::new(credentials().await?);
        Ok(self.facts(&config, first_list(&config, &[urls]).await?).await)
    }

    async fn etcd_divergence(&self, by: Comparison) -> Result<Vec<Divergence>> {
        let config = Arc::new(credentials().await?);
        let list = first_list(&config, &[&OWN.map(str::to_owned)]).await?;
        let statuses = self.statuses(&config, &list.1).await;
        let diverged = self.by_revisions(&config, &list, &statuses).await;
        if by == Comparison::Revisions || !diverged.is_empty() {
            return Ok(diverged);
        }
        if self.by_hashes(&config, &list, &statuses).await.is_empty() {
            return Ok(Vec::new());
        }
        // A difference has to last, which one during a compaction would not.
        Ok(self.by_hashes(&config, &list, &self.statuses(&config, &list.1).await).await)
    }

    async fn etcd_commit(&self, url: &str) -> Result<u64> {
        Ok(self.status_at(&Arc::new(credentials().await?), url).await?.raft_index)
    }

    async fn etcd_get(&self, url: &str, key: &str) -> Result<EtcdValue> {
        call(&Arc::new(credentials().await?), url, DEADLINE, |member| keys::get(member, key)).await
    }

    async fn etcd_has(&self, files: [&str; 3], url: &str, key: &str) -> Result<bool> {
        let [ca, certificate, key_file] = files;
        let config =
            config_of(&tls::file(ca).await?, &tls::file(certificate).await?, key_file).await?;
        let read = |member| keys::get(member, key);
        Ok(call(&Arc::new(config), url, CHANGE_DEADLINE, read).await?.modified.is_some())
    }

    async fn etcd_delete(&self, files: [&str; 3], url: &str, key: &str) -> Result<()> {
        let [ca, certificate, key_file] = files;
        let config =
            config_of(&tls::file(ca).await?, &tls::file(certificate).await?, key_file).await?;
        call(&Arc::new(config), url, DEADLINE, |member| keys::delete(member, key)).await
    }

    async fn etcd_metrics(&self, url: &str) -> Result<String> {
        let (server, service) = (url.trim_start_matches("https://"), &name(url));
        let mut config = credentials().await?;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        let ask = async {
            let stream = tls::connect(server, Arc::new(config), service).await?;
            let page = super::http::get(stream, server, "/metrics").await;
            page.map_err(|error| HostError::unreachable(service, error))?.success(service)
        };
        let late = |elapsed| HostError::unreachable(service, elapsed);
        tokio::time::timeout(CHANGE_DEADLINE, ask).await.map_err(late)?
    }

    async fn etcd_put(&self, url: &str, key: &str, value: &str) -> Result<i64> {
        let put = |member| keys::put(member, key, value);
        call(&Arc::new(credentials().await?), url, DEADLINE, put).await
    }

    async fn etcd_pad(&self, url: &str, entries: u32) -> Result<()> {
        let pad = |member| keys::pad(member, entries);
        call(&Arc::new(credentials().await?), url, CHANGE_DEADLINE, pad).await
    }

    async fn change_etcd(&self, peers: &[String], change: &MemberChange) -> Result<()> {
        let config = Arc::new(credentials().await?);
        let ask = async {
            let channel = first_channel(&config, peers).await?;
            let mut client = ClusterClient::new(channel.clone());
            let answer = match change {
                MemberChange::Add { peer_url } => {
                    let peer_ur_ls = vec![peer_url.clone()];
                    let request = MemberAddRequest { peer_ur_ls, is_learner: true };
                    client.member_add(request).await.map(drop)
                }
                MemberChange::Promote { id } => {
                    client.member_promote(MemberPromoteRequest { id: *id }).await.map(drop)
                }
                MemberChange::Remove { id } => {
                    client.member_remove(MemberRemoveRequest { id: *id }).await.map(drop)
                }
                MemberChange::Move { id, peer_url } => {
                    let request =
                        MemberUpdateRequest { id: *id, peer_ur_ls: vec![peer_url.clone()] };
                    client.member_update(request).await.map(drop)
                }
                MemberChange::Lead { id } => {
                    let request = MoveLeaderRequest { target_id: *id };
                    MaintenanceClient::new(channel).move_leader(request).await.map(drop)
                }
            };
            match answer {
                Err(status) if !is_done(change, &status) => {
                    Err(HostError::NotYet(format!("etcd did not {change}: {}", status.message())))
                }
                _ => Ok(()),
            }
        };
        let late = |elapsed| HostError::unreachable("etcd", elapsed);
        tokio::time::timeout(CHANGE_DEADLINE, ask).await.map_err(late)?
    }

    async fn save_etcd(&self, path: &str) -> Result<()> {
        let config = Arc::new(credentials().await?);
        let own = first_channel(&config, &OWN.map(str::to_owned)).await?;
        etcd_snapshot::save(own, &self.at(path)).await
    }

    async fn etcd_database(&self, url: &str) -> Result<EtcdDatabase> {
        self.status_at(&Arc::new(credentials().await?), url).await.map(space::database)
    }

    async fn end_corrupt_alarm(&self, url: &str) -> Result<()> {
        let member = first_channel(&Arc::new(credentials().await?), &[url.to_owned()]).await?;
        space::end_corrupt_alarm(member, &name(url)).await
    }

    async fn maintain_etcd(&self, url: &str, task: Upkeep) -> Result<()> {
        let member = first_channel(&Arc::new(credentials().await?), &[url.to_owned()]).await?;
        space::maintain(member, &name(url), task).await
    }
}

/// Returns whether an earlier call has made the change, perhaps one whose answer was lost.
fn is_done(change: &MemberChange, status: &Status) -> bool {
    match change {
        MemberChange::Add { .. } => status.message().ends_with("Peer URLs already exists"),
        MemberChange::Promote { .. } => status.message().ends_with("promote a learner member"),
        MemberChange::Remove { .. } => status.code() == Code::NotFound,
        MemberChange::Move { .. } | MemberChange::Lead { .. } => false,
    }
}

/// Connects to the first member that answers.
async fn first_channel(config: &Arc<ClientConfig>, urls: &[String]) -> Result<Channel> {
    let mut error = HostError::unreachable("etcd", "it has no members");
    for url in urls {
        match tokio::time::timeout(DEADLINE, channel(config, url)).await {
            Ok(Ok(channel)) => return Ok(channel),
            Ok(Err(refused)) => error = refused,
            Err(elapsed) => error = HostError::unreachable(&name(url), elapsed),
        }
    }
    Err(error)
}

/// Client certificates for etcd, without extension: of a stacked member, of an external member, and
/// of an API server.
const IDENTITIES: [&str; 3] =
    ["/etc/kubernetes/pki/etcd/healthcheck-client", ETCD_SERVER, ETCD_CLIENT];

async fn credentials() -> Result<ClientConfig> {
    let ca = tls::file(ETCD_CA).await?;
    let mut found = Err(HostError::Refused("this node has no certificate for etcd".to_owned()));
    for path in IDENTITIES {
        found = tls::file(&format!("{path}.crt")).await.map(|certificate| (path, certificate));
        if found.is_ok() {
            break;
        }
    }
    let (path, certificate) = found?;
    config_of(&ca, &certificate, &format!("{path}.key")).await
}

async fn config_of(ca_pem: &[u8], certificate_pem: &[u8], key_file: &str) -> Result<ClientConfig> {
    let key = tls::secret_file(key_file).await?;
    let key_pem = key.expose().as_bytes();
    let mut config = tls::client_config(&Authority { ca_pem, certificate_pem, key_pem })?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    // A resumed session would hide that a certificate has expired.
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Returns the list of the first member that answers. Those of a group are asked together.
async fn first_list(config: &Arc<ClientConfig>, groups: &[&[String]]) -> Result<List> {
    let mut found = None;
    for urls in groups {
        for answer in join_all(urls.iter().map(|url| call(config, url, DEADLINE, list))).await {
            match answer {
                Ok(list) => return Ok(list),
                // Another server at a member's address matters more than an unreachable member.
                Err(error @ HostError::Refused(_)) => found = Some(error),
                Err(error) => found = found.or(Some(error)),
            }
        }
    }
    Err(found.unwrap_or_else(|| HostError::unreachable("etcd", "it has no members")))
}

async fn list(member: Channel) -> Result<List, Status> {
    // Not linearizable: that would need a quorum, and its loss is what people look at this for.
    let request = MemberListRequest { linearizable: false };
    let reply = ClusterClient::new(member).member_list(request).await?.into_inner();
    Ok((reply.header.unwrap_or_default().cluster_id, reply.members))
}

/// Makes one call at a member.
async fn call<T, F: Future<Output = Result<T, Status>>>(
    config: &Arc<ClientConfig>,
    url: &str,
    deadline: Duration,
    call: impl FnOnce(Channel) -> F,
) -> Result<T> {
    let ask = async {
        let reply = call(channel(config, url).await?).await;
        reply.map_err(|status| HostError::unreachable(&name(url), status))
    };
    let late = |elapsed| HostError::unreachable(&name(url), elapsed);
    tokio::time::timeout(deadline, ask).await.map_err(late)?
}

/// Returns the members that have answered as members of the listed cluster, with their statuses.
fn answering<'a>(
    (cluster_id, members): &'a List,
    statuses: &'a [Option<StatusResponse>],
) -> impl Iterator<Item = (&'a Member, &'a StatusResponse)> {
    let answers =
        members.iter().zip(statuses).filter_map(|(it, status)| Some((it, status.as_ref()?)));
    answers.filter(|(_, status)| status.header.is_some_and(|it| it.cluster_id == *cluster_id))
}

impl LinuxHost {
    async fn facts(&self, config: &Arc<ClientConfig>, list: List) -> EtcdFacts {
        let statuses = self.statuses(config, &list.1).await;
        let diverged = self.by_revisions(config, &list, &statuses).await;
        let mut facts = judge(list.0, list.1, &statuses);
        for member in &mut facts.members {
            member.healthy &= diverged.iter().all(|it| it.member != member.name);
        }
        facts
    }

    /// Compares the revisions. Only a suspicion costs a second status of each member.
    async fn by_revisions(
        &self,
        config: &Arc<ClientConfig>,
        list: &List,
        first: &[Option<StatusResponse>],
    ) -> Vec<Divergence> {
        let compare = |second: &[Option<StatusResponse>]| {
            let both = answering(list, first).filter_map(|(member, first)| {
                let (_, second) = answering(list, second).find(|(it, _)| it.id == member.id)?;
                Some(Progress { name: &member.name, first, second })
            });
            agreement::by_revisions(&Vec::from_iter(both))
        };
        if compare(first).is_empty() {
            return Vec::new();
        }
        compare(&self.statuses(config, &list.1).await)
    }

    /// Compares the hashes of the voters at the highest revision that all of them have.
    async fn by_hashes(
        &self,
        config: &Arc<ClientConfig>,
        list: &List,
        statuses: &[Option<StatusResponse>],
    ) -> Vec<Divergence> {
        let voters = Vec::from_iter(answering(list, statuses).filter(|(it, _)| !it.is_learner));
        let revision = voters.iter().map(|(_, status)| agreement::revision(status)).min();
        let Some(revision) = revision.filter(|_| voters.len() > 1) else { return Vec::new() };
        let mut hashes = Vec::new();
        // One at a time, so that a quorum keeps its disks for writes.
        for (member, status) in voters {
            let Some(url) = member.client_ur_ls.first() else { continue };
            let answer = call(config, url, HASH_DEADLINE, |it| keys::hash(it, revision)).await;
            let hash = |answer| Hash { name: &member.name, version: &status.version, answer };
            hashes.extend(answer.map(hash));
        }
        agreement::by_hashes(&hashes, revision)
    }

    async fn statuses(
        &self,
        config: &Arc<ClientConfig>,
        members: &[Member],
    ) -> Vec<Option<StatusResponse>> {
        join_all(members.iter().map(|member| self.status(config, member))).await
    }

    /// Returns the status that a member reports; `None` if it has not started or is unreachable.
    /// The checks of a node ask for it several times, and only the first one waits for a machine
    /// that is off.
    async fn status(&self, config: &Arc<ClientConfig>, member: &Member) -> Option<StatusResponse> {
        self.status_at(config, member.client_ur_ls.first()?).await.ok()
    }

    async fn status_at(&self, config: &Arc<ClientConfig>, url: &str) -> Result<StatusResponse> {
        let ask = async {
            let channel = channel(config, url).await?;
            let reply = MaintenanceClient::new(channel).status(StatusRequest {}).await;
            let reply = reply.map_err(|status| HostError::unreachable(&name(url), status))?;
            Ok(reply.into_inner())
        };
        self.servers.answer(url, &name(url), DEADLINE, ask).await
    }
}

/// Returns the leader that most voters of the newest term report.
///
/// A member without a connection to the others may still report the leader of an older term. It
/// may also report none in the current term, which its pre-votes do not raise.
fn leader(voters: &[&StatusResponse]) -> Option<u64> {
    let term = voters.iter().map(|status| status.raft_term).max()?;
    let newest = voters.iter().filter(|status| status.raft_term == term);
    let (led, leaderless): (Vec<u64>, Vec<u64>) =
        newest.map(|status| status.leader).partition(|leader| *leader != 0);
    led.first().copied().filter(|_| led.len() > leaderless.len())
}

/// Combines the list of members with the status that each reports.
fn judge(cluster_id: u64, members: Vec<Member>, statuses: &[Option<StatusResponse>]) -> EtcdFacts {
    let of_this_cluster =
        |status: &&StatusResponse| status.header.is_some_and(|it| it.cluster_id == cluster_id);
    let voters = members.iter().zip(statuses).filter(|(member, _)| !member.is_learner);
    let answers: Vec<&StatusResponse> =
        voters.filter_map(|(_, status)| status.as_ref()).filter(of_this_cluster).collect();
    let leader = leader(&answers);
    let healthy = |status: &Option<StatusResponse>| {
        // Alarms, such as NOSPACE, are among a status's errors.
        let is_healthy =
            |status: &&StatusResponse| Some(status.leader) == leader && status.errors.is_empty();
        status.as_ref().filter(of_this_cluster).filter(is_healthy).is_some()
    };
    let member = |(member, status): (Member, &Option<StatusResponse>)| EtcdMember {
        id: member.id,
        name: member.name,
        peer_urls: member.peer_ur_ls,
        learner: member.is_learner,
        healthy: healthy(status),
    };
    let revisions = answers.iter().filter_map(|status| Some(status.header?.revision));
    let sizes = answers.iter().filter_map(|status| u64::try_from(status.db_size).ok());
    EtcdFacts {
        cluster_id,
        leader,
        revision: revisions.max().unwrap_or_default(),
        database_bytes: sizes.max().unwrap_or_default(),
        members: members.into_iter().zip(statuses).map(member).collect(),
    }
}

/// Returns a connection that lasts for one call of the coordinator at most. A longer one would hide
/// that a certificate has expired.
async fn channel(config: &Arc<ClientConfig>, url: &str) -> Result<Channel> {
    shared::once(name(url), Box::pin(connect(config, url))).await
}

async fn connect(config: &Arc<ClientConfig>, url: &str) -> Result<Channel> {
    let server = url.trim_start_matches("https://").to_owned();
    let service = name(url);
    // The connector does TLS itself, so tonic gets a URL without it.
    let endpoint = Endpoint::from_shared(format!("http://{server}"))
        .map_err(|error| HostError::unreachable(&service, error))?;
    // The first connection is made here, to distinguish a wrong server from an unreachable one.
    let stream = tls::connect(&server, Arc::clone(config), &service).await?;
    let mut stream = Some(TokioIo::new(stream));
    let connector = tower::service_fn(move |_: Uri| {
        let stream = stream.take();
        async move { stream.ok_or_else(|| std::io::Error::other("the connection has ended")) }
    });
    let channel = endpoint.connect_with_connector(connector).await;
    channel.map_err(|error| HostError::unreachable(&service, error))
}

fn name(url: &str) -> String {
    format!("etcd at {url}")
}

#[cfg(test)]
mod tests {
    use quorate_proto::generated::etcd::ResponseHeader;

    use super::*;

    fn member(id: u64, name: &str) -> Member {
        Member { id, name: name.to_owned(), ..Member::default() }
    }

    fn status(raft_term: u64, leader: u64) -> StatusResponse {
        let header = Some(ResponseHeader { cluster_id: 7, ..ResponseHeader::default() });
        StatusResponse { header, raft_term, leader, ..StatusResponse::default() }
    }

    fn healthy(facts: &EtcdFacts) -> Vec<bool> {
        facts.members.iter().map(|member| member.healthy).collect()
    }

    #[test]
    fn member_that_follows_newest_leader_is_healthy() {
        let members = vec![member(1, "a"), member(2, "b"), member(3, "c"), member(4, "d")];
        let strange = StatusResponse { header: None, ..status(9, 9) };
        let statuses = [Some(status(5, 2)), Some(status(5, 2)), Some(status(4, 3)), Some(strange)];
        let facts = judge(7, members, &statuses);
        assert_eq!(facts.leader, Some(2));
        assert_eq!(healthy(&facts), [true, true, false, false]);
    }

    #[test]
    fn isolated_member_does_not_hide_the_leader() {
        for isolated in 0..3 {
            let members = vec![member(1, "a"), member(2, "b"), member(3, "c")];
            let leader = if isolated == 0 { 2 } else { 1 };
            let statuses =
                [0, 1, 2].map(|at| Some(status(5, if at == isolated { 0 } else { leader })));
            let facts = judge(7, members, &statuses);
            assert_eq!(facts.leader, Some(leader));
            assert_eq!(healthy(&facts), [0, 1, 2].map(|at| at != isolated));
        }
    }

    #[test]
    fn leader_without_followers_is_none() {
        let members = vec![member(1, "a"), member(2, "b"), member(3, "c")];
        let statuses = [Some(status(5, 0)), Some(status(5, 0)), Some(status(5, 3))];
        assert_eq!(judge(7, members, &statuses).leader, None);
    }

    #[test]
    fn member_without_leader_is_unhealthy() {
        let facts = judge(7, vec![member(1, "a"), member(2, "b")], &[Some(status(5, 0)), None]);
        assert_eq!((facts.leader, healthy(&facts)), (None, vec![false, false]));
    }

    #[test]
    fn an_alarm_makes_a_member_unhealthy() {
        let alarmed = StatusResponse { errors: vec!["NOSPACE".to_owned()], ..status(5, 1) };
        let facts = judge(7, vec![member(1, "a")], &[Some(alarmed)]);
        assert_eq!(healthy(&facts), [false]);
    }
}
