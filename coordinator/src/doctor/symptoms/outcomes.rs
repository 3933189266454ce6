//! Work that the cluster does not do, whether or not a cause is known.

use quorate_proto::diagnosis::{Cause, DnsAnswer, Malfunction, RunState, YoungMalfunction};

use crate::doctor::symptom::Confidence::{High, Low, Medium};
use crate::doctor::symptom::{Part, Symptom};
use crate::doctor::young::{Onset, Youth};
use crate::doctor::{Cluster, dns_query};
use crate::spec::{NodeSpec, Role};

/// Messages about sandboxes, each with the work of a person.
const HINTS: [(&str, &str); 3] = [
    (
        "already has an IP address different from",
        "the bridge has a previous pod subnet: run `quorate node drain NODE`, reboot the node, then \
         run `quorate node uncordon NODE`",
    ),
    (
        "no IP addresses available in range set",
        "run `quorate node drain NODE`, stop the node's kubelet, move its reservations in \
         /var/lib/cni/networks away, reboot it, then run `quorate node uncordon NODE`",
    ),
    (
        "resolv.conf: no such file",
        "restore that file on the node, or start the resolver that writes it",
    ),
];

/// A controller removes these taints once it has prepared a node. The probe tolerates them.
const OF_STARTUP: [&str; 3] = [
    "node.cloudprovider.kubernetes.io/uninitialized",
    super::pods::NETWORK_UNAVAILABLE,
    "node.cilium.io/agent-not-ready",
];

/// `found` has to have the symptoms of components and pods already.
pub(super) fn add(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    of_machines(cluster, found);
    startup_taints(cluster, found);
    shared_keys(cluster, found);
    // All API servers show the same, unless one cannot reach a webhook or an aggregated API.
    let reports = cluster.examined().filter_map(|(_, evidence)| evidence.outcomes.cluster.as_ref());
    let mut all = Vec::from_iter(reports.flatten());
    all.sort_by_key(|malfunction| identity(malfunction));
    all.dedup_by_key(|malfunction| identity(malfunction));
    found.extend(all.into_iter().filter_map(|malfunction| of_cluster(cluster, malfunction)));
    let young = cluster.examined().flat_map(|(_, evidence)| &evidence.outcomes.young);
    found.extend(young.filter_map(|young| of_young(cluster, young)));
}

fn of_young(cluster: Cluster<'_>, young: &YoungMalfunction) -> Option<Symptom> {
    let symptom = of_cluster(cluster, &young.malfunction)?;
    // A boot may need longer than the symptom itself.
    let after_start_s = symptom.youth.map_or(0, |youth| youth.judged_in_s);
    let judged_in_s = young.fault_from_s.saturating_sub(young.age_s).max(after_start_s);
    let youth = Youth { since: Onset::Symptom, age_s: young.age_s, judged_in_s };
    Some(Symptom { youth: Some(youth), ..symptom })
}

fn identity(malfunction: &Malfunction) -> (&str, &str, Option<&str>) {
    (&malfunction.cause, &malfunction.subject, malfunction.node.as_deref())
}

/// Returns the youth of the symptoms of a node that has just booted.
fn booting(cluster: Cluster<'_>, node: &NodeSpec) -> Option<Youth> {
    let up_ms = cluster.observed.facts(&node.name)?.machine.up_ms;
    // The oldest agents report no uptime.
    Youth::after(Onset::Boot, up_ms).filter(|_| up_ms > 0)
}

fn startup_taints(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    let objects = cluster.gathered.objects.iter().flat_map(|objects| &objects.nodes);
    for object in objects.filter(|object| object.not_ready.is_none()) {
        let Some(key) = object.taints.iter().find(|key| OF_STARTUP.contains(&key.as_str())) else {
            continue;
        };
        let node = cluster.spec.nodes.iter().find(|node| node.name.as_str() == object.name);
        if let Some(node) = node {
            let symptom = Symptom::new(Cause::StartupTaintLeft, Part::Addons, High, "it is Ready");
            let youth = booting(cluster, node);
            found.push(
                Symptom { explains_nothing: true, youth, ..symptom }.about(key).on(&node.name),
            );
        }
    }
}

fn shared_keys(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    let planes = cluster.joined().filter(|(node, _)| node.roles.contains(&Role::ControlPlane));
    for (node, evidence) in planes.clone() {
        for (path, own) in &evidence.outcomes.shared_keys {
            let all = planes.clone().filter_map(|(_, other)| other.outcomes.shared_keys.get(path));
            // During a rotation, some files have two keys.
            let agreeing = all.clone().filter(|keys| keys.iter().any(|key| own.contains(key)));
            if agreeing.count() * 2 <= all.count() {
                let evidence = "no majority of them has a key of this node's file";
                let symptom =
                    Symptom::new(Cause::SharedKeysDiffer, Part::Controllers, High, evidence);
                found
                    .push(Symptom { explains_nothing: true, ..symptom }.about(path).on(&node.name));
            }
        }
    }
}

