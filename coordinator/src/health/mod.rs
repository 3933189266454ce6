//! The faults that the facts of a cluster show. Pure. Unknown is not healthy.
//!
//! Facts have no webhooks, APIServices or workloads of others, so none of these is a fault.

mod absences;
mod certificates;
mod etcd;
mod fault;
mod functions;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod victims;

use std::cmp::Reverse;

pub(crate) use absences::{may_be_lost, quorum_may_return};
pub(crate) use certificates::{LOOPBACK as LOOPBACK_CERTIFICATE, overdue as overdue_certificates};
pub(crate) use etcd::judged as judged_etcd;
pub(crate) use fault::{Fault, NodeFault, Work};
pub(crate) use functions::{owes_vitals, vitals};
use quorate_proto::{EtcdFacts, Facts, NodeName};
use serde::{Serialize, Serializer};

use crate::plan::wrong_data::WrongData;
use crate::plan::{NodeList, Observed, backup_password};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// The static pods that each control plane has.
const OF_CONTROL_PLANES: [&str; 3] =
    ["kube-apiserver", "kube-controller-manager", "kube-scheduler"];

/// The components of a node, its network plugin and the controllers start within this time.
pub(crate) const BOOT_MS: u64 = 120_000;

/// The health of a cluster in one word. A later state overrides an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    Healthy,
    /// The API works, but a node, an etcd member or a component does not.
    Degraded,
    /// Clients cannot rely on the API, or applications cannot resolve names.
    Down,
    /// No node has data of a cluster.
    Absent,
    /// No control plane or etcd node answers. The cluster may still be running.
    Unknown,
    /// A command is at work, which explains the faults. Facts alone never have this state.
    Changing,
    /// By `quorate cluster shutdown`. Facts alone never have this state.
    ShutDown,
}

/// The judgement of one survey.
#[derive(Debug, Clone)]
pub(crate) struct Health {
    pub(crate) state: State,
    /// Worst first.
    pub(crate) faults: Vec<Fault>,
    /// See [`judged_etcd`].
    pub(crate) etcd: Option<(NodeName, EtcdFacts)>,
    pub(crate) wrong_data: Option<WrongData>,
}

impl Health {
    /// Judges a survey. `now_ms` is the time in milliseconds since 1970.
    pub(crate) fn of(spec: &ClusterSpec, observed: &Observed, now_ms: u64) -> Self {
        let now_s = i64::try_from(now_ms / 1_000).unwrap_or(i64::MAX);
        let etcd = judged_etcd(observed);
        let wrong_data = WrongData::of(spec, observed);
        let objects = observed.node_list().ok();
        let vitals = vitals(observed);

        // Of equally bad faults, the likelier cause comes first.
        let mut faults = Vec::from_iter(wrong_data.clone().map(Fault::WrongData));
        let out_of_service = observed.out_of_service();
        for node in &spec.nodes {
            let mut found = of_node(spec, node, observed, objects.as_ref(), now_s);
            if out_of_service.contains(node.name.as_str()) && observed.facts(&node.name).is_some() {
                found.insert(0, NodeFault::OutOfService);
            }
            if let Some((facts, vitals)) = observed.facts(&node.name).zip(vitals) {
                found.extend(functions::of_node(facts, vitals));
            }
            faults.extend(found.into_iter().map(|fault| Fault::Node {
                node: node.name.clone(),
                role: node.main_role(),
                fault,
            }));
        }
        faults.extend(unfinished(observed));
        faults.extend(of_backups(spec, observed, now_s));
        if spec.manages_etcd() {
            faults.extend(etcd::faults(spec, observed, etcd.as_ref().map(|(_, etcd)| etcd)));
        }
        faults.extend(objects.is_none().then_some(Fault::NoApiServer));
        faults.extend(of_virtual_ip(spec, observed));
        faults.extend(functions::faults(spec, observed));
        faults.sort_by_key(|fault| Reverse(fault.state()));

        let servers = || spec.with_role(Role::ControlPlane).chain(spec.etcd_members());
        let answers = |node: &NodeSpec| observed.facts(&node.name).is_some();
        let state = if !servers().any(answers) {
            State::Unknown
        } else if exists(observed) || wrong_data.is_some() {
            faults.first().map_or(State::Healthy, Fault::state)
        } else if servers().all(answers) {
            State::Absent
        } else {
            State::Unknown
        };
        Self { state, faults, etcd, wrong_data }
    }

    /// Adds a rotation of the backup password that only the record shows, because no node has moved.
    pub(crate) fn with_begun_rotation(mut self, is_begun: bool) -> Self {
        if is_begun && !self.faults.contains(&Fault::RotatingPassword) {
            self.faults.push(Fault::RotatingPassword);
        }
        self
    }

    /// Returns the faults that make the cluster less than healthy, worst first.
    pub(crate) fn failures(&self) -> impl Iterator<Item = &Fault> {
        self.faults.iter().filter(|fault| fault.state() > State::Healthy)
    }

