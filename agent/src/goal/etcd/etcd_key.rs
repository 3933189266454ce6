//! Goal: the node has a private key for external etcd, and a certificate request for it.
//!
//! The key never leaves the node. The agent reports the request in its facts.

use quorate_proto::goal::EtcdSubject;
use quorate_proto::{ActivityKind, Drift, Finding, Secret, in_one_line};
use quorate_trust::{NodeKey, TrustError, certificate_matches};

use crate::goal::Work;
use crate::host::{Host, HostError, Result};

pub(super) async fn check(host: &dyn Host, subject: &EtcdSubject) -> Result<Finding> {
    let mut drifts = Vec::new();
    for extension in ["key", "csr"] {
        let path = subject.path(extension);
        if host.read(&path).await?.is_none() {
            drifts.push(Drift::new(path, "missing", "present"));
        }
    }
    if drifts.is_empty() && is_renewed_by_hand(host, subject).await? {
        drifts.push(Drift::new(subject.path("csr"), "for the previous key", "for the present one"));
    }
    Ok(Finding::from_drifts(drifts))
}

/// Returns whether a person has replaced both key and certificate, with a key that quorate can
/// certify. A request for a key alone would replace the certificate that etcd is serving.
async fn is_renewed_by_hand(host: &dyn Host, subject: &EtcdSubject) -> Result<bool> {
    let certificate = host.text(&subject.path("crt")).await?.unwrap_or_default();
    let request = host.text(&subject.path("csr")).await?.unwrap_or_default();
    if certificate_matches(&certificate, &request) {
        return Ok(false);
    }
    // `read_secret` fails for a mode such as 0640, which would block all plans.
    let key = Secret::new(host.text(&subject.path("key")).await?.unwrap_or_default());
    let request = NodeKey::from_pem(&key).and_then(|key| key.request_pem());
    Ok(request.is_ok_and(|request| certificate_matches(&certificate, &request)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, subject: &EtcdSubject) -> Result<()> {
    if check(host, subject).await?.is_satisfied() {
        return Ok(());
    }
    work.progress.doing(ActivityKind::Own, "creating a key for etcd");
    let path_of_key = subject.path("key");
    let key = match host.read_secret(&path_of_key).await? {
        Some(pem) => NodeKey::from_pem(&pem).map_err(|error| refused(&error))?,
        None => {
            let key = NodeKey::generate().map_err(|error| refused(&error))?;
            host.write(&path_of_key, key.to_pem().expose().as_bytes(), 0o600).await?;
            key
        }
    };
    let request = key.request_pem().map_err(|error| refused(&error))?;
    host.write(&subject.path("csr"), request.as_bytes(), 0o644).await
}

/// Returns the error of a key or certificate, which a repetition does not correct.
pub(super) fn refused(error: &TrustError) -> HostError {
    HostError::Refused(in_one_line(error))
}
