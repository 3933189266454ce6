//! Makes the calls of a diagnosis: the facts of all nodes first, then their evidence and their
//! checks in parallel. Each has a time limit, so that nodes that hang cost only seconds.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_proto::diagnosis::{Evidence, Objects};
use quorate_proto::{Finding, Goal, NodeName};
use tokio::time::timeout;
use tracing::debug;

use super::{Gathered, exists, measure, probes};
use crate::fleet::Fleet;
use crate::health::{Health, Work};
use crate::plan::{Blocked, Observed, Step};
use crate::procedure::Procedure;
use crate::run::driver::{Survey, confirmed, now_ms, survey};
use crate::spec::ClusterSpec;

/// The checks of a node take a second or two, and five more for each server that hangs.
const CHECKS: Duration = Duration::from_secs(12);

/// Calls all nodes. Changes no file and no object.
pub(crate) async fn gather(fleet: &Arc<dyn Fleet>, spec: &ClusterSpec) -> Gathered {
    let survey = Box::pin(confirmed(survey(fleet, spec, None).await, fleet, spec)).await;
    let mut gathered = gather_after(survey, fleet, spec).await;
    // Last, because a check closes the ports of a survey.
    gathered.measurements = measure(&**fleet, spec, &gathered.survey.observed).await;
    gathered
}

/// Makes the calls that follow the facts, without the survey of new machines.
pub(crate) async fn gather_after(
    survey: Survey,
    fleet: &Arc<dyn Fleet>,
    spec: &ClusterSpec,
) -> Gathered {
    let observed = &survey.observed;
    let (steps, blocked) = match Procedure::BringUp.desired_steps(spec, observed) {
        // Without a cluster all steps differ, but those of the machine may also be refused.
        Ok(mut desired) if !exists(observed) => {
            desired.steps.retain(|step| matches!(step.goal, Goal::Host(_)));
            (desired.lasting(), Vec::new())
        }
        Ok(desired) => {
            let withheld = desired.require_all_nodes().err();
            (desired.lasting(), withheld.iter().flat_map(Blocked::reasons).collect())
        }
        Err(blocked) => (BTreeMap::new(), blocked.reasons()),
    };
    let (mut failed_calls, mut failed_checks) = (Vec::new(), Vec::new());
    let ((objects, evidence), mut differences) = tokio::join!(
        examine(&**fleet, spec, observed, &mut failed_calls),
        check(&**fleet, steps, observed, |finding| !finding.is_satisfied(), &mut failed_checks),
    );
    failed_calls.extend(failed_checks);
    confirm(&**fleet, spec, observed, &mut differences).await;
    Gathered {
        copies: None,
        survey,
        evidence,
        objects,
        differences,
        blocked,
        failed_calls,
        measurements: None,
    }
}

/// The objects come first, because the nodes probe the pods of CoreDNS.
async fn examine(
    fleet: &dyn Fleet,
    spec: &ClusterSpec,
    observed: &Observed,
    failed: &mut Vec<String>,
) -> (Option<Objects>, BTreeMap<NodeName, Evidence>) {
    let mut objects = None;
    let reader = observed.all_facts().find(|facts| facts.nodes.is_some());
    if let Some(facts) = reader {
        match fleet.objects(&facts.node).await {
            Ok(found) => objects = Some(found),
            Err(error) => failed.push(format!("{}: nodes and pods: {}", facts.node, error.why())),
        }
    }
    let all = probes::of(spec, observed, objects.as_ref());
    let calls = all.iter().map(async |(node, probes)| (*node, fleet.examine(node, probes).await));
    let mut evidence = BTreeMap::<NodeName, Evidence>::new();
    for (node, answer) in join_all(calls).await {
        match answer {
            Ok(found) => drop(evidence.insert(node.clone(), found)),
            Err(error) => failed.push(format!("{node}: logs and probes: {}", error.why())),
        }
    }
    let is_ready = |it: &Evidence| it.api_server.as_ref().is_some_and(|it| it.problem.is_none());
    if observed.all_facts().all(|facts| facts.nodes.is_none())
        && let Some((node, _)) = evidence.iter().find(|(_, it)| is_ready(it))
    {
        failed.push(format!("{node}: nodes and pods: its API server has not listed the nodes"));
    }
    (objects, evidence)
}

/// Returns the steps whose findings are `wanted`. The others are dropped as each node answers.
async fn check(
    fleet: &dyn Fleet,
    mut steps: BTreeMap<NodeName, Vec<Step>>,
    observed: &Observed,
    wanted: fn(&Finding) -> bool,
    failed: &mut Vec<String>,
) -> Vec<(Step, Finding)> {
    steps.retain(|node, _| observed.facts(node).is_some());
    let calls = steps.into_iter().map(async |(node, steps)| {
        let goals: Vec<Goal> = steps.iter().map(|step| step.goal.clone()).collect();
        let why = match timeout(CHECKS, fleet.check(&node, &goals)).await {
            Ok(Ok(findings)) => {
                let checked = steps.into_iter().zip(findings);
                return Ok(Vec::from_iter(checked.filter(|(_, finding)| wanted(finding))));
            }
            Ok(Err(error)) => error.why(),
            Err(_elapsed) => format!("no answer within {} s", CHECKS.as_secs()),
        };
        Err(format!("{node}: settings: {why}"))
    });
    let mut findings = Vec::new();
    for answer in join_all(calls).await {
        match answer {
            Ok(found) => findings.extend(found),
            Err(why) => failed.push(why),
        }
    }
    findings
}

