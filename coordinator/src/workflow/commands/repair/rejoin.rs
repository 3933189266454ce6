//! Rebuilds nodes in place, one at a time: each leaves etcd, is cleared, and joins again. Its Node
//! object stays.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::goal::{Action, DrainedPods, Evictions, Kind, Scheduling, Vacated};
use quorate_proto::{NodeName, Role as OperatorRole, StepId};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::plan::Observed;
use crate::procedure::{Procedure, Repair, RepairWork};
use crate::run::Outcome;
use crate::spec::{ClusterSpec, Role};
use crate::workflow::applied::Recording;
use crate::workflow::baseline::{Baseline, is_upgrading};
use crate::workflow::install::InstallRequest;
use crate::workflow::{Flow, Notice, Observer, Session, Workflow, WorkflowError};

/// Without reports, Kubernetes marks a node as NotReady after 50 s.
const NOT_READY_WITHIN: Duration = Duration::from_secs(90);

/// The node controller looks at all nodes every 5 s, and may have to be elected first.
const UNTAINTED_WITHIN: Duration = Duration::from_secs(60);

/// A request to rebuild nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RejoinRequest {
    pub(crate) nodes: Vec<NodeName>,
    pub(crate) evictions: Evictions,
    #[serde(default, skip_serializing_if = "DrainedPods::is_default")]
    pub(crate) pods: DrainedPods,
    pub(crate) backup: bool,
    /// For a machine that was reinstalled.
    #[serde(skip)]
    pub(crate) install: InstallRequest,
}

/// What the nodes cannot report after an interruption.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// The nodes of a request that have joined again.
    pub(super) rejoined: BTreeSet<NodeName>,
    /// The remedies that a repair has carried out, as `NODE/SUBJECT/REMEDY`.
    pub(super) tried: BTreeSet<String>,
    pub(super) rebuild: Option<Rebuild>,
    /// The IDs of the remedies that may have replaced files, by their nodes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) replacing: BTreeMap<NodeName, Vec<String>>,
}

/// The rebuild that is under way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rebuild {
    pub(super) node: NodeName,
    pub(super) part: Vacated,
    /// The node stays cordoned if a person has done that.
    was_cordoned: bool,
    /// Another reset would undo a part of the join.
    is_cleared: bool,
}

impl Rebuild {
    pub(super) fn new(node: &NodeName, part: Vacated, observed: &Observed) -> Self {
        let was_cordoned = is_cordoned(node, observed);
        Self { node: node.clone(), part, was_cordoned, is_cleared: false }
    }
}

fn is_cordoned(node: &NodeName, observed: &Observed) -> bool {
    observed.cluster_nodes().iter().any(|it| it.name == node.as_str() && it.unschedulable)
}

/// The options of a rebuild.
pub(super) struct Options {
    /// The command that continues it.
    pub(super) command: String,
    pub(super) evictions: Evictions,
    pub(super) pods: DrainedPods,
    pub(super) backup: bool,
    /// Whether the other nodes need its new address.
    pub(super) has_moved: bool,
    /// Whether a healthy member stays, because no person has named its node.
    pub(super) spares_voter: bool,
}

impl Options {
    pub(super) fn procedure(&self, work: RepairWork) -> Procedure {
        self.sparing(work, BTreeSet::new())
    }

    /// Returns a run without the steps that are left to a person.
    pub(super) fn sparing(&self, work: RepairWork, spared: BTreeSet<StepId>) -> Procedure {
        let spares_voter = self.spares_voter;
        Procedure::Repair(Repair { spared, spares_voter, ..Repair::new(&self.command, work) })
    }

    /// Returns the first run of a rebuild.
    pub(super) fn leave(&self, node: &NodeName, part: Vacated) -> Procedure {
        let drain = (part == Vacated::Node).then_some(self.evictions);
        let work = RepairWork::Leave { node: node.clone(), drain, backup: self.backup };
        self.procedure(work).with_drained_pods(self.pods.clone())
    }
}

