//! Goal: the servers that a restore has stopped on this node run again with the restored data.
//!
//! They start from their former files, so neither kubeadm, a package, an image nor cluster.yaml is
//! needed, and edits of an administrator stay. A member without data joins as a learner.

use std::time::Duration;

use quorate_proto::goal::Resumption;
use quorate_proto::{Drift, EtcdDatabase, EtcdFacts, EtcdMember, Finding, RestoreStage};
use serde_json::Value;

use super::etcd_member::external;
use crate::backup::{restore, servers};
use crate::goal::kubeadm::api_server::readiness;
use crate::goal::{Work, wait};
use crate::host::systemd::ServiceState;
use crate::host::{ApiServer, Command, Host, HostError, MemberChange, Result};
use crate::kubeadm::manifest::{self, StaticPod};
use crate::kubeadm::{ETCD_CONFIG, etcd_folder};

const ETCD: &str = "etcd";
const MEMBERS: &str = "initial-cluster";
/// A learner copies up to 8 GiB, and the kubelet delays a pod that has crashed by up to 5 minutes.
const TIMEOUT: Duration = Duration::from_mins(6);

pub(super) async fn check(host: &dyn Host, goal: &Resumption) -> Result<Finding> {
    let stopped = |what: &str| {
        let drift = Drift::new(what, "stopped by the restore", "running with the former settings");
        Ok(Finding::Drifted(vec![drift]))
    };
    if restore::stage(host, &goal.restore).await? < Some(RestoreStage::Stopped) {
        return stopped("etcd and the API server");
    }
    let former = servers::of(host, Some(&goal.restore)).await?;
    if former.etcd.is_some() && !votes(host, goal).await {
        return stopped(ETCD);
    }
    if former.api_server.is_none() {
        return Ok(Finding::Satisfied);
    }
    for component in servers::CONTROL_PLANE {
        if host.read(&manifest::path(component)).await?.is_none() {
            return stopped(component);
        }
    }
    readiness(host, ApiServer::Own, "the API server").await
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &Resumption) -> Result<()> {
    let needed = if is_first(goal) { RestoreStage::Restored } else { RestoreStage::Stopped };
    if restore::stage(host, &goal.restore).await? < Some(needed) {
        let why = "etcd does not have the restored data: run the same command again";
        return Err(HostError::Refused(why.to_owned()));
    }
    let former = servers::of(host, Some(&goal.restore)).await?;
    if former.etcd.is_some() && !votes(host, goal).await {
        let what = format!("the etcd member {} is a voter", goal.node);
        wait::until(|| advance_member(host, goal), host, work, &what, TIMEOUT).await?;
    }
    // An API server that starts long before etcd exits, and the kubelet delays its next start.
    for component in servers::CONTROL_PLANE {
        put_back(host, goal, component, &[]).await?;
    }
    let what = format!("{} serves with its former settings", goal.node);
    wait::until(|| check(host, goal), host, work, &what, TIMEOUT).await
}

fn is_first(goal: &Resumption) -> bool {
    goal.node == goal.restore.node
}

fn own<'a>(goal: &Resumption, facts: &'a EtcdFacts) -> Option<&'a EtcdMember> {
    facts.members.iter().find(|member| member.is_of(&goal.node, goal.address))
}

/// Returns whether the member answers as a voter. An alarm does not matter: the API can be read.
async fn votes(host: &dyn Host, goal: &Resumption) -> bool {
    let facts = host.etcd(&[]).await;
    facts.is_ok_and(|it| it.leader.is_some() && own(goal, &it).is_some_and(|own| !own.is_joining()))
}

/// Takes the next step after which the member votes. etcd rejects a new member for some seconds
/// after the former one, and a promotion until the learner has the data.
async fn advance_member(host: &dyn Host, goal: &Resumption) -> Result<Finding> {
    if is_first(goal) {
        start(host, goal, Vec::new()).await?;
    } else {
        join(host, goal).await?;
    }
    let drift = Drift::new("etcd member", "starting", "a voter");
    Ok(Finding::from_drifts((!votes(host, goal).await).then_some(drift)))
}

