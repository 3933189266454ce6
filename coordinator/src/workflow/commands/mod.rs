//! The workflows themselves, each with the decisions that only it makes.

pub mod agent_upgrade;
pub(super) mod auto_join;
pub(crate) mod bmc_test;
pub mod destroy;
pub(super) mod drill;
mod erasure;
pub(super) mod hand_over;
pub mod install;
pub(crate) mod key_risks;
mod local_volumes;
pub(super) mod maintain;
pub(super) mod moving;
pub(super) mod remove;
pub(crate) mod repair;
pub(super) mod replace;
pub(super) mod restore;
pub(super) mod rollback;
pub(crate) mod rollout;
pub(super) mod rotate_roots;
pub(crate) mod shutdown;
pub mod up;
pub(super) mod update;
pub(super) mod upgrade;
pub(crate) mod upgrade_check;