fn of_machines(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    for (node, evidence) in cluster.joined() {
        let own = found.iter().filter(|symptom| symptom.node.as_ref() == Some(&node.name));
        let lacks_services = own.clone().any(|symptom| symptom.cause == Cause::ServicesUnreachable);
        let own =
            own.filter(|symptom| (Part::Containerd..=Part::PodNetwork).contains(&symptom.part));
        let causes = Vec::from_iter(own.map(|symptom| symptom.cause));
        let has_foreign_network = causes.contains(&Cause::CniForeign);
        // A network plugin that does not run, or does not reach the API, adds no routes.
        let is_blocked = causes == [Cause::PodNetworkBlocked];
        let at_service = evidence.dns.get(&dns_query(cluster.spec).0);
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
                Some(cause @ Cause::RuntimeDatabaseDamaged) => (cause, Part::Containerd, High),
                Some(cause @ (Cause::CheckpointDamaged | Cause::PinningDamaged)) => {
                    (cause, Part::Kubelet, High)
                }
                // Until its next start, a kubelet keeps the previous name.
                Some(cause @ Cause::HostNameChanged) if is_not_ready || ends_kubelet => {
                    (cause, Part::Kubelet, High)
                }
                // The only node of a cluster needs none.
                Some(cause @ Cause::RoutesMissing) if is_blocked => (cause, Part::PodNetwork, High),
                // With eBPF or IPVS, Services work without a route.
                Some(cause @ Cause::ServiceRouteMissing) if lacks_services => {
                    (cause, Part::Dns, High)
                }
                Some(cause @ Cause::PodResolverDown) if at_service == Some(&DnsAnswer::Always) => {
                    (cause, Part::Dns, Low)
                }
                // Without any rules, kube-proxy has a finding already, with the same remedy.
                Some(cause @ Cause::ProxyStale) if !lacks_services => (cause, Part::Dns, Medium),
                Some(cause @ Cause::SearchDomainWildcard) => (cause, Part::Addons, High),
                Some(cause @ Cause::IdentityIncomplete) => (cause, Part::Agent, High),
                Some(cause @ Cause::HostPortClosed) => (cause, Part::Addons, High),
                _ => continue,
            };
            let symptom = Symptom::new(cause, part, confidence, message).about(subject);
            let youth = booting(cluster, node).filter(|_| cause == Cause::PodResolverDown);
            found.push(
                Symptom { explains_nothing: part == Part::Addons, youth, ..symptom }.on(&node.name),
            );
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
    if cause == Cause::ControllerStalled {
        return Some(symptom(Part::Controllers, Low));
    }
    if cause == Cause::SecretsUnreadable {
        return Some(symptom(Part::Controllers, High));
    }
    if cause == Cause::ControllerIdle {
        let uptimes =
            cluster.reachable().filter_map(|(_, facts)| facts.kubernetes.api_server_up_ms);
        let youth = Youth::after(Onset::ApiServerStart, uptimes.max()?);
        return Some(Symptom { youth, ..symptom(Part::Controllers, Low) });
    }
    if [Cause::SystemPodsRejected, Cause::QuotaExceeded, Cause::DnsNotSelected].contains(&cause) {
        // Neither a restart nor more replicas help while no pod is admitted or selected.
        return Some(Symptom { explains_nothing: false, ..symptom(Part::Dns, High) });
    }
    let Some(node) = node else {
        // Kubernetes itself says so, and no cordon or pending edit is the reason.
        return Some(symptom(Part::Addons, High));
    };
    let (node, _) = cluster.reachable().find(|(known, _)| known.name.as_str() == node)?;
    if cause == Cause::OutsideNamesUnresolved {
        return Some(symptom(Part::Dns, Low).on(&node.name));
    }
    // A probe has had its own time.
    let youth = booting(cluster, node).filter(|_| cause != Cause::ProbeNotStarted);
    let is_ready =
        cluster.object(node.name.as_str()).is_none_or(|object| object.not_ready.is_none());
    let confidence = if cause == Cause::LogsUnavailable { Low } else { Medium };
    is_ready
        .then(|| by_message(Symptom { youth, ..symptom(Part::Node, confidence) }).on(&node.name))
}

/// Gives a failed sandbox the cause or the hint that its message shows.
fn by_message(symptom: Symptom) -> Symptom {
    if symptom.evidence.contains("flannel/subnet.env: no such file") {
        return Symptom { cause: Cause::CniMissing, ..symptom };
    }
    let hint = HINTS.iter().find(|(text, _)| symptom.evidence.contains(text));
    Symptom { remedy: hint.map(|(_, hint)| (*hint).to_owned()), ..symptom }
}
