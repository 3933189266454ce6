//! Join material: generated for one run, and kept in memory only.

use quorate_proto::{JoinMaterial, Secret, hex};

use crate::random::{NoRandom, bytes, letters};

/// Generates a bootstrap token, whose secret has 80 bits, and a certificate key. The password of
/// backups belongs to the site.
pub(super) fn mint(backup_password: Option<Secret>) -> Result<JoinMaterial, NoRandom> {
    let token = Secret::new(format!("{}.{}", letters::<6>()?, letters::<16>()?));
    let certificate_key = Secret::new(hex(&bytes::<32>()?));
    Ok(JoinMaterial { backup_password, ..JoinMaterial::new(token, certificate_key) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bootstrap_token_has_kubeadm_format() {
        let (one, other) = (mint(None).unwrap(), mint(None).unwrap());
        let token = one.token.expose();
        let (id, secret) = token.split_once('.').unwrap();
        assert_eq!((id.len(), secret.len()), (6, 16));
        let is_allowed = |byte: u8| byte == b'.' || matches!(byte, b'a'..=b'z' | b'0'..=b'9');
        assert!(token.bytes().all(is_allowed), "{token}");
        assert_eq!(one.certificate_key.expose().len(), 64);
        assert_ne!(one, other);
    }
}
