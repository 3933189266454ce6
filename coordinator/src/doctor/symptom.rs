//! Symptoms, and which of them can explain which.

use quorate_proto::NodeName;
use quorate_proto::diagnosis::Cause;
use serde::Serialize;

use super::Target;
use super::young::Youth;
use crate::spec::{ClusterSpec, Role};

/// Something that is wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Symptom {
    pub(super) cause: Cause,
    /// Replaces the braces in the texts of the cause.
    pub(super) subject: String,
    pub(super) target: Target,
    /// `None` if it is about the whole cluster.
    pub(super) node: Option<NodeName>,
    pub(super) part: Part,
    pub(super) confidence: Confidence,
    /// What was observed, in one line.
    pub(super) evidence: String,
    /// Replaces the remedy of the cause.
    pub(super) remedy: Option<String>,
    /// Whether it must not hide another fault, such as a pod on which no node depends: that may be
    /// broken for months.
    pub(super) explains_nothing: bool,
    /// `None` if it is old enough to be a finding.
    pub(super) youth: Option<Youth>,
}

/// How certain it is that a symptom is a cause, and not an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Confidence {
    /// It is usually an effect.
    Low,
    /// It may be either.
    Medium,
    /// No other failure causes it.
    High,
}

/// The parts of a cluster. None depends on a later one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Machine,
    Clock,
    Disk,
    Network,
    /// Kernel settings, packages and files such as /etc/hosts.
    System,
    Certificates,
    Containerd,
    Kubelet,
    Etcd,
    ApiServer,
    Balancer,
    Endpoint,
    Controllers,
    PodNetwork,
    /// The Node object.
    Node,
    Dns,
    /// The other objects that quorate manages.
    Addons,
    Backups,
    Agent,
    /// The plan of `quorate apply`.
    Plan,
    /// A machine that has no part of the cluster yet.
    NewMachine,
}

impl Part {
    /// Returns the parts that fail directly with this one.
    fn dependants(self) -> &'static [Self] {
        match self {
            Self::Machine => &[Self::Clock, Self::Disk, Self::Network],
            Self::Clock => &[Self::Certificates],
            Self::Disk => &[Self::System, Self::Agent],
            Self::Network | Self::System => &[Self::Containerd, Self::Balancer],
            Self::Certificates | Self::Containerd => &[Self::Kubelet],
            Self::Kubelet => &[Self::Etcd],
            Self::Etcd => &[Self::ApiServer, Self::Backups],
            Self::ApiServer | Self::Balancer => &[Self::Endpoint],
            Self::Endpoint => &[Self::Controllers, Self::PodNetwork],
            Self::Controllers | Self::PodNetwork => &[Self::Node],
            Self::Node => &[Self::Dns],
            Self::Dns => &[Self::Addons],
            Self::Addons | Self::Backups | Self::Agent => &[Self::Plan],
            Self::Plan | Self::NewMachine => &[],
        }
    }

    fn affects(self, other: Self) -> bool {
        self < other && self.dependants().iter().any(|it| *it == other || it.affects(other))
    }

    /// Returns whether a failure on one node shows on the others in this part.
    fn is_shared(self) -> bool {
        matches!(self, Self::Endpoint | Self::PodNetwork | Self::Dns | Self::Addons | Self::Plan)
    }
}

impl Symptom {
    /// Returns a symptom of the whole cluster.
    pub(super) fn new(
        cause: Cause,
        part: Part,
        confidence: Confidence,
        evidence: impl Into<String>,
    ) -> Self {
        Self {
            cause,
            subject: String::new(),
            target: Target::Whole,
            node: None,
            part,
            confidence,
            evidence: evidence.into(),
            remedy: None,
            explains_nothing: false,
            youth: None,
        }
    }

    pub(super) fn on(self, node: &NodeName) -> Self {
        Self { node: Some(node.clone()), ..self }
    }

    /// Names a subject that no remedy restarts or replaces.
    pub(super) fn about(self, subject: impl Into<String>) -> Self {
        self.of(Target::named(&subject.into()))
    }

    pub(super) fn of(self, target: Target) -> Self {
        Self { subject: target.to_string(), target, ..self }
    }

    /// Returns the cause as a sentence.
    pub(super) fn text(&self) -> String {
        self.cause.row().text.replace("{}", &self.subject)
    }

    /// Returns whether the other symptom can be an effect of this one.
    pub(super) fn explains(&self, other: &Self, spec: &ClusterSpec) -> bool {
        let is_before = self.part.affects(other.part)
            || (self.part == other.part && self.confidence > other.confidence);
        if !is_before || other.confidence == Confidence::High || self.explains_nothing {
            return false;
        }
        // An outage of the whole cluster has effects on each node.
        let Some(node) = &self.node else { return true };
        let spreads = other.confidence == Confidence::Low && other.part.is_shared();
        let reaches = self.node == other.node
            || ((other.node.is_none() || spreads) && contributes(spec, node, other.part));
        reaches && self.confidence >= other.confidence
    }
}

/// Returns whether other nodes need this one for a part.
fn contributes(spec: &ClusterSpec, node: &NodeName, part: Part) -> bool {
    if part == Part::Etcd {
        return spec.has_member(node);
    }
    part >= Part::PodNetwork || spec.node(node).is_some_and(|it| it.main_role() != Role::Worker)
}
