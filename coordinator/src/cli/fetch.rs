//! `quorate backup fetch`: copies the repositories of the nodes to this machine.

use std::collections::BTreeSet;
use std::path::PathBuf;

use quorate_proto::Role;
use serde_json::json;

use super::{CliError, ClusterArgs, Exit};
use crate::fetch::{Fetched, fetch};
use crate::plan::Blocked;
use crate::run::driver::survey;
use crate::spec::plural;
use crate::ui::{self, backup_text};
use crate::workflow::WorkflowError;

/// Copy the repositories of the nodes to this machine, encrypted as they are
///
/// Each node gets a folder with its name. The same command brings the copies up to date: it
/// transfers new files only, and removes the backups that a node has removed. Restore from a copy
/// by putting it at the path of spec.backup.repository on a new machine.
#[derive(Debug, clap::Args)]
pub(super) struct FetchArgs {
    /// Folder for the copies
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl FetchArgs {
    /// Continues with the other nodes if one fails.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let session = self.cluster.open()?;
        session.require_role(Role::Admin)?;
        let spec = &session.loaded.spec;
        let none = if spec.manages_etcd() { Blocked::NoBackups } else { Blocked::UnmanagedEtcd };
        let backups = spec.backups.as_ref().ok_or_else(|| WorkflowError::from(none))?;
        if backups.is_shared() {
            let message = "the backups are in a place outside of the nodes already";
            return Err(CliError::message(Exit::Usage, message)
                .hint("`restic copy` copies them, with the password from `quorate backup key`"));
        }
        let observed = survey(&session.fleet, spec, None).await.observed;
        let has_backups = |node: &&_| {
            observed
                .backups(node)
                .is_some_and(|it| !it.backups.is_empty() || !it.unverified.is_empty())
        };
        let nodes: Vec<_> = observed.nodes.keys().filter(has_backups).collect();
        if nodes.is_empty() {
            return Err(CliError::message(Exit::Failed, "no reachable node has backups").hint(
                "`quorate status` shows the nodes, and `quorate backup now` makes a backup",
            ));
        }
        let planes = spec.with_role(crate::spec::Role::ControlPlane);
        let holders = BTreeSet::from_iter(planes.chain(spec.etcd_members()).map(|it| &it.name));
        for (node, why) in observed.unreachable().filter(|(node, _)| holders.contains(node)) {
            ui::print_error(&format!("warning: the backups of {node} are not fetched: {why}\n"));
        }
        let mut exit = Exit::Success;
        for node in nodes {
            let folder = self.folder.join(node.as_str());
            self.cluster.output.print_text(&format!(
                "{node}: copying {} to {}\n",
                backups.repository,
                folder.display()
            ));
            match fetch(&*session.fleet, node, &folder).await {
                Ok(Fetched { files, bytes }) => self.cluster.output.print_result(&json!({ "node": node, "folder": folder.display().to_string(), "files": files, "bytes": bytes }), || format!(
                    "{node}: the copy is up to date: {} with {} fetched\n",
                    plural(files, "file"),
                    backup_text::size(bytes),
                )),
                Err(error) => {
                    CliError::new(Exit::Failed, &error).print(self.cluster.output);
                    exit = Exit::Failed;
                }
            }
        }
        Ok(exit)
    }
}
