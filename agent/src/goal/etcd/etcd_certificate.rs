//! Goal: the node has its certificate for external etcd, and that of the authority.
//!
//! etcd and API servers read their certificates at each handshake, so a renewal restarts nothing.

use std::time::{Duration, UNIX_EPOCH};

use quorate_proto::goal::{EtcdIssued, EtcdSubject, KubeNode};
use quorate_proto::{ActivityKind, Drift, Finding};
use quorate_trust::{EtcdAuthority, NodeKey, TrustError, certificate_matches};

use super::etcd_key::refused;
use super::running_key;
use crate::goal::{Work, own_file};
use crate::host::{Host, HostError, Result};
use crate::kubeadm::keyring::Pair;
use crate::kubeadm::{ETCD_CA, ETCD_DATA, etcd_origin, manifest, pki};

pub(super) async fn check(host: &dyn Host, goal: &EtcdIssued) -> Result<Finding> {
    let path = goal.subject.path("crt");
    let of_goal = |own: &String| goal.authority_pem.is_empty() || trusts(own, &goal.authority_pem);
    let found = match (host.text(&path).await?, host.text(ETCD_CA).await?) {
        (Some(_), Some(own)) if !of_goal(&own) => Some("signed by another authority".to_owned()),
        (Some(certificate), Some(authority)) => {
            let request = request(host, &goal.subject).await?;
            flaw(host, &goal.subject, &certificate, &authority, &request).await
        }
        _ => Some("missing".to_owned()),
    };
    Ok(Finding::from_drifts(found.map(|found| Drift::new(path, found, "valid"))))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &EtcdIssued) -> Result<()> {
    if check(host, goal).await?.is_satisfied() {
        return Ok(());
    }
    work.progress.doing(ActivityKind::Own, "installing the etcd certificate");
    let EtcdIssued { subject, certificate_pem, authority_pem, .. } = goal;
    let request = request(host, subject).await?;
    if let Some(flaw) = flaw(host, subject, certificate_pem, authority_pem, &request).await {
        return Err(HostError::Refused(format!(
            "the signed etcd certificate of {} is {flaw}: run the same command again",
            subject.node
        )));
    }
    let key = host.read_secret(&subject.path("key")).await?;
    if key.is_some_and(|key| !pki::is_key_of(key.expose().as_bytes(), certificate_pem.as_bytes())) {
        return Err(HostError::Refused(format!(
            "{} was replaced by a key without a certificate, or by one that quorate cannot \
             certify: on one node at a time, move it to a safe place and run `quorate apply`, \
             which creates a new key and certificate",
            subject.path("key")
        )));
    }
    // The member would fail each handshake until a restart, and all members get certificates together.
    if subject.member && running_key::is_previous(host).await? {
        return Err(HostError::Refused(format!(
            "etcd on {} was started with another key than {}: run `systemctl stop etcd` there, \
             unless another member is stopped, then run `quorate apply`",
            subject.node,
            subject.path("key")
        )));
    }
    let own = host.text(ETCD_CA).await?;
    if own.as_ref().is_some_and(|own| trusts(own, authority_pem)) {
        return own_file::put(host, &subject.path("crt"), certificate_pem).await;
    }
    let most = if etcd_origin::noted(authority_pem).is_some() { 2 } else { 1 };
    if authority_pem.matches("BEGIN CERTIFICATE").count() > most {
        return Err(HostError::Refused("the authority of etcd has not one certificate".to_owned()));
    }
    let is_in_use = !host.list(ETCD_DATA).await?.is_empty()
        || manifest::read(host, "kube-apiserver").await?.is_some();
    if own.is_some() && is_in_use {
        return Err(HostError::Refused(format!(
            "{} belongs to another etcd, with another authority in {ETCD_CA}: if you do not need \
             it, move {ETCD_DATA} to a safe place, run `kubeadm reset -f` there and delete {ETCD_CA}, \
             then run the same command again",
            subject.node
        )));
    }
    own_file::put(host, ETCD_CA, authority_pem).await?;
    own_file::put(host, &subject.path("crt"), certificate_pem).await
}

/// Returns whether a ca.crt has the signing CA of another one. During a rotation, each has up to
/// two, and they may be a stage apart.
fn trusts(own: &str, other: &str) -> bool {
    pki::certificates(own).contains(&pki::first_certificate(other))
}

/// Gives the node a new key, and a certificate from the CA of a rotation, unless it has them. Backups
/// have the previous key.
pub(in crate::goal) async fn follow_rotation(
    host: &dyn Host,
    on: &KubeNode,
    authority: &Pair,
) -> Result<()> {
    let member = !on.is_control_plane();
    let subject =
        EtcdSubject { node: on.node.clone(), address: on.address, member, renew_before_s: None };
    let present = host.text(&subject.path("crt")).await?.unwrap_or_default();
    let requested = request(host, &subject).await?;
    if flaw(host, &subject, &present, &authority.public, &requested).await.is_none() {
        return Ok(());
    }
    let now = UNIX_EPOCH + Duration::from_millis(host.clock_ms().await);
    let issue = || -> std::result::Result<_, TrustError> {
        let key = NodeKey::generate()?;
        let request = key.request_pem()?;
        let authority = EtcdAuthority::load(&authority.public, &authority.key)?;
        let certificate =
            authority.sign(&request, &common_name(&subject), &hosts(&subject), now)?;
        Ok((key.to_pem(), request, certificate))
    };
    let (key, request, certificate) = issue().map_err(|error| refused(&error))?;
    host.write(&subject.path("csr"), request.as_bytes(), 0o644).await?;
    host.write(&subject.path("key"), key.expose().as_bytes(), 0o600).await?;
    host.write(&subject.path("crt"), certificate.as_bytes(), 0o644).await
}

/// Returns the common name of a certificate. Those of clients are kubeadm's.
pub(super) fn common_name(subject: &EtcdSubject) -> String {
    if subject.member { subject.node.to_string() } else { "kube-apiserver-etcd-client".to_owned() }
}

/// Returns the host names and addresses of a certificate. etcd compares them with the address from
/// which another member connects.
pub(super) fn hosts(subject: &EtcdSubject) -> Vec<String> {
    let EtcdSubject { node, address, member, .. } = subject;
    let local = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
    let all = [node.to_string(), address.to_string()].into_iter().chain(local);
    all.filter(|_| *member).collect()
}

/// Returns the problem of a certificate; `None` if it is valid for the key of the request.
pub(super) async fn flaw(
    host: &dyn Host,
    subject: &EtcdSubject,
    certificate: &str,
    authority: &str,
    request: &str,
) -> Option<String> {
    if !certificate_matches(certificate, request) {
        return Some("issued for another key".to_owned());
    }
    let now_s = host.clock_s().await;
    let sans = hosts(subject).into_iter().collect();
    let wanted = pki::Wanted { sans, common_name: Some(common_name(subject)), now_s };
    let certificate = certificate.as_bytes();
    pki::flaw(certificate, authority.as_bytes(), &wanted)
        .or_else(|| pki::expiring(certificate, subject.renew_before_s, now_s))
}

async fn request(host: &dyn Host, subject: &EtcdSubject) -> Result<String> {
    Ok(host.text(&subject.path("csr")).await?.unwrap_or_default())
}
