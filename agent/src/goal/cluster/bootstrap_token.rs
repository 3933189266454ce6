//! Goal for joining nodes: the cluster has a bootstrap token and, for control planes, the encrypted
//! shared certificates.
//!
//! Each run creates them from its join material, and deletes them at its end.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams};
use quorate_proto::goal::Offer;
use quorate_proto::{Drift, Finding, JoinMaterial};

use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubeadm::{config, phase};
use crate::kubernetes::{SYSTEM, list, namespaced};

pub(super) const CERTIFICATES: &str = "kubeadm-certs";
/// A token must outlast the last join of a round, which takes less than ten minutes.
const MIN_VALIDITY_S: i64 = (JoinMaterial::JOINS_START_WITHIN_MIN.cast_signed() + 10) * 60;

/// The cluster has exactly one token of quorate, because `apply` deletes all others. The check
/// therefore needs no secret.
pub(super) async fn check(host: &dyn Host, offer: &Offer) -> Result<Finding> {
    let now_s = host.clock_s().await;
    let wanted = format!("one that is valid for {} minutes", MIN_VALIDITY_S / 60);
    let found = match own_tokens(host).await?.as_slice() {
        [token] if expires_after(token, now_s + MIN_VALIDITY_S) => None,
        [_] => Some("about to expire".to_owned()),
        several => Some(several.len().to_string()),
    };
    let mut drifts: Vec<Drift> =
        found.map(|found| Drift::new("bootstrap token", found, wanted)).into_iter().collect();
    if offer.certificates && !has_certificates(host).await? {
        drifts.push(Drift::new("Secret kubeadm-certs", "missing", "present"));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, offer: &Offer) -> Result<()> {
    // `JoinAccess` may have created this token a moment ago.
    let own = format!("bootstrap-token-{}", phase::material(work)?.token_id());
    let is_valid = delete_tokens(host, Some(&own)).await?;
    if !is_valid {
        phase::init(host, work, &offer.on, "bootstrap-token --skip-token-print").await?;
    }
    if offer.certificates {
        phase::upload_certificates(host, work, &offer.on).await?;
    }
    Ok(())
}

/// Deletes the shared certificates and all tokens of quorate except `keep`. Returns whether `keep`
/// is valid for long enough.
pub(super) async fn delete_tokens(host: &dyn Host, keep: Option<&str>) -> Result<bool> {
    let now_s = host.clock_s().await;
    let secrets = namespaced::<Secret>(host, SYSTEM).await?;
    let mut is_valid = false;
    for secret in own_tokens(host).await? {
        let name = secret.name_any();
        if keep == Some(&name) {
            is_valid = expires_after(&secret, now_s + MIN_VALIDITY_S);
        } else {
            secrets.delete_opt(&name, &DeleteParams::default()).await?;
        }
    }
    secrets.delete_opt(CERTIFICATES, &DeleteParams::default()).await?;
    Ok(is_valid)
}

/// Returns the bootstrap tokens that quorate created. That by which kubeadm limits the lifetime of
/// kubeadm-certs is not one of them: it authenticates no node, and expires with the certificates.
pub(super) async fn own_tokens(host: &dyn Host) -> Result<Vec<Secret>> {
    let tokens = ListParams::default().fields("type=bootstrap.kubernetes.io/token");
    let own = |it| (field(&it, "description")? == config::TOKEN_DESCRIPTION).then_some(it);
    list(namespaced(host, SYSTEM).await?, tokens, own).await
}

pub(super) async fn has_certificates(host: &dyn Host) -> Result<bool> {
    Ok(namespaced::<Secret>(host, SYSTEM).await?.get_metadata_opt(CERTIFICATES).await?.is_some())
}

/// Returns whether a token is valid at a time, in seconds since 1970.
fn expires_after(secret: &Secret, seconds: i64) -> bool {
    let expiration = field(secret, "expiration").and_then(|text| text.parse::<Timestamp>().ok());
    expiration.is_some_and(|expiration| expiration.as_second() > seconds)
}

fn field<'a>(secret: &'a Secret, key: &str) -> Option<&'a str> {
    str::from_utf8(&secret.data.as_ref()?.get(key)?.0).ok()
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;

    use super::*;

    #[test]
    fn token_is_valid_until_its_expiration() {
        let data = [("expiration".to_owned(), ByteString("2026-11-23T10:00:00Z".into()))];
        let secret = Secret { data: Some(data.into()), ..Secret::default() };
        let ten = 1_795_428_000; // 2026-11-23T10:00:00Z
        assert!(expires_after(&secret, ten - 1));
        assert!(!expires_after(&secret, ten));
        assert!(
            !expires_after(&Secret::default(), 0),
            "a token without expiration is not of quorate"
        );
    }
}
