//! The goals of `quorate cluster move`, which give the files of a node its new addresses.
//!
//! What they restart has lost its address or its endpoint, so they interrupt nothing that serves.

pub(super) mod kubelet_moved;
pub(super) mod move_noted;
pub(super) mod proxy_redirected;
pub(super) mod servers_moved;
