//! Caches valid signatures of certificates. All nodes of a site present the same issuing CA, whose
//! signature would be verified in each of thousands of handshakes.
//!
//! Only the arithmetic is skipped: each handshake still checks the path, its root and its dates.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm};

/// Each handshake adds the signature of its node, and renews the entry of the CA.
const CAPACITY: usize = 16;

/// An algorithm with the signatures that it has accepted most recently.
#[derive(Debug)]
pub(super) struct Cached<'a> {
    algorithm: &'a dyn SignatureVerificationAlgorithm,
    /// Public key, message and signature; the most recently used first.
    valid: Mutex<VecDeque<[Vec<u8>; 3]>>,
}

impl<'a> Cached<'a> {
    pub(super) fn new(algorithm: &'a dyn SignatureVerificationAlgorithm) -> Self {
        Self { algorithm, valid: Mutex::default() }
    }
}

impl SignatureVerificationAlgorithm for Cached<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let parts = [public_key, message, signature];
        let lock = || self.valid.lock().unwrap_or_else(PoisonError::into_inner);
        let mut valid = lock();
        let known = valid.iter().position(|it| *it == parts).and_then(|at| valid.remove(at));
        if known.is_none() {
            drop(valid);
            self.algorithm.verify_signature(public_key, message, signature)?;
            valid = lock();
        }
        valid.push_front(known.unwrap_or_else(|| parts.map(<[u8]>::to_vec)));
        valid.truncate(CAPACITY);
        Ok(())
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use rustls::pki_types::alg_id::ED25519;

    use super::*;

    /// Counts its calls. A signature is the key, a colon and the message.
    #[derive(Debug, Default)]
    struct Counted(AtomicUsize);

    impl SignatureVerificationAlgorithm for Counted {
        fn verify_signature(
            &self,
            key: &[u8],
            message: &[u8],
            signature: &[u8],
        ) -> Result<(), InvalidSignature> {
            self.0.fetch_add(1, Ordering::Relaxed);
            ([key, message].join(&b':') == signature).then_some(()).ok_or(InvalidSignature)
        }

        fn public_key_alg_id(&self) -> AlgorithmIdentifier {
            ED25519
        }

        fn signature_alg_id(&self) -> AlgorithmIdentifier {
            ED25519
        }
    }

    #[test]
    fn issuing_ca_is_verified_once() {
        let counted = Counted::default();
        let cached = Cached::new(&counted);
        for node in 0..100 {
            cached.verify_signature(b"root", b"ca", b"root:ca").unwrap();
            cached.verify_signature(b"ca", &[node], &[b'c', b'a', b':', node]).unwrap();
        }
        assert_eq!(counted.0.load(Ordering::Relaxed), 101);
        assert_eq!(cached.valid.lock().unwrap().len(), CAPACITY);
    }

    #[test]
    fn any_other_part_is_rejected_each_time() {
        let counted = Counted::default();
        let cached = Cached::new(&counted);
        cached.verify_signature(b"root", b"ca", b"root:ca").unwrap();
        let forged = [
            ["other", "ca", "root:ca"],
            ["root", "other", "root:ca"],
            ["root", "ca", "other"],
            ["roo", "tca", "root:ca"],
        ];
        for parts in forged.repeat(2) {
            let [key, message, signature] = parts.map(str::as_bytes);
            assert!(cached.verify_signature(key, message, signature).is_err(), "{parts:?}");
        }
    }
}
