//! Upgrades Kubernetes, one minor version after the other. The nodes report all its progress.

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;

use async_trait::async_trait;
use quorate_proto::goal::{DrainedPods, Evictions};
use quorate_proto::{NodeName, Role as OperatorRole, StepId, Version};
use serde::{Deserialize, Serialize};

use crate::plan::workers_within_skew;
use crate::procedure::{Procedure, Upgrade, UpgradedNodes};
use crate::run::Outcome;
use crate::spec::{Role, Variant};
use crate::workflow::{Flow, Journal, Observer, Problem, Session, Workflow, WorkflowError, load};

/// A request to upgrade to the versions in the specification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeRequest {
    /// The versions to upgrade to first, oldest first.
    pub via: Vec<Version>,
    /// The file of the specification, from which those for `via` are derived.
    #[serde(skip)]
    pub file: PathBuf,
    /// The only node to upgrade.
    pub canary: Option<NodeName>,
    /// The last node to upgrade.
    pub pause_after: Option<NodeName>,
    /// Whether clients may use APIs that the last version does not have.
    pub allow_removed_apis: bool,
    /// Whether the other nodes are upgraded if the pods of one do not move in time.
    pub skip_after_timeout: bool,
    pub evictions: Evictions,
    #[serde(default, skip_serializing_if = "DrainedPods::is_default")]
    pub pods: DrainedPods,
    /// Whether a backup comes before each version.
    pub backup: bool,
}

#[async_trait]
impl Workflow for UpgradeRequest {
    const KIND: &str = "upgrade";
    const COMMAND: &str = "quorate upgrade";
    type Progress = ();
    /// The pending versions, each with its specification.
    type Course = Vec<(Session, Upgrade)>;

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Operator
    }

    fn continues(&self, former: &Self) -> bool {
        self.via == former.via
    }

    async fn judge(
        &self,
        session: &Session,
        _: &mut (),
        observer: &dyn Observer,
    ) -> Result<Self::Course, WorkflowError> {
        let spec = &session.loaded.spec;
        if let Some(node) = self.canary.as_ref().or(self.pause_after.as_ref())
            && spec.node(node).is_none_or(|node| node.main_role() == Role::LoadBalancer)
        {
            let message = format!("the specification has no node of Kubernetes or etcd {node}");
            return Err(Problem::invalid(message).hint("`quorate status` lists the nodes").into());
        }
        check_order(&self.via, spec.version)?;
        let stops = self.pending_stops(session).await;
        check_gaps(&stops, spec.version)?;
        let mut sessions = Vec::new();
        for version in stops {
            let loaded = load(&self.file, Variant::Version(version), observer)?;
            if loaded.sha256 != session.loaded.sha256 {
                let edited = Problem::failed(format!("{} has just changed", self.file.display()));
                return Err(edited.unchanged().hint("run the same command again").into());
            }
            sessions.push(session.with(loaded)?);
        }
        sessions.push(session.reopened()?);
        let stages = sessions.into_iter().map(|session| {
            let upgrade = self.upgrade(&session, spec.version);
            (session, upgrade)
        });
        Ok(stages.collect())
    }

    async fn run(
        &self,
        course: Self::Course,
        flow: &mut Flow<'_, ()>,
    ) -> Result<Outcome, WorkflowError> {
        flow.expect_runs(course.len());
        for (session, mut upgrade) in course {
            loop {
                let procedure =
                    Procedure::Upgrade(upgrade.clone()).with_drained_pods(self.pods.clone());
                match flow.run_in(&session, procedure).await? {
                    Outcome::Satisfied => break,
                    Outcome::Failed { .. } if upgrade.skip(&flow.failed_steps()?) => flow.add_run(),
                    ended @ (Outcome::Failed { .. }
                    | Outcome::Blocked { .. }
                    | Outcome::Superseded { .. }
                    | Outcome::Interrupted { .. }) => return Ok(ended),
                }
            }
            let skipped = Vec::from_iter(upgrade.skipped.iter().flatten().map(NodeName::as_str));
            if !skipped.is_empty() {
                let message = format!("the pods of {} did not move in time", skipped.join(", "));
                let hint = "`quorate upgrade --dry-run` names the PodDisruptionBudgets: change \
                            them, then run the same command again";
                return Err(Problem::failed(message).hint(hint).into());
            }
        }
        flow.complete()?;
        flow.probe_changed(flow.session).await
    }
}