/// Carries out the rebuild that the progress names.
pub(super) async fn rebuild(
    flow: &mut Flow<'_, Progress>,
    session: &Session,
    options: &Options,
) -> Result<Outcome, WorkflowError> {
    let Some(Rebuild { node, part, was_cordoned, is_cleared }) = flow.progress.rebuild.clone()
    else {
        return Ok(Outcome::Satisfied);
    };
    let spec = &session.loaded.spec;
    let is_balancer = spec.node(&node).is_some_and(|it| it.main_role() == Role::LoadBalancer);
    if !is_cleared && !is_balancer {
        let mut runs = before_leaving(&node, spec, &session.observe().await, options);
        runs.push(options.leave(&node, part));
        runs.push(options.procedure(RepairWork::Vacate { node: node.clone(), part }));
        for procedure in runs {
            let mut outcome = flow.run_in(session, procedure.clone()).await?;
            if matches!(outcome, Outcome::Failed { .. })
                && has_lost_kubelet(flow, session, &node).await?
            {
                flow.notify(Notice::Note(&format!(
                    "continuing: {node} is NotReady now, and its reset ends its pods"
                )));
                outcome = flow.run_in(session, procedure).await?;
            }
            if outcome != Outcome::Satisfied {
                return Ok(outcome);
            }
        }
        flow.progress.rebuild.iter_mut().for_each(|it| it.is_cleared = true);
        flow.save()?;
    }
    let is_worker = spec.node(&node).is_some_and(|it| it.roles.iter().eq(&[Role::Worker]));
    let all = spec.nodes.iter().map(|it| it.name.clone());
    let nodes =
        BTreeSet::from_iter(all.filter(|it| *it == node || (options.has_moved && !is_worker)));
    if flow.caller.unless_interrupted(await_not_ready(flow, session, &nodes)).await.is_none() {
        return Ok(flow.interrupted());
    }
    let join = if part == Vacated::Member && awaits_upgrade(&node, spec, &session.observe().await) {
        RepairWork::Member(node.clone())
    } else {
        RepairWork::Settings { nodes, joins: true }
    };
    let mut outcome = flow.run_in(session, options.procedure(join)).await?;
    if outcome == Outcome::Satisfied
        && !was_cordoned
        && is_cordoned(&node, &session.observe().await)
    {
        let uncordon = Procedure::Cordon(Scheduling { node: node.clone(), unschedulable: false });
        outcome = flow.run_in(session, uncordon).await?;
    }
    if outcome == Outcome::Satisfied {
        flow.progress.rebuild = None;
        flow.caller.unless_interrupted(await_untainted(flow, session, &node, was_cordoned)).await;
    }
    Ok(outcome)
}

/// Returns whether a drain has failed on a node that was Ready only by its last report, as right after a
/// change of its address.
async fn has_lost_kubelet(
    flow: &Flow<'_, Progress>,
    session: &Session,
    node: &NodeName,
) -> Result<bool, WorkflowError> {
    let was_draining =
        flow.failed_steps()?.iter().any(|step| step.goal.kind() == Some(Kind::NodeDrained));
    Ok(was_draining && session.observe().await.node_list().is_ok_and(|all| !all.is_ready(node)))
}

/// Returns whether an upgrade is unfinished, and the node lacks nothing but its member. The upgrade
/// itself joins a machine that was reinstalled.
fn awaits_upgrade(node: &NodeName, spec: &ClusterSpec, observed: &Observed) -> bool {
    let is_external = spec.node(node).is_some_and(|it| !it.has_kubelet());
    (is_external || observed.facts(node).is_some_and(|it| it.kubernetes.kubelet_conf))
        && is_upgrading(spec, observed)
}

/// Returns the runs that end the alarm CORRUPT, with which no member counts as healthy.
fn before_leaving(
    node: &NodeName,
    spec: &ClusterSpec,
    observed: &Observed,
    options: &Options,
) -> Vec<Procedure> {
    let mut others = observed.all_facts().filter(|facts| facts.node != *node);
    let alarmed = others.find(|facts| {
        facts.kubernetes.etcd_database.iter().flat_map(|it| &it.alarms).any(|it| it == "CORRUPT")
    });
    let Some(other) = alarmed.filter(|_| spec.has_member(node)) else { return Vec::new() };
    let (id, nodes) = (Uuid::now_v7().to_string(), [other.node.clone()].into());
    vec![
        options.procedure(RepairWork::Vacate { node: node.clone(), part: Vacated::Process }),
        options.procedure(RepairWork::Mend { id, nodes, action: Action::EndAlarm }),
    ]
}

/// Waits while Kubernetes takes one of these nodes for Ready although it has no kubelet: kubeadm
/// would reject its join.
pub(super) async fn await_not_ready(
    flow: &Flow<'_, Progress>,
    session: &Session,
    nodes: &BTreeSet<NodeName>,
) {
    let (began, mut has_told) = (Instant::now(), false);
    while began.elapsed() < NOT_READY_WITHIN {
        let observed = session.observe().await;
        let is_stale = |node: &&NodeName| {
            observed.facts(node).is_some_and(|it| !it.kubernetes.kubelet_conf)
                && observed.node_list().is_ok_and(|all| all.is_ready(node))
        };
        let Some(node) = nodes.iter().find(is_stale) else { return };
        if !std::mem::replace(&mut has_told, true) {
            let note = format!("waiting up to a minute until Kubernetes marks {node} as NotReady");
            flow.notify(Notice::Note(&note));
        }
        sleep(Duration::from_secs(2)).await;
    }
}

