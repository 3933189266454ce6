//! The process that the network reaches. It has no privileges, and cannot create a command.

pub mod access;
pub mod monitor;
pub mod serve;
pub mod server;
pub mod trust;
