//! The types that the coordinator and the agents share, and their protobuf messages.
//!
//! Only [`wire`], the crate `trust` and the agent's etcd client use generated types; everything
//! else uses plain data.

mod agent_package;
pub mod audit;
mod backup;
pub mod backup_objects;
mod causes;
mod component_log;
pub mod deviation;
pub mod diagnosis;
mod diagnostic;
mod digest;
pub mod drill;
mod duration;
mod etcd_data;
mod etcd_database;
mod event;
mod facts;
pub mod failover;
mod finding;
pub mod generated;
pub mod goal;
mod goal_id;
mod id;
pub mod image_names;
pub mod inquiry;
pub mod layout;
pub mod log;
pub mod metrics;
pub mod migrations;
pub mod openpgp;
mod password_tag;
mod plain;
mod quantity;
pub mod redact;
mod refusal;
mod release;
mod role;
mod secret;
pub mod stored;
mod table;
pub mod team;
mod version;
pub mod victims;
mod vitals;
pub mod wire;

pub use agent_package::{InstalledAgent, PackageForm};
pub use audit::AuditHead;
pub use backup::{
    Backup, BackupRecord, Drill, FilePart, Occasion, RepositoryFile, Restore, RestoreRecord,
    RestoreSource, RestoreStage, SavedEtcd, Servers, Transfer,
};
pub use causes::{causes, in_one_line};
pub use component_log::{Component, LogLine, LogRequest, NoSuchComponent};
pub use diagnostic::{Diagnose, Diagnostic, Hint};
pub use digest::{DigestError, Sha256, hex, unhex};
pub use duration::{DurationError, parse_duration};
pub use etcd_data::{ClusterIdentity, Contradiction, Divergence, EtcdData};
pub use etcd_database::EtcdDatabase;
pub use event::{Activity, ActivityKind, Event, Failure, Tone};
pub use facts::{
    CaFacts, CaRotationFacts, CertificateFacts, ClusterSettings, DriftRecord, EtcdFacts,
    EtcdMember, EtcdPki, Facts, InForce, KubernetesFacts, Machine, NodeFacts, NodeSettings,
    ServedCertificate, UnderWay,
};
pub use finding::{Drift, Finding};
pub use goal::Goal;
pub use goal_id::GoalId;
pub use id::{NameError, NodeName, OperationId, RunId, StepId, Term};
pub use password_tag::PasswordTag;
pub use plain::plain;
pub use quantity::quantity;
pub use redact::Redactor;
pub use refusal::Refusal;
pub use release::{Release, VERSION};
pub use role::{NoSuchRole, Right, Role};
pub use secret::{JoinMaterial, Secret};
pub use version::{Version, VersionError};
pub use vitals::{LackingWorkload, Vitals};

/// Default port of agents.
pub const AGENT_PORT: u16 = 7443;
/// Default port of the coordinator's enrolment service.
pub const ENROL_PORT: u16 = 7444;
/// Default port of the metrics of agents.
pub const METRICS_PORT: u16 = 7445;
