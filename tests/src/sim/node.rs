//! One simulated machine: its disk, its agent and the running operation.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use quorate::run::machine::Call;
use quorate_proto::goal::Kind;
use quorate_proto::{Goal, Machine, OperationId, RunId, Term};

use super::credentials::Credentials;
use super::network::Reply;
use super::reads::Unread;
use super::restore::Stopped;

#[derive(Debug, Clone, Default)]
pub(super) struct SimNode {
    pub machine: Machine,
    pub address: Option<IpAddr>,
    pub clock_offset_ms: i64,
    /// Whether all goals of the preparation are satisfied.
    pub prepared: bool,
    /// Satisfied goals on its disk, with the revision of their settings.
    pub applied: BTreeMap<Kind, u8>,
    /// Changes with which a component has not served yet, with the revision that is restored if it
    /// never does.
    pub unproven: BTreeMap<Kind, u8>,
    /// The event at which its API server answers again after a restart.
    pub api_server_back: usize,
    /// The event at which its etcd member answers again after a restart.
    pub etcd_back: usize,
    /// The number of its certificate authority. The first one that was created is 1.
    pub authority: Option<u64>,
    pub super_admin: bool,
    /// Whether Kubernetes has its Node object, which stays if its kubelet loses the certificate.
    pub registered: bool,
    /// Its pods run elsewhere for a change.
    pub drained: bool,
    /// Its pods run elsewhere at the request of a person.
    pub emptied: bool,
    pub unschedulable: bool,
    /// It is drained for work on its machine, and not taken back yet.
    pub handed_over: bool,
    /// The ID of the last fault that a drill has injected.
    pub injected: Option<String>,
    pub credentials: Credentials,
    pub unread: Unread,
    /// Whether the static pod of etcd exists. Then etcd runs whenever the machine does.
    pub etcd_pod: bool,
    pub etcd_data: bool,
    pub stopped: Option<Stopped>,
    /// Whether the authority of an external etcd has signed its certificate.
    pub etcd_certificate_issued: bool,
    /// The newest term that the agent accepted.
    pub term: Term,
    pub operation: Option<Operation>,
    /// The result of the last operation, for repeated requests.
    pub latest: Option<(OperationId, Reply)>,
    /// An operation whose unit continues although the restarted agent does not know it.
    pub orphan: Option<Operation>,
    /// The agent does not answer. Its operation continues.
    pub unreachable: bool,
    pub machinery: Machinery,
    /// etcd answers too slowly to count as healthy.
    pub etcd_slow: bool,
    /// Partitioned from all other nodes.
    pub isolated: bool,
    /// The disk is full, so the ledger cannot be written.
    pub disk_full: bool,
}

/// The state of a machine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Machinery {
    #[default]
    Running,
    /// It is rebooting.
    Booting,
    /// It is off until a person starts it.
    Dead,
}

/// A running operation.
#[derive(Debug, Clone)]
pub(super) struct Operation {
    pub id: OperationId,
    pub term: Term,
    pub goal: Arc<Goal>,
    /// The run whose join material was in the request.
    pub material: Option<RunId>,
    /// The first check has not happened yet.
    pub fresh: bool,
    /// Number of events until it ends.
    pub left: usize,
    /// Number of events until it times out while it waits for other nodes.
    pub timeout: usize,
    pub behaviour: Behaviour,
    /// The runs and calls that get the result.
    pub listeners: Vec<(RunId, Call)>,
}

/// The behaviour of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Behaviour {
    Succeeds,
    /// It takes effect, and reports a failure.
    ReportsFalseFailure,
    /// It reports success without effect.
    ReportsFalseSuccess,
    /// It fails halfway.
    FailsHalfway,
    /// It fails before it changes anything. A retry may succeed.
    FailsTransiently,
}
