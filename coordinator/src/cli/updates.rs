//! `quorate node updates`: lists the pending updates of the operating system.

use quorate_proto::{NodeName, Right};
use serde_json::json;

use super::{CliError, ClusterArgs, Exit};
use crate::ui::upkeep_text;
use crate::workflow::Selection;

/// List the pending updates of the nodes' operating systems
///
/// Each node fetches its package lists first. Held packages, Kubernetes and the agent are left out.
/// `quorate node maintain --update` installs the others.
#[derive(Debug, clap::Args)]
pub(super) struct UpdatesArgs {
    /// Names of the nodes [default: all]
    #[arg(value_name = "NAME")]
    names: Vec<NodeName>,
    /// Use the package lists that the nodes have
    #[arg(long)]
    cached: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl UpdatesArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let session = self.cluster.open()?;
        session.require_role(Right::Ensure.least())?;
        let named = Selection::Named(self.names.iter().cloned().collect());
        let selection = if self.names.is_empty() { Selection::All } else { named };
        let nodes = selection.of(&session.loaded.spec, |_| true)?;
        let nodes = Vec::from_iter(nodes.into_iter().map(|node| node.name.clone()));
        if !self.cached {
            self.cluster.output.print_error("fetching the package lists\n");
        }
        let listing = session.list_updates(&session.observe().await, nodes, !self.cached).await;
        let of_nodes = listing.iter().map(|(node, listed)| {
            json!({"node": node, "updates": listed.as_ref().ok(), "unknown": listed.as_ref().err()})
        });
        let report = json!({"nodes": Vec::from_iter(of_nodes)});
        self.cluster.output.print_result(&report, || upkeep_text::updates(&listing));
        Ok(if listing.values().all(Result::is_ok) { Exit::Success } else { Exit::Failed })
    }
}
