//! Shows the plan of a procedure, and runs procedures and workflows.

use tokio::time::Instant;

use super::terminal::{Terminal, caller};
use super::{CliError, ClusterArgs, Exit};
use crate::plan::Plan;
use crate::procedure::Procedure;
use crate::ui;
use crate::ui::plan_text::{self, Detail};
use crate::workflow::{self, Caller, Session, Workflow};

/// Runs a procedure or, with `dry_run`, only shows its plan.
pub(super) async fn show_or_carry_out(
    args: &ClusterArgs,
    session: Session,
    procedure: Procedure,
    detail: Detail,
    dry_run: bool,
    began: Instant,
) -> Result<Exit, CliError> {
    if dry_run {
        return show(args, &session, &procedure, &[], detail).await;
    }
    carry_out(args, session, procedure, began, false).await
}

/// Shows the plan of a procedure, without changes.
pub(super) async fn show(
    args: &ClusterArgs,
    session: &Session,
    procedure: &Procedure,
    defaults: &[(String, String)],
    detail: Detail,
) -> Result<Exit, CliError> {
    let plan = session.assess(procedure).await?.plan;
    print_plan(args, session, procedure, &plan, defaults, detail);
    Ok(Exit::Success)
}

/// Prints a plan in the selected format. Only JSON and YAML have the defaults.
pub(super) fn print_plan(
    args: &ClusterArgs,
    session: &Session,
    procedure: &Procedure,
    plan: &Plan,
    defaults: &[(String, String)],
    detail: Detail,
) {
    if args.output.is_structured() {
        args.output.print_json(&ui::json::plan(plan, defaults));
    } else {
        let spec = &session.loaded.spec;
        ui::print_report(&plan_text::text(spec, &procedure.title(&spec.name), plan, detail));
    }
}

/// Runs a procedure, and shows it in the selected format.
pub(super) async fn carry_out(
    args: &ClusterArgs,
    session: Session,
    procedure: Procedure,
    began: Instant,
    timings: bool,
) -> Result<Exit, CliError> {
    let terminal = Terminal { output: args.output, timings };
    let caller = Caller { began, ..caller(&terminal) };
    Ok(Exit::of(&workflow::run_procedure(procedure, &session, caller).await?))
}

/// Carries out a request, and shows it in the selected format.
pub(super) async fn run(
    args: &ClusterArgs,
    session: &Session,
    request: &impl Workflow,
    timings: bool,
) -> Result<Exit, CliError> {
    let terminal = Terminal { output: args.output, timings };
    Ok(Exit::of(&workflow::run(request, session, caller(&terminal)).await?))
}

/// Returns what a request would do, for `--dry-run`.
pub(super) async fn judge<W: Workflow>(
    args: &ClusterArgs,
    session: &Session,
    request: &W,
) -> Result<W::Course, CliError> {
    Ok(workflow::judge(request, session, &Terminal::new(args.output)).await?)
}
