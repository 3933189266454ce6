//! The applications that lack replicas because of a lost node.

use serde::{Deserialize, Serialize};

/// What a control plane has found on the nodes that are not Ready or out of service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VictimFacts {
    /// At most [`Self::MOST`].
    pub victims: Vec<Victim>,
    /// False if a request has failed, or if there were too many nodes or applications.
    pub is_complete: bool,
}

impl VictimFacts {
    /// The most victims that a control plane reports.
    pub const MOST: usize = 100;
}

/// The pods that an application has lost through one node, and that recover in the same way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Victim {
    /// `KIND NAMESPACE/NAME` of their controller, or of a pod that has none.
    pub workload: String,
    pub node: String,
    /// Up to ten of the pods, as `NAMESPACE/NAME`.
    pub pods: Vec<String>,
    /// Those of the whole application; `None` if quorate does not know its kind of controller.
    pub replicas: Option<Replicas>,
    pub recovery: Recovery,
    /// Whether the node has the out-of-service taint.
    pub is_released: bool,
}

/// The number of an application's pods.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replicas {
    /// Without those on lost nodes.
    pub ready: usize,
    pub desired: usize,
}

/// What brings lost pods back. Those that need a person come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Recovery {
    /// Only the node's return, because it has the data of their volume.
    LocalVolume,
    /// Only the node's return, because they tolerate its taints or its machine is running.
    NodeReturn,
    /// `quorate repair --powered-off`, because they may still write to their volumes.
    PoweredOff,
    /// A person, because the pod has no controller.
    Recreate,
    /// The node's return or a new node, because the scheduler finds no other one.
    NoOtherNode,
    /// Kubernetes replaces them.
    Automatic,
}
