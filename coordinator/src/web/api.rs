//! The routes for programs. Each has the type that its command prints with `-o json`.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::{IntoResponse as _, Response};
use http::header::CONTENT_TYPE;
use jiff::Timestamp;
use quorate_proto::redact::{HIDDEN, names_secret};
use quorate_proto::{Diagnose, Diagnostic, LogLine, Right};
use serde_json::{Value, json};

use super::App;
use super::examination::Examination;
use super::links::Visitor;
use super::live::Live;
use super::look::Look;
use super::pages::{blocking, read_log};
use super::parts::clean;
use super::refusal::Refusal;
use crate::run::driver::now_ms;
use crate::ui;
use crate::ui::hints::Hints;

/// How long a request waits for current data. Programs do not see its age.
const PATIENCE: Duration = Duration::from_mins(1);
/// As `quorate runs` without `--limit`.
const RUNS: usize = 20;

type Answer = Result<Response, Refusal>;

async fn look(app: &App) -> Result<Arc<Look>, Refusal> {
    let look = app.live.wait_for(PATIENCE, Live::current_look).await;
    look.ok_or_else(|| Refusal::busy("The survey of the nodes has not ended yet."))
}

async fn examination(app: &App) -> Result<Arc<Examination>, Refusal> {
    let look = look(app).await?;
    if app.live.has_run(&look) {
        return Err(Refusal::busy("A run is active. The nodes are examined after it."));
    }
    let found = app.live.wait_for(PATIENCE, Live::current_examination).await;
    found.ok_or_else(|| Refusal::busy("The examination of the nodes has not ended yet."))
}

/// Returns the verdict if the visitor may read doctor's findings.
fn verdict_for<'a>(visitor: &Visitor, found: &'a Examination) -> Option<&'a Diagnostic> {
    found.verdict.as_ref().filter(|_| visitor.role >= Right::Examine.least())
}

/// `quorate status`
pub(super) async fn status(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
) -> Answer {
    let look = look(&app).await?;
    // The status does not wait for an examination, but agrees with the page if there is one.
    let examination = app.live.current_examination();
    blocking(move || {
        let verdict = examination.as_ref().and_then(|found| verdict_for(&visitor, found));
        let summary = look.summary(&visitor, examination.as_deref());
        let report = ui::json::status(&look.judgement, &summary, verdict, &Hints::default());
        object(&ui::json::line(&report))
    })
    .await
}

/// `quorate backup list`
pub(super) async fn backups(State(app): State<Arc<App>>) -> Answer {
    let look = look(&app).await?;
    object(&ui::json::line(&look.judgement.status.backup.clone().unwrap_or_default()))
}

/// `quorate doctor`
pub(super) async fn doctor(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
) -> Answer {
    Refusal::unless_role(&visitor, Right::Examine.least(), "Reading the findings of doctor")?;
    let found = examination(&app).await?;
    let summary = look(&app).await?.summary(&visitor, Some(&found));
    blocking(move || {
        let report = ui::json::with_health(json!(found.report), &summary, &Hints::default());
        object(&ui::json::line(&report))
    })
    .await
}

/// `quorate plan`. Visitors do not have cluster.yaml, so the files in its goals are hidden.
pub(super) async fn plan(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
) -> Answer {
    let found = examination(&app).await?;
    blocking(move || {
        let plan = found.plan.as_ref().map_err(|reasons| Refusal::blocked(reasons))?;
        let session = app.live.session.load();
        let mut value = ui::json::plan(&session.loaded.spec, plan, &session.loaded.defaults);
        let steps = value.pointer_mut("/plan/steps").and_then(Value::as_array_mut);
        for goal in steps.into_iter().flatten().filter_map(|it| it.pointer_mut("/step/goal")) {
            // The only key of a goal is its kind, such as `bootstrap-token`.
            let data = goal.as_object_mut().into_iter().flat_map(|it| it.values_mut());
            data.for_each(hide_settings);
        }
        let warnings = Vec::from_iter(plan.warnings.iter().map(Diagnose::diagnostic));
        let verdict = verdict_for(&visitor, &found);
        let value = ui::json::diagnosed(value, verdict, &warnings, &Hints::default());
        Ok(lines("application/json", [value]))
    })
    .await
}

