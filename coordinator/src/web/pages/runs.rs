//! The list of past runs, and the drills.

use std::sync::Arc;

use askama::Template;
use axum::Extension;
use axum::extract::{Query, State};
use quorate_proto::team::SharedRun;

use super::drills::Drill;
use super::{Frame, Page, Paged, blocking, render};
use crate::run::driver::now_ms;
use crate::spec::first_few;
use crate::ui::duration;
use crate::ui::runs_text::took_elsewhere;
use crate::web::App;
use crate::web::links::Visitor;
use crate::web::parts::{Age, Pager, Text, clean};
use crate::web::timeline::Summary;

/// The runs on one page, and the most drills.
const SIZE: usize = 15;
const DRILLS: usize = 6;

#[derive(Template)]
#[template(path = "runs.html")]
struct Runs {
    frame: Frame,
    rows: Vec<Row>,
    pager: Pager,
    others: Vec<Other>,
    drills: Vec<Drill>,
    unreadable: Vec<String>,
    first_run: Text,
    first_drill: Text,
}

struct Row {
    run: Summary,
    started: Age,
    took: String,
}

/// A run of another state directory.
struct Other {
    run: SharedRun,
    started: Age,
    took: String,
}

/// Combines the runs of each command, which are newest first.
fn commands(runs: &[SharedRun]) -> impl Iterator<Item = SharedRun> {
    runs.chunk_by(|one, next| one.command_id() == next.command_id()).filter_map(|runs| {
        let mut purposes = Vec::from_iter(runs.iter().rev().filter_map(|run| run.purpose.clone()));
        purposes.dedup();
        Some(SharedRun {
            purpose: Some(first_few(&purposes, 3)),
            started_ms: runs.last()?.started_ms,
            ..runs.first()?.clone()
        })
    })
}

pub(in crate::web) async fn runs(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
    Query(paged): Query<Paged>,
) -> Page {
    blocking(move || {
        let (frame, history) = (Frame::of(&app, &visitor, "Runs", "Runs"), &app.live.history);
        let (pager, now_ms) = (Pager::of(&paged.page, SIZE, history.list(0, 0)?.1, ""), now_ms());
        let row = |run: Summary| Row {
            started: Age::of(run.started_ms, now_ms),
            took: duration(run.took_ms),
            run,
        };
        let other = |run: SharedRun| Other {
            started: Age::of(run.started_ms, now_ms),
            took: took_elsewhere(&run),
            run,
        };
        let others = app.live.current_look().and_then(|look| look.other_runs.clone());
        let others = others.unwrap_or_default();
        let (drills, unreadable) = history.drills(&frame.cluster);
        render(
            &app,
            &Runs {
                frame,
                rows: history.list(pager.skip, SIZE)?.0.into_iter().map(row).collect(),
                pager,
                others: commands(&others).take(SIZE).map(other).collect(),
                drills: drills.iter().take(DRILLS).map(|it| Drill::of(it, now_ms)).collect(),
                unreadable: unreadable.iter().map(|it| clean(it)).collect(),
                first_run: Text::of("No runs yet. `quorate apply` records the first."),
                first_drill: Text::of(
                    "No drills yet. `quorate drill` injects faults, and measures them.",
                ),
            },
        )
    })
    .await
}
