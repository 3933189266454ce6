//! Decides which calls an operator may make. The TLS handshake accepts only operators of this site;
//! each call is checked again.
//!
//! Only the verified certificate counts, not what a request contains.

use std::sync::Arc;

use arc_swap::ArcSwap;
use quorate_trust::{Peer, Policy, Right, SiteId, TrustBundle, TrustError, Who};
use tokio::sync::watch;
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::socket::caller::{Caller, missing_role};

/// Checks callers against the newest trust bundle.
#[derive(Clone)]
pub struct Access {
    policy: Arc<ArcSwap<Policy>>,
    changed: watch::Receiver<u64>,
}

impl Access {
    /// Uses the newest policy at each call. `changed` reports newer ones.
    pub fn new(policy: Arc<ArcSwap<Policy>>, changed: watch::Receiver<u64>) -> Self {
        Self { policy, changed }
    }

    /// Permits all operators of a site.
    pub fn of_site(site: SiteId) -> Self {
        let bundle = TrustBundle::of_enrolment(site, String::new(), String::new());
        let (_, changed) = watch::channel(0);
        Self::new(Arc::new(ArcSwap::from_pointee(Policy::new(bundle))), changed)
    }

    /// Returns when the trust bundle denies the peer, with the status to send. Streams use it,
    /// since they outlive the check of their call.
    pub async fn denied(mut self, peer: Option<Peer>) -> Status {
        loop {
            if let Err(status) = self.check(peer.as_ref()) {
                return status;
            }
            if self.changed.changed().await.is_err() {
                // The sender was dropped, so there will be no newer bundle.
                return std::future::pending().await;
            }
        }
    }

    /// Checks whether the trust bundle still permits the peer.
    fn check(&self, peer: Option<&Peer>) -> Result<(), Status> {
        let checked = peer.map_or(Ok(()), |peer| self.policy.load().still_takes(peer));
        checked.map_err(|error| {
            if matches!(error, TrustError::OtherSite { .. }) {
                return Status::permission_denied(OTHER_SITE);
            }
            Status::unauthenticated(error.to_string())
        })
    }

    /// Returns the caller if the peer is an operator with this right.
    pub fn allow(&self, peer: Option<&Peer>, right: Right) -> Result<Caller, Status> {
        let known = peer.and_then(|peer| Some((peer.address, &peer.leaf.as_ref()?.identity)));
        let (address, identity) = known.ok_or_else(|| Status::unauthenticated(NO_CERTIFICATE))?;
        self.check(peer)?;
        let Who::Operator { name, role } = &identity.who else {
            return Err(Status::permission_denied(NO_OPERATOR));
        };
        match missing_role(name, *role, right) {
            None => Ok(Caller { operator: name.clone(), address }),
            Some(why) => Err(Status::permission_denied(why)),
        }
    }
}

/// Rejects a denied peer before its request is read, which may have megabytes.
impl Interceptor for Access {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        self.check(request.extensions().get::<Peer>())?;
        Ok(request)
    }
}

const NO_CERTIFICATE: &str = "this call requires an operator's certificate";
const OTHER_SITE: &str =
    "this node is enrolled with another site; run quorate with the state directory of that site";
const NO_OPERATOR: &str = "only operators may make this call";

#[cfg(test)]
mod tests;
