//! `quorate repair` and `quorate node rejoin`.

use std::sync::Arc;

use async_trait::async_trait;
use quorate_proto::diagnosis::Remedy;
use quorate_proto::goal::{Action, DrainedPods};
use quorate_proto::victims::Recovery;
use quorate_proto::{Diagnostic, NodeName};
use quorate_trust::Role;
use tokio::time::Instant;
use uuid::Uuid;

use super::args::{BackupArgs, EvictionArgs};
use super::confirm::Consent;
use super::cordon::listed;
use super::drains::{Drains, Order};
use super::install::LoginArgs;
use super::procedure::{judge, run, show, show_or_carry_out};
use super::{CliError, ClusterArgs, Exit};
use crate::doctor::prescription::{RepairReport, Replaced};
use crate::health::victims;
use crate::procedure::{Procedure, Repair, RepairWork};
use crate::spec::plural;
use crate::ui::plan_text::Detail;
use crate::ui::{self, Console, repair_text};
use crate::workflow::repair::{Attendant, RejoinRequest, RepairRequest};
use crate::workflow::{Problem, Session};

/// Find what is broken, repair it, and verify the cluster
///
/// It shows the mildest remedy for each problem that `quorate doctor` finds, asks, applies it, and
/// diagnoses again. If a remedy has not helped, it offers the next one. It shows what it replaces,
/// keeps a copy, and leaves nodes in maintenance alone. It restores the last applied specification,
/// and ignores pending edits of cluster.yaml. It never restores a backup or chooses between two
/// histories of etcd: it prints the command for that. Before it reports a healthy cluster, it
/// probes like `quorate doctor --probe`, except in a dry run. The exit code is 1 if a problem remains
/// after the repair. A dry run exits with 0.
#[derive(Debug, clap::Args)]
#[command(arg = super::cluster::delete_empty_dirs_arg())]
pub(super) struct RepairArgs {
    /// Repair only the problems of these nodes [default: all, and those of the cluster]
    #[arg(value_name = "NODE")]
    nodes: Vec<NodeName>,
    /// Show the remedies without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Confirm that the machine of this node is off, and move its pods without local volumes
    ///
    /// It gets Kubernetes' out-of-service taint, and nothing else is repaired. If the machine is
    /// running after all, two pods can write to one volume. `quorate repair` removes the taint when
    /// the node is back.
    #[arg(long, value_name = "NODE", conflicts_with = "nodes")]
    powered_off: Option<NodeName>,
    #[command(flatten)]
    first: BackupArgs,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    login: LoginArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Rebuild nodes in place, one at a time, and keep their labels, taints and local volumes
///
/// Each node is drained, leaves etcd, is reset and joins again. Its etcd data is moved aside. Use
/// it for a damaged or diverged member, for a machine that was reinstalled, which it enrols over
/// SSH, and after you have written a node's new address into cluster.yaml. Other pending edits are
/// not applied.
#[derive(Debug, clap::Args)]
pub(super) struct RejoinArgs {
    /// Names of the nodes
    #[arg(value_name = "NAME", required = true)]
    names: Vec<NodeName>,
    /// Show the plan of the first part without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    evictions: EvictionArgs,
    #[command(flatten)]
    first: BackupArgs,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    login: LoginArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl RepairArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let Self { cluster, consent, .. } = self;
        let session = cluster.open_tolerantly()?;
        session.require_role(Role::Operator)?;
        if let Some(node) = &self.powered_off {
            return self.release(session, node).await;
        }
        let output = cluster.output.clone();
        let person = Arc::new(Person { output, consent: *consent, session: session.reopened()? });
        let request = RepairRequest {
            nodes: self.nodes.iter().cloned().collect(),
            backup: self.first.backup,
            install: self.login.request()?,
            attendant: Some(person.clone()),
            is_dry_run: self.dry_run,
        };
        if !cluster.output.is_structured() {
            ui::print_error(&format!(
                "examining {}\n",
                plural(session.loaded.spec.nodes.len(), "node")
            ));
        }
        if !self.dry_run {
            return run(cluster, &session, &request, false).await;
        }
        person.conclude(judge(cluster, &session, &request).await?.report());
        Ok(Exit::Success)
    }

