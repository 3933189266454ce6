//! Chooses the next step. The first rule that applies wins.

use quorate_proto::{NodeName, RunId};

use super::judgement::{Circumstances, Unsettled};
use super::next::{Action, Next, if_lost, recovery};
use super::node::{NodeStatus, Stage, StartedBy};
use super::{CertificatesStatus, RunningHere, Status, etcd, names};
use crate::health::{Fault, Health, NodeFault, State, has_just_booted};
use crate::plan::{Absence, Observed, moves};
use crate::spec::ClusterSpec;

/// The faults that a node has while it is starting.
const OF_A_BOOT: [NodeFault; 4] = [
    NodeFault::NotReady,
    NodeFault::OutOfService,
    NodeFault::ApiServerDown,
    NodeFault::MemberUnhealthy,
];

/// A command of any operator that is at work, by its evidence.
pub(super) enum CommandAtWork {
    /// It holds the lock of this state directory.
    Here { run: RunId, pid: u32 },
    /// It holds the cluster's Lease. With a sentence about it.
    Holder(String),
    /// Only its operations show it, so it may have been interrupted.
    Inferred,
}

impl CommandAtWork {
    pub(super) fn of(
        status: &Status,
        observed: &Observed,
        circumstances: &Circumstances,
    ) -> Option<Self> {
        if let Some(RunningHere { run, pid, .. }) = &status.running {
            return Some(Self::Here { run: run.clone(), pid: *pid });
        }
        if let Some(holder) = &circumstances.holder {
            return Some(Self::Holder(holder.clone()));
        }
        // Without the API there is no Lease, and only its operations show another operator's run.
        let mut operations = status.nodes.iter().filter_map(|node| node.under_way.as_ref());
        let is_foreign =
            operations.any(|running| running.started_by == StartedBy::OtherCoordinator);
        (is_foreign && observed.node_list().is_err()).then_some(Self::Inferred)
    }
}

/// All that the rules read.
pub(super) struct Advice<'a> {
    pub(super) spec: &'a ClusterSpec,
    pub(super) observed: &'a Observed,
    pub(super) health: &'a Health,
    /// Its field `next` is not set yet.
    pub(super) status: &'a Status,
    pub(super) circumstances: &'a Circumstances,
    pub(super) command: Option<CommandAtWork>,
    pub(super) now_ms: u64,
}

