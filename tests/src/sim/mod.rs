//! A simulated cluster with faults, determined by a seed. It keeps running when its coordinator is
//! killed.
//!
//! The simulation models the effects of goals, and what their checks find, not the machines. The
//! coordinator is the real one: the simulation answers its calls and determines its time.

mod agent;
mod answers;
mod case;
mod change;
mod coordinator;
mod credentials;
mod direct;
mod disks;
mod edit;
mod etcd;
mod facts;
mod faults;
mod invariants;
mod log;
mod network;
mod node;
mod random;
mod reads;
mod restore;
mod rules;
mod settings;
mod spec;
mod stories;
mod truth;
mod world;

pub use answers::{observe, plan};
pub use case::{Tally, Violation, explore, explore_every, replay, violations};
pub use coordinator::{End, apply};
pub use disks::{DiskTally, disturb_disks};
pub use faults::FaultRates;
pub use log::Log;
pub use random::Random;
pub use reads::Unread;
pub use rules::{Rules, pending};
pub use spec::{name, sample, with_external_etcd};
pub use stories::{FIRST_STORY, STORIES};
pub use world::SimCluster;