    async fn release(&self, session: Session, node: &NodeName) -> Result<Exit, CliError> {
        let victims = victims::of(&session.observe().await);
        for bound in victims.of_node(node.as_str(), Recovery::LocalVolume) {
            self.cluster.output.print_warning(&Diagnostic::new("local-volume", bound.text.clone()));
        }
        if !self.dry_run {
            self.consent.ask(&format!(
                "The pods of {node} will move to other nodes, except those with local volumes. Data \
                 in hostPath volumes stays behind. Is its machine switched off?"
            ))?;
        }
        let (id, action) = (Uuid::now_v7().to_string(), Action::Release(node.clone()));
        let work = RepairWork::Mend { id, nodes: [].into(), action };
        let release =
            Procedure::Repair(Repair::new(format!("quorate repair --powered-off {node}"), work));
        show_or_carry_out(
            &self.cluster,
            session,
            release,
            Detail::Full,
            self.dry_run,
            Instant::now(),
        )
        .await
    }
}

/// The user at the terminal, or the program that has given `--yes`.
struct Person {
    output: Console,
    consent: Consent,
    session: Session,
}

#[async_trait]
impl Attendant for Person {
    async fn consent(&self, report: &RepairReport) -> Result<(), Problem> {
        let text = repair_text::proposal(report, &self.output.hints);
        if self.output.is_structured() {
            ui::print_error(&text);
        } else {
            ui::print(&text);
        }
        let consent = self.consent;
        if !consent.yes {
            let draining = report.remedies.iter().filter(|prescription| {
                matches!(prescription.remedy, Remedy::Rejoin | Remedy::DrainAndMoveCheckpoint)
            });
            let nodes = draining.flat_map(|prescription| prescription.trouble.nodes.clone());
            let drains = Drains::of(nodes.collect(), &DrainedPods::default(), Order::InTurn);
            drains.announce(&self.output, &self.session).await;
        }
        // On a thread of its own, so that Ctrl-C ends the question.
        let answer = tokio::task::spawn_blocking(move || consent.ask("Repair?").is_ok()).await;
        let refused = Problem::blocked("not confirmed, these remedies were not carried out");
        if answer.unwrap_or(false) {
            Ok(())
        } else {
            Err(refused.hint("answer `yes`, or add --yes"))
        }
    }

    fn list(&self, replaced: &[Replaced]) {
        replaced.iter().for_each(|file| ui::print_error(&(repair_text::replaced(file) + "\n")));
    }

    fn conclude(&self, report: &RepairReport) {
        let mut shown = report.clone();
        shown.manual.iter_mut().for_each(|it| it.hint = self.output.hints.text(&it.hint));
        let mut shown = serde_json::json!(shown);
        if let Some(health) = &report.health {
            shown = ui::json::with_health(shown, health, &self.output.hints);
        }
        self.output.print_result(&shown, || repair_text::result(report, &self.output.hints));
    }
}

impl RejoinArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let Self { cluster, names, .. } = self;
        let session = cluster.open_tolerantly()?;
        let request = RejoinRequest {
            nodes: names.clone(),
            evictions: self.evictions.evictions(),
            pods: self.evictions.pods(),
            backup: self.first.backup,
            install: self.login.request()?,
        };
        let course = judge(cluster, &session, &request).await?;
        if let Some(edits) = course.baseline.session.pending_edits() {
            let hint = if course.baseline.session.is_recorded() {
                "the nodes get their new addresses, and none of the other edits"
            } else {
                "the nodes join with these edits, because the last apply is not complete or not recorded"
            };
            cluster.output.print_warning(&edits.hint(hint));
        }
        if let Some(first) = course.first.filter(|_| self.dry_run) {
            return show(cluster, &course.baseline.session, &first, &[], Detail::Full).await;
        }
        if self.dry_run {
            return Ok(Exit::Success);
        }
        if !self.consent.yes {
            let drains = Drains::of(names.clone(), &request.pods, Order::InTurn);
            drains.announce(&cluster.output, &session).await;
        }
        self.consent
            .ask(&format!("Reset and rejoin {}? This restarts the pods there.", listed(names)))?;
        run(cluster, &session, &request, false).await
    }
}
