//! The duties of the service, and the actions that fulfil them.

use std::collections::BTreeSet;
use std::fmt;

use quorate_proto::NodeName;
use serde::{Deserialize, Serialize};

use crate::procedure::{BackupDrill, Procedure};
use crate::spec::UpdateClass;

pub(super) const HOUR_S: i64 = 3_600;
pub(super) const DAY_S: i64 = 24 * HOUR_S;

/// A recurring task. Of several that are due, the earlier one in this list runs first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Duty {
    /// Reissues the intermediate CAs of the site.
    Authorities,
    /// Renews the certificates of agents, and sends them the newest trust bundle.
    Agents,
    /// Renews the certificates of Kubernetes and etcd.
    Certificates,
    /// Approves the serving certificates of kubelets.
    Kubelets,
    /// Copies the backups of the nodes to this machine.
    Fetch,
    /// Installs updates of the operating system, and reboots.
    Reboot,
    Defrag,
    /// Starts a temporary control plane with the newest backup.
    Drill,
}

impl Duty {
    /// All duties, in the order of their priority.
    pub const ALL: [Self; 8] = [
        Self::Authorities,
        Self::Agents,
        Self::Certificates,
        Self::Kubelets,
        Self::Fetch,
        Self::Reboot,
        Self::Defrag,
        Self::Drill,
    ];

    /// Returns the name in metrics and messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Authorities => "authorities",
            Self::Agents => "agents",
            Self::Certificates => "certificates",
            Self::Kubelets => "kubelets",
            Self::Fetch => "fetch",
            Self::Reboot => "reboot",
            Self::Defrag => "defrag",
            Self::Drill => "drill",
        }
    }

    /// Returns for how many seconds it may be due before it is overdue.
    pub fn patience_s(self) -> i64 {
        match self {
            Self::Fetch | Self::Kubelets => DAY_S,
            Self::Defrag | Self::Drill => 2 * DAY_S,
            Self::Authorities | Self::Agents | Self::Certificates => 7 * DAY_S,
            // A window opens at least once a week.
            Self::Reboot => 8 * DAY_S,
        }
    }
}

impl fmt::Display for Duty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// One run of the service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Action {
    Reissue,
    RenewAgents,
    RenewCertificates,
    Fetch(BTreeSet<NodeName>),
    Reboot {
        node: NodeName,
        boot_id: String,
    },
    /// Begins a rollout.
    ListUpdates(UpdateClass),
    /// Continues it with the nodes that could not list their updates.
    ListLeftOut,
    Update {
        node: NodeName,
        procedure: Box<Procedure>,
    },
    /// Lets a node serve again whose reboot has failed or was interrupted. Reboots nothing.
    Return(NodeName),
    Defrag,
    Drill(BackupDrill),
}
