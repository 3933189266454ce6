//! `quorate apply`: creates the cluster, or updates it to match its specification.

use std::path::PathBuf;
use std::sync::OnceLock;

use tokio::time::Instant;

use super::confirm::Consent;
use super::drains::announce_losses;
use super::procedure::{carry_out, print_plan, show};
use super::terminal::{Terminal, caller};
use super::{CliError, ClusterArgs, Exit, warn};
use crate::plan::Plan;
use crate::procedure::Procedure;
use crate::run::View;
use crate::ui::plan_text::{self, Detail};
use crate::workflow::{self, Applied, Notice, Observer, Problem, SavedPlan, Session};

/// Create or update the cluster to match its specification
#[derive(Debug, clap::Args)]
#[command(arg = super::cluster::skip_gates_arg())]
#[command(arg = super::cluster::delete_empty_dirs_arg())]
pub(super) struct ApplyArgs {
    /// Apply this saved plan from `quorate plan --out`, unless the cluster or the specification has
    /// changed since
    #[arg(value_name = "PLAN")]
    plan: Option<PathBuf>,
    /// Show the plan without changing anything, as `quorate plan` does
    #[arg(long)]
    dry_run: bool,
    /// Print the duration of each step at the end
    #[arg(long)]
    timings: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ApplyArgs {
    /// Plans and runs the pending steps.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let Self { cluster, .. } = self;
        let began = Instant::now();
        let saved = self.plan.as_deref().map(SavedPlan::read).transpose()?;
        let session = cluster.open()?;
        warn(&session.loaded);
        saved.iter().try_for_each(|saved| saved.check_origin(&session))?;
        match saved {
            Some(saved) if self.dry_run => {
                let plan = session.assess(&Procedure::BringUp).await?.plan;
                saved.check_equal(&SavedPlan::of(&session, &plan))?;
                if cluster.output.is_structured() {
                    let title = Procedure::BringUp.title(&session.loaded.spec.name);
                    print_plan(cluster, &session, &title, (&plan, None), &[], Detail::Grouped);
                } else {
                    let (spec, hints) = (&session.loaded.spec, &cluster.output.hints);
                    let proposal = plan_text::proposal(spec, &plan, Detail::Grouped, hints);
                    cluster.output.format.print_text(&format!(
                        "{proposal}the saved plan is up to date\n\
                         next: run the same command without --dry-run\n"
                    ));
                }
                Ok(Exit::Success)
            }
            None if self.dry_run => {
                show(cluster, &session, &Procedure::BringUp, &[], Detail::Grouped).await
            }
            Some(saved) => self.apply(&session, Seen::Saved(saved)).await,
            None if self.consent.is_needed(cluster) => {
                self.apply(&session, Seen::Confirmed(self.confirm(&session).await?)).await
            }
            None => carry_out(cluster, session, Procedure::BringUp, began, self.timings).await,
        }
    }

    /// Shows the plan and asks, if it has steps.
    async fn confirm(&self, session: &Session) -> Result<SavedPlan, CliError> {
        session.require_role(Procedure::BringUp.least_role())?;
        let (spec, plan) = (&session.loaded.spec, session.assess(&Procedure::BringUp).await?.plan);
        // The window for reboots, for example, changes without a step.
        if plan.all_steps() > 0 || Applied::undone_in(&plan).is_some() {
            self.cluster.output.print_proposal(spec, &plan);
            announce_losses(&self.cluster.output, session, &plan).await;
            self.consent.ask(&format!("Apply this plan to cluster {}?", spec.name))?;
        }
        Ok(SavedPlan::of(session, &plan))
    }

    async fn apply(&self, session: &Session, seen: Seen) -> Result<Exit, CliError> {
        let terminal = Terminal::with_timings(&self.cluster.output, self.timings);
        let guard = Guard { terminal, session, seen: seen.into() };
        let outcome = workflow::run_procedure(Procedure::BringUp, session, caller(&guard)).await;
        Ok(Exit::of(&outcome.map_err(|error| guard.terminal.explained(&error))?))
    }
}

/// The plan to which a person has agreed.
pub(super) enum Seen {
    Saved(SavedPlan),
    /// Operations that were running during the question may have finished steps since.
    Confirmed(SavedPlan),
}

/// Shows a run, and lets it start only with the plan that was seen.
pub(super) struct Guard<'a> {
    pub(super) terminal: Terminal,
    pub(super) session: &'a Session,
    /// Empty while no person was asked.
    pub(super) seen: OnceLock<Seen>,
}

impl Observer for Guard<'_> {
    fn view(&self) -> Box<dyn View> {
        self.terminal.view()
    }

    fn notify(&self, notice: Notice<'_>) {
        let was_shown = matches!(self.seen.get(), Some(Seen::Confirmed(plan)) if plan.has_steps());
        if !(was_shown && matches!(notice, Notice::Planned(..))) {
            self.terminal.notify(notice);
        }
    }

    fn approve(&self, plan: &Plan) -> Result<(), Problem> {
        let now = SavedPlan::of(self.session, plan);
        match self.seen.get() {
            Some(Seen::Saved(then)) => then.check_equal(&now),
            Some(Seen::Confirmed(then)) => then.check_covers(&now),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::SystemTime;

    use clap::Parser as _;
    use insta::assert_snapshot;
    use quorate_proto::RunId;

    use super::*;
    use crate::cli::{Cli, SPEC};
    use crate::run::driver::{LockHolder, RunLock, now_ms};
    use crate::site::Site;

    /// Returns the error of `quorate apply` with this specification, without contacting a node.
    async fn applied(folder: &Path, text: &str) -> CliError {
        let (file, state) = (folder.join("cluster.yaml"), folder.join("state"));
        std::fs::write(&file, text).unwrap();
        Site::create(&state, SystemTime::now()).unwrap();
        let holder = LockHolder {
            pid: 4711,
            run: RunId("run-1".to_owned()),
            since_ms: now_ms() - 3_600_000,
        };
        let _lock = RunLock::take(&state, &holder).unwrap();
        let words = ["quorate".as_ref(), "apply".as_ref(), "-yf".as_ref(), file.as_os_str()];
        let cli =
            Cli::try_parse_from(words.into_iter().chain(["--state".as_ref(), state.as_os_str()]));
        cli.unwrap().run().await.unwrap_err()
    }

    #[tokio::test]
    async fn second_apply_names_active_run() {
        let folder = tempfile::tempdir().unwrap();
        let error = applied(folder.path(), SPEC).await;
        assert_eq!(error.exit, Exit::Blocked);
        assert_snapshot!(error.text());
    }

    #[tokio::test]
    async fn invalid_specification_ends_apply_early() {
        for bad in [SPEC.replace("spec:", "spec: ["), SPEC.replace("v1.35.4", "v1.20.1")] {
            let folder = tempfile::tempdir().unwrap();
            let error = applied(folder.path(), &bad).await;
            assert_eq!(error.exit, Exit::Spec);
        }
    }
}
