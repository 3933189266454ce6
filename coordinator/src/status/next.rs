//! The one step that comes next, and its words for a reader's role.

use quorate_proto::{NodeName, Role};
use serde::Serialize;

use super::names;
use crate::health::may_be_lost;
use crate::plan::{Absence, AbsenceCause, Observed};

/// The commands in advice whose least role is not that of an operator.
const ROLES: [(&str, Role); 14] = [
    ("backup list", Role::Viewer),
    ("plan", Role::Viewer),
    ("status", Role::Viewer),
    ("verify", Role::Viewer),
    ("agent upgrade", Role::Admin),
    ("backup rotate-key", Role::Admin),
    ("certs rotate-", Role::Admin),
    ("cluster move", Role::Admin),
    ("etcd accept", Role::Admin),
    ("node rejoin", Role::Admin),
    ("node remove", Role::Admin),
    ("node replace", Role::Admin),
    ("restore", Role::Admin),
    ("trust", Role::Admin),
];

/// What kind of step comes next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Action {
    None,
    /// A command is at work, or a machine is starting.
    Wait,
    Resume,
    /// Machines have got other addresses.
    Move,
    /// A machine or its agent does not answer.
    CheckMachines,
    RecoverEtcd,
    Unblock,
    RenewCertificates,
    Apply,
    Upgrade,
    Uncordon,
    CompleteRotation,
    Repair,
    BackUp,
    /// `quorate repair` cannot do it.
    ByHand,
}

/// The next step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Next {
    pub(crate) action: Action,
    /// In one line.
    pub(crate) text: String,
}

impl Action {
    pub(crate) fn with(self, text: impl Into<String>) -> Next {
        Next { action: self, text: text.into() }
    }
}

impl Next {
    /// Returns the step for a reader, who has to ask for the commands that the role may not run.
    pub(crate) fn for_role(&self, reader: Role) -> Self {
        const RUN: &str = "run `quorate ";
        let mut parts = self.text.split(RUN);
        let mut text = parts.next().unwrap_or_default().to_owned();
        for command in parts {
            let listed = ROLES.iter().find(|(start, _)| command.starts_with(start));
            let least = listed.map_or(Role::Operator, |(_, role)| *role);
            if least > reader {
                text.extend(["ask ", least.with_article(), " to "]);
            }
            text.extend([RUN, command]);
        }
        self.action.with(text)
    }
}

/// Returns the end of a sentence about unreachable nodes, for the case that they do not return.
pub(crate) fn if_lost<'a>(
    unreachable: impl IntoIterator<Item = &'a NodeName>,
    observed: &Observed,
) -> String {
    match unreachable.into_iter().find(|node| may_be_lost(node, observed)) {
        Some(node) => format!(
            "; if {node} is permanently lost, remove it from cluster.yaml and run `quorate node \
             remove {node}`"
        ),
        None => "; if that does not help, see docs/runbooks/README.md".to_owned(),
    }
}

/// Returns what makes unreachable nodes reachable. A machine that refuses connections is running
/// without its agent; any other may be off.
pub fn recovery<'a>(unreachable: impl IntoIterator<Item = (&'a NodeName, &'a Absence)>) -> String {
    let unreachable: Vec<(&NodeName, &Absence)> = unreachable.into_iter().collect();
    let nodes = names(unreachable.iter().map(|(node, _)| *node));
    let causes = Vec::from_iter(unreachable.iter().map(|(_, why)| why.cause));
    match causes.first().filter(|first| causes.iter().all(|it| it == *first)) {
        Some(AbsenceCause::Rejected) => format!("correct what the agent reports on {nodes}"),
        Some(AbsenceCause::AgentStopped) => {
            format!("run `systemctl start quorate-agent` on {nodes}")
        }
        Some(AbsenceCause::JumpHost) => {
            format!("check that `ssh` logs in to the jump host of {nodes}")
        }
        Some(AbsenceCause::BehindJumpHost) => {
            format!(
                "run `systemctl start quorate-agent` on {nodes}, or check the power and the network"
            )
        }
        Some(AbsenceCause::WrongPeer) => format!("check the address of {nodes}"),
        Some(AbsenceCause::Revoked) => "ask an administrator for new credentials".to_owned(),
        Some(AbsenceCause::Untrusted) => format!("investigate the audit log of {nodes}"),
        Some(AbsenceCause::Silent | AbsenceCause::Unknown) | None => {
            format!("check the power and the network of {nodes}")
        }
    }
}