/// Checks once more the steps whose components may only have answered late. The first check ran
/// beside the collection of the evidence, whose load can make them miss their time limits.
async fn confirm(
    fleet: &dyn Fleet,
    spec: &ClusterSpec,
    observed: &Observed,
    differences: &mut Vec<(Step, Finding)>,
) {
    let mut doubtful = BTreeMap::<NodeName, Vec<Step>>::new();
    for (step, finding) in &*differences {
        if let Finding::Drifted(drifts) = finding
            && !matches!(step.goal, Goal::Host(_))
            && drifts.iter().any(|drift| !drift.in_use)
        {
            doubtful.entry(step.id.node.clone()).or_default().push(step.clone());
        }
    }
    // Facts that show a server's fault confirm it, and one that hangs would cost its seconds again.
    if doubtful.is_empty()
        || Health::of(spec, observed, now_ms()).obstacle_to(Work::OnServers).is_some()
    {
        return;
    }
    // Without a second result the first remains, so a failed call leaves nothing unexamined.
    let is_known = |finding: &Finding| !matches!(finding, Finding::Unknown { .. });
    let known = check(fleet, doubtful, observed, is_known, &mut Vec::new()).await.into_iter();
    let mut known = BTreeMap::from_iter(known.map(|(step, finding)| (step.id, finding)));
    differences.retain_mut(|(step, finding)| {
        if let Some(second) = known.remove(&step.id).filter(|second| second != finding) {
            debug!(step = %step.id, first = ?finding.without_secrets(), "the second check differs");
            *finding = second;
        }
        !finding.is_satisfied()
    });
}

impl Gathered {
    /// Returns the control plane whose API server has answered each node at the endpoint, or the address
    /// of one that cluster.yaml lacks.
    pub(crate) fn behind_endpoint(&self, spec: &ClusterSpec) -> BTreeMap<&NodeName, String> {
        let answers = self.evidence.iter().filter_map(|(from, evidence)| {
            let server: SocketAddr = evidence.outcomes.behind_endpoint.as_ref()?.parse().ok()?;
            let node = spec.nodes.iter().find(|node| node.address == server.ip());
            Some((from, node.map_or_else(|| server.to_string(), |node| node.name.to_string())))
        });
        answers.collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use quorate_proto::Drift;
    use quorate_proto::goal::Kind;

    use super::*;
    use crate::doctor::fake::Nodes;
    use crate::status::tests::Site;

    fn unhealthy() -> Finding {
        Finding::from_drifts([Drift::new("etcd member cp-2", "not healthy", "a healthy voter")])
    }

    /// Returns the differences of a diagnosis in which the member of cp-2 fails its first check.
    async fn differences(site: Site, second: Finding) -> Vec<Finding> {
        let was_checked = AtomicBool::new(false);
        let check = move |node: &str, goal: &Goal| {
            if node != "cp-2" || goal.kind() != Kind::EtcdMember {
                return Finding::Satisfied;
            }
            if was_checked.swap(true, Ordering::Relaxed) { second.clone() } else { unhealthy() }
        };
        let observed = site.survey.observed.clone();
        let fleet: Arc<dyn Fleet> = Arc::new(Nodes { observed, evidence: BTreeMap::new(), check });
        let gathered = Box::pin(gather_after(site.survey, &fleet, &site.spec)).await;
        gathered.differences.into_iter().map(|(_, finding)| finding).collect()
    }

    #[tokio::test]
    async fn one_slow_answer_is_no_difference() {
        assert_eq!(differences(Site::healthy(), Finding::Satisfied).await, []);
    }

    #[tokio::test]
    async fn difference_remains_unless_satisfied() {
        for second in [unhealthy(), Finding::Unknown { why: "timed out".to_owned() }] {
            assert_eq!(differences(Site::healthy(), second).await, [unhealthy()]);
        }
    }

    #[tokio::test]
    async fn second_difference_replaces_the_first() {
        let quota = Finding::from_drifts([Drift::new("quota", "2 GiB", "8 GiB").in_use()]);
        assert_eq!(differences(Site::healthy(), quota.clone()).await, [quota]);
    }

    #[tokio::test]
    async fn only_a_servers_fault_confirms_the_first() {
        for (node, expected) in [("cp-3", vec![unhealthy()]), ("worker-1", vec![])] {
            let mut site = Site::healthy();
            site.set_unreachable(node);
            assert_eq!(differences(site, Finding::Satisfied).await, expected, "{node}");
        }
    }
}
