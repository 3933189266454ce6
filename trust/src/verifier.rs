//! Verifies the certificates of peers in TLS handshakes.
//!
//! Besides the chain, it verifies that there is exactly one identity, the usage, the site, and the
//! lifetime of operators' certificates. DNS names in certificates are ignored.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
use rustls::crypto::{CryptoProvider, aws_lc_rs, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerIncompatible,
    RootCertStore, SignatureScheme,
};

use super::certificate::{KeyDigest, Leaf, Usage};
use super::error::TrustError;
use super::identity::{OperatorName, SiteId, Who};
use super::pem::{certificates, roots};
use super::policy::{MAX_OPERATOR_LIFETIME_S, Policy};
use super::signatures::Cached;
use quorate_proto::{NodeName, Role};

/// The clients that an agent accepts.
#[derive(Debug)]
pub(super) enum Admitted {
    /// Operators that the policy permits.
    Operators { policy: Arc<Policy>, chain: Arc<dyn ClientCertVerifier> },
    /// The coordinator whose root has this key. No other root is known yet.
    Coordinator(KeyDigest),
}

impl Admitted {
    pub(super) fn operators(policy: Arc<Policy>) -> Result<Self, TrustError> {
        let chain = chain_of_operators(&policy)?;
        Ok(Self::Operators { policy, chain })
    }
}

/// Verifies the clients of an agent.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) admitted: Admitted,
    pub(super) provider: Arc<CryptoProvider>,
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        match &self.admitted {
            Admitted::Operators { chain, .. } => chain.root_hint_subjects(),
            Admitted::Coordinator(_) => &[],
        }
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let (verified, entitled) = match &self.admitted {
            Admitted::Operators { policy, chain } => {
                let verified = chain.verify_client_cert(end_entity, intermediates, now)?;
                let signer = Leaf::read(end_entity)
                    .and_then(|leaf| operator(policy, leaf, SystemTime::now()));
                (verified, signer.map(drop))
            }
            Admitted::Coordinator(pin) => {
                let chain = chain_of_clients(pinned(intermediates, *pin)?)?;
                let verified = chain.verify_client_cert(end_entity, intermediates, now)?;
                (verified, coordinator(end_entity, Usage::Client))
            }
        };
        entitled.map_err(TrustError::into_rustls)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(tls13_only())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Returns the name and the role of an operator whose certificate chain is valid.
///
/// # Errors
/// If the policy denies the certificate, or it is not an operator's, or is valid for too long.
pub(super) fn operator(
    policy: &Policy,
    leaf: Leaf,
    now: SystemTime,
) -> Result<(OperatorName, Role), TrustError> {
    policy.check(&leaf, now)?;
    let lifetime_s = leaf.lifetime_s();
    let Leaf { identity, usage, .. } = leaf;
    match &identity.who {
        Who::Operator { name, role } if usage == Usage::Client => {
            if lifetime_s > MAX_OPERATOR_LIFETIME_S {
                return Err(TrustError::Lifetime { identity });
            }
            Ok((name.clone(), *role))
        }
        Who::Operator { .. } | Who::Node(_) | Who::Coordinator => {
            Err(TrustError::NotEntitled { identity, wanted: "operator" })
        }
    }
}

fn coordinator(end_entity: &CertificateDer<'_>, as_what: Usage) -> Result<(), TrustError> {
    let Leaf { identity, usage, .. } = Leaf::read(end_entity)?;
    if identity.who == Who::Coordinator && usage == as_what {
        return Ok(());
    }
    Err(TrustError::NotEntitled { identity, wanted: "coordinator" })
}

/// Returns the root of a chain whose key is pinned.
fn pinned(rest: &[CertificateDer<'_>], pin: KeyDigest) -> Result<RootCertStore, Error> {
    let is_pinned =
        |root: &&CertificateDer<'_>| KeyDigest::of_certificate(root).is_ok_and(|key| key == pin);
    let root = rest.iter().find(is_pinned);
    let root = root.ok_or_else(|| TrustError::OtherCoordinator.into_rustls())?;
    roots(&[root.clone().into_owned()]).map_err(TrustError::into_rustls)
}

/// Returns the verifier for certificate chains of the operators' roots.
pub(super) fn chain_of_operators(
    policy: &Policy,
) -> Result<Arc<dyn ClientCertVerifier>, TrustError> {
    let found = certificates(&policy.bundle().operator_roots_pem(), "the operators' root")?;
    chain_of_clients(roots(&found)?).map_err(TrustError::Tls)
}

fn chain_of_clients(roots: RootCertStore) -> Result<Arc<dyn ClientCertVerifier>, Error> {
    let chain = WebPkiClientVerifier::builder_with_provider(roots.into(), provider()).build();
    chain.map_err(|error| Error::General(error.to_string()))
}

/// The keys that a node may use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeKeys {
    /// `None` if they are unknown, so any certificate of the root is accepted.
    pub known: Option<BTreeSet<KeyDigest>>,
    /// Accepts an expired certificate of a known key, to renew it.
    pub ended_too: bool,
}