impl UpgradeRequest {
    /// Returns how many milliseconds each step took in the newest upgrade that had it.
    pub(crate) fn former_durations(
        session: &Session,
    ) -> Result<HashMap<StepId, u64>, WorkflowError> {
        let journal = Journal::read(&session.paths.state, Self::KIND)?;
        let mut runs = session.past_runs()?;
        runs.retain(|run| journal.has_run(&run.stored.id));
        let ended = runs.into_iter().rev().flat_map(|run| run.state.ended);
        Ok(ended.map(|it| (it.step, it.took_ms)).collect())
    }

    /// Returns the versions of `via` that a component still has to reach.
    async fn pending_stops(&self, session: &Session) -> Vec<Version> {
        if self.via.is_empty() {
            return Vec::new();
        }
        let spec = &session.loaded.spec;
        let observed = session.observe().await;
        let servers = || observed.all_facts().filter_map(|it| it.kubernetes.in_force.version);
        let is_pending = |&(stop, next): &(Version, Version)| {
            // A finished stop cannot run again once a node has the kubeadm of the next one.
            let deferred = workers_within_skew(spec, &observed, next);
            let nodes = spec.nodes.iter().filter(|node| !deferred.contains(&node.name));
            let nodes = nodes.filter_map(|node| Some(&observed.facts(&node.name)?.kubernetes));
            let kubelets = nodes.filter(|it| it.kubelet_conf).filter_map(|it| it.kubelet_version);
            servers().chain(kubelets).any(|version| version < stop)
                && servers().max().is_some_and(|newest| newest.minor <= stop.minor)
        };
        legs(&self.via, spec.version).filter(is_pending).map(|(stop, _)| stop).collect()
    }

    fn upgrade(&self, session: &Session, last: Version) -> Upgrade {
        let canary = self.canary.clone().map(UpgradedNodes::Canary);
        let until = self.pause_after.clone().map(UpgradedNodes::Until);
        let to = session.loaded.spec.version;
        Upgrade {
            via: self.via.clone(),
            next: legs(&self.via, last).find(|(stop, _)| *stop == to).map(|(_, next)| next),
            evictions: self.evictions,
            nodes: canary.or(until).unwrap_or(UpgradedNodes::All),
            backup: self.backup,
            skipped: self.skip_after_timeout.then(BTreeSet::new),
            apis: (!self.allow_removed_apis).then_some(last),
            ..Upgrade::of(&session.loaded.spec)
        }
    }
}

const VIA_HINT: &str = "write the last version into spec.kubernetes.version, and one of each minor \
                        version between into --via";

/// Returns each stop with the version that follows it.
fn legs(stops: &[Version], last: Version) -> impl Iterator<Item = (Version, Version)> {
    stops.iter().copied().zip(stops.iter().copied().skip(1).chain([last]))
}

fn check_order(stops: &[Version], last: Version) -> Result<(), Problem> {
    let unordered = legs(stops, last).find(|(former, next)| former.minor >= next.minor);
    let Some((former, next)) = unordered else { return Ok(()) };
    let message = format!("--via {former} is not on the way to {next}");
    Err(Problem::invalid(message).unchanged().hint(VIA_HINT))
}

fn check_gaps(stops: &[Version], last: Version) -> Result<(), Problem> {
    let gap = legs(stops, last).find(|(former, next)| former.minor + 1 < next.minor);
    let Some((former, next)) = gap else { return Ok(()) };
    let message = format!("an upgrade from {former} to {next} would skip a minor version");
    Err(Problem::blocked(message).unchanged().hint(VIA_HINT))
}
