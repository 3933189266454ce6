//! The paths that a pod needs, and their tests from the network of a probe's pod.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::table::table;

table! {
    /// Something that a pod has to reach or to resolve. Its row is the name in messages.
    PodPath: &'static str;

    Api "api" => "the API's Service";
    NewService "new-service" => "a Service that was just created";
    SameNode "same-node" => "a pod on the same node";
    OtherNode "other-node" => "a pod on another node";
    InsideName "inside-name" => "the name of a Service";
    OutsideName "outside-name" => "a name outside the cluster";
}

/// A running pod of a probe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbePod {
    /// containerd's ID of its container.
    pub container: String,
    pub address: IpAddr,
}

impl ProbePod {
    pub fn new(container: String, address: IpAddr) -> Self {
        Self { container, address }
    }
}

/// The tests from one pod. Both names are always resolved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PathTests {
    pub from: ProbePod,
    /// The Service `kubernetes`.
    pub api: SocketAddr,
    /// The probe's own Service, which has the same port and the same endpoints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_service: Option<IpAddr>,
    /// The listening pods at the ends of the paths between pods.
    pub peers: BTreeMap<PodPath, IpAddr>,
    /// How long a test that fails is repeated.
    pub patience_s: u8,
}

impl PathTests {
    /// Returns the tests that need no other pod.
    pub fn new(from: ProbePod, api: SocketAddr, patience_s: u8) -> Self {
        Self { from, api, new_service: None, peers: BTreeMap::new(), patience_s }
    }
}

/// The result of one path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "kebab-case")]
pub enum PathResult {
    Works,
    /// `why` has the address and the error.
    Fails {
        why: String,
    },
    /// Only small packets pass.
    LosesLargePackets,
    /// It says nothing about the network.
    NotTested {
        why: String,
    },
}

impl PathResult {
    pub fn is_failure(&self) -> bool {
        matches!(self, Self::Fails { .. } | Self::LosesLargePackets)
    }
}

/// The results from one pod and, after a failure, what its node knows about the cause.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PathReport {
    pub results: BTreeMap<PodPath, PathResult>,
    /// The firewall rules of others that can drop what the node forwards.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub filters: Vec<String>,
    /// Whether the node itself reaches the API's Service; `None` if it has not tried.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_reaches_api: Option<bool>,
}
