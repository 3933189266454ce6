//! Goal: the etcd member of this node is a healthy voter of the cluster. The member is a static pod
//! of a control plane, or a service on a node of its own.
//!
//! The plan lets one member join at a time, and has checked the quorum. The agent checks the
//! membership again right before a change, because the plan's information may be minutes old.

pub(super) mod external;
pub(in crate::goal) mod loading;
pub(in crate::goal) mod upgrade;

use std::time::Duration;

use quorate_proto::goal::{Entry, KubeNode};
use quorate_proto::{
    ActivityKind, Drift, EtcdDatabase, EtcdFacts, EtcdMember as Member, Finding, NodeName,
    RestoreStage, Version,
};

use super::{etcd_sealed, first_start, learner, log_snapshot, running_key};
use crate::backup::restore;
use crate::etcd_data::witness;
use crate::goal::Work;
use crate::goal::hopeless::Watch;
use crate::goal::kubeadm::crashes::Starts;
use crate::goal::kubeadm::manifests::Manifest;
use crate::goal::kubeadm::{api_server, pods, successors};
use crate::goal::others_serve;
use crate::goal::repair::put_back;
use crate::goal::replacement::Replacement;
use crate::host::systemd::systemctl;
use crate::host::{Command, Host, HostError, MemberChange, Result};
use crate::kubeadm::manifest::StaticPod;
use crate::kubeadm::{ETCD_CONFIG, etcd_folder, manifest, phase, render};

const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
const REPLACEMENT: Replacement =
    Replacement { name: "etcd", component: "etcd", files: &[MANIFEST], mode: 0o600 };
