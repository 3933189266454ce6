//! Encrypts Secrets, or changes their key, as a part of `quorate apply`:
//!
//! 1. Each control plane gets the key, and its API server restarts to read with it.
//! 2. In the next round each API server restarts to write with it.
//! 3. All Secrets are written again.
//!
//! `plan::encryption` derives from the running API servers which round it is.

use quorate_proto::goal::{ClusterGoal, KubeadmGoal};

use super::steps::{Chain, ClusterSteps, ControlPlanes};

/// Writes the keys of this round on a control plane, before the static pods that name them.
pub(super) fn write_key(steps: &mut ClusterSteps<'_>, plane: &mut Chain<'_>) {
    if steps.spec.encryption.is_some() {
        plane.phase(&mut steps.builder, KubeadmGoal::EncryptionConfig, &[]);
    }
}

/// Writes all Secrets again when each API server encrypts them with the specified key.
pub(super) fn rewrite_secrets(steps: &mut ClusterSteps<'_>, planes: &ControlPlanes<'_>) {
    if let Some(key) = steps.spec.encryption.filter(|_| steps.state.encryption.is_used) {
        steps.on_primary(ClusterGoal::SecretsEncrypted(key), &planes.running());
    }
}
