//! Shows the plan of a procedure, or runs it.

use tokio::time::Instant;

use super::{CliError, ClusterArgs, Exit};
use crate::plan::Plan;
use crate::procedure::Procedure;
use crate::session::{Notice, Session};
use crate::spec::plural;
use crate::ui::plan_text::{self, Detail};
use crate::ui::{self, Output, trust_text};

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

/// Prints a plan in the selected format.
pub(super) fn print_plan(
    args: &ClusterArgs,
    session: &Session,
    procedure: &Procedure,
    plan: &Plan,
    defaults: &[(String, String)],
    detail: Detail,
) {
    if args.output == Output::Json {
        ui::print(&ui::json::plan(plan, defaults));
    } else {
        let spec = &session.loaded.spec;
        ui::print(&plan_text::text(spec, &procedure.title(&spec.name), plan, detail));
        ui::print(&plan_text::defaults(defaults));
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
    let notify = |notice: Notice<'_>| match notice {
        Notice::NotPushed(generation, nodes) => {
            ui::print_error(&trust_text::pushed(generation, nodes));
        }
        Notice::Renewed(nodes) => ui::print_error(&trust_text::renewed(nodes)),
        Notice::NotWatched(failed) => {
            if let Some(first) = failed.first() {
                let (nodes, why) = (plural(failed.len(), "node"), first.why());
                ui::print_error(&format!(
                    "warning: {nodes} will not notice drift: {first}: {why}\n"
                ));
            }
        }
        Notice::Planned(spec, plan) => {
            let has_news = !plan.is_complete() || !plan.warnings.is_empty();
            if args.output != Output::Json && has_news {
                ui::print(&plan_text::brief(spec, plan));
            }
        }
    };
    let view = args.output.view(timings);
    let outcome = session.carry_out(procedure, began, view, &notify).await?;
    Ok(Exit::of(&outcome))
}
