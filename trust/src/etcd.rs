//! The certificate authority of an external etcd. It is independent of the site's authorities.

use std::time::{Duration, SystemTime};

use ::pem::Pem;
use quorate_proto::Secret;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose};

use super::authority::{Authority, NodeKey, SigningRequest, validity};
use super::certificate::KeyDigest;
use super::error::TrustError;
use super::pem::{certificates, encode, pem_of};

/// As certificates of kubeadm.
const LIFETIME: Duration = Duration::from_hours(24 * 365);
const AUTHORITY: &str = "the authority of etcd";
const REQUEST: &str = "CERTIFICATE REQUEST";

/// The authority of an external etcd, with its key.
#[derive(Debug)]
pub struct EtcdAuthority(Authority);

impl EtcdAuthority {
    /// Creates an authority.
    pub fn generate(now: SystemTime) -> Result<Self, TrustError> {
        Authority::root("etcd-ca", now).map(Self)
    }

    /// Reads the certificate and its key.
    pub fn load(certificate_pem: &str, key_pem: &Secret) -> Result<Self, TrustError> {
        Authority::load(certificate_pem, key_pem, AUTHORITY).map(Self)
    }

    /// Returns the certificate as PEM.
    pub fn certificate_pem(&self) -> String {
        pem_of(&self.0.certificate)
    }

    /// Returns the key as PEM.
    pub fn key_pem(&self) -> Secret {
        self.0.key_pem()
    }

    /// Signs a certificate for the key of a request, which is valid for a year, and returns it as
    /// PEM. It is a server's certificate if it has host names or addresses.
    pub fn sign(
        &self,
        request_pem: &str,
        common_name: &str,
        hosts: &[String],
        now: SystemTime,
    ) -> Result<String, TrustError> {
        let request = read_request(request_pem)?;
        let mut params = validity(now, now + LIFETIME)?;
        params.distinguished_name.push(DnType::CommonName, common_name);
        let named = CertificateParams::new(hosts).map_err(TrustError::Issue)?;
        params.subject_alt_names = named.subject_alt_names;
        // Members of etcd are clients of each other with their server's certificate.
        let both = [ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        let usages = if hosts.is_empty() { &both[..1] } else { &both };
        self.0.sign_leaf(params, usages, &request.key).map(|certificate| pem_of(&certificate))
    }
}

impl NodeKey {
    /// Returns a certificate request as PEM.
    pub fn request_pem(&self) -> Result<String, TrustError> {
        Ok(encode(&Pem::new(REQUEST, self.request()?)))
    }
}

/// Returns whether a certificate belongs to the key of a request. Both are PEM.
pub fn certificate_matches(certificate_pem: &str, request_pem: &str) -> bool {
    let certificate = certificates(certificate_pem, "the certificate of etcd");
    let owner = certificate.ok().and_then(|found| KeyDigest::of_certificate(found.first()?).ok());
    let wanted = read_request(request_pem).map(|request| request.key_digest());
    owner.is_some() && owner == wanted.ok()
}

fn read_request(pem: &str) -> Result<SigningRequest, TrustError> {
    let read = ::pem::parse(pem).ok().filter(|read| read.tag() == REQUEST);
    let read = read.ok_or(TrustError::Pem { what: "the certificate request for etcd" })?;
    SigningRequest::from_der(read.contents())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_belongs_to_the_requested_key() {
        let now = SystemTime::now();
        let created = EtcdAuthority::generate(now).unwrap();
        let authority = EtcdAuthority::load(&created.certificate_pem(), &created.key_pem());
        let request = || NodeKey::generate().unwrap().request_pem().unwrap();
        let (ours, theirs) = (request(), request());
        let hosts = ["etcd-1".to_owned(), "10.0.0.21".to_owned()];
        let certificate = authority.unwrap().sign(&ours, "etcd-1", &hosts, now).unwrap();
        assert!(certificate_matches(&certificate, &ours));
        for (certificate, request) in [(&*certificate, &*theirs), (&certificate, ""), ("", "")] {
            assert!(!certificate_matches(certificate, request), "{request}");
        }
    }
}
