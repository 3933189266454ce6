//! The public paths of 0.1.0 for what has moved since.

pub use crate::enrol::identity;
pub use crate::executor::{audit, drift, execute, failure, ledger, operation, operators, worker};
pub use crate::frontend::{access, monitor, serve, server, trust};
pub use crate::host::{progress, work};
pub use crate::kubeadm::paths as kubeadm_paths;
pub use crate::node::{facts, hosts_file, keepalived};
pub use crate::socket::caller;

pub mod local {
    pub use crate::executor::dispatch::Dispatcher as Local;
}

/// `executor` was the name of the socket.
pub(crate) mod of_executor {
    pub use crate::socket::{
        Call, CallFailed, ConnectionError, Execute, FrameError, OverSocket, Replies, Reply,
        Request, SOCKET, UNIT, USER, listen, serve_call,
    };
}
