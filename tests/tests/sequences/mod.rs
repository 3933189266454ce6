//! Sequences of commands, with the real `quorate` and real agents on machines in memory.
//!
//! After each command, `rules` checks that it has carried out no edit on the side, that its changes
//! are recorded, and that no retired key or password has returned. `random` draws sequences from
//! seeds, and `directed` has those that once went wrong.
//!
//! These commands are left out, because the machines do not model them or they need SSH: `restore`,
//! `certs rotate-ca`, `node rejoin`, `node replace`, `endpoint change`, `etcd accept`, `node test-bmc`,
//! `agent upgrade`, `drill` and `destroy`. For the same reason, a rollback stays within a minor version, and
//! a move finds all machines at their addresses. Each has a story in the lab. `repair` always exits with 1
//! here, because the machines lack programs that it looks for, but it writes the applied settings.

mod directed;
mod planned;
mod random;
mod rules;
mod scene;
