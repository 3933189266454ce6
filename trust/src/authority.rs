//! A certificate authority, and the leaf certificates that it signs. A request provides only a
//! public key: the authority determines names, usage and lifetime.

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData,
    SanType, SerialNumber, SigningKey as _,
};
use rustls::pki_types::CertificateDer;

use super::certificate::KeyDigest;
use super::error::TrustError;
use super::identity::Identity;
use super::pem::certificates;
use quorate_proto::Secret;

const ROOT_LIFETIME: Duration = Duration::from_hours(24 * 3652);
/// The key of an issuing authority is stored with the site's records, so it is valid for a shorter
/// time.
const ISSUING_LIFETIME: Duration = Duration::from_hours(24 * 365);
/// How long before its creation a certificate becomes valid, for nodes whose clock is behind.
pub const BACKDATE: Duration = Duration::from_mins(5);
/// Largest certificate request, in bytes. Those of quorate have about 250.
const MAX_REQUEST: usize = 4096;

/// A certificate for a key of another machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuedCertificate {
    /// The leaf certificate, then the certificate of the issuing authority.
    pub chain: Vec<CertificateDer<'static>>,
    pub not_after: SystemTime,
}

/// The public key of a certificate request. Its self-signature proves that the sender has the
/// private key.
#[derive(Debug, Clone)]
pub struct SigningRequest {
    pub(super) key: rcgen::PublicKey,
}

impl SigningRequest {
    /// Reads a PKCS #10 request, and ignores all its contents except the key.
    ///
    /// # Errors
    /// If the request is larger than 4 KiB, its signature is invalid, or its key is not of P-256.
    pub fn from_der(der: &[u8]) -> Result<Self, TrustError> {
        if der.len() > MAX_REQUEST {
            return Err(TrustError::Request("it is too large"));
        }
        let request = CertificateSigningRequestParams::from_der(&der.into());
        let key = request.map_err(TrustError::Issue)?.public_key;
        // rcgen reports the algorithm of the signature, which may belong to another curve. An
        // uncompressed point on P-256 has 65 bytes.
        let p256 = *key.algorithm() == rcgen::PKCS_ECDSA_P256_SHA256 && key.der_bytes().len() == 65;
        if p256 {
            Ok(Self { key })
        } else {
            Err(TrustError::Request("its key is not on the curve P-256"))
        }
    }

    /// Returns the digest of the public key.
    pub fn key_digest(&self) -> KeyDigest {
        KeyDigest::of_spki(&self.key.subject_public_key_info())
    }
}

/// The private key of a node. It is created on the node and never leaves it.
#[derive(Debug)]
pub struct NodeKey(KeyPair);

impl NodeKey {
    /// Creates a key on P-256.
    pub fn generate() -> Result<Self, TrustError> {
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map(Self).map_err(TrustError::Issue)
    }

    /// Reads the key from PEM.
    pub fn from_pem(pem: &Secret) -> Result<Self, TrustError> {
        let key = KeyPair::from_pem(pem.expose()).ok();
        key.map(Self).ok_or(TrustError::Pem { what: "the node's key" })
    }

    /// Returns the key as PEM.
    pub fn to_pem(&self) -> Secret {
        Secret::new(self.0.serialize_pem())
    }

    /// Returns the digest of the public key.
    pub fn key_digest(&self) -> KeyDigest {
        KeyDigest::of_spki(&self.0.subject_public_key_info())
    }

    /// Returns a certificate request in DER (PKCS #10). It contains only the key and its signature.
    pub fn request(&self) -> Result<Vec<u8>, TrustError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let request = params.serialize_request(&self.0).map_err(TrustError::Issue)?;
        Ok(request.der().to_vec())
    }
}

