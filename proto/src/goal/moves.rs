//! The data of the goals of `quorate cluster move`.

use serde::{Deserialize, Serialize};

use super::KubeNode;
use crate::backup::Restore;

/// The files of a node's etcd member and API server have the addresses of the specification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServerMove {
    pub on: KubeNode,
    /// The restore that rebuilds etcd, and starts the servers afterwards. `None` if etcd has its quorum.
    pub restore: Option<Restore>,
}

impl ServerMove {
    /// The name among the [additions](crate::KubernetesFacts::additions) of a control plane whose
    /// cluster is being moved.
    pub const NOTE: &str = "move";
}
