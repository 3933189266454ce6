//! The diagnosis beside a run that only waits.

use std::sync::Arc;

use quorate_proto::diagnosis::Cause;
use quorate_proto::plain;

use super::{Confidence, verdict};
use crate::fleet::Fleet;
use crate::health::Health;
use crate::plan::Observed;
use crate::run::driver::{now_ms, survey};
use crate::spec::{ClusterSpec, first_few};

/// Returns the worst finding as one line; `None` without one that is likely to be a cause.
pub(crate) async fn verdict(fleet: &Arc<dyn Fleet>, spec: &ClusterSpec) -> Option<String> {
    let survey = survey(fleet, spec, None).await;
    let health = Health::of(spec, &survey.observed, now_ms());
    let mut report = verdict::examine(fleet, spec, &survey, &health, true).await?;
    // These are the pending steps of the run itself.
    report.findings.retain(|finding| finding.cause != Cause::SettingsDiffer);
    let worst = report.worst().filter(|worst| worst.confidence > Confidence::Low)?;
    let worst = verdict::unless_maintained(worst, &survey.observed)?;
    let nodes = Vec::from_iter(worst.nodes.iter().map(ToString::to_string));
    let place =
        if nodes.is_empty() { String::new() } else { format!(" on {}", first_few(&nodes, 3)) };
    let line = format!(
        "doctor finds{place}: {}. If that lasts, press Ctrl-C and {}",
        worst.text, worst.remedy
    );
    Some(plain(&line).into_owned())
}

/// Returns whether no running operation changes anything.
pub(crate) fn only_waits(observed: &Observed) -> bool {
    let mut operations = observed.all_facts().filter_map(|facts| facts.under_way.as_ref());
    operations.all(|running| running.goal.kind().is_some_and(|kind| kind.traits().awaited))
}