/// Waits until the node controller has removed the taints of a node's absence. Until then the node is
/// Ready, but gets no pods.
async fn await_untainted(
    flow: &Flow<'_, Progress>,
    session: &Session,
    node: &NodeName,
    stays_cordoned: bool,
) {
    let is_transient = |key: &String| match key.strip_prefix("node.kubernetes.io/") {
        Some("not-ready" | "unreachable") => true,
        Some("unschedulable") => !stays_cordoned,
        Some(_) | None => false,
    };
    let observed = session.observe().await;
    let Some(reader) = observed.all_facts().find(|facts| facts.nodes.is_some()) else { return };
    let began = Instant::now();
    while let Ok(objects) = session.fleet.objects(&reader.node).await {
        let own = objects.nodes.into_iter().filter(|object| object.name == node.as_str());
        let Some(taint) = own.flat_map(|object| object.taints).find(is_transient) else { return };
        tracing::debug!(%node, taint, "waiting for the node controller");
        if began.elapsed() > UNTAINTED_WITHIN {
            let note = format!("warning: {node} still has the taint {taint}: run `quorate doctor`");
            return flow.notify(Notice::Note(&note));
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// The cluster with the nodes at their addresses in cluster.yaml.
pub(crate) struct RejoinCourse {
    pub(crate) baseline: Baseline,
    /// The first run.
    pub(crate) first: Option<Procedure>,
    moved: BTreeSet<NodeName>,
}

impl RejoinRequest {
    fn options(&self, has_moved: bool) -> Options {
        let names = Vec::from_iter(self.nodes.iter().map(NodeName::as_str)).join(" ");
        let command = self.evictions.added_to(&format!("quorate node rejoin {names}"));
        let command = command + if self.backup { "" } else { " --no-backup" };
        let Self { evictions, backup, .. } = *self;
        Options {
            command,
            evictions,
            pods: self.pods.clone(),
            backup,
            has_moved,
            spares_voter: false,
        }
    }
}

/// An etcd node keeps its keys, because it may have the only one of the authority.
fn part_of(node: &NodeName, spec: &ClusterSpec) -> Vacated {
    if spec.node(node).is_some_and(|it| it.has_kubelet()) { Vacated::Node } else { Vacated::Member }
}

#[async_trait]
impl Workflow for RejoinRequest {
    const KIND: &str = "rejoin";
    const COMMAND: &str = "quorate node rejoin";
    type Progress = Progress;
    type Course = RejoinCourse;

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Admin
    }

    fn continues(&self, former: &Self) -> bool {
        self.nodes == former.nodes
    }

    async fn judge(
        &self,
        session: &Session,
        progress: &mut Progress,
        _: &dyn Observer,
    ) -> Result<RejoinCourse, WorkflowError> {
        let (mut baseline, mut moved) = (Baseline::of(session).await?, BTreeSet::new());
        for node in &self.nodes {
            moved.extend(baseline.follow(session, node)?.then(|| node.clone()));
        }
        let (spec, options) = (&baseline.session.loaded.spec, self.options(false));
        let first = self.nodes.iter().find(|node| !progress.rejoined.contains(*node)).map(|node| {
            if spec.node(node).is_some_and(|it| it.main_role() == Role::LoadBalancer) {
                options
                    .procedure(RepairWork::Settings { nodes: [node.clone()].into(), joins: true })
            } else {
                options.leave(node, part_of(node, spec))
            }
        });
        Ok(RejoinCourse { baseline, first, moved })
    }

    async fn run(
        &self,
        RejoinCourse { baseline, moved, .. }: RejoinCourse,
        flow: &mut Flow<'_, Progress>,
    ) -> Result<Outcome, WorkflowError> {
        let (session, spec) = (&baseline.session, &baseline.session.loaded.spec);
        let install =
            InstallRequest { nodes: self.nodes.clone(), reinstalled: true, ..self.install.clone() };
        let installation = install.examine(spec, Some(session), flow.caller.observer).await?;
        if !installation.run_in(session, &flow.caller).await? {
            return Ok(flow.interrupted());
        }
        // The nodes that were enrolled have other keys now.
        let session = &session.reopened()?;
        for node in &self.nodes {
            if flow.progress.rejoined.contains(node) {
                continue;
            }
            if flow.progress.rebuild.as_ref().is_none_or(|it| it.node != *node) {
                let observed = session.observe().await;
                flow.progress.rebuild = Some(Rebuild::new(node, part_of(node, spec), &observed));
            }
            let options = self.options(moved.contains(node));
            let outcome = Box::pin(rebuild(flow, session, &options)).await?;
            if outcome != Outcome::Satisfied {
                return Ok(outcome);
            }
            if moved.contains(node)
                && let Some(recording) = Recording::of_move(&flow.session.loaded, node)?
            {
                let (file, observer) = (flow.session, flow.caller.observer);
                Box::pin(recording.complete(file, &file.observe().await, observer)).await;
            }
            flow.progress.rejoined.insert(node.clone());
            flow.save()?;
            flow.notify(Notice::Result(&format!("node {node} has rejoined cluster {}", spec.name)));
        }
        let baseline = Baseline::of(flow.session).await?;
        super::watch(&baseline, &baseline.session.observe().await, flow, true).await;
        Ok(Outcome::Satisfied)
    }
}
