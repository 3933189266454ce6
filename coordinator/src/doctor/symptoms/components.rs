//! Services and static pods: whether they run and, if not, what their logs say.

use quorate_proto::diagnosis::{Cause, Component, Evidence, RunState};

use crate::doctor::log_line::LogLine;
use crate::doctor::symptom::Confidence::{High, Medium};
use crate::doctor::symptom::{Part, Symptom};
use crate::doctor::{Cluster, Target};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// The kubelet logs these about pods, and the objects of the API show them better.
const OF_PODS: [Cause; 2] = [Cause::ImagePull, Cause::CniNotInitialised];
/// The lines of a running component that count as current.
const RECENT: usize = 20;

pub(super) fn add(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    for (node, evidence) in cluster.joined() {
        let mut of_node = Vec::new();
        let pods = static_pods(cluster.spec, node);
        of_node.extend(pods.iter().filter_map(|(name, part)| manifest(evidence, name, *part)));
        for (name, part) in services(cluster.spec, node).into_iter().chain(pods) {
            let component = evidence.components.iter().find(|it| it.name == name);
            let is_unwell = is_unwell(cluster, node, evidence, part);
            of_node.extend(component.and_then(|component| state(component, part, is_unwell)));
        }
        found.extend(of_node.into_iter().map(|symptom| symptom.on(&node.name)));
    }
}

pub(in crate::doctor) fn services(
    spec: &ClusterSpec,
    node: &NodeSpec,
) -> Vec<(&'static str, Part)> {
    let balancer = spec.load_balancer.as_ref().map(|it| it.program.unit()).unwrap_or_default();
    let shares_address = spec.virtual_ip().is_some() && node.roles.contains(&Role::LoadBalancer);
    let all = [
        (node.has_kubelet(), "containerd", Part::Containerd),
        (node.has_kubelet(), "kubelet", Part::Kubelet),
        (node.roles.contains(&Role::Etcd), "etcd", Part::Etcd),
        (spec.runs_balancer(node), balancer, Part::Balancer),
        (shares_address, "keepalived", Part::Balancer),
    ];
    all.into_iter().filter_map(|(has, name, part)| has.then_some((name, part))).collect()
}

fn static_pods(spec: &ClusterSpec, node: &NodeSpec) -> Vec<(&'static str, Part)> {
    let mut pods = vec![
        ("kube-apiserver", Part::ApiServer),
        ("kube-controller-manager", Part::Controllers),
        ("kube-scheduler", Part::Controllers),
    ];
    pods.extend(spec.is_stacked().then_some(("etcd", Part::Etcd)));
    if node.roles.contains(&Role::ControlPlane) { pods } else { Vec::new() }
}

fn manifest(evidence: &Evidence, name: &str, part: Part) -> Option<Symptom> {
    let own = format!("{name}.yaml");
    let defining = evidence.manifests.iter().filter(|it| it.pod.as_deref() == Some(name));
    let files: Vec<&str> = defining.map(|it| it.file.as_str()).collect();
    let (cause, evidence) = match files.len() {
        1 => return None,
        0 if evidence.manifests.iter().any(|it| it.file == own) => {
            (Cause::ManifestInvalid, format!("{own} is not YAML, or has no container"))
        }
        0 => (Cause::ManifestMissing, format!("/etc/kubernetes/manifests has no {own}")),
        _ => (Cause::ManifestRepeated, files.join(", ")),
    };
    Some(Symptom::new(cause, part, High, evidence).of(Target::component(name)))
}

/// Returns whether a part does not do its work, although it may be running.
fn is_unwell(cluster: Cluster<'_>, node: &NodeSpec, evidence: &Evidence, part: Part) -> bool {
    let object = || cluster.object(node.name.as_str());
    (part == Part::Kubelet && object().is_some_and(|it| it.not_ready.is_some()))
        || (part == Part::ApiServer && evidence.api_server.iter().any(|it| it.problem.is_some()))
        || (part == Part::Etcd && !cluster.has_healthy_member(node))
}

fn state(component: &Component, part: Part, is_unwell: bool) -> Option<Symptom> {
    let Component { name, state, log } = component;
    let symptom = match state {
        RunState::Running if is_unwell => in_log(name, log.iter().rev().take(RECENT), part)?,
        RunState::Running => return None,
        RunState::Stopped => Symptom::new(Cause::ServiceStopped, part, High, "it is inactive"),
        RunState::Exited => in_log(name, log.iter().rev(), part).unwrap_or_else(|| {
            let own = log.iter().rev().find(|line| !line.contains(" systemd["));
            // A unit can fail before its program starts.
            let own = own.or_else(|| log.iter().rev().find(|line| line.contains("status=")));
            let evidence = own
                .or_else(|| log.last())
                .map_or_else(|| "it has no log".to_owned(), |line| quoted(line));
            Symptom::new(Cause::ComponentFails, part, Medium, evidence)
        }),
    };
    Some(symptom.of(Target::component(name)))
}

/// Returns the symptom of the first line that has the signature of a cause.
pub(super) fn in_log<'a>(
    component: &str,
    mut lines: impl Iterator<Item = &'a String>,
    part: Part,
) -> Option<Symptom> {
    lines.find_map(|line| {
        let cause = Cause::in_log_of(component, line).filter(|cause| !OF_PODS.contains(cause))?;
        let confidence = if cause.is_fatal() { High } else { Medium };
        Some(Symptom::new(cause, part, confidence, quoted(line)))
    })
}

fn quoted(line: &str) -> String {
    format!("its log has: {}", LogLine::of(line).message)
}
