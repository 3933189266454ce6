//! `quorate node replace`: joins a node in place of another one.

use std::net::IpAddr;

use quorate_proto::goal::{Drain, DrainPurpose, Evictions};
use quorate_proto::{NodeName, Role as OperatorRole};
use tokio::time::Instant;

use super::args::{BackupArgs, EvictionArgs};
use super::procedure::{carry_out, show};
use super::remove::enrolled_at;
use super::reset::reset;
use super::{CliError, ClusterArgs, Exit, needs_state_folder};
use crate::driver::survey;
use crate::plan::Observed;
use crate::procedure::{Procedure, Removal, Replacement, Then};
use crate::session::{Session, SessionError, interrupts};
use crate::spec::{ClusterSpec, NodeSpec, Role};
use crate::ui;
use crate::ui::plan_text::Detail;

/// Replace a node by another one, in the order that is safe for etcd
///
/// Add NEW to the specification, beside OLD, and enrol it first. If OLD is running, NEW joins the
/// cluster before the pods of OLD move to other nodes and OLD is removed. If OLD has failed, it is
/// removed before NEW joins. Kubernetes and etcd are also removed from the machine of OLD if its
/// agent is reachable. Remove OLD from the specification at the end.
#[derive(Debug, clap::Args)]
pub(super) struct ReplaceArgs {
    /// Name of the node to replace
    old: NodeName,
    /// Name of its replacement
    new: NodeName,
    /// Show the plan of the first part without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    evictions: EvictionArgs,
    #[command(flatten)]
    first: BackupArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ReplaceArgs {
    /// Plans and carries out the runs, one after the other.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let session = self.cluster.open()?;
        session.require_role(OperatorRole::Admin)?;
        let Some(store) = &session.store else { return Err(needs_state_folder()) };
        let Self { old, new, dry_run, cluster, .. } = self;
        let both = session.loaded.clone();
        let mut addresses = self.addresses_of_old(&both.spec)?;
        addresses.extend(enrolled_at(store, old)?);
        let mut without = both.clone();
        without.spec.nodes.retain(|node| node.name != *old);
        let open = || Session::open(without.clone(), cluster.paths());

        let observed = survey(&session.fleet, &both.spec, None).await.observed;
        let evictions = Evictions::from(self.evictions);
        let join = |is_last| Replacement { old: old.clone(), new: new.clone(), evictions, is_last };
        let removal = Removal {
            node: old.clone(),
            addresses: addresses.clone(),
            alive: observed.facts(old).is_some(),
            evictions,
            backup: self.first.backup,
            then: Then::Join(new.clone()),
        };
        let joins_first =
            join(false).joins_first(&both.spec, &observed).map_err(SessionError::from)?;
        self.check_reachable(&observed, joins_first)?;
        removal.keep_endpoint(&without.spec).map_err(SessionError::from)?;

        let interrupted = interrupts();
        let run =
            |session, procedure| carry_out(cluster, session, procedure, Instant::now(), false);
        if joins_first {
            if observed.is_ready(old) {
                // A pod that cannot be evicted would stop the removal.
                let drain = Drain { node: old.clone(), purpose: DrainPurpose::Request, evictions };
                session.assess(&Procedure::Drain(drain)).await?;
            }
            let joined = Procedure::Replace(join(false));
            if *dry_run {
                return show(cluster, &session, &joined, &[], Detail::Grouped).await;
            }
            let exit = run(session, joined).await?;
            // Steps of other nodes may have failed.
            let is_enough = exit == Exit::Success
                || (exit == Exit::Failed && {
                    let session = Session::open(both.clone(), cluster.paths())?;
                    let observed = survey(&session.fleet, &both.spec, None).await.observed;
                    join(false).has_joined(&both.spec, &observed)
                });
            if !is_enough {
                return Ok(exit);
            }
        }
        if *dry_run {
            return show(cluster, &open()?, &Procedure::Remove(removal), &[], Detail::Full).await;
        }
        if *interrupted.borrow() > 0 {
            return Ok(Exit::Interrupted);
        }
        let exit = run(open()?, Procedure::Remove(removal)).await?;
        if exit != Exit::Success {
            return Ok(exit);
        }
        // Before the load balancers forget it: it may have their virtual IP address.
        let reset = self.reset_old(&addresses).await;
        if matches!(reset, Exit::Interrupted | Exit::Superseded) {
            return Ok(reset);
        }
        let exit = run(open()?, Procedure::Replace(join(true))).await?;
        Ok(if exit == Exit::Success { reset } else { exit })
    }

