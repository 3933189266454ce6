//! Connects the remedies of a cause with the component or pod that a finding is about.

use std::collections::BTreeSet;

use quorate_proto::NodeName;
use quorate_proto::diagnosis::{Cause, Remedy};
use quorate_proto::goal::{Action, Component, Interruption};

use super::Finding;

const DNS: &str = "coredns";

/// A finding, with what a repair needs to know of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Case {
    pub(crate) finding: Finding,
    /// The component, pod or file to repair; empty for the node or the cluster as a whole.
    pub(crate) subject: String,
    /// What a person can do without `quorate repair`.
    pub(crate) by_hand: String,
    /// What its text is about, such as a backend.
    pub(crate) about: String,
    /// The nodes on which it has effects.
    pub(crate) affected: BTreeSet<NodeName>,
}

impl Case {
    /// `subject` is that of its symptom. The hint of an error that has a remedy names the command.
    pub(super) fn new(finding: Finding, subject: &str, is_fault: bool) -> Self {
        let by_hand = finding.remedy.clone();
        let about = subject.to_owned();
        let subject = subject_of(finding.cause, subject);
        let mut case = Self { finding, subject, by_hand, about, affected: BTreeSet::new() };
        let is_sure = |remedy: &Remedy| *remedy != Remedy::StartAgent;
        if is_fault && case.remedies().any(|remedy| is_sure(&remedy)) {
            case.finding.remedy = format!("run `quorate repair`; by hand: {}", case.by_hand);
        }
        case
    }

    /// Returns its part on some nodes.
    pub(crate) fn on(&self, is_kept: impl Fn(&NodeName) -> bool) -> Self {
        let mut case = self.clone();
        let Finding { nodes, evidence, .. } = &mut case.finding;
        for node in nodes.extract_if(.., |node| !is_kept(node)) {
            evidence.retain(|line| !line.starts_with(&format!("{node}: ")));
        }
        case
    }

    /// Returns the remedies of the cause that fit its subject, the mildest first.
    pub(crate) fn remedies(&self) -> impl Iterator<Item = Remedy> {
        let component = Component::of(&self.subject);
        let is_pod =
            self.subject == DNS || (self.subject.contains('/') && !self.subject.starts_with('/'));
        let fits = move |remedy: &Remedy| {
            if [Remedy::Restart, Remedy::PutBack].contains(remedy) {
                return self.action(*remedy).is_some();
            }
            if *remedy == Remedy::ReplaceMember {
                return component == Some(Component::Etcd) || self.subject.is_empty();
            }
            if *remedy == Remedy::Rejoin {
                return component == Some(Component::Kubelet);
            }
            !is_pod || self.finding.nodes.is_empty()
        };
        self.finding.cause.row().remedies.iter().copied().filter(fits)
    }

    /// Returns what a node does for a remedy; `None` if it is not a single action.
    pub(crate) fn action(&self, remedy: Remedy) -> Option<Action> {
        let (subject, cause) = (self.subject.as_str(), self.finding.cause);
        let component = Component::of(subject);
        // Another goal writes the files of load balancers.
        let with_files = component.filter(|it| it.row() != Interruption::Balancer);
        let all = [
            (Remedy::Restart, component.map(Action::Restart)),
            (Remedy::Restart, (subject == DNS).then_some(Action::RestartDns)),
            (
                Remedy::Restart,
                subject.contains('/').then(|| Action::RestartPod(subject.to_owned())),
            ),
            (Remedy::RestartNetwork, Some(Action::RestartNetworkPlugin)),
            (Remedy::RestartProxy, Some(Action::RestartKubeProxy)),
            (Remedy::PutBack, with_files.map(Action::PutBack)),
            (Remedy::PutBack, (subject == DNS).then_some(Action::PutBackDns)),
            (
                Remedy::PutBack,
                (cause == Cause::ForeignAuthority).then_some(Action::PutBackAuthority),
            ),
            (Remedy::PutBack, (cause == Cause::CniForeign).then_some(Action::PutBackNetwork)),
            (Remedy::MoveCopies, component.map(Action::MoveCopies)),
            (Remedy::ScaleUp, Some(Action::ScaleDns)),
            (Remedy::MoveCheckpoint, Some(Action::MoveCheckpoint { after_drain: false })),
            (Remedy::DrainAndMoveCheckpoint, Some(Action::MoveCheckpoint { after_drain: true })),
            (Remedy::RebuildRuntime, Some(Action::RebuildRuntime)),
            (Remedy::EndAlarm, Some(Action::EndAlarm)),
            (Remedy::Readmit, self.finding.nodes.first().cloned().map(Action::Readmit)),
        ];
        all.into_iter().filter(|(of, _)| *of == remedy).find_map(|(_, action)| action)
    }
}

/// Returns the subject of a cause whose symptom has none, or is logged by another component.
fn subject_of(cause: Cause, of_symptom: &str) -> String {
    const FIXED: [(&str, &[Cause]); 10] = [
        ("containerd", &[Cause::CriDisabled]),
        ("kubelet", &[Cause::NodeNotReady, Cause::KubeletNotRunning]),
        ("etcd", &[Cause::MemberUnhealthy]),
        ("kube-apiserver", &[Cause::ApiServerNotReady]),
        ("haproxy", &[Cause::BackendDisabled]),
        ("keepalived", &[Cause::VirtualIpMissing]),
        (
            DNS,
            &[
                Cause::DnsWithoutPods,
                Cause::DnsDown,
                Cause::NamesUnresolved,
                Cause::OutsideNamesUnresolved,
            ],
        ),
        ("the certificate authority", &[Cause::ForeignAuthority]),
        ("the pod network", &[Cause::CniForeign]),
        (
            "",
            &[
                Cause::SettingsDiffer,
                Cause::EndpointUnreachable,
                Cause::ObjectMissing,
                Cause::RuntimeProgramMissing,
            ],
        ),
    ];
    let fixed = FIXED.iter().find(|(_, causes)| causes.contains(&cause));
    fixed.map_or(of_symptom, |(subject, _)| subject).to_owned()
}
