//! Finds for a symptom without a certain cause what a person would read next: the recent errors of the
//! responsible program, and the firewall rules that drop packets. Clues decide nothing.

use std::collections::BTreeSet;

use quorate_proto::NodeName;
use quorate_proto::diagnosis::{Cause, Evidence, PodLog, RunState};

use crate::doctor::Cluster;
use crate::doctor::log_line::LogLine;
use crate::doctor::symptom::{Confidence, Symptom};
use crate::spec::first_few;

/// Most lines of logs for one symptom.
const LINES: usize = 3;
/// Clients repeat a failed request within a minute.
const RECENT_S: i64 = 120;
/// A healthy kubelet or kube-proxy logs these, unless they are about a pod of the system.
const USUAL: [&str; 11] = [
    "Error removing ipset",
    "Could not get ipvs family",
    "Nameserver limits exceeded",
    "Error syncing pod",
    "PullImage from image service",
    "Failed to pull image",
    "start failed in pod",
    "MountVolume.",
    "Couldn't get configMap",
    "Couldn't get secret",
    "ContainerStatus from runtime service",
];

/// The programs that are responsible for a cause, beside its subject: services or containers.
const PROGRAMS: [(&[&str], &[Cause]); 7] = [
    (
        &["kubelet"],
        &[Cause::NodeNotReady, Cause::NodeDeleted, Cause::ProbeNotStarted, Cause::LogsUnavailable],
    ),
    (&["etcd"], &[Cause::MemberUnhealthy]),
    (&["kube-apiserver"], &[Cause::ApiServerNotReady]),
    (&["coredns"], &[Cause::DnsDown, Cause::NamesUnresolved, Cause::OutsideNamesUnresolved]),
    (&["kube-proxy"], &[Cause::ServicesUnreachable, Cause::PodPathBlocked, Cause::ProxyStale]),
    (
        &["kube-flannel", "calico-node", "cilium-agent"],
        &[
            Cause::PodNetworkBlocked,
            Cause::PodPathBlocked,
            Cause::CniMissing,
            Cause::CniNotInitialised,
        ],
    ),
    (&["containerd"], &[Cause::CniNotInitialised, Cause::CriDisabled]),
];

const OF_LOST_PACKETS: [Cause; 9] = [
    Cause::PodPathBlocked,
    Cause::PodNamesUnresolved,
    Cause::PortBlocked,
    Cause::PodNetworkBlocked,
    Cause::ServicesUnreachable,
    Cause::EndpointUnreachable,
    Cause::NamesUnresolved,
    Cause::OutsideNamesUnresolved,
    Cause::VirtualIpSplit,
];

/// Returns the lines that may show the cause of a symptom, each with its node.
pub(super) fn of(cluster: Cluster<'_>, symptom: &Symptom) -> Vec<String> {
    let all = &cluster.gathered.evidence;
    let nodes: Vec<(&NodeName, &Evidence)> = match &symptom.node {
        Some(node) => all.get_key_value(node).into_iter().collect(),
        None => all.iter().collect(),
    };
    let mut clues = Vec::new();
    let mut origins = BTreeSet::new();
    for (node, evidence) in nodes {
        let rules = &evidence.outcomes.dropping_rules;
        if OF_LOST_PACKETS.contains(&symptom.cause) && !rules.is_empty() {
            clues.push(format!("{node}: iptables has dropped packets by {}", first_few(rules, 4)));
        }
        for (program, line) in errors(symptom, evidence, cluster.now_s) {
            let is_news = !symptom.evidence.contains(line.message);
            if is_news && origins.len() < LINES && origins.insert(line.origin()) {
                clues.push(format!("{node}: {program} logs: {}", line.message));
            }
        }
    }
    clues
}

/// Returns the errors of the programs that are responsible for a symptom, the newest first.
fn errors<'a>(
    symptom: &Symptom,
    evidence: &'a Evidence,
    now_s: i64,
) -> Vec<(&'a str, LogLine<'a>)> {
    // The kubelet would only repeat the message of a sandbox.
    if symptom.confidence == Confidence::High || symptom.evidence.contains("pod sandbox") {
        return Vec::new();
    }
    let is_responsible = |name: &str| {
        let mut rows = PROGRAMS.iter().filter(|(_, causes)| causes.contains(&symptom.cause));
        name == symptom.subject || rows.any(|(programs, _)| programs.contains(&name))
    };
    let components = evidence.components.iter().filter(|found| is_responsible(&found.name));
    let components =
        components.map(|found| (&found.name, &found.log, found.state == RunState::Exited));
    let is_own = |log: &&PodLog| log.pod == symptom.subject || is_responsible(&log.container);
    let pods = evidence.pod_logs.iter().filter(is_own);
    let pods = pods.map(|log| (&log.container, &log.log, symptom.cause == Cause::SystemPodFails));
    let mut errors = Vec::new();
    for (program, log, has_exited) in components.chain(pods) {
        let counts = |line: &LogLine<'_>| {
            let is_recent = line.time_s.is_some_and(|time_s| now_s - time_s <= RECENT_S);
            let is_usual = USUAL.iter().any(|text| line.message.contains(text))
                && !line.message.contains("pod=\"kube-");
            (has_exited || is_recent) && line.is_error() && !is_usual
        };
        let lines = log.iter().rev().map(|line| LogLine::of(line));
        let mut found = Vec::from_iter(lines.clone().filter(counts));
        // Without a mark, the last line is the likeliest reason of an exit.
        if found.is_empty() && symptom.cause == Cause::SystemPodFails {
            found.extend(lines.take(1));
        }
        errors.extend(found.into_iter().map(|line| (program.as_str(), line)));
    }
    errors
}
