//! The plan: the pending differences between the cluster and cluster.yaml.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use askama::Template;
use axum::Extension;
use axum::extract::State;
use quorate_proto::{Drift, Finding};

use super::{Frame, Page, Waiting, last_look, render};
use crate::plan::{LaterStage, PendingStep, Plan, Tolerance};
use crate::run::driver::now_ms;
use crate::spec::{first_few, plural};
use crate::ui::plan_text;
use crate::web::App;
use crate::web::links::Visitor;
use crate::web::parts::{Age, Text, Tone, clean};

/// The most changes, the most differences of each, and the most notes. `quorate plan` has all.
const CHANGES: usize = 150;
const DIFFERENCES: usize = 40;
const NOTES: usize = 10;

/// The pending steps, with equal ones of several nodes once.
#[derive(Default)]
pub(in crate::web) struct Changes {
    shown: Vec<Change>,
    omitted: usize,
    later: Vec<Later>,
    irreversible: Vec<Text>,
}

/// A later stage.
struct Later {
    doing: &'static str,
    steps: String,
    restarts: Vec<String>,
}

#[derive(Default)]
struct Change {
    doing: String,
    restarts: Option<String>,
    nodes: String,
    differences: Vec<Drift>,
    omitted: usize,
}

#[derive(Template)]
#[template(path = "plan.html")]
struct PlanPage<'a> {
    frame: Frame,
    age: Age,
    tone: Tone,
    headline: String,
    summary: String,
    next: Text,
    notes: Vec<Text>,
    changes: &'a Changes,
}

impl Changes {
    pub(in crate::web) fn of(plan: &Plan) -> Self {
        let mut groups: Vec<Vec<&PendingStep>> = Vec::new();
        let mut places = HashMap::new();
        for pending in &plan.steps {
            let key = (pending.step.goal.doing(), &pending.step.restarts);
            let place = *places.entry(key).or_insert(groups.len());
            match groups.get_mut(place) {
                Some(group) => group.push(pending),
                None => groups.push(vec![pending]),
            }
        }
        Self {
            shown: groups.iter().take(CHANGES).map(|group| Change::of(group)).collect(),
            omitted: groups.len().saturating_sub(CHANGES),
            later: plan.later.iter().map(Later::of).collect(),
            irreversible: plan.irreversible.iter().map(|change| Text::of(change)).collect(),
        }
    }
}

impl Later {
    fn of(stage: &LaterStage) -> Self {
        let restarts = stage.restarts.iter();
        let restarts =
            restarts.map(|(what, nodes)| clean(&format!("{what}: {}", plan_text::listed(nodes))));
        Self {
            doing: stage.kind.doing(),
            steps: plan_text::steps_of(stage),
            restarts: restarts.collect(),
        }
    }
}

impl Change {
    fn of(group: &[&PendingStep]) -> Self {
        let Some(PendingStep { step, .. }) = group.first() else { return Self::default() };
        // The effect of a transient step is temporary, so its finding is not a difference.
        let drifts = group.iter().filter(|it| !it.step.transient).filter_map(|it| {
            if let Finding::Drifted(drifts) = &it.finding { Some(drifts) } else { None }
        });
        let mut seen = BTreeSet::new();
        let mut drifts = Vec::from_iter(
            drifts.flatten().filter(|it| seen.insert((&it.what, &it.found, &it.wanted))),
        );
        // Changes of what an administrator has made must not be the omitted ones.
        drifts.sort_by_key(|drift| !drift.foreign);
        let shown = |drift: &&Drift| {
            let Drift { what, found, wanted, .. } = (*drift).clone().without_secrets();
            Drift {
                foreign: drift.foreign,
                ..Drift::new(clean(&what), clean(&found), clean(&wanted))
            }
        };
        Self {
            doing: clean(&step.goal.doing()),
            restarts: step.restarts.as_deref().map(clean),
            nodes: first_few(
                &Vec::from_iter(group.iter().map(|it| it.step.id.node.to_string())),
                6,
            ),
            differences: drifts.iter().take(DIFFERENCES).map(shown).collect(),
            omitted: drifts.len().saturating_sub(DIFFERENCES),
        }
    }
}

pub(in crate::web) async fn plan(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
) -> Page {
    let (look, now_ms) = (last_look(&app).await, now_ms());
    let frame = Frame::of(&app, &visitor, "Plan", "Plan");
    if look.as_ref().is_some_and(|look| app.live.has_run(look)) {
        return render(
            &app,
            &Waiting { frame, why: "A run is active. The plan is made again after it." },
        );
    }
    let current = app.live.examination.load_full().zip(look);
    let Some((found, look)) = current.filter(|(it, look)| it.is_current(look, now_ms)) else {
        return render(&app, &Waiting { frame, why: "Checking the nodes." });
    };
    let shown = found.upgrade.as_ref().unwrap_or(&found.plan);
    let command =
        if found.upgrade.is_some() { "run `quorate upgrade`" } else { "run `quorate apply`" };
    let (tone, headline, next) = match shown {
        Err(_) => (Tone::Warn, "The plan is blocked".to_owned(), "resolve the reasons below"),
        Ok(plan) if plan.is_idle() => {
            (Tone::Good, "The cluster matches cluster.yaml".to_owned(), "nothing to do")
        }
        Ok(plan) if plan.steps.is_empty() && plan.under_way.is_empty() && plan.later.is_empty() => {
            (
                Tone::Unknown,
                format!("{} blocked", plural(plan.blocked.len(), "step")),
                look.judgement.status.next.as_str(),
            )
        }
        Ok(plan) => (Tone::Warn, plan_text::pending(plan), command),
    };
    // Any other advice would work against the shutdown or the command.
    let only_step = look.judgement.is_on_purpose().then(|| look.summary(&visitor, None).next.text);
    let notes = match shown {
        Ok(plan) => plan.warnings.iter().take(NOTES).map(|it| Text::of(&it.to_string())).collect(),
        Err(reasons) => reasons.iter().take(NOTES).map(|it| Text::of(it)).collect(),
    };
    render(
        &app,
        &PlanPage {
            frame,
            age: Age::of(found.at_ms, now_ms),
            tone,
            headline,
            summary: shown.as_ref().map(summary).unwrap_or_default(),
            next: Text::of(only_step.as_deref().unwrap_or(next)),
            notes,
            changes: &found.changes,
        },
    )
}

fn summary(plan: &Plan) -> String {
    let interrupting = plan.steps.iter().filter(|it| it.step.restarts.is_some()).count();
    let later = plan.later.iter().flat_map(|stage| stage.restarts.values());
    let interrupting = interrupting + later.map(Vec::len).sum::<usize>();
    let counts = [
        (interrupting, "with an interruption"),
        (plan.blocked.len(), "blocked by unreachable nodes"),
        (plan.satisfied.len(), "satisfied"),
    ];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    let counts = counts.map(|(count, words)| format!("{} {words}. ", plural(count, "step")));
    let etcd = plan.tolerance.map(|Tolerance { before, after }| {
        let (before, after) = (plural(before.tolerance(), "failure"), after.tolerance());
        format!("etcd tolerates {before} now, and {after} after this plan.")
    });
    counts.chain(etcd).collect()
}
