//! Connects the remedies of a cause with the component or pod that a finding is about.

use std::collections::BTreeSet;

use quorate_proto::NodeName;
use quorate_proto::diagnosis::Remedy;
use quorate_proto::goal::{Action, Component, Interruption};

use super::symptom::Symptom;
use super::{Finding, Target};

/// A finding, with what a repair needs to know of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Case {
    pub(crate) finding: Finding,
    pub(crate) target: Target,
    /// What a person can do without `quorate repair`.
    pub(crate) by_hand: String,
    /// What its text is about, such as a backend.
    pub(crate) about: String,
    /// The nodes on which it has effects.
    pub(crate) affected: BTreeSet<NodeName>,
}

/// How a remedy is carried out for a case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Method {
    /// Nodes carry out a single action.
    Mend(Actors, Action),
    Settings,
    Renew,
    Defragment,
    BackUp,
    RemoveLearner,
    ReplaceMember,
    Rejoin,
    StartAgent,
}

/// The nodes that carry out an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Actors {
    /// Each node of the finding or, if it has none, each node that runs its target.
    Affected,
    /// One control plane, for the whole cluster.
    ControlPlane,
    /// One etcd member that answers.
    Member,
}

/// Returns the method of one remedy; `None` if that does not fit the case.
type Row = fn(&Case) -> Option<Method>;

/// The table of remedies.
fn row(remedy: Remedy) -> Row {
    match remedy {
        Remedy::Restart => restart,
        Remedy::PutBack => put_back,
        Remedy::RestartNetwork => |case| case.on_its_nodes(Action::RestartNetworkPlugin),
        Remedy::RestartProxy => |case| case.on_its_nodes(Action::RestartKubeProxy),
        Remedy::MoveCopies => |case| case.on_its_nodes(Action::MoveCopies(case.component()?)),
        Remedy::MoveCheckpoint => {
            |case| case.on_its_nodes(Action::MoveCheckpoint { after_drain: false })
        }
        Remedy::DrainAndMoveCheckpoint => {
            |case| case.on_its_nodes(Action::MoveCheckpoint { after_drain: true })
        }
        Remedy::RebuildRuntime => |case| case.on_its_nodes(Action::RebuildRuntime),
        Remedy::ScaleUp => {
            |case| case.unless_pod(Method::Mend(Actors::ControlPlane, Action::ScaleDns))
        }
        Remedy::EndAlarm => |case| case.unless_pod(Method::Mend(Actors::Member, Action::EndAlarm)),
        Remedy::Readmit => |case| {
            let node = case.finding.nodes.first()?.clone();
            case.unless_pod(Method::Mend(Actors::ControlPlane, Action::Readmit(node)))
        },
        Remedy::Settings => |case| case.unless_pod(Method::Settings),
        Remedy::Renew => |case| case.unless_pod(Method::Renew),
        Remedy::Defragment => |case| case.unless_pod(Method::Defragment),
        Remedy::BackUp => |case| case.unless_pod(Method::BackUp),
        Remedy::RemoveLearner => |case| case.unless_pod(Method::RemoveLearner),
        Remedy::StartAgent => |case| case.unless_pod(Method::StartAgent),
        Remedy::ReplaceMember => |case| {
            let fits = matches!(case.target, Target::Component(Component::Etcd) | Target::Whole);
            fits.then_some(Method::ReplaceMember)
        },
        Remedy::Rejoin => {
            |case| (case.component()? == Component::Kubelet).then_some(Method::Rejoin)
        }
    }
}

fn restart(case: &Case) -> Option<Method> {
    let action = match &case.target {
        Target::Component(component) => Action::Restart(*component),
        Target::Dns => Action::RestartDns,
        Target::Pod(name) => Action::RestartPod(name.clone()),
        Target::Whole | Target::Authority | Target::PodNetwork | Target::Named(_) => return None,
    };
    Some(Method::Mend(Actors::Affected, action))
}

fn put_back(case: &Case) -> Option<Method> {
    let (actors, action) = match &case.target {
        // Another goal writes the files of load balancers.
        Target::Component(component) if component.row() == Interruption::Balancer => return None,
        Target::Component(component) => (Actors::Affected, Action::PutBack(*component)),
        Target::Dns => (Actors::ControlPlane, Action::PutBackDns),
        Target::Authority => (Actors::Affected, Action::PutBackAuthority),
        Target::PodNetwork => (Actors::Affected, Action::PutBackNetwork),
        Target::Whole | Target::Pod(_) | Target::Named(_) => return None,
    };
    Some(Method::Mend(actors, action))
}

impl Case {
    /// The hint of an error that has a remedy names the command.
    pub(super) fn new(finding: Finding, symptom: &Symptom, is_fault: bool) -> Self {
        let by_hand = finding.remedy.clone();
        let about = symptom.subject.clone();
        let target = Target::of(finding.cause, &symptom.target);
        let mut case = Self { finding, target, by_hand, about, affected: BTreeSet::new() };
        let is_sure = |remedy: &Remedy| *remedy != Remedy::StartAgent;
        if is_fault && case.remedies().any(|remedy| is_sure(&remedy)) {
            case.finding.remedy = format!("run `quorate repair`; by hand: {}", case.by_hand);
            case.finding.action = Some(crate::status::Action::Repair);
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

    /// Returns the remedies of the cause that fit its target, the mildest first.
    pub(crate) fn remedies(&self) -> impl Iterator<Item = Remedy> {
        self.methods().map(|(remedy, _)| remedy)
    }

    /// Returns the same with their methods.
    pub(crate) fn methods(&self) -> impl Iterator<Item = (Remedy, Method)> {
        let remedies = self.finding.cause.row().remedies.iter();
        remedies.filter_map(|&remedy| Some((remedy, row(remedy)(self)?)))
    }

    fn component(&self) -> Option<Component> {
        if let Target::Component(component) = self.target { Some(component) } else { None }
    }

    /// The log of a pod can have the signature of a cause whose remedies are meant for its node.
    fn unless_pod(&self, method: Method) -> Option<Method> {
        let is_pod = matches!(self.target, Target::Dns | Target::Pod(_));
        (!is_pod || self.finding.nodes.is_empty()).then_some(method)
    }

    fn on_its_nodes(&self, action: Action) -> Option<Method> {
        self.unless_pod(Method::Mend(Actors::Affected, action))
    }
}
