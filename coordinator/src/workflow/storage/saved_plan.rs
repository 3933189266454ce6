//! A plan that a person has seen, and the check that a run still has the same one.
//!
//! It holds no goals: a run always plans from the cluster, and starts only if the results agree.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use quorate_proto::goal::Kind;
use quorate_proto::{Finding, Sha256, stored};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::plan::{LaterStage, PendingStep, Plan};
use crate::spec::first_few;
use crate::workflow::{Problem, Session};

/// The content of the file of `quorate plan --out`. It contains no secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct SavedPlan {
    cluster: String,
    site: String,
    spec_sha256: String,
    /// For the reviewer, like `later`. Both follow from the steps, so no check compares them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    irreversible: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    later: Vec<LaterStage>,
    /// The pending steps, as `NODE/GOAL`.
    steps: BTreeMap<String, SavedStep>,
    /// The steps that wait for an unreachable node.
    blocked: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct SavedStep {
    /// It covers the files that the specification refers to.
    goal_sha256: String,
    restarts: Option<String>,
    /// The parts that differ. Their values are omitted, because some contain ages or counts.
    differences: BTreeSet<String>,
}

impl SavedPlan {
    /// Records a plan of a session.
    pub(crate) fn of(session: &Session, plan: &Plan) -> Self {
        let step = |it: &PendingStep| (it.step.id.to_string(), SavedStep::of(it));
        Self {
            cluster: session.loaded.spec.name.clone(),
            site: session.site_id().to_string(),
            spec_sha256: session.loaded.sha256.to_string(),
            irreversible: plan.irreversible.clone(),
            later: plan.later.clone(),
            steps: plan.steps.iter().map(step).collect(),
            blocked: plan.blocked.iter().map(|it| it.step.to_string()).collect(),
        }
    }

    /// Returns whether any step is pending.
    pub(crate) fn has_steps(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Reads a file of [`Self::write`].
    pub(crate) fn read(path: &Path) -> Result<Self, Problem> {
        let name = path.display().to_string();
        let unusable = |why: String| {
            Problem::invalid(format!("cannot read the plan {name}")).because(why).hint(
                "`quorate plan --out FILE` writes such a file; name a specification with --file",
            )
        };
        let bytes = fs::read(path).map_err(|error| unusable(error.to_string()))?;
        stored::read(&name, &bytes).map_err(|error| match error {
            stored::FormatError::Damaged { why, .. } => {
                unusable(format!("it is no saved plan: {why}"))
            }
            newer @ stored::FormatError::Version { .. } => Problem::invalid(newer.to_string()),
        })
    }

    /// Writes the file. Of existing files it replaces only empty ones and saved plans.
    pub(crate) fn write(&self, path: &Path) -> Result<(), Problem> {
        let failed = |why: String| {
            let problem = Problem::failed(format!("cannot write {}", path.display()));
            problem.because(why).hint("select another file with --out")
        };
        let has_content = path.metadata().is_ok_and(|it| it.is_file() && it.len() > 0);
        if has_content && Self::read(path).is_err() {
            return Err(failed("it exists, and is no saved plan".to_owned()));
        }
        let text = format!("{:#}\n", stored::document(self));
        fs::write(path, text).map_err(|error| failed(error.to_string()))
    }

    /// Requires that a session has the same site and specification. Calls no node.
    pub(crate) fn check_origin(&self, session: &Session) -> Result<(), Problem> {
        let now = Self::of(session, &Plan::default());
        let why = if (&self.site, &self.cluster) != (&now.site, &now.cluster) {
            format!(
                "it is for cluster {} of site {}, not {} of {}",
                self.cluster, self.site, now.cluster, now.site
            )
        } else if self.spec_sha256 != now.spec_sha256 {
            "the specification has changed".to_owned()
        } else {
            return Ok(());
        };
        Err(outdated(why))
    }

    /// Requires that a later plan has the same steps, for the same reasons.
    pub(crate) fn check_equal(&self, now: &Self) -> Result<(), Problem> {
        let changed = self.steps.iter().filter_map(|(id, then)| match now.steps.get(id) {
            None => Some(format!("{id} is no longer pending")),
            Some(step) => (step != then).then(|| format!("{id} differs")),
        });
        let blocked = now.blocked.difference(&self.blocked).map(|id| format!("{id} is blocked"));
        unless_any(&Vec::from_iter(self.added_by(now).chain(changed).chain(blocked)))
    }

    /// Requires that a later plan has no further step or interruption.
    pub(crate) fn check_covers(&self, now: &Self) -> Result<(), Problem> {
        unless_any(&Vec::from_iter(self.added_by(now)))
    }

    fn added_by<'a>(&'a self, now: &'a Self) -> impl Iterator<Item = String> {
        now.steps.iter().filter_map(|(id, step)| match (self.steps.get(id), &step.restarts) {
            (None, _) => Some(format!("{id} is new")),
            (Some(SavedStep { restarts: None, .. }), Some(what)) => {
                Some(format!("{id} now {what}"))
            }
            (Some(_), _) => None,
        })
    }
}

