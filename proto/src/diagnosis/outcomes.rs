//! The work that a node or its cluster does not do, whether or not a component looks broken.

use serde::{Deserialize, Serialize};

use super::Cause;

/// What a node has found not to work.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Outcomes {
    /// Of the node itself.
    pub machine: Vec<Malfunction>,
    /// Of the whole cluster; `None` if the node has no API server that is ready.
    pub cluster: Option<Vec<Malfunction>>,
}

/// One thing that does not work.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Malfunction {
    /// The ID of a [`Cause`]. It is text, because a later agent may know more causes.
    pub cause: String,
    /// The program or object that it is about.
    pub subject: String,
    /// The node that it concerns, if the API has shown it.
    pub node: Option<String>,
    /// The message of Kubernetes, or what was observed.
    pub message: String,
}

impl Malfunction {
    /// Returns one that concerns no other node.
    pub fn new(cause: Cause, subject: &str, message: String) -> Self {
        Self { cause: cause.id().to_owned(), subject: subject.to_owned(), node: None, message }
    }
}
