//! The goals of `quorate certs rotate-keys`. `kubeadm::keyring` stores its progress.

pub(super) mod keys_changed;
pub(super) mod next_keys;
pub(super) mod next_keys_sealed;
mod restart;
pub(super) mod retired_authorities;
pub(super) mod tokens_renewed;