/// An authority with its key: a root, or an issuing authority.
#[derive(Debug)]
pub(super) struct Authority {
    pub(super) certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Creates a root certificate. Its path length is 1: a root signs issuing authorities, and
    /// these sign leaf certificates.
    pub(super) fn root(name: &str, now: SystemTime) -> Result<Self, TrustError> {
        let key =
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(TrustError::Issue)?;
        let params = authority(name, 1, now, now + ROOT_LIFETIME)?;
        let certificate = params.self_signed(&key).map_err(TrustError::Issue)?.der().clone();
        Ok(Self { certificate, issuer: Issuer::new(params, key) })
    }

    /// Creates an issuing authority below this root. It can sign only leaf certificates.
    pub(super) fn issuing(&self, name: &str, now: SystemTime) -> Result<Self, TrustError> {
        let key =
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(TrustError::Issue)?;
        let mut params = authority(name, 0, now, now + ISSUING_LIFETIME)?;
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &self.issuer).map_err(TrustError::Issue)?;
        let certificate = certificate.der().clone();
        Ok(Self { certificate, issuer: Issuer::new(params, key) })
    }

    pub(super) fn load(
        pem: &str,
        key_pem: &Secret,
        what: &'static str,
    ) -> Result<Self, TrustError> {
        let unreadable = || TrustError::Pem { what };
        let certificate = certificates(pem, what)?.into_iter().next().ok_or_else(unreadable)?;
        let key = KeyPair::from_pem(key_pem.expose()).ok().ok_or_else(unreadable)?;
        let own = KeyDigest::of_spki(&key.subject_public_key_info());
        if own != KeyDigest::of_certificate(&certificate)? {
            return Err(TrustError::KeyMismatch(what));
        }
        let issuer = Issuer::from_ca_cert_der(&certificate, key).map_err(TrustError::Issue)?;
        Ok(Self { certificate, issuer })
    }

    /// Returns a signature of the message: ECDSA with SHA-256, in DER.
    pub(super) fn sign_bytes(&self, message: &[u8]) -> Result<Vec<u8>, TrustError> {
        self.issuer.key().sign(message).map_err(TrustError::Issue)
    }

    pub(super) fn key_pem(&self) -> Secret {
        Secret::new(self.issuer.key().serialize_pem())
    }

    pub(super) fn sign(
        &self,
        identity: &Identity,
        usages: &[ExtendedKeyUsagePurpose],
        now: SystemTime,
        until: SystemTime,
        key: &impl PublicKeyData,
    ) -> Result<CertificateDer<'static>, TrustError> {
        let mut params = validity(now, until)?;
        params.subject_alt_names = vec![
            SanType::URI(identity.to_string().try_into().map_err(TrustError::Issue)?),
            SanType::DnsName(identity.dns_name().try_into().map_err(TrustError::Issue)?),
        ];
        self.sign_leaf(params, usages, key)
    }

    /// Signs an authority with these parameters.
    pub(super) fn sign_authority(
        &self,
        params: &CertificateParams,
        key: &impl PublicKeyData,
    ) -> Result<CertificateDer<'static>, TrustError> {
        let certificate = params.signed_by(key, &self.issuer).map_err(TrustError::Issue)?;
        Ok(certificate.der().clone())
    }

    pub(super) fn sign_leaf(
        &self,
        mut params: CertificateParams,
        usages: &[ExtendedKeyUsagePurpose],
        key: &impl PublicKeyData,
    ) -> Result<CertificateDer<'static>, TrustError> {
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages.to_vec();
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(key, &self.issuer).map_err(TrustError::Issue)?;
        Ok(certificate.der().clone())
    }
}

fn authority(
    name: &str,
    below: u8,
    now: SystemTime,
    until: SystemTime,
) -> Result<CertificateParams, TrustError> {
    let mut params = validity(now, until)?;
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(below));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    Ok(params)
}

/// Returns parameters with a validity and a random serial number.
pub(super) fn validity(
    now: SystemTime,
    until: SystemTime,
) -> Result<CertificateParams, TrustError> {
    let mut serial = [0; 16];
    aws_lc_rs::rand::fill(&mut serial).ok().ok_or(TrustError::Random)?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.not_before = (now - BACKDATE).into();
    params.not_after = until.into();
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    Ok(params)
}