/// etcd starts in seconds. The kubelet may have to pull its image first.
const TIMEOUT: Duration = Duration::from_secs(180);
/// The former change of the membership may not be complete yet. Elections take seconds.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Within this time the kubelet asks its API server to replace the mirror pod of a new static pod,
/// and starts that only after the answer. The end of the former API server fails the request
/// immediately. The next one would hold it for 10 s, since it waits for etcd.
const MIRROR_POD_TIME: Duration = Duration::from_millis(1_500);

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let drift = |found: String| {
        Drift::new(format!("etcd member {}", node.node), found, "a started, healthy voter")
    };
    let (definition, missing) = definition(node);
    if host.read(definition).await?.is_none() {
        let renamed = Finding::refused(put_back::renamed(host, "etcd").await?);
        return Ok(renamed.unwrap_or_else(|| Finding::Drifted(vec![drift(missing.to_owned())])));
    }
    let has_data = etcd_folder::has_data(host).await?;
    let membership = membership(host, node).await?;
    if let Ok(facts) = &membership
        && has_data
        && facts.leader.is_some()
        && own(node, facts).is_none()
    {
        let why = match moved(node, facts) {
            Some(why) => why,
            None => match witness::best_copy(host, &other_urls(node)).await? {
                Some(evidence) => format!(
                    "is not a member of the etcd that serves, and may have the best copy of its \
                     data ({evidence}): reset no node, and follow docs/runbooks/wrong-data.md"
                ),
                None => removed(&node.node),
            },
        };
        return Ok(Finding::Refused { why });
    }
    // Such members keep their quorum on existing connections. A restarted one could open none.
    if is_external(node) && membership.is_err() && running_key::needs_restart(host).await? {
        let why = "runs etcd with its previous key, and no member answers: run `systemctl restart \
                   --no-block etcd` on all such members together, then the same command again";
        return Ok(Finding::Refused { why: why.to_owned() });
    }
    let found = shortcoming(node, &membership);
    // Settings such as the quota can make a member unhealthy.
    let joins = found.is_some() && !has_data;
    let drifts = if joins { Ok(Vec::new()) } else { settings(host, node).await };
    let mut drifts = match drifts {
        Err(HostError::Refused(why)) => return Ok(Finding::Refused { why }),
        drifts => drifts?,
    };
    if let Ok(facts) = &membership
        && !drifts.is_empty()
        && let Some(why) = exceeded_quota(node, facts.database_bytes)
    {
        return Ok(Finding::Refused { why });
    }
    if let Some(found) = found {
        drifts.insert(0, drift(found));
    } else if drifts.is_empty() && replacement(node).is_pending(host).await? {
        drifts.push(Drift::new(definition, "not tested yet", "serving").in_use());
    } else if drifts.is_empty() && awaits_kubeadm(host, node).await? {
        // The member then changes together with the API server, which is drained only once.
        let why = format!("kubeadm {} names the image, and is not installed", node.cluster.version);
        return Ok(Finding::Unknown { why });
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let has_data = etcd_folder::has_data(host).await?;
    let is_learner = has_data
        && membership(host, node)
            .await?
            .is_ok_and(|facts| own(node, &facts).is_some_and(Member::is_joining));
    if !has_data || is_learner {
        // On a node that was reset, the kept manifest is of its previous member. A learner gets its
        // settings when it joins, and cannot vote before.
        replacement(node).discard(host).await?;
    } else if replacement(node).is_pending(host).await? || check(host, node).await?.is_in_use() {
        if voting(host, node).await?.is_satisfied() {
            let version = wanted_version(host, node).await?;
            log_snapshot::before_start_as(host, work, node, &version).await?;
        }
        if is_external(node) {
            others_serve::wait_unless_down(host, work, node, || voting(host, node)).await?;
            return external::change(host, work, node).await;
        }
        let write = async {
            Manifest::read(host, node, "etcd").await?.write_sealed(host, work, node).await
        };
        return restart_with(host, work, node, write).await;
    }
    if is_external(node) && has_data {
        external::start(host, work, node).await?;
    }
    match node.entry {
        Entry::Init => initialise(host, work, node).await?,
        Entry::FirstMember => match membership(host, node).await? {
            // The node was added to cluster.yaml after the others had started.
            Ok(facts) if own(node, &facts).is_none() => join(host, work, node).await?,
            _ => external::start(host, work, node).await?,
        },
        Entry::ControlPlane | Entry::Member => join(host, work, node).await?,
        Entry::Worker | Entry::LoadBalancer => {
            return Err(HostError::Refused(format!("{} has no etcd member", node.node)));
        }
    }
    if !is_external(node) {
        first_start::end(host).await?;
        etcd_sealed::await_mount(host).await?;
    }
    record_base(host, work, node).await?;
    let what = format!("the etcd member {} is a healthy voter", node.node);
    let watch = Watch::begin(host);
    let settled = async || {
        if is_external(node) && voting(host, node).await?.is_satisfied() {
            external::settle(host, node).await?;
        }
        watch.static_pods(check(host, node).await, &node.node, &["etcd"]).await
    };
    loading::until(settled, host, work, &what, TIMEOUT).await?;
    if node.entry == Entry::FirstMember && host.etcd(&[]).await?.revision > 1 {
        return Err(HostError::Refused(
            "etcd has the data of another cluster: run `quorate plan`, which lists the remedies"
                .to_owned(),
        ));
    }
    Ok(())
}

/// Returns the version of an external member, or the tag of a stacked one's image.
async fn wanted_version(host: &dyn Host, node: &KubeNode) -> Result<String> {
    if let Some(etcd) = &node.cluster.external_etcd {
        return Ok(etcd.version.to_string());
    }
    let pod = StaticPod::parse(render::file(host, node, "etcd.yaml").await?.as_bytes());
    Ok(pod.unwrap_or_default().tag().to_owned())
}

