//! The texts of a run: its purpose, its result, and the command that repeats it.

use quorate_proto::{NodeName, RunId};
use serde::{Deserialize, Serialize};

/// The texts of a run, stored with it, so that any version shows it unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Title {
    /// The command that continues the run, such as `quorate apply`.
    pub command: String,
    /// The node that the run changes, if it is a single one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<NodeName>,
    /// Appended to the first line, such as "to remove cp-3".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The result of a complete run, such as "cluster lab matches its specification".
    pub done: String,
    /// The result if there was nothing to do.
    pub idle: String,
    /// A manual step after a complete run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// An additional hint for a blocked run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocked: Option<String>,
    /// The changes of a run without a purpose, such as "to create the cluster".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<String>,
    /// `None` if the run is the whole command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<Box<Part>>,
}

/// The place of a run in the command that has started it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The command that a person has typed, such as `quorate cluster shutdown`.
    pub command: String,
    /// It identifies the command.
    pub first_run: RunId,
    /// From 1 on.
    pub number: usize,
    /// The number of the command's runs; `None` if that is not known in advance.
    pub of: Option<usize>,
    /// The command's progress at the start of this run.
    pub from_percent: usize,
    /// The command's progress at the end of this run.
    pub to_percent: usize,
}

impl Part {
    /// The progress after the last run. A command still probes nodes or copies backups then.
    pub(crate) const LAST_PERCENT: usize = 95;
}

impl Title {
    /// Returns the command that a person has typed.
    pub fn whole_command(&self) -> &str {
        self.part.as_ref().map_or(&self.command, |part| &part.command)
    }

    /// Returns the run's part, unless its command has no other run.
    pub(crate) fn among_several(&self) -> Option<&Part> {
        self.part.as_deref().filter(|part| part.of != Some(1))
    }

    /// Returns the purpose of the run, or else its changes.
    pub(crate) fn description(&self) -> Option<&str> {
        self.purpose.as_deref().or(self.change.as_deref())
    }

    /// Returns the texts for `quorate node VERB NODE`. `done` is the past participle of the verb.
    pub(crate) fn of_node(cluster: &str, node: &NodeName, verb: &str, done: &str) -> Self {
        Self {
            command: format!("quorate node {verb} {node}"),
            subject: Some(node.clone()),
            purpose: Some(format!("to {verb} {node}")),
            done: format!("node {node} {done} in cluster {cluster}"),
            idle: format!("node {node} already {done} in cluster {cluster}"),
            ..Self::default()
        }
    }

    /// Returns the texts for a rotation of the root CAs, which has no steps.
    pub fn rotation(cluster: &str) -> Self {
        let done = format!("root CAs of cluster {cluster} rotated");
        Self {
            command: "quorate trust rotate".to_owned(),
            purpose: Some("to rotate the root CAs".to_owned()),
            idle: done.clone(),
            done,
            blocked: Some(
                "add --without NODE to skip a node, which must then be enrolled again".to_owned(),
            ),
            ..Self::default()
        }
    }
}

/// One of several stages of a command, whose steps are known only when it begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    /// From 1 on.
    pub number: usize,
    pub of: usize,
}

impl Stage {
    /// Returns the first of some ordered stages that does not precede `present`.
    pub(super) fn among<T: Ord>(all: &[T], present: &T) -> Self {
        Self { number: 1 + all.iter().filter(|stage| *stage < present).count(), of: all.len() }
    }
}
