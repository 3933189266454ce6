//! `quorate node maintain --until-uncordoned`: drains one node after the other, and waits for each
//! until a person has uncordoned it.

use std::time::Duration;

use quorate_proto::NodeName;
use quorate_proto::goal::Evictions;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::args::EvictionArgs;
use super::procedure::{carry_out, show};
use super::{CliError, ClusterArgs, Exit};
use crate::driver::survey;
use crate::plan::Observed;
use crate::procedure::{HandOver, Procedure};
use crate::session::{Session, interrupts};
use crate::spec::Role;
use crate::ui;
use crate::ui::plan_text::Detail;

/// A person works for minutes or days.
const INTERVAL: Duration = Duration::from_secs(5);

/// Hands over the nodes. With `dry_run`, only shows the drain of the first one.
pub(super) async fn run(
    cluster: &ClusterArgs,
    nodes: Vec<NodeName>,
    evictions: EvictionArgs,
    dry_run: bool,
) -> Result<Exit, CliError> {
    let evictions = Evictions::from(evictions);
    let mut interrupted = interrupts();
    for (at, node) in nodes.iter().enumerate() {
        let command = command(nodes.get(at..).unwrap_or_default(), evictions);
        let hand_over = |returned| {
            let (node, command) = (node.clone(), command.clone());
            Procedure::HandOver(HandOver { node, evictions, returned, command })
        };
        let session = cluster.open()?;
        if dry_run {
            return show(cluster, &session, &hand_over(false), &[], Detail::Full).await;
        }
        let observed = look(&session, node).await;
        // After an interruption, the person may have switched it off or uncordoned it.
        let is_off = observed.is_in_maintenance(node) && observed.facts(node).is_none();
        let is_back = observed.is_handed_over(node) && !observed.is_in_maintenance(node);
        if !is_off && !is_back {
            let exit = carry_out(cluster, session, hand_over(false), Instant::now(), false).await?;
            if exit != Exit::Success {
                return Ok(exit);
            }
        }
        if !is_back {
            ui::print_error(&format!(
                "{node} is drained: work on its machine, then run `kubectl uncordon {node}`\n"
            ));
        }
        if !is_uncordoned(cluster, node, &mut interrupted).await? {
            ui::print_error(&format!("{node} stays drained; `{command}` continues\n"));
            return Ok(Exit::Interrupted);
        }
        let exit =
            carry_out(cluster, cluster.open()?, hand_over(true), Instant::now(), false).await?;
        if exit != Exit::Success {
            return Ok(exit);
        }
    }
    Ok(Exit::Success)
}

/// Returns the command for the remaining nodes.
fn command(nodes: &[NodeName], evictions: Evictions) -> String {
    let names: Vec<&str> = nodes.iter().map(NodeName::as_str).collect();
    let command = format!("quorate node maintain {} --until-uncordoned", names.join(" "));
    evictions.added_to(&command)
}

/// Asks the control planes and the node itself.
async fn look(session: &Session, node: &NodeName) -> Observed {
    let mut spec = session.loaded.spec.clone();
    spec.nodes.retain(|it| it.main_role() == Role::ControlPlane || it.name == *node);
    survey(&session.fleet, &spec, None).await.observed
}

/// Waits until the node is uncordoned and its agent answers. Returns whether that was before
/// Ctrl-C.
async fn is_uncordoned(
    cluster: &ClusterArgs,
    node: &NodeName,
    interrupted: &mut watch::Receiver<u32>,
) -> Result<bool, CliError> {
    let returned = async {
        loop {
            // The credentials of a session expire within a day.
            let observed = look(&cluster.open()?, node).await;
            let is_known = !observed.cluster_nodes().is_empty();
            if is_known && observed.facts(node).is_some() && !observed.is_in_maintenance(node) {
                return Ok(true);
            }
            sleep(INTERVAL).await;
        }
    };
    tokio::select! {
        returned = returned => returned,
        _ = interrupted.changed() => Ok(false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_names_the_remaining_nodes() {
        let nodes = ["cp-1", "worker-1"].map(|name| NodeName::try_from(name).unwrap());
        let evictions = Evictions { force: true, ..Evictions::DEFAULT };
        let expected = "quorate node maintain worker-1 --until-uncordoned --force";
        assert_eq!(command(&nodes[1..], evictions), expected);
    }
}