/// Returns whether the control plane of a stacked member is to be upgraded, or rolled back within
/// its minor version, and still has the former kubeadm.
async fn awaits_kubeadm(host: &dyn Host, node: &KubeNode) -> Result<bool> {
    let wanted = node.cluster.version;
    let api_server = manifest::read(host, "kube-apiserver").await?;
    let version = api_server.and_then(|pod| pod.tag().parse::<Version>().ok());
    let changes = |version: &Version| {
        *version < wanted || (*version > wanted && version.minor == wanted.minor)
    };
    let Some(version) = version.filter(changes).filter(|_| !is_external(node)) else {
        return Ok(false);
    };
    let command = Command::new("kubeadm", &["version", "--output", "short"]);
    let installed = host.run_remembered(&command).await?.success(&command)?;
    let is_former = |installed: Version| installed.cmp(&wanted) == version.cmp(&wanted);
    Ok(installed.trim().parse::<Version>().is_ok_and(is_former))
}

/// Returns the reason why a member must not start with the wanted quota. It would raise an alarm
/// that stops all writes of the cluster, until a person disarms it.
fn exceeded_quota(node: &KubeNode, database_bytes: u64) -> Option<String> {
    const NAME: &str = EtcdDatabase::QUOTA;
    let quota = EtcdDatabase::quota_of(node.cluster.extra_args.etcd.get(NAME));
    (quota <= database_bytes).then(|| {
        format!(
            "{NAME} of etcd is {quota} in cluster.yaml, but the database has {database_bytes} bytes, \
             and etcd would reject all writes: set a greater value in spec.kubeadm.extraArgs.etcd"
        )
    })
}

fn is_external(node: &KubeNode) -> bool {
    node.cluster.external_etcd.is_some()
}

fn replacement(node: &KubeNode) -> &'static Replacement {
    if is_external(node) { &external::REPLACEMENT } else { &REPLACEMENT }
}

/// Returns the path of the file that defines the member, and the finding if it does not exist.
fn definition(node: &KubeNode) -> (&'static str, &'static str) {
    if is_external(node) { (ETCD_CONFIG, "not configured") } else { (MANIFEST, "no static pod") }
}

/// Returns whether a change of the stacked member's manifest is not tested yet.
pub(super) async fn is_changing(host: &dyn Host) -> Result<bool> {
    REPLACEMENT.is_pending(host).await
}

/// Restarts the stacked member with the manifest of `write`. It keeps its data, and with it its
/// identity.
///
/// The API server restarts too. It has one etcd client for each resource, which may wait up to half
/// a minute before it connects again, while `/readyz` returns ok: writes were blocked for 16 s. The
/// kubelet also does not restart etcd until a blocked API server has released etcd's mirror pod.
pub(super) async fn restart_with(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
    write: impl Future<Output = Result<()>> + Send,
) -> Result<()> {
    others_serve::wait_unless_down(host, work, node, || voting(host, node)).await?;
    let was_healthy = voting(host, node).await?.is_satisfied();
    let before = Starts::before_change(host, &node.node, &["etcd"], &REPLACEMENT).await?;
    let what = format!("the etcd member {} is a healthy voter", node.node);
    // The API server of the node uses no other member.
    let change = async {
        api_server::hand_over_clients(host, work, node).await?;
        write.await?;
        let have_ended =
            successors::former_have_ended(host, work, node, &REPLACEMENT, &before).await?;
        let is_requested =
            have_ended && successors::request(host, node, &REPLACEMENT, &before).await?;
        if is_requested {
            host.pause(MIRROR_POD_TIME).await;
        }
        // An API server that starts long before etcd exits after 20 s, and the kubelet delays its
        // next start.
        api_server::kill(host, node).await?;
        if is_requested {
            successors::await_start(host, work, node, &REPLACEMENT, &before).await?;
        }
        let running = || running(host, node, &before, was_healthy);
        loading::until(running, host, work, &what, TIMEOUT).await?;
        api_server::apply(host, work, node).await
    };
    let undo = async {
        api_server::kill(host, node).await?;
        loading::until(|| voting(host, node), host, work, &what, TIMEOUT).await?;
        api_server::apply(host, work, node).await
    };
    REPLACEMENT.apply(host, work, change, undo).await
}