    /// Returns the faults with which the cluster works, but is not protected: a rotation has left
    /// previous keys in use, or backups fail.
    pub(crate) fn lost_protection(&self) -> impl Iterator<Item = &Fault> {
        let is_lost =
            |fault: &&Fault| fault.rotation().is_some() || matches!(fault, Fault::BackupFails(..));
        self.faults.iter().filter(is_lost)
    }

    /// Returns the worst fault that rules out some unattended work.
    ///
    /// The arbiter also judges each plan. It permits more, because a person may be repairing.
    pub(crate) fn obstacle_to(&self, work: Work) -> Option<&Fault> {
        self.faults.iter().find(|fault| fault.stops(work))
    }

    /// Returns whether etcd has a leader, and the member of a node is healthy.
    pub(crate) fn has_healthy_member(&self, node: &NodeSpec) -> bool {
        let led = self.etcd.iter().filter(|(_, etcd)| etcd.leader.is_some());
        let mut members = led.flat_map(|(_, etcd)| &etcd.members);
        members.any(|member| member.healthy && member.is_of(&node.name, node.address))
    }
}

impl State {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Down => "down",
            Self::Absent => "absent",
            Self::Unknown => "unknown",
            Self::Changing => "changing",
            Self::ShutDown => "shut-down",
        }
    }
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// Returns whether a reachable node is part of a cluster.
pub(crate) fn exists(observed: &Observed) -> bool {
    observed.all_facts().any(has_cluster)
}

pub(crate) fn has_cluster(facts: &Facts) -> bool {
    facts.kubernetes.kubelet_conf || facts.kubernetes.etcd_data
}

/// Returns whether the components of a node may still be starting.
pub(crate) fn has_just_booted(facts: &Facts) -> bool {
    // The oldest agents report no uptime.
    (1..BOOT_MS).contains(&facts.machine.up_ms)
}

fn of_node(
    spec: &ClusterSpec,
    node: &NodeSpec,
    observed: &Observed,
    objects: Option<&NodeList<'_>>,
    now_s: i64,
) -> Vec<NodeFault> {
    let mut faults = Vec::new();
    match objects.and_then(|objects| objects.get(&node.name)) {
        Some(object) if object.in_maintenance() => faults.push(NodeFault::InMaintenance),
        Some(object) if object.drained || object.handed_over => faults.push(NodeFault::Drained),
        Some(_) | None => {}
    }
    let Some(facts) = observed.facts(&node.name) else {
        faults.push(NodeFault::Unreachable);
        return faults;
    };
    let held = &facts.kubernetes;
    if held.certificates.iter().any(|certificate| certificate.expires_s < now_s) {
        faults.push(NodeFault::CertificateExpired);
    }
    faults.extend(held.stopped.iter().cloned().map(NodeFault::Stopped));
    if node.roles.contains(&Role::ControlPlane) {
        let is_missing = |wanted: &&str| held.static_pods.iter().all(|pod| pod != wanted);
        faults.extend(OF_CONTROL_PLANES.into_iter().find(is_missing).map(NodeFault::PodMissing));
        faults.extend(facts.nodes.is_none().then_some(NodeFault::ApiServerDown));
    }
    if node.has_kubelet() && objects.is_some_and(|objects| !objects.is_ready(&node.name)) {
        faults.push(NodeFault::NotReady);
    }
    let first = overdue_certificates(spec, facts, now_s)
        .into_iter()
        .min_by_key(|certificate| certificate.expires_s);
    faults.extend(first.map(|certificate| NodeFault::CertificateExpiring(certificate.path)));
    faults
}

fn unfinished(observed: &Observed) -> impl Iterator<Item = Fault> {
    let held = || observed.all_facts().map(|facts| &facts.kubernetes);
    let restore = held().any(|held| held.restore.is_some()).then_some(Fault::Restoring);
    let rotation = held().any(|held| held.ca_rotation.next.is_some()).then_some(Fault::RotatingCa);
    let keys = held().any(|held| held.key_rotation().is_some()).then_some(Fault::RotatingKeys);
    restore.into_iter().chain(rotation).chain(keys)
}

fn of_backups(spec: &ClusterSpec, observed: &Observed, now_s: i64) -> Vec<Fault> {
    if spec.backups.is_none() {
        return Vec::new();
    }
    let mut passwords = backup_password::in_use(observed).map(|(password, _)| password);
    let first = passwords.next();
    let rotation = passwords.any(|other| Some(other) != first).then_some(Fault::RotatingPassword);
    let failure = |facts: &Facts| {
        let why = facts.kubernetes.backup.as_ref()?.problem(now_s)?;
        Some(Fault::BackupFails(facts.node.clone(), why))
    };
    rotation.into_iter().chain(observed.all_facts().filter_map(failure)).collect()
}

fn of_virtual_ip(spec: &ClusterSpec, observed: &Observed) -> Option<Fault> {
    let mut balancers = spec.with_role(Role::LoadBalancer);
    match observed.with_address(spec.virtual_ip()?.address).count() {
        0 if balancers.all(|node| observed.facts(&node.name).is_some()) => {
            Some(Fault::VirtualIpMissing)
        }
        0 => Some(Fault::VirtualIpUnseen),
        1 => None,
        _ => Some(Fault::VirtualIpSplit),
    }
}
