//! Random secrets, from the generator of the system.

use aws_lc_rs::rand::{SecureRandom as _, SystemRandom};
use quorate_proto::{Diagnose, Diagnostic};

/// 32 of the characters `[a-z0-9]`: each is equally likely for a random byte.
const LETTERS: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";

/// The random number generator of the system failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub struct NoRandom;

impl Diagnose for NoRandom {
    fn diagnostic(&self) -> Diagnostic {
        Diagnostic::new("no-random", "the random number generator of the system failed")
            .hint("see `journalctl -k`")
    }
}

/// Returns random bytes.
pub(crate) fn bytes<const COUNT: usize>() -> Result<[u8; COUNT], NoRandom> {
    let mut bytes = [0; COUNT];
    SystemRandom::new().fill(&mut bytes).map_err(|_unspecified| NoRandom)?;
    Ok(bytes)
}

/// Returns random characters with 5 bits each, as in a bootstrap token.
pub(crate) fn letters<const COUNT: usize>() -> Result<String, NoRandom> {
    let letter = |byte: u8| LETTERS.get(usize::from(byte % 32)).copied().map(char::from);
    Ok(bytes::<COUNT>()?.into_iter().filter_map(letter).collect())
}
