//! Decides when a certificate of kubeadm is issued again: by its expiry, its lifetime and its key.

use quorate_proto::goal::{CertificatePolicy, Cluster};

use super::{additions, pki};
use crate::host::{Host, Result};

/// Exists once the node has had other settings than kubeadm's.
const RECORD: &str = "certificates";
const DAY_S: i64 = 86_400;

/// The requirements of a cluster.
pub(crate) struct Issuance<'a> {
    policy: &'a CertificatePolicy,
    /// Otherwise a certificate that the administrator has issued may have any lifetime and key.
    is_enforced: bool,
    renew_before_s: Option<i64>,
    now_s: i64,
}

fn is_specified(policy: &CertificatePolicy) -> bool {
    policy.validity_s.is_some() || policy.algorithm.is_some()
}

/// Records specified settings, so that their removal brings back the defaults.
pub(crate) async fn record(host: &dyn Host, cluster: &Cluster) -> Result<()> {
    if is_specified(&cluster.custom.certificates) {
        additions::write(host, RECORD, &true).await?;
    }
    Ok(())
}

impl<'a> Issuance<'a> {
    pub(crate) async fn of(host: &dyn Host, cluster: &'a Cluster) -> Result<Self> {
        let policy = &cluster.custom.certificates;
        let is_enforced = is_specified(policy) || additions::read(host, RECORD).await?;
        let now_s = host.clock_s().await;
        Ok(Self { policy, is_enforced, renew_before_s: cluster.renew_before_s, now_s })
    }

    /// Returns why a valid certificate has to be renewed.
    pub(crate) fn outdated(&self, pem: &[u8]) -> Option<String> {
        let usual_s = CertificatePolicy::VALIDITY_S;
        let validity_s = self.policy.validity_s.unwrap_or(usual_s);
        // A request names the expiry that a certificate of a year would have.
        let before_s = match self.renew_before_s {
            Some(before_s) => before_s.saturating_add(validity_s - usual_s),
            None => self.now_s + (validity_s / 3).min(pki::RENEWAL_S),
        };
        let expiring = pki::expiring(pem, Some(before_s), self.now_s);
        if expiring.is_some() || !self.is_enforced {
            return expiring;
        }
        let algorithm = pki::algorithm(pem)?;
        if algorithm != self.policy.algorithm.as_deref().unwrap_or(CertificatePolicy::ALGORITHM) {
            return Some(format!("has a key of {algorithm}"));
        }
        // kubeadm may start the validity with that of the authority, so the two ends differ.
        let expires_s = pki::expires_s(pem)?;
        let lifetime_s = expires_s - pki::created_s(&String::from_utf8_lossy(pem))?;
        let differs =
            expires_s - self.now_s > validity_s + DAY_S || lifetime_s < validity_s - DAY_S;
        differs.then(|| format!("is valid for {} days", lifetime_s / DAY_S))
    }
}

#[cfg(test)]
mod tests {
    use time::OffsetDateTime;

    use super::*;

    /// Returns whether a certificate of ECDSA that was issued on day 0 for some days is renewed.
    fn is_renewed(days: i64, wanted: (i64, &str), today: i64, request: Option<i64>) -> bool {
        let mut params = rcgen::CertificateParams::default();
        params.not_before = OffsetDateTime::UNIX_EPOCH;
        params.not_after = OffsetDateTime::from_unix_timestamp(days * DAY_S).unwrap();
        let pem = params
            .self_signed(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
            .unwrap()
            .pem();
        let policy = &CertificatePolicy {
            validity_s: Some(wanted.0 * DAY_S),
            ca_validity_s: None,
            algorithm: Some(wanted.1.to_owned()),
        };
        let renew_before_s = request.map(|day| (day + 364) * DAY_S);
        let issuance = Issuance { policy, is_enforced: true, renew_before_s, now_s: today * DAY_S };
        issuance.outdated(pem.as_bytes()).is_some()
    }

    #[test]
    fn renewal_follows_the_specified_lifetime_and_key() {
        let month = (30, "ECDSA-P256");
        assert!(!is_renewed(30, month, 19, None));
        assert!(is_renewed(30, month, 21, None), "in its last third");
        assert!(is_renewed(365, month, 0, None), "too long");
        assert!(is_renewed(365, (730, "ECDSA-P256"), 0, None), "too short");
        assert!(is_renewed(30, (30, "RSA-2048"), 0, None));
        assert!(!is_renewed(30, month, 0, Some(0)), "a request ends with a new one");
        assert!(is_renewed(3650, (3650, "ECDSA-P256"), 2, Some(2)));
    }
}
