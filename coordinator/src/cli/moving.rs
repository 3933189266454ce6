//! `quorate cluster move`: lets the cluster follow machines that have got other addresses.

use quorate_proto::Role;
use serde_json::json;

use super::confirm::Consent;
use super::procedure::{judge, run, show};
use super::{CliError, ClusterArgs, Exit, kubeconfig, warn};
use crate::spec::first_few;
use crate::ui::plan_text::Detail;
use crate::workflow::{MoveCourse, MoveRequest};

/// A longer list of changed addresses would push the question off the screen.
const MOST_LINES: usize = 30;

/// Follow machines that have got other addresses, and a new endpoint
///
/// Give the machines their new addresses, and write these into cluster.yaml first. The command works
/// while the API is down and the previous addresses are gone. It rebuilds etcd only if that has lost
/// its quorum, from the member with the newest data, and it resets no node. At the end it applies
/// cluster.yaml, updates your kubeconfig, and lists the objects that still mention a previous address.
/// After an interruption the same command continues.
#[derive(Debug, clap::Args)]
#[command(arg = super::cluster::skip_gates_arg())]
pub(super) struct MoveArgs {
    /// Show the steps before the final apply, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Rebuild etcd although most of its members are lost, and may have had newer data
    #[arg(long)]
    from_survivor: bool,
    /// Leave your kubeconfig as it is
    #[arg(long)]
    no_kubeconfig: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl MoveArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let Self { cluster, .. } = self;
        let file = cluster.open()?;
        warn(&file.loaded);
        let session = Box::pin(file.without_new_defaults()).await?;
        let (name, request) =
            (&session.loaded.spec.name, MoveRequest { from_survivor: self.from_survivor });
        let edits =
            cluster.show_edits(&file, &[".address", ".endpoint.host"], "the move applies them too");
        let (course, ()) = tokio::join!(judge(cluster, &session, &request), edits);
        let course = course?;
        cluster.output.print_text(&summary(&course));
        let exit = match &course.first {
            None => {
                let text = || format!("cluster {name} already has the addresses in cluster.yaml\n");
                cluster.output.print_result(&json!({"cluster": name, "moved": false}), text);
                Exit::Success
            }
            Some(first) if self.dry_run => {
                show(cluster, &session, first, &[], Detail::Grouped).await?
            }
            Some(_) => {
                session.require_role(Role::Admin)?;
                self.consent.confirm(
                    cluster,
                    name,
                    "move it to these addresses, and apply cluster.yaml",
                )?;
                run(cluster, &session, &request, false).await?
            }
        };
        if exit == Exit::Success && !self.no_kubeconfig && !self.dry_run {
            kubeconfig::merge(&session, &cluster.output).await?;
        }
        Ok(exit)
    }
}

fn summary(MoveCourse { changes, rebuilds_from, .. }: &MoveCourse) -> String {
    let mut lines = Vec::from_iter(changes.iter().take(MOST_LINES).cloned());
    lines.extend(
        changes.get(MOST_LINES..).filter(|rest| !rest.is_empty()).map(|rest| first_few(rest, 1)),
    );
    lines.extend(rebuilds_from.iter().map(|node| {
        format!("etcd is rebuilt from the member of {node}, because it has no quorum; each member keeps its previous data")
    }));
    lines.into_iter().map(|line| line + "\n").collect()
}