/// Lets another voter lead if this node's member does. etcd does so itself when it ends, but not if
/// it is killed a second later, and then writes wait for an election.
pub(in crate::goal) async fn hand_over_lead(host: &dyn Host, node: &KubeNode) -> Result<()> {
    let Ok(facts) = membership(host, node).await? else { return Ok(()) };
    let Some(own) = own(node, &facts).filter(|own| facts.leader == Some(own.id)) else {
        return Ok(());
    };
    match facts.voters().find(|other| other.healthy && other.id != own.id) {
        Some(Member { id, .. }) => {
            let leader = [Member::client_url(node.address)];
            host.change_etcd(&leader, &MemberChange::Lead { id: *id }).await
        }
        None => Ok(()),
    }
}

/// Returns whether the member is a healthy voter.
async fn voting(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let found = shortcoming(node, &membership(host, node).await?);
    let drift = found.map(|found| Drift::new("etcd member", found, "a healthy voter"));
    Ok(Finding::from_drifts(drift))
}

/// Returns whether the member serves as before its change. One that was unhealthy only has to
/// answer, because an alarm stays until it is disarmed.
async fn serving(host: &dyn Host, node: &KubeNode, was_healthy: bool) -> Result<Finding> {
    if !was_healthy && host.etcd(&[]).await.is_ok() {
        return Ok(Finding::Satisfied);
    }
    voting(host, node).await
}

/// Returns whether the member runs with the arguments of its manifest, and serves.
async fn running(
    host: &dyn Host,
    node: &KubeNode,
    before: &Starts,
    was_healthy: bool,
) -> Result<Finding> {
    let starts = Starts::count(host, &node.node, &["etcd"]).await?;
    if let Some(why) = starts.crash_since(before, host).await? {
        return Ok(Finding::Refused { why });
    }
    let wanted = manifest::read(host, "etcd").await?.unwrap_or_default().args;
    let mut drifts = pods::process_drifts(host, "etcd", &wanted, &[]).await?;
    let processes = pods::processes(host, "etcd", &wanted).await?;
    if processes.is_empty() {
        drifts.push(Drift::new("process etcd", "none", "running"));
    } else if REPLACEMENT.is_changed(host, MANIFEST).await? && before.are_former(&processes) {
        drifts.push(Drift::new("process etcd", "that of the former manifest", "restarted"));
    }
    if !drifts.is_empty() {
        return Ok(Finding::Drifted(drifts));
    }
    serving(host, node, was_healthy).await
}

/// Returns the differences between the member's arguments and the specification.
async fn settings(host: &dyn Host, node: &KubeNode) -> Result<Vec<Drift>> {
    if is_external(node) {
        return external::drifts(host, node).await;
    }
    match Manifest::read(host, node, "etcd").await?.check(host).await? {
        Finding::Satisfied => Ok(Vec::new()),
        Finding::Drifted(drifts) => Ok(drifts),
        Finding::Refused { why } | Finding::Unknown { why } => Err(HostError::Refused(why)),
    }
}

/// Gives a manifest that kubeadm has written the base for later edits. It restarts nothing.
async fn record_base(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    if is_external(node) || host.read(MANIFEST).await?.is_none() {
        return Ok(());
    }
    let manifest = Manifest::read(host, node, "etcd").await?;
    if manifest.check(host).await?.is_in_use() { Ok(()) } else { manifest.write(host, work).await }
}