/// `quorate runs`
pub(super) async fn runs(State(app): State<Arc<App>>) -> Answer {
    blocking(move || {
        let look = app.live.current_look();
        let others = look.as_ref().and_then(|it| it.other_runs.as_deref());
        object(&ui::json::runs(&app.live.history.past(RUNS)?, others, now_ms()))
    })
    .await
}

/// `quorate runs show`. The events have the output of programs and lines of journals.
pub(super) async fn run(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
    Path(run): Path<String>,
) -> Answer {
    Refusal::unless_role(&visitor, Right::Logs.least(), "Reading the output of a run")?;
    blocking(move || {
        let events = app.live.history.events(&run)?;
        let events = events.iter().map(|event| parse(&ui::json::stored(event)));
        Ok(lines("application/x-ndjson", events.collect::<Result<Vec<_>, _>>()?))
    })
    .await
}

/// The reports of `quorate drill`, newest first. They have findings of doctor.
pub(super) async fn drills(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
) -> Answer {
    Refusal::unless_role(&visitor, Right::Examine.least(), "Reading the reports of drills")?;
    blocking(move || {
        let (reports, errors) = app.live.history.drills(&app.live.session.load().loaded.spec.name);
        if !errors.is_empty() {
            return Err(Refusal::failed(&errors.join("\n")));
        }
        Ok(lines("application/x-ndjson", reports.iter().map(|report| json!(report))))
    })
    .await
}

/// `quorate logs`
pub(super) async fn logs(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
    Path((node, component)): Path<(String, String)>,
) -> Answer {
    let line = |LogLine { at_us, text }| {
        let time = format!("{:.6}", Timestamp::from_microsecond(at_us).unwrap_or_default());
        json!({ "node": node, "component": component, "time": time, "text": text })
    };
    let log = read_log(&app, &visitor, &node, &component).await?;
    Ok(lines("application/x-ndjson", log.into_iter().map(line)))
}

fn parse(json: &str) -> Result<Value, Refusal> {
    serde_json::from_str(json).map_err(|error| Refusal::failed(&error.to_string()))
}

fn object(json: &str) -> Answer {
    Ok(lines("application/json", [parse(json)?]))
}

/// Returns each value as a line, without texts that have the shape of a secret.
fn lines(kind: &'static str, values: impl IntoIterator<Item = Value>) -> Response {
    let line = |mut value| {
        hide_drifts(&mut value);
        each_text(&mut value, clean);
        format!("{value}\n")
    };
    ([(CONTENT_TYPE, kind)], values.into_iter().map(line).collect::<String>()).into_response()
}

fn each_text(value: &mut Value, change: fn(&str) -> String) {
    match value {
        Value::String(text) => *text = change(text),
        Value::Array(all) => all.iter_mut().for_each(|it| each_text(it, change)),
        Value::Object(all) => all.values_mut().for_each(|it| each_text(it, change)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Does for each difference what [`quorate_proto::Drift::without_secrets`] does.
fn hide_drifts(value: &mut Value) {
    if value.get("what").and_then(Value::as_str).is_some_and(names_secret) {
        for key in ["found", "wanted"] {
            if let Some(side) = value.get_mut(key) {
                *side = HIDDEN.into();
            }
        }
    } else if let Value::Array(all) = value {
        all.iter_mut().for_each(hide_drifts);
    } else if let Value::Object(all) = value {
        all.values_mut().for_each(hide_drifts);
    }
}

/// Hides the contents of files, and the values of settings whose names suggest a secret.
fn hide_settings(value: &mut Value) {
    match value {
        Value::Array(all) => all.iter_mut().for_each(hide_settings),
        Value::Object(all) => {
            let is_secret = all.get("name").and_then(Value::as_str).is_some_and(names_secret);
            for (key, value) in all {
                let is_file = ["content", "yaml"].contains(&key.as_str());
                if is_file || names_secret(key) || (is_secret && key == "value") {
                    each_text(value, |_| HIDDEN.to_owned());
                } else {
                    hide_settings(value);
                }
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
