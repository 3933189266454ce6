//! Work that the cluster does not do, whether or not a cause is known.

use quorate_proto::diagnosis::{Cause, Malfunction, RunState};

use crate::doctor::Cluster;
use crate::doctor::symptom::Confidence::{High, Low, Medium};
use crate::doctor::symptom::{Part, Symptom};

/// After a start, pods wait for the network plugin, and controllers for their election.
const BOOT_MS: u64 = 120_000;

/// `found` has to have the symptoms of components and pods already.
pub(super) fn add(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    of_machines(cluster, found);
    // All API servers show the same, unless one cannot reach a webhook or an aggregated API.
    let reports = cluster.examined().filter_map(|(_, evidence)| evidence.outcomes.cluster.as_ref());
    let mut all = Vec::from_iter(reports.flatten());
    all.sort_by_key(|malfunction| identity(malfunction));
    all.dedup_by_key(|malfunction| identity(malfunction));
    for malfunction in all {
        let symptom = of_cluster(cluster, malfunction);
        if let Some(webhook) =
            symptom.as_ref().filter(|symptom| symptom.cause == Cause::WebhookDown)
        {
            blame_for_dns(webhook, found);
        }
        found.extend(symptom);
    }
}

fn identity(malfunction: &Malfunction) -> (&str, &str, Option<&str>) {
    (&malfunction.cause, &malfunction.subject, malfunction.node.as_deref())
}

fn of_machines(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    for (node, evidence) in cluster.joined() {
        let is_foreign = |symptom: &Symptom| {
            symptom.cause == Cause::CniForeign && symptom.node.as_ref() == Some(&node.name)
        };
        let has_foreign_network = found.iter().any(is_foreign);
        let is_not_ready =
            cluster.object(node.name.as_str()).is_some_and(|object| object.not_ready.is_some());
        let kubelet = evidence.components.iter().find(|component| component.name == "kubelet");
        let ends_kubelet = kubelet.is_some_and(|kubelet| kubelet.state == RunState::Exited);
        for Malfunction { cause, subject, message, .. } in &evidence.outcomes.machine {
            let (cause, part, confidence) = match Cause::of(cause) {
                Some(cause @ Cause::PluginMissing) if !has_foreign_network => {
                    (cause, Part::PodNetwork, High)
                }
                Some(cause @ Cause::RuntimeProgramMissing) => (cause, Part::PodNetwork, High),
                Some(cause @ Cause::RuntimeHangs) if ends_kubelet => {
                    (cause, Part::Containerd, Medium)
                }
                // It may only be busy, so a repair looks twice, and leaves a node alone that works.
                Some(cause @ Cause::RuntimeHangs) if is_not_ready => (cause, Part::Containerd, Low),
                _ => continue,
            };
            found
                .push(Symptom::new(cause, part, confidence, message).about(subject).on(&node.name));
        }
    }
}

fn of_cluster(cluster: Cluster<'_>, malfunction: &Malfunction) -> Option<Symptom> {
    let Malfunction { cause, subject, node, message, .. } = malfunction;
    let cause = Cause::of(cause)?;
    // None of these explains another fault, which would then not be repaired.
    let symptom = |part, confidence| Symptom {
        explains_nothing: true,
        ..Symptom::new(cause, part, confidence, message).about(subject)
    };
    if cause == Cause::ControllerIdle {
        let mut uptimes =
            cluster.reachable().filter_map(|(_, facts)| facts.kubernetes.api_server_up_ms);
        return uptimes.any(|up_ms| up_ms >= BOOT_MS).then(|| symptom(Part::Controllers, Low));
    }
    if cause == Cause::PodsDoNotStart {
        let (node, facts) =
            cluster.reachable().find(|(known, _)| Some(known.name.as_str()) == node.as_deref())?;
        let is_booting = (1..BOOT_MS).contains(&facts.machine.up_ms);
        let is_ready =
            cluster.object(node.name.as_str()).is_none_or(|object| object.not_ready.is_none());
        return (is_ready && !is_booting).then(|| symptom(Part::Node, Medium).on(&node.name));
    }
    // Kubernetes itself says so, and no cordon or pending edit is the reason.
    Some(symptom(Part::Addons, High))
}

/// More replicas do not help CoreDNS while no pod of kube-system is admitted.
fn blame_for_dns(webhook: &Symptom, found: &mut [Symptom]) {
    let without_pods = found.iter_mut().filter(|symptom| symptom.cause == Cause::DnsWithoutPods);
    for symptom in without_pods.filter(|_| webhook.evidence.contains("in kube-system ")) {
        symptom.evidence.clone_from(&webhook.evidence);
        symptom.remedy = Some(
            format!("{}: {}", webhook.text(), webhook.cause.row().remedy)
                .replace("{}", &webhook.subject),
        );
    }
}
