//! Signatures of operators over their commands. Only the signature counts, not the connection: the
//! process that forwards a command can neither create nor change one.

use std::sync::{Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use quorate_proto::wire::node::SignedCommand;
use rcgen::{KeyPair, SigningKey as _};
use rustls::pki_types::UnixTime;

use super::certificate::{Leaf, is_valid_at, public_key};
use super::credentials::Credentials;
use super::error::TrustError;
use super::identity::OperatorName;
use super::pem::certificates;
use super::policy::Policy;
use super::verifier::{chain_of_operators, operator};
use quorate_proto::Role;

/// Distinguishes this signature from others by the same key, such as those of TLS.
const DOMAIN: &[u8] = b"quorate-command-v1\0";
const RECORD_DOMAIN: &[u8] = b"quorate-record-v1\0";

impl Credentials {
    /// Signs a command, given as the JSON text of a statement.
    pub fn sign(&self, statement: String) -> Result<SignedCommand, TrustError> {
        self.sign_in(DOMAIN, statement)
    }

    /// Signs the record of what was applied to a cluster. No node takes it for a command.
    pub fn sign_record(&self, record: String) -> Result<SignedCommand, TrustError> {
        self.sign_in(RECORD_DOMAIN, record)
    }

    fn sign_in(&self, domain: &[u8], statement: String) -> Result<SignedCommand, TrustError> {
        let key = KeyPair::from_pem(self.key_pem.expose()).map_err(TrustError::Issue)?;
        let signature = key.sign(&signed_bytes(domain, &statement)).map_err(TrustError::Issue)?;
        Ok(SignedCommand { statement, chain_pem: self.chain_pem.clone(), signature })
    }
}

/// Verifies signed commands. The signatures of the last certificate chain are not verified again:
/// they take most of the time, and an operator sends many commands.
#[derive(Debug, Default)]
pub struct CommandVerifier {
    /// The last chain that was valid, and the roots, both as PEM.
    last: Mutex<Option<(String, String)>>,
}

impl CommandVerifier {
    /// Verifies the signature of a command. Returns the name and the role of the operator.
    ///
    /// # Errors
    /// If the certificate would not be accepted in a TLS handshake at this time, or the signature
    /// is not by its key.
    pub fn signer(
        &self,
        policy: &Policy,
        command: &SignedCommand,
        now: SystemTime,
    ) -> Result<(OperatorName, Role), TrustError> {
        self.signer_in(DOMAIN, policy, command, now)
    }

    /// Does the same for a text of [`Credentials::sign_record`].
    pub fn record_signer(
        &self,
        policy: &Policy,
        record: &SignedCommand,
        at: SystemTime,
    ) -> Result<(OperatorName, Role), TrustError> {
        self.signer_in(RECORD_DOMAIN, policy, record, at)
    }

    fn signer_in(
        &self,
        domain: &[u8],
        policy: &Policy,
        command: &SignedCommand,
        now: SystemTime,
    ) -> Result<(OperatorName, Role), TrustError> {
        let chain = certificates(&command.chain_pem, "the operator's certificate")?;
        let (leaf, rest) =
            chain.split_first().ok_or(TrustError::Pem { what: "the operator's certificate" })?;
        let at = UnixTime::since_unix_epoch(now.duration_since(UNIX_EPOCH).unwrap_or_default());
        let this = Some((command.chain_pem.clone(), policy.bundle().operator_roots_pem()));
        let is_last = *self.last.lock().unwrap_or_else(PoisonError::into_inner) == this;
        if !is_last || !chain.iter().all(|certificate| is_valid_at(certificate, at)) {
            let verified = chain_of_operators(policy)?.verify_client_cert(leaf, rest, at);
            verified.map_err(TrustError::Untrusted)?;
            *self.last.lock().unwrap_or_else(PoisonError::into_inner) = this;
        }
        let signer = operator(policy, Leaf::read(leaf)?, now)?;
        UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, public_key(leaf)?)
            .verify(&signed_bytes(domain, &command.statement), &command.signature)
            .map_err(|_unspecified| TrustError::Signature)?;
        Ok(signer)
    }
}

