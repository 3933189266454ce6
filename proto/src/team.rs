//! The documents of the service Team: the lease of a cluster, its record, and its recent runs.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::digest::Sha256;
use crate::id::{NodeName, RunId};

/// How long the lease lasts after its last renewal.
pub const LEASE: Duration = Duration::from_secs(25);
/// The number of runs that the cluster keeps.
pub const KEPT_RUNS: usize = 50;

/// The command that holds the lease, or requests it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Holder {
    /// Identifies the lock of its state directory, which only one process can have.
    pub id: String,
    /// The node sets it from the signature.
    pub operator: String,
    /// `USER@HOST`, as its process reports them.
    pub machine: String,
    /// Such as `quorate upgrade`; empty before its first run.
    pub command: String,
    /// Milliseconds since 1970.
    pub since_ms: u64,
    pub is_service: bool,
    /// Whether a person waits for the service.
    pub is_wanted: bool,
    /// It changes with each renewal. The daemon and earlier releases may report none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
}

/// How far a command has come, over all its runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// It never decreases, and stays below 100.
    pub percent: usize,
    /// Such as "run 2 of 5, 3 of 6 steps".
    pub text: String,
}

/// A run of any operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedRun {
    pub run: RunId,
    /// The node sets it from the signature.
    pub operator: String,
    pub machine: String,
    pub command: String,
    pub purpose: Option<String>,
    /// Milliseconds since 1970.
    pub started_ms: u64,
    pub ended_ms: Option<u64>,
    /// The kind of its outcome, such as `satisfied`; `None` while it runs, or if it was killed.
    pub outcome: Option<String>,
    /// The node that a service drains, and that another one takes back after its failure.
    pub reboots: Option<NodeName>,
    /// The first run of its command, if that may have several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_run: Option<RunId>,
    /// That of its command, while it runs. Readers take it from the [`Holder`], so it is not stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
}

impl SharedRun {
    /// Returns a run that the holder starts.
    pub fn of(run: RunId, holder: &Holder, started_ms: u64) -> Self {
        let Holder { operator, machine, command, .. } = holder.clone();
        Self {
            run,
            operator,
            machine,
            command,
            purpose: None,
            started_ms,
            ended_ms: None,
            outcome: None,
            reboots: None,
            first_run: None,
            progress: None,
        }
    }

    /// Returns the ID that all runs of its command share.
    pub fn command_id(&self) -> &RunId {
        self.first_run.as_ref().unwrap_or(&self.run)
    }
}

/// What a control plane remembers of the newest record. It is outside etcd, so that neither a restore
/// nor a user of Kubernetes can replace the record by an older one unnoticed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// Counts all writes of the record.
    pub serial: u64,
    /// Counts the complete applies.
    pub generation: u64,
    /// Of the specification in it.
    pub digest: Sha256,
    /// The operator of a later apply that was not recorded.
    pub unrecorded: Option<String>,
}

impl Receipt {
    pub fn new(serial: u64, generation: u64, digest: Sha256) -> Self {
        Self { serial, generation, digest, unrecorded: None }
    }
}

/// What to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reading {
    /// The lease and the runs.
    Activity,
    /// Also the record, and the trust bundle that verifies it.
    All,
}

/// The answer to a [`Reading`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TeamState {
    pub receipt: Option<Receipt>,
    /// Why the API did not answer. The following fields are unknown then.
    pub unavailable: Option<String>,
    /// `None` if the lease is free or has expired.
    pub holder: Option<Holder>,
    /// Newest first.
    pub runs: Vec<SharedRun>,
    /// Not verified.
    pub record: Option<String>,
    /// The trust bundle of the node as JSON.
    pub bundle: Option<String>,
}

/// A change, which an operator signs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Change {
    /// Takes or renews the lease, and then adds or updates these runs.
    Hold { holder: Holder, takes_over: bool, runs: Vec<SharedRun> },
    /// Frees the lease if this ID holds it, and adds or updates these runs.
    Release { id: String, runs: Vec<SharedRun> },
    /// Replaces the record.
    Record(String),
    /// Stores a receipt on this node. Only a complete apply ends the doubt after an unrecorded one.
    Confirm { receipt: Receipt, is_complete: bool },
}

/// The answer to a [`Change`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answer {
    Done,
    /// The lease is renewed, and a person waits for it.
    Wanted,
    HeldBy(Holder),
    /// Why the API did not answer.
    Unavailable(String),
}
