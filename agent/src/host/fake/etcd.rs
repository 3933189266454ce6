//! The fake etcd: its members and its database, and the program and service of an external one,
//! whose archive contains only the version.

use std::collections::BTreeMap;

use async_trait::async_trait;
use quorate_proto::{Divergence, EtcdDatabase, EtcdFacts, EtcdMember};
use serde_json::Value;

use super::{FakeHost, State, cluster, failed, printed};
use crate::host::{
    Comparison, Etcd, EtcdValue, Files as _, HostError, MemberChange, Output, Upkeep,
};
use crate::kubeadm::manifest;
use crate::kubeadm::paths::{ETCD_CONFIG, ETCD_SERVER};

/// The path of the program without its version.
pub(super) const PROGRAM: &str = "/usr/local/bin/etcd-";
pub(super) const FIRST_START: &str = "quorate-first-start";
pub(super) const KEY_COPY: &str = "/run/credentials/etcd.service/server.key";
const UNIT: &str = "/etc/systemd/system/etcd.service";

/// The database, which is the same on all members.
#[derive(Debug, Clone, Copy, Default)]
pub struct Database {
    pub live_bytes: u64,
    /// Former revisions, which a compaction frees.
    pub history_bytes: u64,
    /// Free pages, which a defragmentation returns.
    pub free_bytes: u64,
    /// Zero if members do not report it.
    pub quota_bytes: u64,
    /// Whether NOSPACE is raised.
    pub alarm: bool,
}

impl Database {
    /// Returns the size of the file.
    pub fn bytes(&self) -> u64 {
        self.live_bytes + self.history_bytes + self.free_bytes
    }

    pub(super) fn maintain(&mut self, task: Upkeep) {
        match task {
            Upkeep::Compact { .. } => self.free_bytes += std::mem::take(&mut self.history_bytes),
            Upkeep::Defragment => self.free_bytes = 0,
            Upkeep::Disarm => self.alarm = false,
        }
    }
}

/// The data of a member.
#[derive(Debug, Clone)]
pub struct Keys {
    pub cluster_id: u64,
    pub revision: i64,
    /// Each with the revision of its last write.
    pub values: BTreeMap<String, (i64, Vec<u8>)>,
    /// That of the running members.
    pub version: &'static str,
    /// The empty entries in the raft log.
    pub entries: u32,
}

impl Default for Keys {
    fn default() -> Self {
        Self { cluster_id: 7, revision: 1, values: BTreeMap::new(), version: "3.6.6", entries: 0 }
    }
}

#[async_trait]
impl Etcd for FakeHost {
    async fn etcd(&self, peers: &[String]) -> Result<EtcdFacts, HostError> {
        let mut state = self.state();
        start_learner(&state);
        let mut facts = cluster::etcd(&mut state, peers)?;
        let alarm = state.cluster.shared().database.alarm;
        facts.members.iter_mut().for_each(|member| member.healthy &= !alarm);
        Ok(facts)
    }

    async fn change_etcd(&self, _: &[String], what: &MemberChange) -> Result<(), HostError> {
        change(&mut self.state(), what)
    }

    async fn save_etcd(&self, path: &str) -> Result<(), HostError> {
        self.write(path, b"snapshot", 0o600).await
    }

    async fn etcd_database(&self, url: &str) -> Result<EtcdDatabase, HostError> {
        let mut state = self.state();
        start_learner(&state);
        let facts = cluster::etcd(&mut state, &[])?;
        let peer_url = url.replace(":2379", ":2380");
        let member = facts.members.iter().find(|member| member.peer_urls.contains(&peer_url));
        if member.is_some_and(|member| !member.healthy) {
            return Err(HostError::unreachable(&format!("etcd at {url}"), "connection refused"));
        }
        let database = state.cluster.shared().database;
        let version = state.cluster.shared().keys.version.to_owned();
        Ok(EtcdDatabase {
            member: member.map_or(1, |member| member.id),
            version,
            revision: facts.revision,
            has_leader: true,
            bytes: database.bytes(),
            used_bytes: database.live_bytes + database.history_bytes,
            quota_bytes: Some(database.quota_bytes).filter(|quota| *quota > 0),
            alarms: database.alarm.then(|| EtcdDatabase::NOSPACE.to_owned()).into_iter().collect(),
        })
    }

    async fn maintain_etcd(&self, _: &str, task: Upkeep) -> Result<(), HostError> {
        let mut state = self.state();
        state.change(task.to_string())?;
        state.cluster.shared().database.maintain(task);
        Ok(())
    }

