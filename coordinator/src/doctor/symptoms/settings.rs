//! Differences from cluster.yaml, as `quorate plan` would find them.

use std::collections::BTreeSet;

use quorate_proto::diagnosis::{Cause, RunState, Severity};
use quorate_proto::goal::{EtcdGoal, Interruption, Kind, Material};
use quorate_proto::{Drift, Finding, Goal, NodeName};

use crate::doctor::Cluster;
use crate::doctor::symptom::Confidence::{High, Low, Medium};
use crate::doctor::symptom::{Part, Symptom};
use crate::plan::Step;
use crate::spec::first_few;

/// `found` has to have all other symptoms already.
pub(super) fn add(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    let blocked =
        |why: &str| Symptom::new(Cause::PlanBlocked, Part::Plan, Low, why.replace('\n', "; "));
    found.extend(cluster.gathered.blocked.iter().map(|why| blocked(why)));
    for (node, _) in
        cluster.reachable().filter(|(it, _)| cluster.exists() && !cluster.has_joined(it))
    {
        let evidence = "it has no kubelet.conf, and no data of etcd";
        found.push(Symptom::new(Cause::NodeNotJoined, Part::System, High, evidence).on(&node.name));
    }
    let failing = found
        .iter()
        .filter(|it| it.cause.row().severity > Severity::Warning && !it.cause.is_of_others());
    let failing: BTreeSet<_> = failing.map(|it| it.node.clone()).collect();
    // Such a difference would only repeat that a component does not serve.
    let is_news = |it: &Symptom| {
        it.confidence > Low || !(failing.contains(&it.node) || failing.contains(&None))
    };
    for (step, finding) in &cluster.gathered.differences {
        match &finding.without_secrets() {
            Finding::Drifted(drifts) if missing(step, drifts).next().is_some() => {
                // Without its Service or kube-proxy, no node reaches DNS.
                let routes = |symptom: Symptom| {
                    ["Service ", "DaemonSet "].iter().any(|kind| symptom.subject.starts_with(kind))
                };
                if missing(step, drifts).any(routes) {
                    found.retain(|symptom| symptom.cause != Cause::ServicesUnreachable);
                }
                found.extend(missing(step, drifts));
            }
            Finding::Refused { .. } if step.goal.kind() == Kind::Sysctls => {
                finding.refusals().for_each(|why| overridden(&step.id.node, why, found));
            }
            Finding::Drifted(drifts) => {
                found.extend(difference(cluster, step, drifts).filter(is_news));
            }
            Finding::Refused { .. } => {
                found.extend(finding.refusals().map(|why| blocked(why).on(&step.id.node)));
            }
            Finding::Satisfied | Finding::Unknown { .. } => {}
        }
    }
}

/// Adds a line of a sysctl file. It may only take effect at the next boot, so it takes the place of a
/// blocked pod network, and explains nothing else.
fn overridden(node: &NodeName, why: &str, found: &mut Vec<Symptom>) {
    let is_effect = |symptom: &Symptom| {
        symptom.cause == Cause::PodNetworkBlocked
            && symptom.node.as_ref() == Some(node)
            && why.contains("forward")
    };
    let blocked = found.extract_if(.., |symptom| is_effect(symptom)).last();
    let (part, confidence) =
        blocked.map_or((Part::Plan, High), |blocked| (blocked.part, blocked.confidence));
    found.push(Symptom::new(Cause::SysctlOverridden, part, confidence, why).on(node));
}

/// Returns the objects that kube-proxy and CoreDNS lack. Each is a cause, and no effect of the network.
fn missing<'a>(step: &'a Step, drifts: &'a [Drift]) -> impl Iterator<Item = Symptom> + 'a {
    // Without its Deployment, CoreDNS has a symptom of its own.
    let is_object =
        |drift: &&Drift| drift.found == "missing" && !drift.what.starts_with("Deployment ");
    let objects = drifts.iter().filter(|_| step.goal.kind() == Kind::Addons).filter(is_object);
    let evidence = "the API server does not have it";
    objects.map(move |drift| {
        let symptom = Symptom::new(Cause::ObjectMissing, Part::Dns, High, evidence);
        Symptom { explains_nothing: true, ..symptom.about(&drift.what) }
    })
}

fn difference(cluster: Cluster<'_>, step: &Step, drifts: &[Drift]) -> Option<Symptom> {
    let node = cluster.spec.node(&step.id.node).filter(|node| cluster.has_joined(node))?;
    let components =
        cluster.gathered.evidence.get(&node.name).into_iter().flat_map(|it| &it.components);
    // These have symptoms of their own, with their logs.
    let down = components.filter(|it| it.state != RunState::Running);
    let down: Vec<String> = down.map(|it| format!("service {}", it.name)).collect();
    let others = drifts.iter().filter(|drift| !down.contains(&drift.what));
    let lines: Vec<String> = others
        .map(|Drift { what, found, wanted, .. }| format!("{what}: {found} (expected: {wanted})"))
        .collect();
    // The other differences of Kubernetes and etcd may only say that a component does not serve.
    let is_setting = matches!(step.goal, Goal::Host(_)) || drifts.iter().any(|drift| drift.in_use);
    let confidence = if is_setting { Medium } else { Low };
    let symptom =
        Symptom::new(Cause::SettingsDiffer, part(&step.goal), confidence, first_few(&lines, 3));
    let node = Some(node.name.clone()).filter(|_| !matches!(step.goal, Goal::Cluster(_)));
    (!lines.is_empty()).then(|| Symptom { node, ..symptom.about(step.goal.done()) })
}

fn part(goal: &Goal) -> Part {
    let traits = goal.traits();
    match goal {
        Goal::Host(_) => Part::System,
        Goal::Runtime(_) => Part::Containerd,
        Goal::Balancer(_) => Part::Balancer,
        // A member without its seal works, so that explains no failure.
        Goal::Etcd(EtcdGoal::EtcdSealed(_)) => Part::Plan,
        Goal::Etcd(_) if traits.material == Material::BackupPassword => Part::Backups,
        Goal::Etcd(_) => Part::Etcd,
        Goal::Kubeadm(..) if traits.interrupts == Some(Interruption::Kubelet) => Part::Kubelet,
        Goal::Kubeadm(..) if traits.interrupts == Some(Interruption::ControlPlane) => {
            Part::ApiServer
        }
        Goal::Kubeadm(..) => Part::Controllers,
        Goal::Cluster(_) => Part::Addons,
    }
}
