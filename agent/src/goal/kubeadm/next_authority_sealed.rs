//! Goal: the key of the next certificate authority is encrypted for the other control planes.
//!
//! Only this run and the control planes to which it sends its join material can decrypt it.

use quorate_proto::{ActivityKind, Drift, Finding, JoinMaterial, Secret, unhex};

use super::cipher;
use crate::goal::Work;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::{NEXT, phase};

/// Whether it belongs to the current run is unknown without the join material. `apply` always
/// encrypts again.
pub(super) async fn check(host: &dyn Host) -> Result<Finding> {
    let path = path();
    let is_missing = host.read(&path).await?.is_none();
    Ok(Finding::from_drifts(is_missing.then(|| Drift::new(path, "missing", "present"))))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>) -> Result<()> {
    work.progress.doing(ActivityKind::Own, "encrypting the key of the next certificate authority");
    let path_of_key = format!("{NEXT}/ca.key");
    let key = host.read_secret(&path_of_key).await?;
    let key = key.ok_or_else(|| HostError::NotYet(format!("{path_of_key} is missing")))?;
    let sealed = seal(phase::material(work)?, &key);
    let sealed = sealed.ok_or_else(|| HostError::Refused("encryption failed".to_owned()))?;
    host.write(&path(), sealed.as_bytes(), 0o600).await
}

fn path() -> String {
    format!("{NEXT}/ca.key.sealed")
}

/// Returns the text that [`open`] decrypts.
fn seal(material: &JoinMaterial, key: &Secret) -> Option<String> {
    cipher::seal(&unhex(material.certificate_key.expose())?, key)
}

/// Decrypts a key; `None` if it was encrypted with other join material.
pub(super) fn open(material: &JoinMaterial, sealed: &str) -> Option<Secret> {
    cipher::open(&unhex(material.certificate_key.expose())?, sealed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubeadm::sample;

    #[test]
    fn key_is_read_only_with_material_of_its_run() {
        let (material, key) = (sample::material(), Secret::new("PEM".to_owned()));
        let sealed = seal(&material, &key).unwrap();
        assert_eq!(open(&material, &sealed), Some(key.clone()));
        assert_ne!(seal(&material, &key).unwrap(), sealed);
        let other = JoinMaterial { certificate_key: Secret::new("ab".repeat(32)), ..material };
        assert_eq!(open(&other, &sealed), None);
        assert_eq!(open(&other, ""), None);
    }
}
