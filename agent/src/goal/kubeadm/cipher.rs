//! Encrypts keys that pass the coordinator on their way to another control plane, with AES-GCM.

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_proto::Secret;

/// Returns the text that [`open`] decrypts, in base64. The key has 32 bytes.
pub(super) fn seal(key: &[u8], secret: &Secret) -> Option<String> {
    let mut text = secret.expose().as_bytes().to_vec();
    let cipher = RandomizedNonceKey::new(&AES_256_GCM, key).ok()?;
    let nonce = cipher.seal_in_place_append_tag(Aad::empty(), &mut text).ok()?;
    Some(STANDARD.encode([nonce.as_ref(), text.as_slice()].concat()))
}

/// Decrypts a text; `None` if it was changed, or encrypted with another key.
pub(super) fn open(key: &[u8], sealed: &str) -> Option<Secret> {
    let sealed = STANDARD.decode(sealed).ok()?;
    let (nonce, text) = sealed.split_at_checked(NONCE_LEN)?;
    let (nonce, mut text) = (Nonce::try_assume_unique_for_key(nonce).ok()?, text.to_vec());
    let cipher = RandomizedNonceKey::new(&AES_256_GCM, key).ok()?;
    let length = cipher.open_in_place(nonce, Aad::empty(), &mut text).ok()?.len();
    text.truncate(length);
    String::from_utf8(text).ok().map(Secret::new)
}
