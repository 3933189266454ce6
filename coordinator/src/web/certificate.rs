//! The certificate with which the page answers a team: that of the user, or a self-signed one.
//!
//! The authorities of the site do not sign it. A browser that trusted one of them would accept its
//! certificates for every name.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_proto::{Secret, Sha256};
use quorate_trust::{BACKDATE, ScrapeTlsError, scrape_config};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair, date_time_ymd};
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde::{Deserialize, Serialize};

use super::WebError;
use super::links::{read_document, write_document};
use crate::site::folder;
use crate::store::seconds;

/// Apple's systems reject a certificate that is valid for more than 825 days.
const LIFETIME: Duration = Duration::from_hours(24 * 820);
/// How long before its expiry a self-signed certificate is replaced.
const MARGIN: Duration = Duration::from_hours(24 * 30);

/// Where the certificate comes from.
#[derive(Debug)]
pub(super) enum Source {
    Files { chain: PathBuf, key: PathBuf },
    SelfSigned { file: PathBuf, names: Vec<String> },
}

/// The stored form of a self-signed certificate.
#[derive(Serialize, Deserialize)]
struct SelfSigned {
    names: Vec<String>,
    expires_s: i64,
    chain: String,
    key: Secret,
}

impl Source {
    /// Returns the configuration of TLS, and the digest of the certificate that browsers show.
    pub(super) fn load(&self, now: SystemTime) -> Result<(ServerConfig, Sha256), WebError> {
        let (chain, key) = match self {
            Self::Files { chain, key } => (read(chain)?, Secret::new(read(key)?)),
            Self::SelfSigned { file, names } => {
                let SelfSigned { chain, key, .. } = SelfSigned::current(file, names, now)?;
                // Clients such as curl need it without its key.
                let public = file.with_extension("pem");
                if read(&public).ok().as_ref() != Some(&chain) {
                    folder::write_private(&public, &chain)?;
                }
                (chain, key)
            }
        };
        let first =
            CertificateDer::from_pem_slice(chain.as_bytes()).map_err(ScrapeTlsError::Pem)?;
        Ok((scrape_config(chain.as_bytes(), key.expose().as_bytes(), None)?, Sha256::of(&first)))
    }
}

fn read(path: &Path) -> Result<String, WebError> {
    std::fs::read_to_string(path).map_err(|source| WebError::Read { path: path.into(), source })
}

impl SelfSigned {
    /// Keeps the stored one if possible, because each person has to accept a new one.
    fn current(file: &Path, names: &[String], now: SystemTime) -> Result<Self, WebError> {
        let fits = |it: &Self| it.names == names && it.expires_s > seconds(now + MARGIN);
        if let Some(stored) = read_document(file)?.filter(fits) {
            return Ok(stored);
        }
        let mut params = CertificateParams::new(names)?;
        let since_1970 = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let start = date_time_ymd(1970, 1, 1) + since_1970;
        (params.not_before, params.not_after) = (start - BACKDATE, start + LIFETIME);
        params.distinguished_name.push(DnType::CommonName, "quorate dashboard");
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let created = Self {
            names: names.to_vec(),
            expires_s: seconds(now + LIFETIME),
            chain: params.self_signed(&key)?.pem(),
            key: Secret::new(key.serialize_pem()),
        };
        write_document(file, &created)?;
        Ok(created)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_changes_with_names_and_age() {
        let (folder, now) = (tempfile::tempdir().unwrap(), SystemTime::now());
        let digest = |name: &str, now| {
            let (file, names) = (folder.path().join("c.json"), vec![name.to_owned()]);
            Source::SelfSigned { file, names }.load(now).unwrap().1
        };
        let first = digest("a.test", now);
        assert_eq!(digest("a.test", now + MARGIN), first);
        let renamed = digest("192.0.2.1", now);
        assert_ne!(renamed, first);
        let public = CertificateDer::from_pem_file(folder.path().join("c.pem")).unwrap();
        assert_eq!(Sha256::of(&public), renamed);
        assert_ne!(digest("192.0.2.1", now + LIFETIME - MARGIN), renamed);
    }

    #[test]
    fn key_of_another_certificate_is_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let [chain, key] = ["chain.pem", "key.pem"].map(|name| folder.path().join(name));
        let source = Source::Files { chain: chain.clone(), key: key.clone() };
        assert!(matches!(source.load(SystemTime::now()), Err(WebError::Read { .. })));
        let own = rcgen::generate_simple_self_signed(["a.test".to_owned()]).unwrap();
        std::fs::write(chain, own.cert.pem()).unwrap();
        std::fs::write(
            &key,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem(),
        )
        .unwrap();
        assert!(matches!(source.load(SystemTime::now()), Err(WebError::Tls(_))));
        std::fs::write(&key, own.signing_key.serialize_pem()).unwrap();
        assert_eq!(source.load(SystemTime::now()).unwrap().1, Sha256::of(own.cert.der()));
    }

    #[test]
    fn certificate_of_version_1_is_kept() {
        let recorded = include_str!("../../../tests/compat/web-1/certificate.json");
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("certificate.json");
        crate::site::replace_private(&file, recorded).unwrap();
        let source = Source::SelfSigned { file: file.clone(), names: vec!["127.0.0.1".to_owned()] };
        source.load(SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(std::fs::read_to_string(file).unwrap(), recorded);
    }
}
