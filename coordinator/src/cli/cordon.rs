//! `quorate node cordon`, `quorate node uncordon` and `quorate node drain`.

use quorate_proto::NodeName;
use quorate_proto::goal::{Drain, DrainPurpose};
use tokio::time::Instant;

use super::args::EvictionArgs;
use super::procedure::show_or_carry_out;
use super::{CliError, ClusterArgs, Exit};
use crate::procedure::Procedure;
use crate::ui::plan_text::Detail;

/// Move the pods of a node to other nodes, and mark it as unschedulable
///
/// Pods of DaemonSets and static pods stay. The data in emptyDir volumes is lost.
#[derive(Debug, clap::Args)]
pub(super) struct DrainArgs {
    #[command(flatten)]
    node: CordonArgs,
    #[command(flatten)]
    evictions: EvictionArgs,
}

impl DrainArgs {
    /// Plans and runs the drain.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let (evictions, pods) = (self.evictions.evictions(), self.evictions.pods());
        let drain = |node| {
            let drain =
                Drain { node, purpose: DrainPurpose::Request, evictions, pods: pods.clone() };
            Procedure::Drain(drain).with_drained_pods(pods)
        };
        self.node.run(drain).await
    }
}

/// Change whether pods run on a node
#[derive(Debug, clap::Args)]
pub(super) struct CordonArgs {
    /// Name of the node
    name: NodeName,
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl CordonArgs {
    /// Plans and runs the change.
    pub(super) async fn run(
        &self,
        change: impl FnOnce(NodeName) -> Procedure,
    ) -> Result<Exit, CliError> {
        let began = Instant::now();
        let procedure = change(self.name.clone());
        let session = self.cluster.open()?;
        let Self { dry_run, cluster, .. } = self;
        show_or_carry_out(cluster, session, procedure, Detail::Full, *dry_run, began).await
    }
}
