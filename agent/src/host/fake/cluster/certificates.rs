//! Certificates like those of kubeadm, with keys that are generated quickly.

use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use time::OffsetDateTime;

/// A certificate and its key, PEM.
pub(super) struct Pair {
    pub certificate: String,
    pub key: String,
}

/// Creates an authority. kubeadm gives the same name to the authorities of all clusters.
pub(super) fn authority(name: &str) -> Option<Pair> {
    let mut params = params(name, Vec::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).ok()?;
    let certificate = params.self_signed(&key).ok()?;
    Some(Pair { certificate: certificate.pem(), key: key.serialize_pem() })
}

/// Creates a certificate that an authority has signed, for a year.
pub(super) fn leaf(authority: &Pair, name: &str, sans: Vec<String>, clock_ms: u64) -> Option<Pair> {
    let signer = KeyPair::from_pem(&authority.key).ok()?;
    let issuer = Issuer::from_ca_cert_pem(&authority.certificate, signer).ok()?;
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).ok()?;
    let mut params = params(name, sans)?;
    let now = OffsetDateTime::UNIX_EPOCH + Duration::from_millis(clock_ms);
    params.not_after = now + Duration::from_hours(365 * 24);
    let certificate = params.signed_by(&key, &issuer).ok()?;
    Some(Pair { certificate: certificate.pem(), key: key.serialize_pem() })
}

fn params(name: &str, sans: Vec<String>) -> Option<CertificateParams> {
    let mut params = CertificateParams::new(sans).ok()?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    // The clock of a fake machine may be at its start.
    params.not_before = rcgen::date_time_ymd(1970, 1, 1);
    Some(params)
}
