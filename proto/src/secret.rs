//! Secrets. They may be sent and kept in memory, but must not be in logs, plans, stores or command
//! lines.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use zeroize::Zeroize as _;

use crate::goal::AddonContent;

/// A text that is never printed, and is overwritten when dropped.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// Wraps a text.
    pub fn new(text: String) -> Self {
        Self(text)
    }

    /// Returns the text.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl Drop for Secret {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

/// The join material of a run, created right before it is sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinMaterial {
    /// kubeadm's bootstrap token, `[a-z0-9]{6}.[a-z0-9]{16}`.
    pub token: Secret,
    /// The key that encrypts the shared certificates in the Secret `kubeadm-certs`: 64 hexadecimal
    /// digits.
    pub certificate_key: Secret,
    /// The certificate authority of the cluster as PEM; `None` until the cluster is initialised.
    /// Not secret.
    pub ca_pem: Option<String>,
    /// The password of the repositories with backups; `None` on machines without the state folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_password: Option<Secret>,
    /// `USER:PASSWORD` by the name of the registry.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub registry_credentials: BTreeMap<String, Secret>,
    /// By the name of the add-on.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub addons: BTreeMap<String, AddonContent>,
}

impl JoinMaterial {
    /// The time for which a new bootstrap token is valid, in minutes.
    pub const TOKEN_TTL_MIN: u64 = 120;
    /// The time after the start of a round in which its joins may start, in minutes.
    pub const JOINS_START_WITHIN_MIN: u64 = Self::TOKEN_TTL_MIN - 30;

    /// Returns material with only a token and a certificate key.
    pub fn new(token: Secret, certificate_key: Secret) -> Self {
        let (registry_credentials, addons) = (BTreeMap::new(), BTreeMap::new());
        Self {
            token,
            certificate_key,
            ca_pem: None,
            backup_password: None,
            registry_credentials,
            addons,
        }
    }

    /// Returns the first part of the token, which is in the name of its Secret. It is not secret.
    pub fn token_id(&self) -> &str {
        self.token.expose().split_once('.').map_or("", |(id, _)| id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_is_not_printed() {
        let material = JoinMaterial::new(
            Secret::new("abcdef.0123456789abcdef".to_owned()),
            Secret::new("f".repeat(64)),
        );
        let printed = format!("{material:?}");
        assert!(!printed.contains("0123456789") && !printed.contains("ffff"), "{printed}");
        assert_eq!(material.token_id(), "abcdef");
    }
}