impl NodeKeys {
    /// Accepts only this key.
    pub fn only(key: KeyDigest) -> Self {
        Self { known: Some(BTreeSet::from([key])), ended_too: false }
    }

    /// Returns the time at which the certificate must be valid.
    fn moment(&self, end_entity: &CertificateDer<'_>, now: UnixTime) -> UnixTime {
        if self.known.is_none() || !self.ended_too {
            return now;
        }
        let end = Leaf::read(end_entity).ok().and_then(|leaf| u64::try_from(leaf.not_after).ok());
        let end = end.map(|end| UnixTime::since_unix_epoch(Duration::from_secs(end)));
        end.filter(|end| end.as_secs() < now.as_secs()).unwrap_or(now)
    }
}

/// The server that a client expects.
#[derive(Debug)]
pub(super) enum Expected {
    /// One node of a site, whose root is known.
    Node { site: SiteId, node: NodeName, roots: RootCertStore, keys: NodeKeys },
    /// The coordinator whose root has this key. Its certificate contains the site.
    Pinned(KeyDigest),
    /// Any server that has the key of its certificate.
    Anybody,
}

/// Verifies the server of a connection.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) expected: Expected,
    pub(super) provider: Arc<CryptoProvider>,
}

impl ServerVerifier {
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        match &self.expected {
            Expected::Node { site, node, roots, keys } => {
                let signed = signed_by(end_entity, rest, roots, keys.moment(end_entity, now));
                let key = node_of_site(end_entity, signed, *site, node)?;
                if keys.known.as_ref().is_some_and(|known| !known.contains(&key)) {
                    return Err(TrustError::OtherKey { node: node.clone() }.into_rustls());
                }
                Ok(())
            }
            Expected::Pinned(pin) => {
                signed_by(end_entity, rest, &pinned(rest, *pin)?, now)?;
                coordinator(end_entity, Usage::Server).map_err(TrustError::into_rustls)
            }
            Expected::Anybody => Ok(()),
        }
    }
}

/// Returns the key of a node's certificate.
///
/// # Errors
/// If another peer answers. The error names it, even if its chain is invalid: the name is
/// unverified then, but helps to find the machine.
fn node_of_site(
    end_entity: &CertificateDer<'_>,
    signed: Result<(), Error>,
    site: SiteId,
    node: &NodeName,
) -> Result<KeyDigest, Error> {
    let expired = |error: &Error| {
        use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
        matches!(
            error,
            Error::InvalidCertificate(
                Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. }
            )
        )
    };
    let leaf = Leaf::read(end_entity).map_err(TrustError::into_rustls)?;
    let (identity, usage, key) = (leaf.identity, leaf.usage, leaf.key);
    if identity.site != site {
        let other = TrustError::OtherSite { expected: site, found: identity.site };
        return Err(other.into_rustls());
    }
    match signed {
        Err(error) if expired(&error) => return Err(error),
        Err(_) => return Err(TrustError::OtherRoot { claimed: identity }.into_rustls()),
        Ok(()) => {}
    }
    if !matches!(&identity.who, Who::Node(name) if name == node) {
        let other = TrustError::OtherNode { expected: node.clone(), found: identity };
        return Err(other.into_rustls());
    }
    if usage != Usage::Both {
        return Err(TrustError::NotEntitled { identity, wanted: "node" }.into_rustls());
    }
    Ok(key)
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(end_entity, intermediates, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(tls13_only())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Returns the cryptography of TLS. It is always given, so the default of the process is not used.
pub(super) fn provider() -> Arc<CryptoProvider> {
    // A client also sends a key for the second group. That of X25519 is a part of the first key,
    // while rustls's default, P-384, costs each connection one that no peer uses.
    let kx_groups = vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1];
    Arc::new(CryptoProvider { kx_groups, ..aws_lc_rs::default_provider() })
}

/// Verifies that a server's chain ends in one of the roots, and is valid now.
pub(super) fn chain_of_server(
    end_entity: &CertificateDer<'_>,
    rest: &[CertificateDer<'_>],
    roots: &RootCertStore,
) -> Result<(), Error> {
    signed_by(end_entity, rest, roots, UnixTime::now())
}

fn signed_by(
    end_entity: &CertificateDer<'_>,
    rest: &[CertificateDer<'_>],
    roots: &RootCertStore,
    now: UnixTime,
) -> Result<(), Error> {
    static ALGORITHMS: LazyLock<Vec<Cached<'static>>> = LazyLock::new(|| {
        provider().signature_verification_algorithms.all.iter().copied().map(Cached::new).collect()
    });
    let leaf = ParsedCertificate::try_from(end_entity)?;
    let algorithms =
        Vec::from_iter(ALGORITHMS.iter().map(|it| -> &dyn SignatureVerificationAlgorithm { it }));
    verify_server_cert_signed_by_trust_anchor(&leaf, roots, rest, now, &algorithms)
}

fn tls13_only() -> Error {
    PeerIncompatible::Tls12NotOfferedOrEnabled.into()
}
