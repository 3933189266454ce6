//! How changes proceed on a running cluster.

use crate::spec::model::cluster::{NodeSpec, Role};
use crate::spec::parser::file;
use crate::spec::parser::report::Report;

const PATH: &str = "spec.updates.maxUnavailable";

/// Returns how many of the workers may be interrupted simultaneously. Like Kubernetes, it rounds
/// down.
pub(in crate::spec) fn max_unavailable(
    file: &file::Updates,
    nodes: &[&NodeSpec],
    report: &mut Report,
) -> usize {
    let with_role = |role| nodes.iter().filter(|node| node.main_role() == role).count();
    let workers = with_role(Role::Worker);
    let given = report.or(PATH, file.max_unavailable.clone(), "1".to_owned());
    let number = match given.strip_suffix('%') {
        Some(percent) => {
            let percent = percent.parse().ok().filter(|percent| (1..=100).contains(percent));
            percent.map(|percent: usize| (workers * percent / 100).max(1))
        }
        None => given.parse().ok().filter(|number| *number > 0),
    };
    let Some(number) = number else {
        let hint = "write a number of workers, or a share of them from 1% to 100%";
        report.error(PATH, format!("{PATH} is `{given}`"), hint);
        return 1;
    };
    // A single control plane drains one worker, and lets it return, before the next.
    if with_role(Role::ControlPlane) == 1 { 1 } else { number.min(workers).max(1) }
}
