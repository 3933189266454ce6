//! Whether the cluster does its job, as far as a few reads of its API show.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// What one API server reports about the parts on which all applications depend.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Vitals {
    /// Whether the Service kube-dns has a ready endpoint.
    pub serves_dns: bool,
    /// The workloads of the pod network and kube-proxy that are missing or lack ready pods.
    pub lacking: Vec<LackingWorkload>,
    /// The controllers that have had no leader for longer than an election takes.
    pub leaderless: Vec<String>,
    /// The static pods that keep crashing, by their nodes.
    pub crashing: BTreeMap<String, Vec<String>>,
    /// The Nodes that quorate has released, or that are not Ready, with the out-of-service taint.
    pub tainted: BTreeSet<String>,
    /// For how many seconds each of the first few Nodes that are not Ready has been so.
    pub not_ready_s: BTreeMap<String, u64>,
}

/// A DaemonSet that lacks a ready pod, or a Deployment that has none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LackingWorkload {
    pub name: String,
    pub ready: usize,
    /// `None` if the workload does not exist.
    pub desired: Option<usize>,
}
