//! Tests of several crates together, in one binary to save link time.
#![expect(
    clippy::expect_used,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test fails by panicking, also where a function shared by tests does"
)]

mod administrator;
mod agent_upgrade;
mod architectures;
mod attacks;
mod bad_days;
mod ca_rotation;
mod cases;
mod certs;
mod compat;
mod dependencies;
mod doctor;
mod drill;
mod edits;
mod endpoint;
mod enrol;
mod etcd_space;
mod growth;
mod guards;
mod hints;
mod house;
mod layers;
mod maintain;
mod node_and_site;
mod pairs;
mod plan;
mod programs;
mod removal;
mod renewal;
mod restore;
mod rotation;
mod scenarios;
mod sequences;
mod sim;
mod team;
mod timing;
mod upgrade;
mod web;
mod workflows;
