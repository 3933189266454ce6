//! Code shared by tests of several crates: the simulation, the lab and measurements of processes.
#![expect(clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

pub mod fleet;
pub mod lab;
pub mod process;
pub mod scenario;
pub mod sim;