impl Advice<'_> {
    pub(super) fn next(&self) -> Next {
        let rules = [
            Self::command_at_work,
            Self::moved,
            Self::shutdown,
            Self::etcd,
            Self::blocked,
            Self::expired_certificates,
            Self::new_cluster,
            Self::maintenance,
            Self::unreachable_nodes,
            Self::boot,
            Self::unfinished_bring_up,
            Self::stopped_program,
            Self::unfinished_change,
            Self::drift,
            Self::failure,
            Self::backups,
        ];
        rules.iter().find_map(|rule| rule(self)).unwrap_or_else(|| {
            Action::None.with("nothing to do; run `quorate verify` to check every setting")
        })
    }

    fn command_at_work(&self) -> Option<Next> {
        Some(match self.command.as_ref()? {
            CommandAtWork::Here { run, pid } => {
                Action::Wait.with(format!("wait for run {run} (process {pid}) on this machine"))
            }
            CommandAtWork::Holder(holder) => Action::Wait.with(format!("wait: {holder}")),
            CommandAtWork::Inferred => Action::Wait.with(
                "wait for the run of another operator; if that was interrupted, run `quorate apply`",
            ),
        })
    }

    fn moved(&self) -> Option<Next> {
        moves::remedy(self.spec, self.observed).map(|text| Action::Move.with(text))
    }

    fn shutdown(&self) -> Option<Next> {
        let first = if self.all_answer() { "" } else { "switch on all machines, then " };
        let text = format!("{first}run `quorate cluster resume`");
        self.circumstances.is_shut_down.then(|| Action::Resume.with(text))
    }

    fn etcd(&self) -> Option<Next> {
        // Expired certificates keep etcd down too, and their renewal needs all nodes.
        let is_effect = self.has_expired() && self.health.wrong_data.is_none() && self.all_answer();
        let remedy = etcd::repair(self.spec, self.observed).filter(|_| !is_effect)?;
        Some(Action::RecoverEtcd.with(remedy))
    }

    fn blocked(&self) -> Option<Next> {
        if self.status.blocked.is_empty() {
            return None;
        }
        // The command that resolves them may wait for a node that is down.
        let down =
            self.nodes().filter(|node| node.unreachable.is_some() && node.ready == Some(false));
        let down = Vec::from_iter(down.map(|node| &node.node));
        let lost = if down.is_empty() { String::new() } else { if_lost(down, self.observed) };
        let text = format!("resolve the blocking reasons, then run `quorate apply`{lost}");
        Some(Action::Unblock.with(text))
    }

    fn expired_certificates(&self) -> Option<Next> {
        let text = "run `quorate certs renew`, because certificates have expired";
        let is_due = self.has_expired() && self.health.wrong_data.is_none();
        is_due.then(|| Action::RenewCertificates.with(text))
    }

    fn new_cluster(&self) -> Option<Next> {
        let is_untouched = !self.is_busy() && self.nodes().all(is_blank);
        is_untouched.then(|| Action::Apply.with("run `quorate apply` to initialise the cluster"))
    }

    fn maintenance(&self) -> Option<Next> {
        let nodes = self.nodes().filter(|node| node.in_maintenance).map(|node| &node.node);
        let nodes = Vec::from_iter(nodes);
        (!nodes.is_empty() && self.reachable_are_up()).then(|| {
            let first = nodes.first().map(ToString::to_string).unwrap_or_default();
            let text = format!("run `kubectl uncordon {first}` when the work is complete on");
            Action::Uncordon.with(format!("{text} {}", names(nodes)))
        })
    }

    fn unreachable_nodes(&self) -> Option<Next> {
        if self.all_answer() {
            return None;
        }
        let nodes = || self.unreachable().map(|(node, _)| node);
        let (check, lost) = (recovery(self.unreachable()), if_lost(nodes(), self.observed));
        Some(if self.health.state == State::Unknown {
            // Only the control planes, and the state directory that has seen them, know of a shutdown.
            let resume = "after a planned shutdown, switch on all machines, then run `quorate cluster resume`; if their addresses have changed, see docs/tasks/move.md";
            Action::CheckMachines.with(format!("{check}; {resume}"))
        } else if self.is_rotating_password() || self.reachable_are_up() || self.is_complete() {
            Action::CheckMachines.with(check + &lost)
        } else {
            let (apply, nodes) = (self.continuation(), names(nodes()));
            Action::Apply.with(format!("{apply}; unreachable nodes are skipped: {nodes}{lost}"))
        })
    }

    /// The facts do not tell a boot from the last steps of an interrupted join, but the record does.
    fn boot(&self) -> Option<Next> {
        let mut nodes = Vec::new();
        for fault in self.health.failures() {
            let Fault::Node { node, fault, .. } = fault else {
                // After the boot of a whole site, DNS starts last.
                if *fault == Fault::NoDns && self.observed.all_facts().all(has_just_booted) {
                    nodes.extend(self.observed.all_facts().map(|facts| &facts.node));
                }
                continue;
            };
            if !self.observed.facts(node).is_some_and(has_just_booted) {
                return None;
            }
            if OF_A_BOOT.contains(fault) {
                nodes.push(node);
            } else if *fault != NodeFault::Tainted {
                return None;
            }
        }
        nodes.sort();
        nodes.dedup();
        (!nodes.is_empty() && self.is_complete()).then(|| {
            Action::Wait.with(format!("wait for the components to start on {}", names(nodes)))
        })
    }

    fn unfinished_bring_up(&self) -> Option<Next> {
        // An apply is refused until that is complete, also for a new node.
        if self.is_rotating_password() && self.nodes().all(|node| node.is_up() || is_blank(node)) {
            return Some(Unsettled::Password.next());
        }
        let has_failed = |node: &NodeStatus| self.is_complete() && node.has_last_stage();
        let is_up = self.nodes().all(|node| node.is_up() || has_failed(node));
        (self.is_busy() || !is_up).then(|| Action::Apply.with(self.continuation()))
    }

    fn stopped_program(&self) -> Option<Next> {
        self.health.faults.iter().find_map(|fault| {
            let Fault::Node { node, fault: NodeFault::Stopped(program), .. } = fault else {
                return None;
            };
            let text = format!("run `quorate repair`, because {program} is not running on {node}");
            Some(Action::Repair.with(text))
        })
    }

    fn unfinished_change(&self) -> Option<Next> {
        let objects = self.observed.node_list().ok();
        let older = self.spec.kubernetes_nodes().find(|node| {
            let version = objects.as_ref().and_then(|all| all.get(&node.name)?.kubelet_version);
            version.is_some_and(|version| version < self.spec.version)
        });
        let upgrade = older.map(|node| Unsettled::Upgrade(node.name.clone()));
        let unsettled = upgrade.or_else(|| self.circumstances.unsettled.clone());
        let unsettled = unsettled.filter(|_| self.health.failures().next().is_none());
        let has = |fault| self.health.faults.contains(fault);
        // A rotation does not continue before that apply.
        if unsettled == Some(Unsettled::Apply) {
            Some(Unsettled::Apply.next())
        } else if has(&Fault::RotatingCa) {
            Some(
                Action::CompleteRotation
                    .with("run `quorate certs rotate-ca`, which was interrupted"),
            )
        } else if has(&Fault::RotatingKeys) {
            let text = "run `quorate certs rotate-keys`, which is not complete";
            Some(Action::CompleteRotation.with(text))
        } else {
            unsettled.as_ref().map(Unsettled::next)
        }
    }

    fn drift(&self) -> Option<Next> {
        let text = "run `quorate repair` to undo the drift; only `quorate apply` also removes added settings";
        self.nodes().any(|node| node.drift().is_some()).then(|| Action::Repair.with(text))
    }

    fn failure(&self) -> Option<Next> {
        let fault = self.health.failures().next()?;
        // Without a record, the facts do not tell a fault from the end of an interrupted join.
        let may_be_joining =
            !self.is_complete() && matches!(fault, Fault::Node { fault: NodeFault::NotReady, .. });
        let first = if may_be_joining { "run `quorate verify`, then " } else { "" };
        Some(Action::Repair.with(format!("{first}run `quorate repair`, because {fault}")))
    }

    fn backups(&self) -> Option<Next> {
        let text = "correct what `quorate backup list` reports, then run `quorate backup now`";
        let fails = self.health.faults.iter().any(|fault| matches!(fault, Fault::BackupFails(..)));
        fails.then(|| Action::BackUp.with(text))
    }

    fn nodes(&self) -> impl Iterator<Item = &NodeStatus> {
        self.status.nodes.iter()
    }

    fn unreachable(&self) -> impl Iterator<Item = (&NodeName, &Absence)> {
        self.nodes().filter_map(|node| Some((&node.node, node.unreachable.as_ref()?)))
    }

    fn all_answer(&self) -> bool {
        self.unreachable().next().is_none()
    }

    fn is_busy(&self) -> bool {
        self.nodes().any(|node| node.under_way.is_some())
    }

    fn reachable_are_up(&self) -> bool {
        !self.is_busy() && self.nodes().all(|node| node.is_up() || node.unreachable.is_some())
    }

    /// Returns whether the last apply was completed, and has brought up all reachable nodes.
    fn is_complete(&self) -> bool {
        let is_new = |node: &NodeStatus| node.stage != Stage::LoadBalancer && is_blank(node);
        self.circumstances.is_applied && !self.is_busy() && !self.nodes().any(is_new)
    }

    fn is_rotating_password(&self) -> bool {
        self.health.faults.contains(&Fault::RotatingPassword)
    }

    /// No certificate of a kubelet keeps etcd or the API down, so none hides their repair.
    fn has_expired(&self) -> bool {
        let held = CertificatesStatus::of(self.spec, self.observed, self.now_ms).certificates;
        held.iter().any(|held| held.days_left < 0 && !held.path.starts_with("/var/lib/kubelet/"))
    }

    fn continuation(&self) -> &'static str {
        if self.is_busy() {
            "run `quorate apply` to follow the running operations and continue"
        } else {
            "run `quorate apply` to continue"
        }
    }
}

fn is_blank(node: &NodeStatus) -> bool {
    matches!(node.stage, Stage::Bare | Stage::NoMember | Stage::LoadBalancer)
}

impl Unsettled {
    fn next(&self) -> Next {
        match self {
            Self::Upgrade(node) => Action::Upgrade.with(format!(
                "run `quorate upgrade`, because the kubelet of {node} has an older version"
            )),
            Self::Apply => {
                Action::Apply.with("run `quorate apply`, because the last change is not complete")
            }
            Self::Password => Action::CompleteRotation
                .with("run `quorate backup rotate-key`, which is not complete"),
            Self::Restore => Action::Apply.with(
                "run `quorate plan`, then run `quorate apply`, because the data of etcd are older \
                 than the last apply or upgrade",
            ),
        }
    }
}