async fn initialise(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let name = &node.node;
    if host.read(MANIFEST).await?.is_some() {
        let has_data = etcd_folder::has_data(host).await?;
        if !has_data && is_sealed(host).await? {
            return Err(HostError::Refused(format!(
                "{name} has lost the data of its etcd member, and must not initialise another \
                 cluster: mount its disk if it has one for etcd; otherwise run `quorate status`"
            )));
        }
        // With a wrong argument, the pod that an earlier release has written may never have started.
        if has_data || !settings(host, node).await?.iter().any(|it| it.in_use) {
            return Ok(());
        }
    }
    let record = restore::record(host).await?;
    let is_restored = record.is_some_and(|record| record.stage == RestoreStage::Restored);
    let is_own = is_restored || first_start::is_under_way(host).await?;
    if !is_own && etcd_folder::has_files(host).await? {
        let data = etcd_folder::member(host).await?;
        return Err(HostError::Refused(format!(
            "{name} has etcd data in {data}, but no static pod for it: if the data belongs to \
             this cluster, restore /etc/kubernetes/manifests/etcd.yaml; if you do not need it, \
             move it away; then run `quorate apply` again"
        )));
    }
    if let Ok(facts) = membership(host, node).await?
        && !facts.members.iter().all(|member| is_own && member.is_of(name, node.address))
    {
        return Err(HostError::Refused(format!(
            "etcd answers already, with {} members: {name} must not initialise another cluster. \
             Check the control planes with `quorate status`, then run `quorate plan` again",
            facts.members.len()
        )));
    }
    if !etcd_folder::has_data(host).await? {
        let manifest = &Manifest::read(host, node, "etcd").await?.text(work)?;
        let member = first_start::Member { name, address: node.address, manifest };
        first_start::initialise(host, work, &member).await?;
    }
    phase::init(host, work, node, "etcd local").await
}

async fn is_sealed(host: &dyn Host) -> Result<bool> {
    Ok(crate::etcd_data::Member::of(host).await?.is_some_and(|member| member.is_sealed))
}

/// Fetches the data as a learner, starts the pod with them, and promotes the member.
async fn join_stacked(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let peers = other_urls(node);
    let edited = Manifest::of_member(host, node).await?;
    let is_new = edited.is_none();
    let pod = match edited {
        Some(pod) => pod,
        None => {
            host.remove(etcd_folder::PREVIOUS_MANIFEST).await?;
            Manifest::read(host, node, "etcd").await?
        }
    };
    let lacked_data = !etcd_folder::has_data(host).await?;
    if lacked_data {
        let manifest = &pod.text(work)?;
        let member = first_start::Member { name: &node.node, address: node.address, manifest };
        first_start::join(host, work, &member, &peers).await?;
    }
    if is_new {
        phase::init(host, work, node, "etcd local").await?;
    } else {
        let had_pod = host.read(MANIFEST).await?.is_some();
        pod.write_sealed(host, work, node).await?;
        host.remove(etcd_folder::PREVIOUS_MANIFEST).await?;
        if lacked_data && had_pod {
            // The pod has been exiting, and the kubelet would delay its next start for minutes.
            systemctl(host, "restart", "kubelet").await?;
        }
    }
    let what = format!("the etcd member {} can vote", node.node);
    loading::until(|| learner::promote(host, node.address, &peers), host, work, &what, TIMEOUT)
        .await
}

async fn join(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let name = &node.node;
    work.progress.doing(ActivityKind::Wait, format!("waiting until {name} may join etcd"));
    let started_ms = host.uptime_ms();
    loop {
        let has_data = etcd_folder::has_data(host).await?;
        // A static pod may be starting. External etcd was started before if it has data.
        let is_defined =
            if is_external(node) { has_data } else { host.read(MANIFEST).await?.is_some() };
        let next = match membership(host, node).await? {
            Ok(facts) => next(&facts, own(node, &facts), is_defined, has_data, name),
            Err(unreachable) => Next::NotYet(unreachable),
        };
        let why = match next {
            Next::Wait => return Ok(()),
            Next::Join if is_external(node) => return external::join(host, work, node).await,
            Next::Join => return join_stacked(host, work, node).await,
            Next::Refuse(why) => return Err(HostError::Refused(format!("{name} {why}"))),
            Next::NotYet(why) => why,
        };
        if u128::from(host.uptime_ms().saturating_sub(started_ms)) >= JOIN_TIMEOUT.as_millis() {
            return Err(HostError::NotYet(format!("{name} cannot join etcd: {why}")));
        }
        host.pause(Duration::from_millis(250)).await;
    }
}

