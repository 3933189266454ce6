//! The diagnosis beside a run that only waits.

use std::sync::Arc;

use quorate_proto::diagnosis::Cause;
use quorate_proto::plain;

use super::{Confidence, Diagnosis, verdict};
use crate::fleet::Fleet;
use crate::health::Health;
use crate::plan::Observed;
use crate::run::driver::{now_ms, survey};
use crate::spec::{ClusterSpec, first_few};

/// Returns the worst finding as one line; `None` without one that is likely to be a cause.
pub(crate) async fn verdict(fleet: &Arc<dyn Fleet>, spec: &ClusterSpec) -> Option<String> {
    let survey = survey(fleet, spec, None).await;
    let health = Health::of(spec, &survey.observed, now_ms());
    let gathered = verdict::examine(fleet, spec, &survey, &health, true).await?;
    // These are the pending steps of the run itself.
    let report = Diagnosis::ignoring(
        Some(Cause::SettingsDiffer),
        spec,
        &gathered,
        super::Known::default(),
        now_ms(),
    )
    .report;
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

#[cfg(test)]
mod tests {
    use quorate_proto::diagnosis::{Component, Evidence, RunState};
    use quorate_proto::goal::Kind;
    use quorate_proto::{Drift, Finding, Goal};

    use super::*;
    use crate::doctor::fake::Nodes;
    use crate::status::tests::Site;

    #[tokio::test]
    async fn pending_step_hides_no_failure() {
        let site = Site::healthy();
        let name = "kubelet".to_owned();
        let exited = Component { name, state: RunState::Exited, log: Vec::new() };
        let evidence = Evidence { components: vec![exited], ..Evidence::default() };
        let fleet: Arc<dyn Fleet> = Arc::new(Nodes {
            observed: site.survey.observed,
            evidence: [("worker-1", evidence)].into(),
            check: |node: &str, goal: &Goal| {
                let is_pending = node == "worker-1" && goal.kind() == Kind::SwapOff;
                Finding::from_drifts(is_pending.then(|| Drift::new("swap", "on", "off")))
            },
        });
        let surveyed = survey(&fleet, &site.spec, None).await;
        let worst = Box::pin(verdict::of(&fleet, &site.spec, &surveyed, true)).await.unwrap();
        assert_eq!(worst.cause, Cause::SettingsDiffer);

        let line = Box::pin(verdict(&fleet, &site.spec)).await.unwrap();
        assert!(line.contains("worker-1") && line.contains("kubelet"), "{line}");
        assert!(!line.contains("swap"), "{line}");
    }
}
