//! Signs the next certificate authority of Kubernetes with the former one.

use std::time::SystemTime;

use quorate_proto::Secret;
use rcgen::string::PrintableString;
use rcgen::{
    BasicConstraints, DnType, DnValue, IsCa, KeyIdMethod, KeyUsagePurpose, SubjectPublicKeyInfo,
};
use x509_parser::asn1_rs::Tag;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

use super::authority::{Authority, validity};
use super::certificate::parse;
use super::error::TrustError;
use super::pem::{certificates, pem_of};

const FORMER: &str = "the certificate authority of the cluster";
const NEXT: &str = "the next certificate authority of the cluster";

/// Returns the next authority as a certificate that the former one has signed, as PEM.
///
/// With it, clients that trust only the former authority accept certificates of the next one.
///
/// # Errors
/// If the subject of the next authority is not a single common name, as that of kubeadm is.
pub fn cross_certificate(
    former_pem: &str,
    former_key: &Secret,
    next_pem: &str,
    now: SystemTime,
) -> Result<String, TrustError> {
    let former = Authority::load(former_pem, former_key, FORMER)?;
    let next = certificates(next_pem, NEXT)?;
    let next = parse(next.first().ok_or(TrustError::Pem { what: NEXT })?)?;
    let ends = parse(&former.certificate)?.validity().not_after;
    let until = ends.min(next.validity().not_after).to_datetime().into();
    let mut params = validity(now, until)?;
    params.distinguished_name.push(DnType::CommonName, common_name(&next)?);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    // Certificates name the key of their authority by this identifier.
    if let Some(id) = key_identifier(&next) {
        params.key_identifier_method = KeyIdMethod::PreSpecified(id);
    }
    let key = SubjectPublicKeyInfo::from_der(next.public_key().raw).map_err(TrustError::Issue)?;
    let signed = former.sign_authority(&params, &key)?;
    if parse(&signed)?.subject().as_raw() == next.subject().as_raw() {
        Ok(pem_of(&signed))
    } else {
        Err(TrustError::Subject)
    }
}

/// Returns the name with the same type of string: names are compared byte by byte.
fn common_name(certificate: &X509Certificate<'_>) -> Result<DnValue, TrustError> {
    let name = certificate.subject().iter_common_name().next().ok_or(TrustError::Subject)?;
    let text = name.as_str().ok().ok_or(TrustError::Subject)?;
    if name.attr_value().header.tag() != Tag::PrintableString {
        return Ok(DnValue::Utf8String(text.to_owned()));
    }
    let text = PrintableString::try_from(text).map_err(TrustError::Issue)?;
    Ok(DnValue::PrintableString(text))
}

fn key_identifier(certificate: &X509Certificate<'_>) -> Option<Vec<u8>> {
    certificate.iter_extensions().find_map(|extension| {
        let ParsedExtension::SubjectKeyIdentifier(id) = extension.parsed_extension() else {
            return None;
        };
        Some(id.0.to_vec())
    })
}

#[cfg(test)]
mod tests {
    use ::pem::Pem;
    use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_RSA_SHA256};
    use rustls::RootCertStore;
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier as _;
    use rustls::pki_types::{ServerName, UnixTime};

    use super::super::pem::{encode, roots};
    use super::*;

    /// The header of an RSA key with 2048 bits in PKCS #8. The rest is PKCS #1.
    const HEADER: usize = 26;

    /// Returns an authority like those of kubeadm: with an RSA key in PKCS #1.
    fn authority() -> (String, Secret, rcgen::Issuer<'static, KeyPair>) {
        let key = KeyPair::generate_for(&PKCS_RSA_SHA256).unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let name = PrintableString::try_from("kubernetes").unwrap();
        params.distinguished_name.push(DnType::CommonName, DnValue::PrintableString(name));
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_identifier_method = KeyIdMethod::Sha384;
        let pem = params.self_signed(&key).unwrap().pem();
        let pkcs1 = Pem::new("RSA PRIVATE KEY", &key.serialize_der()[HEADER..]);
        (pem, Secret::new(encode(&pkcs1)), rcgen::Issuer::new(params, key))
    }

    #[test]
    fn client_of_former_authority_accepts_next_one() {
        let now = SystemTime::now();
        let ((former, former_key, _), (next, _, issuer)) = (authority(), authority());
        let cross = cross_certificate(&former, &former_key, &next, now).unwrap();
        let mut params = CertificateParams::new(["api.example.org".to_owned()]).unwrap();
        params.use_authority_key_identifier_extension = true;
        let leaf = params
            .signed_by(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(), &issuer)
            .unwrap();
        let cross = certificates(&cross, "").unwrap();
        let accepts = |root: &str, chain: &[_]| {
            let roots: RootCertStore = roots(&certificates(root, "").unwrap()).unwrap();
            let provider = std::sync::Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider);
            let name = ServerName::try_from("api.example.org").unwrap();
            let verifier = verifier.build().unwrap();
            verifier.verify_server_cert(leaf.der(), chain, &name, &[], UnixTime::now()).is_ok()
        };
        assert!(accepts(&former, &cross));
        assert!(accepts(&next, &cross));
        assert!(!accepts(&former, &[]), "the certificate alone is of another authority");
    }
}