/// Returns the members of etcd, or the reason why they are unknown: no member answers.
async fn membership(host: &dyn Host, node: &KubeNode) -> Result<Result<EtcdFacts, String>> {
    match host.etcd(&other_urls(node)).await {
        Err(HostError::Unreachable { service, .. }) => {
            Ok(Err(format!("{service} does not answer")))
        }
        facts => Ok(Ok(facts?)),
    }
}

/// Returns the client URLs of the other members.
fn other_urls(node: &KubeNode) -> Vec<String> {
    let others = node.cluster.etcd_members().iter().filter(|peer| peer.node != node.node);
    others.map(|peer| Member::client_url(peer.address)).collect()
}

/// Returns the reason why this node's member is not a healthy voter; `None` if it is one.
fn shortcoming(node: &KubeNode, membership: &Result<EtcdFacts, String>) -> Option<String> {
    let facts = match membership {
        Ok(facts) => facts,
        Err(unreachable) => return Some(unreachable.clone()),
    };
    let Some(own) = own(node, facts) else { return Some("not a member".to_owned()) };
    if own.name != node.node.as_str() {
        return Some("not started yet".to_owned());
    }
    if own.learner {
        return Some("a learner".to_owned());
    }
    if facts.leader.is_none() {
        return Some("without a leader".to_owned());
    }
    // The other members do not matter here: this member cannot repair them.
    (!own.healthy).then(|| "not healthy".to_owned())
}

fn own<'f>(node: &KubeNode, facts: &'f EtcdFacts) -> Option<&'f Member> {
    learner::at(facts, node.address)
}

/// The next action of a joining node.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    /// The member is starting: there is nothing to change.
    Wait,
    /// Add the member, unless etcd knows its peer URL, and promote it.
    Join,
    NotYet(String),
    Refuse(String),
}

fn next(
    facts: &EtcdFacts,
    own: Option<&Member>,
    is_defined: bool,
    has_data: bool,
    node: &NodeName,
) -> Next {
    let is_other = |member: &&Member| own.is_none_or(|own| own.id != member.id);
    if let Some(own) = own.filter(|own| !own.is_joining()) {
        return match (is_defined, has_data) {
            (true, true) => Next::Wait,
            // An administrator may have moved the data.
            (true, false) if own.healthy => Next::Wait,
            // The member's data takes precedence over the arguments for a first start.
            (false, true) => Next::Join,
            (_, false) => Next::Refuse(learner::lost_data(own)),
        };
    }
    if own.is_none() && has_data {
        return Next::Refuse(removed(node));
    }
    if facts.leader.is_none() {
        return Next::NotYet("etcd has no leader".to_owned());
    }
    if let Some(other) = facts.members.iter().filter(is_other).find(|other| other.is_joining()) {
        return Next::NotYet(format!("another member is still joining ({})", other.label()));
    }
    // The new member may never start, so it counts as a voter that is down: the others must still
    // be a quorum. This is impossible for the second member, which joins anyway.
    let others = || facts.voters().filter(is_other);
    let healthy = others().filter(|voter| voter.healthy).count();
    if let Some(unhealthy) = others().find(|voter| !voter.healthy) {
        return Next::NotYet(format!("the member {} is not healthy", unhealthy.label()));
    }
    let after = others().count() + 1;
    if after > 2 && healthy < after / 2 + 1 {
        return Next::NotYet(format!("{healthy} of {after} voters would be no quorum"));
    }
    Next::Join
}

/// Returns the reason why a member with data is unknown, if the node has another address now.
fn moved(node: &KubeNode, facts: &EtcdFacts) -> Option<String> {
    let known = facts.members.iter().find(|member| member.name == node.node.as_str())?;
    let url = known.peer_urls.first()?;
    Some(format!(
        "is the etcd member at {url}, not at {}: correct its address in cluster.yaml or, if the \
         machine has moved, run `quorate cluster move`",
        Member::peer_url(node.address)
    ))
}

fn removed(node: &NodeName) -> String {
    format!(
        "holds the data of a member that etcd does not know any more, and cannot join with it: {}",
        learner::replacement(node.as_str())
    )
}

#[cfg(test)]
mod tests;
