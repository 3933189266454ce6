//! Builders of the steps that several procedures share.

pub(super) mod balancers;
pub(super) mod kubelets;
pub(super) mod packages;
pub(super) mod prepare;
