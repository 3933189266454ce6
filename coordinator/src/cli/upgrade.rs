//! `quorate upgrade`: upgrades Kubernetes on a running cluster.

use quorate_proto::{Diagnose as _, NodeName, Version};
use tokio::time::Instant;
use uuid::Uuid;

use super::args::{BackupArgs, EvictionArgs};
use super::confirm::Consent;
use super::drains::{Drains, Order, announce_losses};
use super::procedure::{add_losses, carry_out, exit_of, judge, print_plan, run, show};
use super::rollback::RollbackOptions;
use super::terminal::Terminal;
use super::{CliError, ClusterArgs, Exit, warn};
use crate::plan::older_kubelets;
use crate::procedure::{BackupDrill, Procedure, Rehearse, Upgrade, UpgradePreparation};
use crate::status::readiness::Grade;
use crate::ui::plan_text::{self, Detail};
use crate::ui::{self, upkeep_text};
use crate::workflow::{Session, UpgradeRequest, WorkflowError, upgrade_check};

/// Upgrade Kubernetes on a running cluster to the version in the specification
///
/// Set spec.kubernetes.version to a newer patch version or the next minor version first. All nodes
/// fetch the images; then the components are replaced on one node after the other, control planes
/// first. For another minor version, each node is drained before its kubelet changes.
///
/// An external etcd comes first: it changes to the version in spec.etcd.external, one member after
/// the other.
#[derive(Debug, clap::Args)]
#[command(arg = super::cluster::skip_gates_arg())]
pub(super) struct UpgradeArgs {
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Report what would stop the upgrade, or break after it, without changing anything
    ///
    /// It checks the path of versions, removed APIs and their clients, the kubeVersion of charts,
    /// the network plugin, kube-proxy's mode, containerd, PodDisruptionBudgets and gates. The exit
    /// code is 4 if one of them blocks, or is unknown.
    #[arg(long, group = "trial", conflicts_with_all = ["dry_run", "canary", "pause_after"])]
    check: bool,
    /// Do the same, then let the next version's API server read all objects of the newest backup
    ///
    /// It runs on the loopback interface of a control plane, with the arguments in the
    /// specification, and does not touch the cluster.
    #[arg(long, group = "trial", conflicts_with_all = ["dry_run", "canary", "pause_after"])]
    rehearse: bool,
    /// Only fetch the packages and images on all nodes, which interrupts nothing
    ///
    /// This installs the new kubeadm and kubectl, and downloads the new kubelet. With --via, it
    /// prepares the first version.
    #[arg(long, conflicts_with_all = ["trial", "canary", "pause_after"])]
    prepare: bool,
    /// Return to the version from before the last upgrade, also an interrupted one
    ///
    /// Within a minor version, the nodes are downgraded one after the other, and nothing is lost.
    ///
    /// Across a minor version, the nodes are drained, and the API is down while the backup from
    /// before the upgrade is restored. The command first lists the changes that this undoes. It saves
    /// the created and changed objects to a file, which you apply afterwards.
    #[arg(long, conflicts_with_all = ["trial", "prepare", "canary", "pause_after", "via", "allow_removed_apis", "skip_after_timeout"])]
    rollback: bool,
    /// Check or rehearse this version instead of that in the specification
    #[arg(long, value_name = "VERSION", requires = "trial")]
    to: Option<Version>,
    /// Replace the components of this node only, to check it before the other nodes
    #[arg(long, value_name = "NODE")]
    canary: Option<NodeName>,
    /// Stop after this node, to check it and those before it
    #[arg(long, value_name = "NODE", conflicts_with_all = ["canary", "via"])]
    pause_after: Option<NodeName>,
    /// Upgrade to this version first, since Kubernetes skips no minor version
    ///
    /// Repeat the option for several versions. With `{minor}` in the URLs of spec.packages, each of
    /// them is installed from its own repository. Before you confirm, quorate shows only the warnings
    /// for the first version.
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
    consent: Consent,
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
        if self.check || self.rehearse {
            return Box::pin(self.try_out(&session)).await;
        }
        if self.rollback {
            let Self { cluster, consent, dry_run, timings, .. } = self;
            let options = RollbackOptions {
                cluster,
                consent: *consent,
                dry_run: *dry_run,
                timings: *timings,
            };
            return Box::pin(options.run(&session, &self.evictions, self.first.backup)).await;
        }
        let request = UpgradeRequest {
            via: self.via.clone(),
            file: self.cluster.file.clone(),
            canary: self.canary.clone(),
            pause_after: self.pause_after.clone(),
            allow_removed_apis: self.allow_removed_apis,
            skip_after_timeout: self.skip_after_timeout,
            evictions: self.evictions.evictions(),
            pods: self.evictions.pods(),
            backup: self.first.backup,
        };
        if self.prepare {
            return Box::pin(self.prepare(&session, &request)).await;
        }
        if !self.dry_run {
            if self.consent.is_needed(&self.cluster) {
                Box::pin(self.confirm(&session, &request)).await?;
            }
            return run(&self.cluster, &session, &request, self.timings).await;
        }
        // The plans for later versions depend on the result of the first.
        match judge(&self.cluster, &session, &request).await?.into_iter().next() {
            Some((session, upgrade)) => {
                self.show(&session, &Procedure::Upgrade(upgrade).with_drained_pods(request.pods))
                    .await
            }
            None => Ok(Exit::Success),
        }
    }

    /// Asks after the warnings of the first plan, since a rollback can lose data.
    async fn confirm(&self, session: &Session, request: &UpgradeRequest) -> Result<(), CliError> {
        let (cluster, spec) = (&self.cluster, &session.loaded.spec);
        let action = format!("upgrade to Kubernetes {}", spec.version);
        if let Some((first, upgrade)) = judge(cluster, session, request).await?.first()
            && let Ok(assessed) = first
                .assess(
                    // The question also covers the workers that a later version drains.
                    &Procedure::Upgrade(Upgrade { next: None, ..upgrade.clone() })
                        .with_drained_pods(request.pods.clone()),
                )
                .await
        {
            for warning in &assessed.plan.warnings {
                cluster.output.print_warning(&warning.diagnostic());
            }
            announce_losses(&cluster.output, first, &assessed.plan).await;
            return self.consent.confirm(cluster, &spec.name, &action);
        }
        // The run says why there is no plan.
        let drained = Vec::from_iter(older_kubelets(spec, &session.observe().await));
        let drains = Drains::of(drained, &request.pods, Order::IfNeeded);
        self.consent.confirm_drains(cluster, session, drains, &action).await
    }

    /// Prepares the first pending version.
    async fn prepare(&self, session: &Session, request: &UpgradeRequest) -> Result<Exit, CliError> {
        let (cluster, began) = (&self.cluster, Instant::now());
        let Some((first, upgrade)) = judge(cluster, session, request).await?.into_iter().next()
        else {
            return Ok(Exit::Success);
        };
        let procedure = Procedure::PrepareUpgrade(UpgradePreparation::of(&upgrade));
        if self.dry_run {
            return show(cluster, &first, &procedure, &[], Detail::Grouped).await;
        }
        carry_out(cluster, first, procedure, began, self.timings).await
    }

    /// Checks the upgrade, and rehearses its first part.
    async fn try_out(&self, session: &Session) -> Result<Exit, CliError> {
        let (cluster, to) = (&self.cluster, self.to.unwrap_or(session.loaded.spec.version));
        let terminal = Terminal::new(&cluster.output);
        let checked = upgrade_check::check(session, &cluster.file, (&self.via, to), &terminal);
        let (readiness, first) = Box::pin(checked).await?;
        cluster.output.print_result(&readiness, || upkeep_text::readiness(&readiness));
        let exit = if readiness.grade() > Grade::Warning { Exit::Blocked } else { Exit::Success };
        if !self.rehearse {
            return Ok(exit);
        }
        let spec = &first.loaded.spec;
        let drill = BackupDrill::of(spec, &first.observe().await).map_err(WorkflowError::from)?;
        let rehearse = Procedure::Rehearse(Rehearse {
            id: Uuid::now_v7().to_string(),
            to: spec.version,
            drill,
        });
        let rehearsed =
            Box::pin(carry_out(cluster, first, rehearse, Instant::now(), self.timings)).await?;
        Ok(if rehearsed == Exit::Success { exit } else { rehearsed })
    }

    /// Shows the plan, how long it will take, and what etcd tolerates meanwhile.
    async fn show(&self, session: &Session, procedure: &Procedure) -> Result<Exit, CliError> {
        let mut assessed = session.assess(procedure).await?;
        add_losses(session, &assessed.observed, &mut assessed.plan).await;
        if !self.cluster.output.is_structured() {
            let took_ms = UpgradeRequest::former_durations(session)?;
            ui::print(&plan_text::window(&session.loaded.spec, &assessed.plan, &took_ms));
            ui::print(&plan_text::outlook(&assessed.plan, &assessed.observed, &took_ms));
        }
        let defaults = &session.loaded.defaults;
        let (title, plan) = (procedure.title(&session.loaded.spec.name), &assessed.plan);
        print_plan(&self.cluster, session, &title, (plan, None), defaults, Detail::Grouped);
        Ok(exit_of(plan))
    }
}
