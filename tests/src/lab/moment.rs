//! Moments of a run for faults, recognised by its events.

use std::collections::BTreeSet;
use std::fmt;

use quorate::run::RunEvent;
use quorate_proto::goal::Kind;
use quorate_proto::{Activity, ActivityKind, Event};

/// The moment of a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Moment {
    /// A node starts a phase of kubeadm.
    Phase { node: &'static str, phase: &'static str },
    /// A node starts an activity of this kind.
    Work { node: &'static str, kind: ActivityKind },
    /// A node starts an activity whose text begins like this.
    Doing { node: &'static str, text: &'static str },
    /// A node starts to work on a goal of this kind.
    Goal { node: &'static str, kind: Kind },
    /// For each kind of goal, right before the first request and after the node has accepted it.
    /// This moment comes many times.
    Operations { before: BTreeSet<Kind>, after: BTreeSet<Kind> },
}

impl Moment {
    /// Returns the start of a phase, given as in its activity.
    pub const fn phase(node: &'static str, phase: &'static str) -> Self {
        Self::Phase { node, phase }
    }

    /// Returns the start of an activity other than kubeadm.
    pub const fn work(node: &'static str, kind: ActivityKind) -> Self {
        Self::Work { node, kind }
    }

    /// Returns the start of an etcd member without data. One that joins is a learner by then.
    pub const fn first_start(node: &'static str) -> Self {
        Self::Doing { node, text: "creating the data" }
    }

    /// Returns the start of the work on a goal.
    pub const fn goal(node: &'static str, kind: Kind) -> Self {
        Self::Goal { node, kind }
    }

    /// Returns the moments before and after the request for each kind of goal.
    pub const fn operations() -> Self {
        Self::Operations { before: BTreeSet::new(), after: BTreeSet::new() }
    }

    /// Returns whether the event marks this moment.
    pub fn is_now(&mut self, event: &RunEvent) -> bool {
        match (self, event) {
            (Self::Operations { before, .. }, RunEvent::Dispatched { step, .. }) => {
                step.goal.kind().is_some_and(|kind| before.insert(kind))
            }
            (
                Self::Operations { after, .. },
                RunEvent::Progress { step, event: Event::Started { attached: false } },
            ) => step.goal.kind().is_some_and(|kind| after.insert(kind)),
            (
                Self::Phase { node, phase },
                RunEvent::Progress { step, event: Event::Activity(activity) },
            ) => step.node.as_str() == *node && is_phase(activity, phase),
            (
                Self::Work { node, kind },
                RunEvent::Progress { step, event: Event::Activity(activity) },
            ) => step.node.as_str() == *node && activity.kind == *kind,
            (
                Self::Doing { node, text },
                RunEvent::Progress { step, event: Event::Activity(activity) },
            ) => step.node.as_str() == *node && activity.text.starts_with(*text),
            (
                Self::Goal { node, kind },
                RunEvent::Progress { step, event: Event::Started { attached: false } },
            ) => step.node.as_str() == *node && step.goal.kind() == Some(*kind),
            _ => false,
        }
    }

    /// Returns whether the moment can come again.
    pub fn comes_again(&self) -> bool {
        matches!(self, Self::Operations { .. })
    }

    /// Returns the node of the fault.
    pub fn node(&self) -> &'static str {
        match self {
            Self::Phase { node, .. }
            | Self::Work { node, .. }
            | Self::Goal { node, .. }
            | Self::Doing { node, .. } => node,
            Self::Operations { .. } => "cp-1",
        }
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Phase { node, phase } => write!(f, "{node}: kubeadm {phase}"),
            Self::Work { node, kind: ActivityKind::Packages } => write!(f, "{node}: apt-get"),
            Self::Work { node, kind: ActivityKind::Images } => write!(f, "{node}: image import"),
            Self::Work { node, kind } => write!(f, "{node}: {kind:?}"),
            Self::Doing { node, text } => write!(f, "{node}: {text}"),
            Self::Goal { node, kind } => write!(f, "{node}: {}", kind.as_str()),
            Self::Operations { before, after } => {
                write!(f, "before {} operations were sent, after {}", before.len(), after.len())
            }
        }
    }
}

fn is_phase(activity: &Activity, phase: &str) -> bool {
    let text =
        activity.text.strip_prefix("kubeadm ").filter(|_| activity.kind == ActivityKind::Kubeadm);
    text.is_some_and(|text| text.starts_with(phase))
}