    async fn etcd_divergence(&self, by: Comparison) -> Result<Vec<Divergence>, HostError> {
        let diverged = self.state().cluster.shared().diverged.clone();
        Ok(if by == Comparison::Hashes { diverged } else { Vec::new() })
    }

    async fn etcd_commit(&self, url: &str) -> Result<u64, HostError> {
        Ok(self.etcd_get(url, "").await?.revision.unsigned_abs())
    }

    async fn etcd_get(&self, url: &str, key: &str) -> Result<EtcdValue, HostError> {
        self.etcd_database(url).await?;
        let cluster = self.state().cluster.clone();
        let shared = cluster.shared();
        let Keys { cluster_id, revision, values, .. } =
            shared.other_keys.get(url).unwrap_or(&shared.keys);
        let (modified, value) = values.get(key).cloned().unzip();
        let value = value.unwrap_or_default();
        Ok(EtcdValue { cluster_id: *cluster_id, revision: *revision, modified, value })
    }

    async fn etcd_put(&self, _: &str, key: &str, value: &str) -> Result<i64, HostError> {
        let mut state = self.state();
        state.change(format!("writing {key} to etcd"))?;
        let keys = &mut state.cluster.shared().keys;
        keys.revision += 1;
        keys.values.insert(key.to_owned(), (keys.revision, value.into()));
        Ok(keys.revision)
    }

    async fn etcd_pad(&self, _: &str, entries: u32) -> Result<(), HostError> {
        let mut state = self.state();
        state.change("padding the raft log")?;
        let cluster = state.cluster.clone();
        let keys = &mut cluster.shared().keys;
        keys.entries += entries;
        if keys.entries > 10_000 {
            state.put("/var/lib/etcd/member/snap/0000000000000002-0000000000002711.snap", "");
        }
        Ok(())
    }

    async fn etcd_has(&self, _: [&str; 3], url: &str, _: &str) -> Result<bool, HostError> {
        Err(HostError::unreachable(url, "connection refused"))
    }

    async fn etcd_delete(&self, _: [&str; 3], _: &str, key: &str) -> Result<(), HostError> {
        self.state().change(format!("deleting the key {key}"))
    }

    async fn etcd_metrics(&self, url: &str) -> Result<String, HostError> {
        Err(HostError::unreachable(url, "connection refused"))
    }

    async fn end_corrupt_alarm(&self, url: &str) -> Result<(), HostError> {
        Err(HostError::unreachable(url, "the fake has no such alarm"))
    }

    async fn etcd_at(&self, urls: &[String]) -> Result<EtcdFacts, HostError> {
        self.etcd(urls).await
    }
}

/// Models the container of a first start, which runs until its unit is stopped.
pub(super) fn first_start(state: &mut State, args: &[&str]) -> Result<Output, HostError> {
    state.change("starting etcd for the first time")?;
    let flags = manifest::args(args.iter().copied());
    let flag = |name: &str| flags.get(name).cloned().unwrap_or_default();
    let (name, url) = (flag("name"), flag("listen-client-urls").replace(":2379", ":2380"));
    let staged =
        args.iter().find_map(|it| it.strip_prefix("--mount=type=bind,src=")?.split(',').next());
    state.put(&format!("{}/member/wal/0.wal", staged.unwrap_or_default()), "log");
    state.systemd.services.entry(FIRST_START.to_owned()).or_default().active = true;
    let members = &mut state.cluster.shared().members;
    if let Some(known) = members.iter_mut().find(|member| member.peer_urls.contains(&url)) {
        (known.name, known.healthy) = (name, true);
    } else if flag("initial-cluster-state") != "existing" {
        let id = url.rsplit(['.', ':']).nth(1).and_then(|it| it.parse().ok()).unwrap_or(1);
        members.push(EtcdMember { id, name, peer_urls: vec![url], learner: false, healthy: true });
    }
    Ok(printed(""))
}

/// Models the end of that container: its learner is down until the pod starts.
pub(super) fn first_start_stopped(state: &State) {
    state.cluster.shared().members.iter_mut().for_each(|it| it.healthy &= !it.learner);
}

/// Models the start of a learner's static pod, which needs data.
fn start_learner(state: &State) {
    let text = state.text(&manifest::path("etcd"));
    let Some(pod) = manifest::StaticPod::parse(text.as_bytes()) else { return };
    let has_data = state
        .files
        .keys()
        .any(|path| path.ends_with("/member/wal/0.wal") && !path.contains("/first-start/"));
    for member in &mut state.cluster.shared().members {
        member.healthy |= has_data && member.learner && pod.arg("name") == Some(&member.name);
    }
}

