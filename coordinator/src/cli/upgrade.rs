//! `quorate upgrade`: upgrades Kubernetes on a running cluster.

use quorate_proto::{NodeName, Version};

use super::args::{BackupArgs, EvictionArgs};
use super::confirm::Consent;
use super::procedure::{exit_of, judge, print_plan, run};
use super::{CliError, ClusterArgs, Exit, warn};
use crate::procedure::Procedure;
use crate::ui;
use crate::ui::plan_text::{self, Detail};
use crate::workflow::{Session, UpgradeRequest};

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
        if !self.dry_run {
            let spec = &session.loaded.spec;
            self.consent.confirm(
                &self.cluster,
                &spec.name,
                &format!("upgrade to Kubernetes {}", spec.version),
            )?;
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

    /// Shows the plan, how long its restarts took before, and what etcd tolerates meanwhile.
    async fn show(&self, session: &Session, procedure: &Procedure) -> Result<Exit, CliError> {
        let assessed = session.assess(procedure).await?;
        if !self.cluster.output.is_structured() {
            let took_ms = UpgradeRequest::former_durations(session)?;
            ui::print(&plan_text::outlook(&assessed.plan, &assessed.observed, &took_ms));
        }
        let defaults = &session.loaded.defaults;
        let (title, plan) = (procedure.title(&session.loaded.spec.name), &assessed.plan);
        print_plan(&self.cluster, session, &title, (plan, None), defaults, Detail::Grouped);
        Ok(exit_of(plan))
    }
}
