//! `quorate cluster move`: lets the cluster follow machines that have got other addresses.

use quorate_proto::Role;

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
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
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
        let course = judge(cluster, &session, &MoveRequest {}).await?;
        cluster.output.print_text(&summary(&course));
        if self.dry_run {
            return show(cluster, &session, &course.first, &[], Detail::Grouped).await;
        }
        session.require_role(Role::Admin)?;
        self.consent.confirm(
            cluster,
            &session.loaded.spec.name,
            "move it to these addresses, and apply cluster.yaml",
        )?;
        let exit = run(cluster, &session, &MoveRequest {}, false).await?;
        if exit == Exit::Success && !self.no_kubeconfig {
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