/// Runs the unit that compares the member's key with systemd's copy, which the agent cannot read.
pub(super) fn compare_key(state: &State) -> Output {
    let key = state.text(&format!("{ETCD_SERVER}.key"));
    let copy = state.systemd.etcd_key.as_ref().filter(|_| state.systemd.active("etcd"));
    if copy.is_some_and(|copy| *copy != key) { failed(3, "") } else { printed("") }
}

/// Runs `etcd --version`; `None` if it is not installed.
pub(super) fn version(state: &State, program: &str) -> Option<Output> {
    let version = state.files.contains_key(program).then(|| state.text(program))?;
    Some(printed(format!("etcd Version: {version}\nGit SHA: 1234567\n")))
}

/// Unpacks an archive with `tar`.
pub(super) fn unpack(state: &mut State, args: &[&str]) -> Result<Output, HostError> {
    let path = args.iter().skip_while(|arg| **arg != "--file").nth(1).copied().unwrap_or_default();
    let version = state.text(path);
    state.change("unpacking etcd")?;
    state.put(&format!("{PROGRAM}v{version}"), &version);
    Ok(printed(""))
}

/// Adds the service once its unit exists.
pub(super) fn reload(state: &mut State) {
    if state.files.contains_key(UNIT) {
        state.systemd.services.entry("etcd".to_owned()).or_default();
    }
}

/// Models the start of a member. It has data from then on, which is not a change by the agent.
pub(super) fn started(state: &mut State) {
    let config = manifest::yaml(&state.text(ETCD_CONFIG).into_bytes());
    let text = |key: &str| config.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
    state.put("/var/lib/etcd/member/wal/0.wal", "log");
    state.systemd.etcd_key = Some(state.text(&format!("{ETCD_SERVER}.key")));
    let (name, url) = (text("name"), text("initial-advertise-peer-urls"));
    let cluster = state.cluster.clone();
    let members = &mut cluster.shared().members;
    if let Some(known) = members.iter_mut().find(|member| member.peer_urls.contains(&url)) {
        known.name = name;
        known.healthy = true;
    } else if text("initial-cluster-state") == "new" {
        let id = u64::try_from(members.len()).unwrap_or_default() + 1;
        let peer_urls = vec![url];
        members.push(EtcdMember { id, name, peer_urls, learner: false, healthy: true });
    }
}

fn change(state: &mut State, change: &MemberChange) -> Result<(), HostError> {
    let cluster = state.cluster.clone();
    let known = cluster.shared().members.clone();
    let find = |id: &u64| known.iter().position(|member| member.id == *id);
    match change {
        MemberChange::Add { peer_url } => {
            state.change(change.to_string())?;
            cluster.shared().members.push(EtcdMember {
                id: u64::try_from(known.len()).unwrap_or_default() + 1,
                name: String::new(),
                peer_urls: vec![peer_url.clone()],
                learner: true,
                healthy: false,
            });
        }
        MemberChange::Promote { id } => {
            let at = find(id).filter(|at| known.get(*at).is_some_and(|it| !it.name.is_empty()));
            let Some(at) = at else {
                return Err(HostError::NotYet("the learner is not in sync".to_owned()));
            };
            state.change(change.to_string())?;
            if let Some(member) = cluster.shared().members.get_mut(at) {
                (member.learner, member.healthy) = (false, true);
            }
        }
        MemberChange::Remove { id } => {
            if find(id).is_some() {
                state.change(format!("removing the etcd member {id:x}"))?;
                cluster.shared().members.retain(|member| member.id != *id);
            }
        }
        MemberChange::Move { id, peer_url } => {
            if known.iter().any(|member| member.id != *id && member.peer_urls.contains(peer_url)) {
                return Err(HostError::NotYet("etcdserver: Peer URLs already exists".to_owned()));
            }
            state.change(change.to_string())?;
            if let Some(member) =
                cluster.shared().members.iter_mut().find(|member| member.id == *id)
            {
                member.peer_urls = vec![peer_url.clone()];
            }
        }
        // The first healthy member leads.
        MemberChange::Lead { id } => {
            if let Some(at) = find(id) {
                state.change(change.to_string())?;
                cluster.shared().members.swap(0, at);
            }
        }
    }
    Ok(())
}
