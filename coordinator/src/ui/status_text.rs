//! The output of `quorate status`: a summary, the nodes, the members of etcd, and what to do next.

use quorate_proto::{Diagnostic, DriftRecord, NodeName};

use super::hints::{self, Hints};
use super::lists::{abridged, few};
use super::{backup_text, duration, first_few, indented, node_table, plural, table, utc, utc_s};
use crate::health::State;
use crate::run::short;
use crate::spec::Role;
use crate::status::Action;
use crate::status::{
    EtcdStatus, MemberState, MemberStatus, NodeStatus, OperationStatus, Stage, StartedBy, Status,
    Summary, VirtualIpStatus,
};

/// The smallest offset of a clock that is shown.
const CLOCK_MS: u64 = 500;

/// Returns the status, with the health and its cause before the next command. `machines` adds
/// columns about the machines.
pub(crate) fn text(
    status: &Status,
    machines: bool,
    judged: Option<&Summary>,
    verdict: Option<&Diagnostic>,
    hints: &Hints,
) -> String {
    let versions: Vec<String> = status.versions.iter().map(ToString::to_string).collect();
    let versions = match versions.join(" and ") {
        none if none.is_empty() => none,
        versions => format!(", Kubernetes {versions}"),
    };
    let width = status.nodes.iter().map(|node| node.node.as_str().len()).max().unwrap_or(0);
    let notes = few(status.nodes.iter().filter_map(|node| {
        let lines = lines(node)?.join("\n");
        Some(format!("{:width$}  {}\n", node.node.as_str(), indented(&lines, width + 2)))
    }));
    let notes = if notes.is_empty() { notes } else { notes + "\n" };
    let blocked =
        status.blocked.iter().map(|it| format!("blocked: {}\n", indented(&abridged(it), 2)));
    format!(
        "cluster {}{versions}\n{}\n\n{}\n{notes}{}{}{}{}\n{}{}{}{}next: {}\n",
        status.cluster,
        status.summary,
        node_table::text(status, machines),
        status.virtual_ip.as_ref().map(virtual_ip).unwrap_or_default(),
        match (&status.etcd, &status.unmanaged_etcd[..]) {
            (Some(members), []) => etcd(members),
            (None, []) => "etcd: no member is reachable\n".to_owned(),
            (_, urls) => format!("etcd: not managed by quorate, at {}\n", urls.join(", ")),
        },
        super::security_text::line(status),
        hints.text(&status.backup.as_ref().map(backup_text::line).unwrap_or_default()),
        super::victims_text::text(&status.victims, hints),
        hints.text(&judged.map(health).unwrap_or_default()),
        hints.text(&blocked.collect::<String>()),
        verdict.map(hints::cause).unwrap_or_default(),
        hints.text(judged.map_or(&status.next, |summary| &summary.next.text)),
    )
}

fn health(summary: &Summary) -> String {
    match summary.state {
        State::Absent => String::new(),
        State::Healthy => {
            let rest = summary.not_examined.join(", ");
            format!("{}not examined: {rest}; see `quorate doctor`\n", health_line(summary))
        }
        State::Degraded | State::Down | State::Unknown | State::Changing | State::ShutDown => {
            health_line(summary)
        }
    }
}

fn health_line(Summary { state, faults, .. }: &Summary) -> String {
    let why = if faults.is_empty() { String::new() } else { format!(": {}", first_few(faults, 2)) };
    format!("health: {}{why}\n", state.as_str())
}

/// Returns the lines of `status` about the health and the next step, for the report of another
/// command. They are empty if there is nothing to do.
pub(crate) fn judged(summary: &Summary, hints: &Hints) -> String {
    if summary.next.action == Action::None || summary.state == State::Absent {
        return String::new();
    }
    hints.text(&format!("{}next: {}\n", health_line(summary), summary.next.text))
}

/// Returns a text that changes with the state of the cluster, but not with time.
pub fn state(status: &Status) -> String {
    let Status { summary, next, virtual_ip: held, .. } = status;
    [summary, next, &node_table::text(status, false), &held.iter().map(virtual_ip).collect()]
        .map(String::as_str)
        .concat()
        + &status.victims.lines().concat()
}

/// Returns which load balancer has the virtual IP address.
pub(super) fn virtual_ip(status: &VirtualIpStatus) -> String {
    let VirtualIpStatus { address, nodes } = status;
    let nodes: Vec<&str> = nodes.iter().map(NodeName::as_str).collect();
    match nodes[..] {
        [] => format!(
            "virtual IP address {address}: NO LOAD BALANCER HAS IT\n  hint: `journalctl -u keepalived` on \
             the load balancers shows the reason\n"
        ),
        [node] => format!("virtual IP address {address}: {node}\n"),
        _ => format!(
            "virtual IP address {address}: SEVERAL NODES HAVE IT: {}\n  hint: allow IP protocol 112 (VRRP) \
             between them\n",
            nodes.join(", ")
        ),
    }
}