fn signed_bytes(domain: &[u8], statement: &str) -> Vec<u8> {
    [domain, statement.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{Denial, Denied, Roots, SiteId, TrustBundle};

    fn operator_of(roots: &Roots, name: &str) -> Credentials {
        let name = OperatorName::try_from(name).unwrap();
        roots.operator(&name, Role::Operator, Duration::from_hours(1), SystemTime::now()).unwrap()
    }

    fn bundle_of(roots: &Roots) -> TrustBundle {
        let pem = roots.to_pem();
        TrustBundle::of_enrolment(roots.site(), pem.operators_pem, pem.nodes_pem)
    }

    #[test]
    fn command_is_accepted_only_unchanged() {
        let roots = Roots::create(SiteId::random(), SystemTime::now()).unwrap();
        let (verifier, policy) = (CommandVerifier::default(), Policy::new(bundle_of(&roots)));
        let (alice, bob) = (operator_of(&roots, "alice"), operator_of(&roots, "bob"));
        let command = alice.sign("{}".to_owned()).unwrap();
        let (name, role) = verifier.signer(&policy, &command, SystemTime::now()).unwrap();
        assert_eq!((name.to_string().as_str(), role), ("alice", Role::Operator));

        let text = SignedCommand { statement: "{ }".to_owned(), ..command.clone() };
        let chain = SignedCommand { chain_pem: bob.chain_pem, ..command.clone() };
        let mut bit = command.clone();
        *bit.signature.last_mut().unwrap() ^= 1;
        let other = alice.sign("{ }".to_owned()).unwrap().signature;
        let other = SignedCommand { signature: other, ..command.clone() };
        let unsigned = SignedCommand { signature: Vec::new(), ..command };
        for (what, changed) in [
            ("text", text),
            ("certificate", chain),
            ("bit", bit),
            ("signature of another command", other),
            ("no signature", unsigned),
        ] {
            let rejected = verifier.signer(&policy, &changed, SystemTime::now());
            assert!(matches!(rejected, Err(TrustError::Signature)), "{what}: {rejected:?}");
        }
    }

    #[test]
    fn expired_chain_is_verified_again() {
        let now = SystemTime::now();
        let roots = Roots::create(SiteId::random(), now).unwrap();
        let (verifier, policy) = (CommandVerifier::default(), Policy::new(bundle_of(&roots)));
        let command = operator_of(&roots, "alice").sign("{}".to_owned()).unwrap();
        let minute = Duration::from_mins(1);
        verifier.signer(&policy, &command, now + 59 * minute).unwrap();
        for at in [now + 61 * minute, now - 61 * minute] {
            let rejected = verifier.signer(&policy, &command, at);
            assert!(matches!(rejected, Err(TrustError::Untrusted(_))), "{rejected:?}");
        }
    }

    #[test]
    fn signer_must_be_a_trusted_operator() {
        let roots = Roots::create(SiteId::random(), SystemTime::now()).unwrap();
        let bundle = bundle_of(&roots);
        let verifier = CommandVerifier::default();
        let signer = |bundle: &TrustBundle, credentials: &Credentials| {
            let policy = Policy::new(bundle.clone());
            let command = credentials.sign("{}".to_owned()).unwrap();
            verifier.signer(&policy, &command, SystemTime::now())
        };
        let alice = operator_of(&roots, "alice");
        signer(&bundle, &alice).unwrap();
        let denied = Denial { who: Denied::Party("operator:alice".to_owned()), until: i64::MAX };
        let denying = TrustBundle { deny: vec![denied], ..bundle.clone() };
        assert!(matches!(signer(&denying, &alice), Err(TrustError::NotTaken { .. })));

        let other = Roots::create(roots.site(), SystemTime::now()).unwrap();
        let foreign = signer(&bundle, &operator_of(&other, "alice"));
        assert!(matches!(foreign, Err(TrustError::Untrusted(_))), "{foreign:?}");
        let changed = signer(&bundle_of(&other), &alice);
        assert!(matches!(changed, Err(TrustError::Untrusted(_))), "{changed:?}");
        let coordinator = roots.claimer(SystemTime::now()).unwrap();
        let coordinator = signer(&bundle, &coordinator);
        assert!(matches!(coordinator, Err(TrustError::NotEntitled { .. })), "{coordinator:?}");
        let no_certificate = Credentials { chain_pem: String::new(), ..alice };
        assert!(matches!(signer(&bundle, &no_certificate), Err(TrustError::Pem { .. })));
    }
}