async fn join(host: &dyn Host, goal: &Resumption) -> Result<()> {
    let peers = [EtcdMember::client_url(goal.first)];
    let peer_url = EtcdMember::peer_url(goal.address);
    let facts = host.etcd(&peers).await?;
    let Some(own) = own(goal, &facts) else {
        if !host.list(&etcd_folder::wal(host).await?).await?.is_empty() {
            let why = "the etcd member was removed after it had joined: run `quorate plan`";
            return Err(HostError::Refused(why.to_owned()));
        }
        return host.change_etcd(&peers, &MemberChange::Add { peer_url }).await;
    };
    if own.name.is_empty() {
        let members = facts.members.iter().flat_map(|member| {
            let name = if member.id == own.id { goal.node.as_str() } else { &member.name };
            member.peer_urls.iter().map(move |url| format!("{name}={url}"))
        });
        let members = (MEMBERS, Vec::from_iter(members).join(","));
        let state = ("initial-cluster-state", "existing".to_owned());
        return start(host, goal, vec![members, state]).await;
    }
    if own.learner {
        if host.read(ETCD_CONFIG).await?.is_some() {
            // If it ever loses its data, it must find no other member.
            external::set(host, &[(MEMBERS, format!("{}={peer_url}", goal.node))]).await?;
        }
        host.change_etcd(&peers, &MemberChange::Promote { id: own.id }).await?;
    }
    Ok(())
}

/// Starts the member with further arguments, unless it has been started.
async fn start(host: &dyn Host, goal: &Resumption, mut args: Vec<(&str, String)>) -> Result<()> {
    let quota = goal.quota_bytes.map(|bytes| i64::try_from(bytes).unwrap_or(-1));
    args.extend(quota.map(|bytes| (EtcdDatabase::QUOTA, bytes.to_string())));
    if host.read(ETCD_CONFIG).await?.is_none() {
        return put_back(host, goal, ETCD, &args).await;
    }
    let service = ServiceState::of(host, ETCD).await?;
    if !service.active_or_starting() {
        external::set(host, &args).await?;
        service.enable(host).await?;
        let start = Command::new("systemctl", &["restart", "--no-block", "--", "etcd.service"]);
        host.output_of(&start).await?;
    }
    Ok(())
}

/// Writes the former manifest of a component, unless it has one or had none.
async fn put_back(
    host: &dyn Host,
    goal: &Resumption,
    component: &str,
    args: &[(&str, String)],
) -> Result<()> {
    let path = manifest::path(component);
    if host.read(&path).await?.is_none()
        && let Some(former) = servers::manifest(host, Some(&goal.restore), component).await?
    {
        let set = |text: String, (name, value): &(&str, String)| with_argument(&text, name, value);
        host.write(&path, args.iter().fold(former, set).as_bytes(), 0o600).await?;
    }
    Ok(())
}

/// Sets an argument in the manifest of etcd. With kubeadm's layout all other lines stay as they are.
pub(super) fn with_argument(text: &str, name: &str, value: &str) -> String {
    let flag = format!("--{name}=");
    let mut edited = String::new();
    for line in text.lines().filter(|line| !line.trim_start().starts_with(&format!("- {flag}"))) {
        edited.extend([line, "\n"]);
        if let Some(indentation) = line.strip_suffix("- etcd") {
            edited.extend([indentation, "- ", &flag, value, "\n"]);
        }
    }
    if StaticPod::parse(edited.as_bytes()).is_some_and(|pod| pod.arg(name) == Some(value)) {
        return edited;
    }
    let mut pod = manifest::yaml(text.as_bytes());
    if let Some(Value::Array(command)) = pod.pointer_mut("/spec/containers/0/command") {
        command.retain(|word| !word.as_str().is_some_and(|word| word.starts_with(&flag)));
        command.push(format!("{flag}{value}").into());
    }
    format!("{pod:#}\n")
}
