//! The response of Objects: what a diagnosis needs of the objects in the Kubernetes API.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Add;

use serde::{Deserialize, Serialize};

/// The nodes, pods and budgets of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Objects {
    pub nodes: Vec<NodeObject>,
    /// The pods that have not ended. Those of CoreDNS are always among them.
    pub pods: Vec<PodObject>,
    pub budgets: Vec<Budget>,
    /// False if the cluster has more objects than can be read in a few seconds.
    pub is_complete: bool,
    #[serde(default)]
    pub stuck: Vec<super::Stuck>,
}

/// A Node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeObject {
    pub name: String,
    /// The message of its condition Ready; `None` if it is Ready.
    pub not_ready: Option<String>,
    /// Its conditions such as `DiskPressure`.
    pub pressures: Vec<String>,
    pub labels: BTreeMap<String, String>,
    /// The keys of the taints that keep pods off it.
    pub taints: Vec<String>,
    pub allocatable: Resources,
    /// The address to which flannel on other nodes sends the packets for its pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flannel_address: Option<IpAddr>,
}

/// A Pod.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodObject {
    /// `NAMESPACE/NAME`
    pub name: String,
    /// Empty before it is scheduled.
    pub node: String,
    /// The kind of its controller: `Node` for a static pod, and empty without one.
    pub owner: String,
    pub requests: Resources,
    pub node_selector: BTreeMap<String, String>,
    /// The keys of the taints that it tolerates. An empty key stands for all.
    pub tolerations: Vec<String>,
    /// Whether it belongs to the Service of the cluster's DNS.
    pub is_dns: bool,
    /// Whether it is ready, and not being deleted.
    pub is_ready: bool,
    pub address: Option<IpAddr>,
    /// Why a container does not run, such as `CrashLoopBackOff: back-off 10s`.
    pub problem: Option<String>,
    /// `KIND NAMESPACE/NAME` of its application; `None` for a static pod, and for those of
    /// DaemonSets and Jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workload: Option<String>,
}

impl PodObject {
    /// Returns whether it is in a namespace of Kubernetes or a network plugin.
    pub fn is_of_system(&self) -> bool {
        self.name.starts_with("kube-")
    }
}

/// A PodDisruptionBudget.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// `NAMESPACE/NAME`
    pub name: String,
    /// The number of pods that it selects.
    pub pods: u64,
    /// The number of evictions that it allows now.
    pub allowed: u64,
}

/// What a node has, or a pod needs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resources {
    pub millicores: u64,
    pub memory_bytes: u64,
    pub pods: u64,
}

impl Resources {
    /// Returns what is left after `used`, at least zero of each.
    pub fn without(self, used: Self) -> Self {
        self.combine(used, u64::saturating_sub)
    }

    /// Returns the larger amount of each.
    pub fn at_least(self, other: Self) -> Self {
        self.combine(other, u64::max)
    }

    /// Returns whether there is enough of each.
    pub fn covers(self, needed: Self) -> bool {
        self.at_least(needed) == self
    }

    fn combine(self, other: Self, by: fn(u64, u64) -> u64) -> Self {
        Self {
            millicores: by(self.millicores, other.millicores),
            memory_bytes: by(self.memory_bytes, other.memory_bytes),
            pods: by(self.pods, other.pods),
        }
    }
}

impl Add for Resources {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }
}
