//! The caller of a request, for logs.

use std::net::SocketAddr;

use quorate_trust::OperatorName;
use serde::{Deserialize, Serialize};

/// The caller as the front end reports it. No decision depends on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Caller {
    /// From the certificate of the connection.
    pub operator: OperatorName,
    pub address: SocketAddr,
}
