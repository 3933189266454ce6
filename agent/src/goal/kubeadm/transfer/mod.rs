//! Passes the certificate authorities of a new cluster to its other control planes, which can then
//! create their certificates while the first API server starts.
//!
//! The recipient and the sender each create an X25519 key for this one message. Only public keys
//! and the encrypted files are in their facts.

pub(in crate::goal) mod received;
pub(in crate::goal) mod requested;
pub(in crate::goal) mod sealed;

use aws_lc_rs::agreement::{self, PrivateKey, UnparsedPublicKey, X25519};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_proto::Secret;
use quorate_proto::goal::Transfer;

use super::cipher;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::transfer::{KEY, sealed_for};

/// Returns a new private key, in base64.
fn new_key() -> Option<Secret> {
    let mut seed = [0; 32];
    aws_lc_rs::rand::fill(&mut seed).ok()?;
    Some(Secret::new(STANDARD.encode(seed)))
}

fn private(key: &Secret) -> Option<PrivateKey> {
    PrivateKey::from_private_key(&X25519, &STANDARD.decode(key.expose()).ok()?).ok()
}

fn public(key: &Secret) -> Option<String> {
    Some(STANDARD.encode(private(key)?.compute_public_key().ok()?))
}

/// Derives the key of a message. `publics` are the keys of its sender and its recipient.
fn agree(own: &Secret, other: &str, publics: [&str; 2]) -> Option<[u8; 32]> {
    let other = UnparsedPublicKey::new(&X25519, STANDARD.decode(other).ok()?);
    let derive = |secret: &[u8]| {
        let (mut key, info) = ([0; 32], publics.map(str::as_bytes));
        let extracted = Salt::new(HKDF_SHA256, b"quorate transfer v1").extract(secret);
        extracted.expand(&info, HKDF_SHA256)?.fill(&mut key).map(|()| key)
    };
    agreement::agree(&private(own)?, other, aws_lc_rs::error::Unspecified, derive).ok()
}

/// Encrypts a text for the owner of a public key.
fn seal(recipient: &str, text: &Secret) -> Option<String> {
    let own = new_key()?;
    let sender = public(&own)?;
    let key = agree(&own, recipient, [&sender, recipient])?;
    Some(format!("{sender}.{}", cipher::seal(&key, text)?))
}

/// Decrypts a message; `None` if it was changed, or is for another key.
fn open(own: &Secret, message: &str) -> Option<Secret> {
    let (sender, sealed) = message.split_once('.')?;
    cipher::open(&agree(own, sender, [sender, &public(own)?])?, sealed)
}

/// Encrypts a text for the peer, to which the coordinator passes it from the facts of this node.
pub(in crate::goal) async fn send(host: &dyn Host, goal: &Transfer, text: &Secret) -> Result<()> {
    let Transfer { peer, of_peer, .. } = goal;
    let sealed = of_peer.as_ref().and_then(|recipient| seal(recipient, text));
    let sealed = sealed.ok_or_else(|| interrupted(&format!("{peer} reports no key")))?;
    host.write(&sealed_for(peer), sealed.as_bytes(), 0o600).await
}

/// Decrypts the text of the peer.
pub(in crate::goal) async fn receive(host: &dyn Host, goal: &Transfer) -> Result<Secret> {
    let Transfer { on, peer, of_peer, .. } = goal;
    let key = host.read_secret(KEY).await?;
    let opened = key.zip(of_peer.as_ref()).and_then(|(key, sealed)| open(&key, sealed));
    opened.ok_or_else(|| interrupted(&format!("{peer} has no message for the key of {}", on.node)))
}

fn interrupted(fact: &str) -> HostError {
    HostError::Refused(format!(
        "{fact}, as after a reboot: run the same command again, which repeats the transfer"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_recipient_decrypts() {
        let (key, text) = (new_key().unwrap(), Secret::new("PEM".to_owned()));
        let message = seal(&public(&key).unwrap(), &text).unwrap();
        assert_eq!(open(&key, &message), Some(text.clone()));
        assert_eq!(open(&new_key().unwrap(), &message), None);
        let other_sender = public(&new_key().unwrap()).unwrap();
        let (_, sealed) = message.split_once('.').unwrap();
        assert_eq!(open(&key, &format!("{other_sender}.{sealed}")), None);
        // With this point, the shared secret would be zero.
        assert_eq!(seal(&STANDARD.encode([0; 32]), &text), None);
    }
}
