//! What all workflows share: the open cluster, the lock, the sequence of runs, events and errors.

mod backup_copies;
mod backup_supply;
pub(super) mod baseline;
mod basis;
mod command;
pub(super) mod drains;
pub(super) mod error;
pub(super) mod flow;
pub(crate) mod judging;
pub(super) mod losses;
pub(super) mod notice;
pub(super) mod own_run;
pub(super) mod precedence;
pub(super) mod preview;
mod probe;
mod purge;
mod reservation;
pub(super) mod roles;
mod safe_defaults;
pub(super) mod selection;
pub(super) mod session;
