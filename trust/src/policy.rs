//! Checks certificates against the trust bundle, at the handshake and at each later call.

use std::collections::HashMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::bundle::{Denial, Denied, TrustBundle};
use super::certificate::Leaf;
use super::error::TrustError;
use super::identity::{OperatorName, Who};
use super::peer::Peer;

/// The longest lifetime of an operator's credentials.
pub const OPERATOR_LIFETIME: Duration = Duration::from_hours(24 * 90);
const DAY_S: i64 = 86_400;
/// What different clocks and backdating can add to a lifetime.
const SLACK_S: i64 = 600;
pub(super) const MAX_OPERATOR_LIFETIME_S: i64 = 90 * DAY_S + SLACK_S;
/// Follows the party in a denial of credentials that last more than a day. Agents of 0.1.0 ignore
/// such a denial, and reject such credentials.
const LONG_LIVED: &str = ":long-lived";
/// How long such a denial lasts.
const LONG_DENIAL_S: i64 = 91 * DAY_S;

impl Denial {
    /// Denies all credentials of an operator that last more than a day and were issued until now.
    ///
    /// A denial of the name alone would either end before them, or block the name for months.
    pub fn of_long_lived(name: &OperatorName, now_s: i64) -> Self {
        let who = Denied::Party(format!("operator:{name}{LONG_LIVED}"));
        Self { who, until: now_s.saturating_add(LONG_DENIAL_S) }
    }

    /// Returns whether [`Self::of_long_lived`] has created it.
    pub fn is_of_long_lived(&self) -> bool {
        matches!(&self.who, Denied::Party(party) if party.ends_with(LONG_LIVED))
    }
}

/// A trust bundle with an index of its denials.
#[derive(Debug)]
pub struct Policy {
    bundle: TrustBundle,
    denied: HashMap<Denied, i64>,
}

impl Policy {
    /// Indexes the denials of a bundle.
    pub fn new(bundle: TrustBundle) -> Self {
        let denied = bundle.deny.iter().map(|denial| (denial.who.clone(), denial.until)).collect();
        Self { bundle, denied }
    }

    /// Returns the trust bundle.
    pub fn bundle(&self) -> &TrustBundle {
        &self.bundle
    }

    /// Checks whether the trust bundle permits this certificate at this time.
    pub fn check(&self, leaf: &Leaf, now: SystemTime) -> Result<(), TrustError> {
        let who = &leaf.identity;
        let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let now = i64::try_from(now).unwrap_or(i64::MAX);
        let refused = |why| Err(TrustError::NotTaken { identity: who.clone(), why });
        if who.site != self.bundle.site {
            return Err(TrustError::OtherSite { expected: self.bundle.site, found: who.site });
        }
        if now > leaf.not_after {
            return refused("its certificate has expired");
        }
        if leaf.not_before < self.bundle.epoch {
            return refused("its certificate was issued before all operators were denied");
        }
        let names = [Denied::Party(party(&who.who)), Denied::Key(leaf.key.to_string())];
        let denied =
            names.iter().filter_map(|name| self.denied.get(name)).any(|until| now <= *until);
        if denied || self.denies_long_lived(leaf) { refused("it is denied") } else { Ok(()) }
    }

    fn denies_long_lived(&self, leaf: &Leaf) -> bool {
        let name = || Denied::Party(party(&leaf.identity.who) + LONG_LIVED);
        let was_issued_before =
            |until: &i64| leaf.not_before <= until.saturating_sub(LONG_DENIAL_S);
        leaf.lifetime_s() > DAY_S + SLACK_S
            && self.denied.get(&name()).is_some_and(was_issued_before)
    }

    /// Like [`Self::check`], for the peer of an open connection at the current time.
    pub fn still_takes(&self, peer: &Peer) -> Result<(), TrustError> {
        peer.leaf.as_ref().map_or(Ok(()), |leaf| self.check(leaf, SystemTime::now()))
    }
}

/// Returns the name of a certificate holder in deny lists, which does not contain an operator's
/// role.
pub fn party(who: &Who) -> String {
    match who {
        Who::Node(name) => format!("node:{name}"),
        Who::Operator { name, .. } => format!("operator:{name}"),
        Who::Coordinator => "coordinator".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Identity, KeyDigest, Role, SiteId, Usage};

    #[test]
    fn certificate_is_rejected_by_party_key_or_time() {
        let site = SiteId::random();
        let name = OperatorName::try_from("alice").unwrap();
        let alice = Leaf {
            identity: Identity { site, who: Who::Operator { name, role: Role::Viewer } },
            usage: Usage::Client,
            key: KeyDigest([7; 32]),
            serial: "0a".to_owned(),
            not_before: 1_000,
            not_after: 2_000,
        };
        let bundle = TrustBundle::of_enrolment(site, String::new(), String::new());
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        let taken =
            |bundle: &TrustBundle, now| Policy::new(bundle.clone()).check(&alice, at(now)).is_ok();
        assert!(taken(&bundle, 1_500) && taken(&bundle, 2_000));
        assert!(!taken(&bundle, 2_001), "ended");
        assert!(taken(&TrustBundle { epoch: 1_000, ..bundle.clone() }, 1_500));
        assert!(!taken(&TrustBundle { epoch: 1_001, ..bundle.clone() }, 1_500));
        assert!(!taken(&TrustBundle { site: SiteId::random(), ..bundle.clone() }, 1_500));
        for (who, hit) in [
            (Denied::Party("operator:alice".to_owned()), true),
            (Denied::Key(KeyDigest([7; 32]).to_string()), true),
            (Denied::Party("operator:bob".to_owned()), false),
            (Denied::Party("node:alice".to_owned()), false),
            (Denied::Key(KeyDigest([8; 32]).to_string()), false),
        ] {
            let deny = vec![Denial { who: who.clone(), until: 1_600 }];
            let bundle = TrustBundle { deny, ..bundle.clone() };
            assert_eq!(taken(&bundle, 1_600), !hit, "{who:?}");
            assert!(taken(&bundle, 1_601), "{who:?}: over");
        }
    }
}
