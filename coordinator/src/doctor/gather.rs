//! Makes the calls of a diagnosis: the facts of all nodes first, then their evidence and their
//! checks in parallel. Each has a time limit, so that nodes that hang cost only seconds.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_proto::diagnosis::{Evidence, Objects};
use quorate_proto::{Capability, Facts, Finding, Goal, NodeName};
use tokio::time::timeout;

use super::{Gathered, exists, measure, probes};
use crate::fleet::Fleet;
use crate::plan::{Blocked, Observed, Step};
use crate::procedure::Procedure;
use crate::run::driver::{Survey, survey};
use crate::spec::ClusterSpec;

/// The checks of a node take a second or two, and five more for each server that hangs.
const CHECKS: Duration = Duration::from_secs(12);

/// Calls all nodes. Changes nothing.
pub async fn gather(fleet: &Arc<dyn Fleet>, spec: &ClusterSpec) -> Gathered {
    let mut gathered = gather_after(survey(fleet, spec, None).await, fleet, spec).await;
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
    let ((objects, evidence), differences) = tokio::join!(
        examine(&**fleet, spec, observed, &mut failed_calls),
        check(&**fleet, steps, observed, &mut failed_checks),
    );
    failed_calls.extend(failed_checks);
    Gathered { survey, evidence, objects, differences, blocked, failed_calls, measurements: None }
}

/// The objects come first, because the nodes probe the pods of CoreDNS.
async fn examine(
    fleet: &dyn Fleet,
    spec: &ClusterSpec,
    observed: &Observed,
    failed: &mut Vec<String>,
) -> (Option<Objects>, BTreeMap<NodeName, Evidence>) {
    let mut objects = None;
    if let Some(facts) = observed.all_facts().find(|facts| facts.nodes.is_some()) {
        match fleet.objects(&facts.node).await {
            Ok(found) => objects = Some(found),
            Err(error) => failed.push(format!("{}: nodes and pods: {}", facts.node, error.why())),
        }
    }
    let all = probes::of(spec, observed, objects.as_ref());
    let calls = all.iter().map(async |(node, probes)| (*node, fleet.examine(node, probes).await));
    let mut evidence = BTreeMap::new();
    for (node, answer) in join_all(calls).await {
        match answer {
            Ok(mut found) => {
                if observed.facts(node).is_some_and(lacks_outcomes) {
                    found.missing.push(
                        "whether pods start and names resolve: run `quorate agent upgrade`"
                            .to_owned(),
                    );
                }
                evidence.insert(node.clone(), found);
            }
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

fn lacks_outcomes(facts: &Facts) -> bool {
    facts.kubernetes.kubelet_conf && !facts.supports(Capability::OUTCOMES)
}

async fn check(
    fleet: &dyn Fleet,
    mut steps: BTreeMap<NodeName, Vec<Step>>,
    observed: &Observed,
    failed: &mut Vec<String>,
) -> Vec<(Step, Finding)> {
    steps.retain(|node, _| observed.facts(node).is_some());
    let calls = steps.into_iter().map(async |(node, steps)| {
        let goals: Vec<Goal> = steps.iter().map(|step| step.goal.clone()).collect();
        let why = match timeout(CHECKS, fleet.check(&node, &goals)).await {
            Ok(Ok(findings)) => return Ok(steps.into_iter().zip(findings)),
            Ok(Err(error)) => error.why(),
            Err(_elapsed) => format!("no answer within {} s", CHECKS.as_secs()),
        };
        Err(format!("{node}: settings: {why}"))
    });
    let mut differences = Vec::new();
    for answer in join_all(calls).await {
        match answer {
            Ok(found) => differences.extend(found.filter(|(_, finding)| !finding.is_satisfied())),
            Err(why) => failed.push(why),
        }
    }
    differences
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