    /// Resets the machine of the removed node. The replacement joins even if that fails.
    async fn reset_old(&self, addresses: &[IpAddr]) -> Exit {
        let Self { old, .. } = self;
        match reset(&self.cluster, old, addresses).await {
            Ok(Some(exit)) => exit,
            Ok(None) => {
                ui::print_error(&format!(
                    "the agent of {old} is unreachable, so its machine was not reset: if it starts again, run \
                     `quorate node remove {old} --reset`\n"
                ));
                Exit::Success
            }
            Err(error) => {
                ui::print_error(&error.text());
                Exit::Failed
            }
        }
    }

    /// Returns the addresses of the node to replace, if both nodes are in the specification and
    /// have the same role.
    fn addresses_of_old(&self, spec: &ClusterSpec) -> Result<Vec<IpAddr>, CliError> {
        let Self { old, new, .. } = self;
        let failed = |message: String, hint: String| {
            let message = format!("{message}, no changes were made");
            Err(CliError::message(Exit::Usage, message).hint(hint))
        };
        let (found, replacement) = (spec.node(old), spec.node(new));
        match (found.map(NodeSpec::main_role), replacement.map(NodeSpec::main_role)) {
            (_, None) => failed(
                format!("the specification has no node {new}"),
                format!("add {new} to it, beside {old}"),
            ),
            (None, _) => failed(
                format!("the specification has no node {old}"),
                format!(
                    "add {old} to it again or, if {old} has failed, run `quorate node remove {old}` and \
                     `quorate apply`"
                ),
            ),
            (Some(Role::LoadBalancer), _) => failed(
                format!("{old} is only a load balancer"),
                "see `Remove or replace a load balancer` in docs/TASKS.md".to_owned(),
            ),
            (Some(role), Some(other)) if role != other || old == new => failed(
                format!("{new} ({}) cannot replace {old} ({})", other.as_str(), role.as_str()),
                "a node is replaced by another one with the same role".to_owned(),
            ),
            (Some(_), Some(_)) => Ok(found.into_iter().flat_map(NodeSpec::addresses).collect()),
        }
    }

    /// Checks that the agents of the replacement, and of a running node to replace, are reachable.
    fn check_reachable(&self, observed: &Observed, old_serves: bool) -> Result<(), CliError> {
        let needed = [Some(&self.new), old_serves.then_some(&self.old)];
        for node in needed.into_iter().flatten() {
            let Some(why) = observed.why_unreachable(node) else { continue };
            let message = format!("{node} is unreachable ({why}), no changes were made");
            let mut hint =
                format!("enrol {node} or start its agent, then run the same command again");
            if *node == self.old {
                hint = format!(
                    "start the agent of {node}, which is part of the cluster; if its machine has just \
                     failed, run the same command again in a minute"
                );
            }
            return Err(CliError::message(Exit::Failed, message).hint(hint));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::SPEC;

    #[derive(Debug, clap::Parser)]
    struct Line {
        #[command(flatten)]
        args: ReplaceArgs,
    }

    #[test]
    fn replacement_needs_the_same_role() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("cluster.yaml");
        let others = "  - {name: cp-2, address: 10.0.0.12, roles: [control-plane]}\n  \
                      - {name: lb-1, address: 10.0.0.9, roles: [load-balancer]}\n  \
                      - {name: worker-1, address: 10.0.0.21, roles: [worker]}\n";
        let spec = SPEC.replace("{host: 10.0.0.11}", "{host: 10.0.0.9}");
        std::fs::write(&file, format!("{spec}{others}")).unwrap();
        let spec = crate::cli::load(&file).unwrap().spec;
        let check = |old, new| {
            let args = Line::try_parse_from(["replace", old, new]).unwrap().args;
            args.addresses_of_old(&spec).map(drop).map_err(|error| error.exit)
        };
        assert_eq!(check("cp-1", "cp-2"), Ok(()));
        for (old, new) in [
            ("cp-1", "worker-1"),
            ("cp-1", "cp-1"),
            ("cp-1", "cp-9"),
            ("cp-9", "cp-1"),
            ("lb-1", "cp-1"),
        ] {
            assert_eq!(check(old, new), Err(Exit::Usage), "{old} {new}");
        }
    }
}