/// Returns what the row of a node cannot say; `None` if the row says all.
fn lines(node: &NodeStatus) -> Option<Vec<String>> {
    let roles: Vec<&str> = node.roles.iter().map(|role| role_name(*role)).collect();
    let mut lines = vec![format!("{}: {}", roles.join(" and "), stage(node))];
    if let Some(under_way) = &node.under_way {
        lines.extend(operation(under_way));
    }
    let offset = node.clock_offset_ms.unwrap_or_default();
    if offset.unsigned_abs() > CLOCK_MS {
        let apart = duration(offset.unsigned_abs());
        let way = if offset > 0 { "ahead of" } else { "behind" };
        lines.push(format!("clock is {apart} {way} this machine"));
    }
    if node.out_of_service {
        lines.push("out of service until it answers the control planes again".to_owned());
    }
    if node.in_maintenance {
        lines.push("in maintenance, drained until it is uncordoned".to_owned());
    }
    if node.facts.as_ref().is_some_and(|facts| facts.machine.reboot_required) {
        lines.push("the machine needs a reboot, see `quorate node maintain`".to_owned());
    }
    if let Some(DriftRecord { at_s, drifted }) = node.drift() {
        lines.push(format!("DRIFT at {} UTC: {}", utc_s(*at_s), first_few(drifted, 2)));
    }
    let is_stuck = (Stage::MemberUnstarted..=Stage::NoApiServer).contains(&node.stage);
    (lines.len() > 1 || is_stuck || node.unreachable.is_some()).then_some(lines)
}

fn role_name(role: Role) -> &'static str {
    match role {
        Role::LoadBalancer => "load balancer",
        Role::Etcd => "etcd",
        Role::ControlPlane => "control plane",
        Role::Worker => "worker",
    }
}

fn stage(node: &NodeStatus) -> String {
    let kubelet = node.kubelet_version;
    let kubelet = kubelet.map_or_else(String::new, |version| format!(", kubelet {version}"));
    match node.stage {
        Stage::Unreachable => {
            let absence = node.unreachable.as_ref();
            return absence.map(|why| format!("{}: {why}", why.word())).unwrap_or_default();
        }
        Stage::LoadBalancer => "reachable",
        Stage::Bare => "no kubelet installed",
        Stage::NoMember => "not in etcd",
        Stage::Installed => "packages installed, not joined",
        Stage::Certified => "certificates installed, not joined",
        Stage::Configured => "kubeconfigs written, not joined",
        Stage::Joining => "kubelet started, waiting for its certificate",
        Stage::PodsInPlace => "static pods created, not in etcd",
        Stage::MemberUnstarted => "added to etcd, never started",
        Stage::Learner => "etcd learner",
        Stage::MemberRemoved => "ETCD MEMBER WAS REMOVED",
        Stage::MemberDown => "ETCD MEMBER IS DOWN",
        Stage::NoApiServer => "etcd voter, NO API SERVER POD",
        Stage::Joined if node.ready == Some(false) => "joined, NOT READY",
        Stage::Joined => "joined",
        Stage::Running if node.ready == Some(false) => "running, etcd voter, NODE NOT READY",
        Stage::Voting => "etcd voter",
        Stage::Serving if node.ready == Some(false) => "running, NODE NOT READY",
        Stage::Serving => "running",
        Stage::Running => "running, etcd voter",
    }
    .to_owned()
        + &kubelet
}

fn operation(under_way: &OperationStatus) -> [String; 2] {
    let OperationStatus { doing, term, started_by, since_ms, for_ms, .. } = under_way;
    let (elapsed, since) = (duration(*for_ms), utc(*since_ms));
    let whose = match started_by {
        StartedBy::ActiveRun => "which is active on this machine",
        StartedBy::EndedRun => "which has ended",
        StartedBy::OtherCoordinator => "of another coordinator",
    };
    [
        format!("{doing} for {elapsed}, since {since} UTC"),
        format!("for run {} (term {}), {whose}", short(&term.run), term.number),
    ]
}

fn etcd(etcd: &EtcdStatus) -> String {
    let leader = match &etcd.leader {
        Some(leader) => format!("leader {leader}"),
        None => "NO LEADER: writes fail".to_owned(),
    };
    let members = etcd.members.iter();
    let members: Vec<[String; 3]> = members
        .map(|member| [member.id.clone(), member.label().to_owned(), member_text(member)])
        .collect();
    format!(
        "etcd, seen from {}: {}, {leader}, tolerating {}\n  {}\n",
        etcd.seen_from,
        plural(etcd.count.voters, "voter"),
        plural(etcd.tolerance, "failure"),
        indented(table(&members, 0..1).trim_end(), 2),
    )
}

fn member_text(member: &MemberStatus) -> String {
    let health = if member.healthy { "healthy" } else { "UNHEALTHY" };
    let state = match member.state {
        MemberState::Voter => format!("voter, {health}"),
        MemberState::Learner => format!("learner, {health}"),
        MemberState::Unstarted => "added, never started".to_owned(),
    };
    let at = match member.state {
        MemberState::Voter if member.node.is_some() => String::new(),
        MemberState::Voter | MemberState::Learner | MemberState::Unstarted => {
            format!(", {}", member.peer_urls.join(" "))
        }
    };
    let unknown = if member.node.is_none() { ", NOT IN cluster.yaml" } else { "" };
    format!("{state}{at}{unknown}")
}
