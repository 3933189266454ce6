//! A plan as Markdown, for a comment on a pull request.

use quorate_proto::redact::{HIDDEN, may_name_secret};
use quorate_proto::{Drift, Finding, NodeName};

use super::{Detail, changes, later, listed, pending};
use crate::plan::Plan;
use crate::spec::ClusterSpec;

/// The most bytes of the steps. GitHub rejects comments of more than 65,536 characters.
const LONGEST: usize = 50_000;

/// Returns the result, the interruptions and the warnings, with the steps folded below them.
pub fn markdown(spec: &ClusterSpec, plan: &Plan, detail: Detail) -> String {
    let result = match plan.blocked.len() {
        _ if plan.is_idle() => "nothing to do".to_owned(),
        0 => pending(plan),
        blocked => format!("{}, {blocked} blocked", pending(plan)),
    };
    let mut page = format!("### Plan for cluster `{}`: {result}\n", spec.name);
    if !plan.irreversible.is_empty() {
        page += "\n**This cannot be taken back:**\n\n";
        page.extend(plan.irreversible.iter().map(|change| format!("- {change}\n")));
    }
    if plan.all_steps() > 0 {
        page += &interruptions(plan);
    }
    let around = later(plan) + &super::around(plan);
    if !around.is_empty() {
        page.extend(["\n", &fenced(&around)]);
    }
    if !plan.steps.is_empty() {
        let steps = fenced(&changes(spec, &without_secrets(plan), detail));
        page.extend(["\n<details><summary>Steps</summary>\n\n", &steps, "\n</details>\n"]);
    }
    page
}

/// More people read a pull request than may see a secret, or test guesses against its digest.
fn without_secrets(plan: &Plan) -> Plan {
    let mut plan = plan.clone();
    for pending in &mut plan.steps {
        let Finding::Drifted(drifts) = &mut pending.finding else { continue };
        for Drift { what, found, wanted, .. } in drifts {
            let is_inline = what.starts_with("values.");
            for value in [found, wanted].into_iter().filter(|it| *it != "not set") {
                if is_inline
                    || value.starts_with("sha256 ")
                    || may_name_secret(value)
                    || may_name_secret(what)
                {
                    HIDDEN.clone_into(value);
                }
            }
        }
    }
    plan
}

/// Returns the page for a plan that could not be made, so that no comment stays empty.
pub fn failure(details: Option<&str>, error: &str) -> String {
    format!("### No plan\n\n{}", fenced(&format!("{}{error}", details.unwrap_or_default())))
}

fn interruptions(plan: &Plan) -> String {
    let row = |what: &str, nodes: &[NodeName]| format!("| {what} | `{}` |\n", listed(nodes));
    let mut rows: String = plan.restarts().iter().map(|(what, nodes)| row(what, nodes)).collect();
    for stage in &plan.later {
        for (what, nodes) in &stage.restarts {
            rows += &row(&format!("{what}, in a later stage"), nodes);
        }
    }
    if rows.is_empty() {
        return "\nNo running service is interrupted.\n".to_owned();
    }
    format!("\n| interruption | nodes |\n|---|---|\n{rows}")
}

/// Returns a block of code that no value in the text can end.
fn fenced(text: &str) -> String {
    let text = text.trim_matches('\n');
    let longest = text.split(|letter| letter != '`').map(str::len).max().unwrap_or_default();
    let fence = "`".repeat(longest.max(2) + 1);
    let (shown, rest) = text.split_at(text.floor_char_boundary(LONGEST));
    let end =
        if rest.is_empty() { "" } else { "\n... (shortened: see the output of quorate plan)" };
    format!("{fence}text\n{shown}{end}\n{fence}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_has_a_longer_fence_and_a_limit() {
        assert_eq!(fenced("\na ``` b\n"), "````text\na ``` b\n````\n");
        assert!(fenced(&"é".repeat(LONGEST)).len() < LONGEST + 100);
    }
}
