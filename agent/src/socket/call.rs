//! The requests of the front end to the executor, and its replies.

use quorate_proto::backup_objects::Part;
use quorate_proto::diagnosis::{Evidence, Fsync, Objects, Probes};
use quorate_proto::drill::{Measurement, Sample};
use quorate_proto::goal::Invalid;
use quorate_proto::team::Reading;
use quorate_proto::wire::node::SignedCommand;
use quorate_proto::{
    ClusterSettings, Event, Facts, Finding, Goal, InstalledAgent, LogLine, NodeName, Refusal,
    RepositoryFile, Secret, ServedCertificate, Sha256,
};
use serde::{Deserialize, Serialize};

use crate::socket::caller::Caller;

/// One call.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    pub caller: Caller,
    pub call: Call,
}

/// All calls of a front end.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Call {
    /// Returns the facts of the node.
    Describe {
        /// The name in the certificate of the front end.
        node: NodeName,
    },
    /// Checks goals.
    Check { goals: Vec<Goal> },
    /// Returns the settings of the cluster.
    Settings,
    /// Returns the certificates with which servers answer.
    Served,
    /// Returns the evidence for a diagnosis.
    Examine(Probes),
    /// Measures the disk that will have the data of etcd.
    Fsync,
    /// Returns the objects of the cluster for a diagnosis.
    Objects,
    /// Returns samples until the caller disconnects, or their time is over.
    Measure(Measurement),
    /// Returns the metrics of the node.
    Metrics {
        /// The name in the certificate of the front end.
        node: NodeName,
    },
    /// Starts a check for drift.
    CheckDrift,
    /// Returns the lines of the audit log after this number.
    Audit { after: u64 },
    /// Executes a command that an operator signed.
    Command(SignedCommand),
    /// Executes a signed command that names a part of a package, which is given in base64.
    PutPackage { command: SignedCommand, part: String },
    /// Stores a newer trust bundle, which a root has signed, as JSON.
    PutBundle(String),
    /// Records that the front end will use a certificate for the key with this digest.
    RecordCertificate(Sha256),
    /// Returns what the operators of the cluster share.
    Team(Reading),
}

impl Call {
    /// Checks all texts of the call that no signature covers.
    pub fn validate(&self) -> Result<(), Invalid> {
        if let Self::Check { goals } = self {
            Goal::validate_count(goals.len())?;
            goals.iter().try_for_each(Goal::validate)?;
        }
        Ok(())
    }
}

/// A reply of the executor. All but lines of logs, samples, and most events and parts of backups
/// end their call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reply {
    Facts(Box<Facts>),
    Findings(Vec<Finding>),
    Event(Event),
    /// `None` if the node has none.
    Kubeconfig(Option<Secret>),
    RepositoryFiles(Vec<RepositoryFile>),
    /// In base64.
    RepositoryPart(String),
    Settings(Box<ClusterSettings>),
    Served(Vec<ServedCertificate>),
    Evidence(Box<Evidence>),
    Fsync(Option<Fsync>),
    Objects(Objects),
    Sample(Sample),
    /// In the text format of OpenMetrics.
    Metrics(String),
    AuditLines(Vec<String>),
    AuditEnd,
    LogLines(Vec<LogLine>),
    LogEnd,
    AgentPackage(InstalledAgent),
    /// A document of [`quorate_proto::team`].
    Team(String),
    BackupParts(Vec<Part>),
    /// The call has had its effect, and has no result.
    Recorded,
    Refused(Refusal),
    /// The call failed on this machine.
    Failed {
        why: String,
    },
}

impl Reply {
    /// Returns whether the call ends with this reply.
    pub fn is_last(&self) -> bool {
        match self {
            Self::Event(event) => matches!(event, Event::Ended { .. }),
            Self::BackupParts(parts) => matches!(parts.last(), Some(Part::Ended { .. })),
            Self::AuditLines(_) | Self::LogLines(_) | Self::Sample(_) => false,
            Self::Facts(_)
            | Self::Findings(_)
            | Self::Kubeconfig(_)
            | Self::RepositoryFiles(_)
            | Self::RepositoryPart(_)
            | Self::Settings(_)
            | Self::Served(_)
            | Self::Evidence(_)
            | Self::Fsync(_)
            | Self::Objects(_)
            | Self::Metrics(_)
            | Self::AuditEnd
            | Self::LogEnd
            | Self::AgentPackage(_)
            | Self::Team(_)
            | Self::Recorded
            | Self::Refused(_)
            | Self::Failed { .. } => true,
        }
    }
}

/// The first document on a connection: the executor has accepted the request. It distinguishes an
/// executor that is busy from one that does not run.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum Receipt {
    Accepted,
}
