//! Tests of goals of all families.

mod additions;
mod conformance;
mod downloads;
pub(super) mod etcd;
mod files;
mod foreign;
mod images;
mod packages;
mod parts;
mod refusals;

pub(in crate::goal) use conformance::{
    apply, balanced, balancer_of, containerd, virtual_ip, with_backup_units,
};
pub(super) use foreign::{copies, shown};
