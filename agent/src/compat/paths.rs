//! The public paths of 0.1.0 for what has moved since.

pub use crate::enrol::identity;
pub use crate::executor::{audit, execute, ledger, operation, worker};
pub use crate::frontend::{monitor, serve, server, trust};
pub use crate::host::{progress, work};
pub use crate::kubeadm::paths as kubeadm_paths;
pub use crate::node::{facts, hosts_file, keepalived};
pub use crate::socket::caller;

pub mod access {
    pub use crate::frontend::access::*;
    pub use crate::socket::caller::missing_role;
}

pub mod drift {
    pub use crate::executor::drift::*;
    pub use crate::node::drift::record;
}

pub mod failure {
    pub use crate::executor::failure::*;
    pub use crate::host::redacted;
}

pub mod operators {
    pub use crate::enrol::trusted::{Trusted, TrustedError, remove};
    pub use crate::executor::operators::*;
}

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
