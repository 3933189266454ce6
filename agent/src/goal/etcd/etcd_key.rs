//! Goal: the node has a private key for external etcd, and a certificate request for it.
//!
//! The key never leaves the node. The agent reports the request in its facts.

use quorate_proto::goal::EtcdSubject;
use quorate_proto::{ActivityKind, Drift, Finding, in_one_line};
use quorate_trust::{NodeKey, TrustError};

use crate::goal::Work;
use crate::host::{Host, HostError, Result};

pub(super) async fn check(host: &dyn Host, subject: &EtcdSubject) -> Result<Finding> {
    let key = host.read_secret(&subject.path("key")).await?;
    let request = host.text(&subject.path("csr")).await?;
    let missing = |extension| Drift::new(subject.path(extension), "missing", "present");
    let mut drifts = Vec::new();
    drifts.extend(key.is_none().then(|| missing("key")));
    drifts.extend(request.is_none().then(|| missing("csr")));
    // A person who renews the certificate may also replace its key.
    if let Some((key, request)) = key.zip(request)
        && !NodeKey::from_pem(&key).is_ok_and(|key| key.matches_request(&request))
    {
        drifts.push(Drift::new(subject.path("csr"), "for another key", "for the node's key"));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, subject: &EtcdSubject) -> Result<()> {
    if check(host, subject).await?.is_satisfied() {
        return Ok(());
    }
    work.progress.doing(ActivityKind::Own, "creating a key for etcd");
    let path_of_key = subject.path("key");
    let key = match host.read_secret(&path_of_key).await? {
        Some(pem) => NodeKey::from_pem(&pem).map_err(|_| unusable(&path_of_key))?,
        None => {
            let key = NodeKey::generate().map_err(|error| refused(&error))?;
            host.write(&path_of_key, key.to_pem().expose().as_bytes(), 0o600).await?;
            key
        }
    };
    let request = key.request_pem().map_err(|error| refused(&error))?;
    if !key.matches_request(&request) {
        return Err(unusable(&path_of_key));
    }
    host.write(&subject.path("csr"), request.as_bytes(), 0o644).await
}

fn unusable(path: &str) -> HostError {
    HostError::Refused(format!(
        "{path} is not an ECDSA P-256 key, so quorate cannot renew its certificate: move it to a \
         safe place, then run the same command again for a new key and certificate"
    ))
}

/// Returns the error of a key or certificate, which a repetition does not correct.
pub(super) fn refused(error: &TrustError) -> HostError {
    HostError::Refused(in_one_line(error))
}
