//! `quorate upgrade`: upgrades Kubernetes on a running cluster.

use std::collections::{BTreeSet, HashMap};

use quorate_proto::{NodeName, StepId, Version};
use tokio::time::Instant;

use super::args::{BackupArgs, EvictionArgs};
use super::procedure::{carry_out, print_plan};
use super::{CliError, ClusterArgs, Exit, warn};
use crate::driver::survey;
use crate::procedure::{Procedure, Upgrade, UpgradedNodes};
use crate::run::RunState;
use crate::session::Session;
use crate::spec::{NodeSpec, Role};
use crate::ui::plan_text::{self, Detail};
use crate::ui::{self, Output};

const COMMAND: &str = "quorate upgrade";

/// Upgrade Kubernetes on a running cluster to the version in the specification
///
/// Set spec.kubernetes.version to a newer patch version or the next minor version first. All nodes
/// fetch the images; then the components are replaced on one node after the other, control planes
/// first. For another minor version, each node is drained before its kubelet changes.
///
/// An external etcd comes first: it changes to the version in spec.etcd.external, one member after
/// the other.
#[derive(Debug, clap::Args)]
pub(super) struct UpgradeArgs {
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Replace the components of this node only, to check it before the other nodes
    #[arg(long, value_name = "NODE")]
    canary: Option<NodeName>,
    /// Stop after this node, to check it and those before it
    #[arg(long, value_name = "NODE", conflicts_with_all = ["canary", "via"])]
    pause_after: Option<NodeName>,
    /// Upgrade to this version first, since Kubernetes skips no minor version
    ///
    /// Repeat the option for several versions. With `{minor}` in the URLs of spec.packages, each of
    /// them is installed from its own repository.
    #[arg(long, value_name = "VERSION", conflicts_with = "canary")]
    via: Vec<Version>,
    /// Upgrade even if clients use APIs that the new version does not have
    #[arg(long)]
    allow_removed_apis: bool,
    #[command(flatten)]
    evictions: EvictionArgs,
    /// Continue with the other nodes if the pods of one are left after --drain-timeout
    #[arg(long, conflicts_with_all = ["canary", "delete_after_timeout"])]
    skip_after_timeout: bool,
    #[command(flatten)]
    first: BackupArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Print the duration of each step at the end
    #[arg(long)]
    timings: bool,
}

impl UpgradeArgs {
    /// Plans and runs the upgrade, one minor version after the other.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let session = self.cluster.open()?;
        warn(&session.loaded);
        if let Some(node) = self.canary.as_ref().or(self.pause_after.as_ref())
            && !session.loaded.spec.node(node).is_some_and(is_upgraded)
        {
            let message = format!("the specification has no node of Kubernetes or etcd {node}");
            return Err(
                CliError::message(Exit::Usage, message).hint("`quorate status` lists the nodes")
            );
        }
        let last = session.loaded.spec.version;
        self.check_stops(last)?;
        for version in self.pending_stops(&session).await {
            let exit = Box::pin(self.upgrade(self.cluster.open_as(Some(version))?, last)).await?;
            if exit != Exit::Success || self.dry_run {
                return Ok(exit);
            }
        }
        Box::pin(self.upgrade(session, last)).await
    }

    /// Checks that each version is of a later minor version than the one before.
    fn check_stops(&self, last: Version) -> Result<(), CliError> {
        let versions: Vec<Version> = self.via.iter().copied().chain([last]).collect();
        let unordered = versions.array_windows().find(|[former, next]| former.minor >= next.minor);
        let Some([former, next]) = unordered else { return Ok(()) };
        let message = format!("--via {former} is not on the way to {next}, no changes were made");
        Err(CliError::message(Exit::Usage, message).hint(
            "write the last version into spec.kubernetes.version, and one of each minor version \
             between into --via",
        ))
    }

    /// Returns the versions of --via that a component still has to reach.
    async fn pending_stops(&self, session: &Session) -> Vec<Version> {
        if self.via.is_empty() {
            return Vec::new();
        }
        let observed = survey(&session.fleet, &session.loaded.spec, None).await.observed;
        let nodes = || observed.all_facts().map(|facts| &facts.kubernetes);
        let newest = nodes().filter_map(|it| it.in_force.version).max();
        let kubelets = nodes().filter(|it| it.kubelet_conf).filter_map(|it| it.kubelet_version);
        let oldest = nodes().filter_map(|it| it.in_force.version).chain(kubelets).min();
        let is_pending = |stop: &&Version| {
            oldest.is_some_and(|oldest| oldest < **stop)
                && newest.is_some_and(|newest| newest.minor <= stop.minor)
        };
        self.via.iter().filter(is_pending).copied().collect()
    }

    async fn upgrade(&self, mut session: Session, last: Version) -> Result<Exit, CliError> {
        let canary = self.canary.clone().map(UpgradedNodes::Canary);
        let until = self.pause_after.clone().map(UpgradedNodes::Until);
        let mut upgrade = Upgrade {
            via: self.via.clone(),
            evictions: self.evictions.into(),
            nodes: canary.or(until).unwrap_or(UpgradedNodes::All),
            backup: self.first.backup,
            skipped: self.skip_after_timeout.then(BTreeSet::new),
            apis: (!self.allow_removed_apis).then_some(last),
            ..Upgrade::of(&session.loaded.spec)
        };
        if self.dry_run {
            return self.show(&session, &Procedure::Upgrade(upgrade)).await;
        }
        let loaded = session.loaded.clone();
        let exit = loop {
            let procedure = Procedure::Upgrade(upgrade.clone());
            let exit =
                carry_out(&self.cluster, session, procedure, Instant::now(), self.timings).await?;
            session = Session::open(loaded.clone(), self.cluster.paths())?;
            if exit != Exit::Failed || !upgrade.skip(&failed_steps(&session)?) {
                break exit;
            }
        };
        let skipped = Vec::from_iter(upgrade.skipped.iter().flatten().map(NodeName::as_str));
        if exit != Exit::Success || skipped.is_empty() {
            return Ok(exit);
        }
        let message = format!("the pods of {} did not move in time", skipped.join(", "));
        Err(CliError::message(Exit::Failed, message).hint(
            "`quorate upgrade --dry-run` names the PodDisruptionBudgets: change them, then run the \
             same command again",
        ))
    }

    /// Shows the plan, how long its restarts took before, and what etcd tolerates meanwhile.
    async fn show(&self, session: &Session, procedure: &Procedure) -> Result<Exit, CliError> {
        let assessed = session.assess(procedure).await?;
        if self.cluster.output != Output::Json {
            let runs = session.recent_runs(COMMAND, usize::MAX)?;
            // Newer runs overwrite older ones.
            let ended = runs.into_iter().rev().flat_map(|run| run.state.ended);
            let took_ms: HashMap<StepId, u64> = ended.map(|it| (it.step, it.took_ms)).collect();
            ui::print(&plan_text::outlook(&assessed.plan, &assessed.observed, &took_ms));
        }
        let defaults = &session.loaded.defaults;
        print_plan(&self.cluster, session, procedure, &assessed.plan, defaults, Detail::Grouped);
        Ok(Exit::Success)
    }
}

/// Returns the steps that failed in the upgrade that has just ended.
fn failed_steps(session: &Session) -> Result<Vec<StepId>, CliError> {
    let newest = session.recent_runs(COMMAND, 1)?.pop();
    let RunState { failed, .. } = newest.map(|run| run.state).unwrap_or_default();
    Ok(failed.into_iter().map(|failed| failed.step).collect())
}

fn is_upgraded(node: &NodeSpec) -> bool {
    node.main_role() != Role::LoadBalancer
}