impl SavedStep {
    fn of(PendingStep { step, finding }: &PendingStep) -> Self {
        let mut goal = serde_json::to_value(&step.goal).unwrap_or_default();
        remove_clock(&mut goal);
        // What a preview has added depends on the role of who plans.
        let is_previewed = finding.is_in_use() && step.goal.kind() == Kind::AddonInstalled;
        let differences = match finding {
            Finding::Drifted(drifts) => {
                let checked = drifts.iter().filter(|it| it.in_use || !is_previewed);
                checked.map(|it| it.what.clone()).collect()
            }
            Finding::Satisfied | Finding::Unknown { .. } | Finding::Refused { .. } => {
                BTreeSet::new()
            }
        };
        let goal_sha256 = Sha256::of(goal.to_string().as_bytes()).to_string();
        Self { goal_sha256, restarts: step.restarts.clone(), differences }
    }
}

/// Removes the time of planning, which the goal of a hook contains.
fn remove_clock(goal: &mut Value) {
    if let Some(fields) = goal.as_object_mut() {
        fields.remove("since_ms");
        fields.values_mut().for_each(remove_clock);
    }
}

fn unless_any(changes: &[String]) -> Result<(), Problem> {
    if changes.is_empty() {
        return Ok(());
    }
    Err(outdated(format!("the cluster or a file has changed: {}", first_few(changes, 5))))
}

fn outdated(why: String) -> Problem {
    let problem = Problem::blocked("the plan is out of date").unchanged().because(why);
    problem.hint("run `quorate plan` again, with --out for a new file")
}

#[cfg(test)]
mod tests {
    use quorate_proto::Goal;
    use quorate_proto::goal::{Hook, HookPoint, HostGoal};

    use super::*;
    use crate::plan::Step;

    const RECORDED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/compat/plan-1/plan.json");

    #[test]
    fn file_of_version_1_is_read_and_written() {
        let folder = tempfile::tempdir().unwrap();
        let (path, plan) =
            (folder.path().join("plan"), SavedPlan::read(RECORDED.as_ref()).unwrap());
        for _replaces in [false, true] {
            plan.write(&path).unwrap();
        }
        let text = fs::read_to_string(RECORDED).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), text);
        for other in
            [&text.replace("\"formatVersion\": 1", "\"formatVersion\": 2"), "kind: Cluster"]
        {
            fs::write(&path, other).unwrap();
            assert!(SavedPlan::read(&path).is_err() && plan.write(&path).is_err());
            assert_eq!(fs::read_to_string(&path).unwrap(), other);
        }
    }

    #[test]
    fn confirmed_plan_may_only_shrink() {
        let then = SavedPlan::read(RECORDED.as_ref()).unwrap();
        let accepted = |edit: fn(&mut SavedPlan)| {
            let mut now = then.clone();
            edit(&mut now);
            (then.check_equal(&now).is_ok(), then.check_covers(&now).is_ok())
        };
        fn swap(plan: &mut SavedPlan) -> &mut SavedStep {
            plan.steps.get_mut("cp-1/swap-off").unwrap()
        }
        assert_eq!(accepted(|_| {}), (true, true));
        assert_eq!(accepted(|it| it.steps.clear()), (false, true));
        assert_eq!(accepted(|it| swap(it).goal_sha256.clear()), (false, true));
        assert_eq!(accepted(|it| it.blocked.extend(["cp-2/a".to_owned()])), (false, true));
        assert_eq!(accepted(|it| swap(it).restarts = Some("reboots".to_owned())), (false, false));
        let added = accepted(|it| {
            let step = swap(it).clone();
            it.steps.insert("cp-2/swap-off".to_owned(), step);
        });
        assert_eq!(added, (false, false));
    }

    #[test]
    fn hook_is_the_same_at_a_later_time() {
        let at = |point, since_ms| {
            let goal = Goal::Host(HostGoal::HookRun(Hook { point, since_ms }));
            let step = Step::new(&"cp-1".parse().unwrap(), goal);
            SavedStep::of(&PendingStep { step, finding: Finding::Satisfied })
        };
        assert_eq!(at(HookPoint::BeforeDrain, 1), at(HookPoint::BeforeDrain, 2));
        assert_ne!(at(HookPoint::BeforeDrain, 1), at(HookPoint::BeforeUncordon, 1));
    }
}
