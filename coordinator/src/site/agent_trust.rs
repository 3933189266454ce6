//! The calls with which a site keeps the certificates and trust bundles of its agents current.

use async_trait::async_trait;
use quorate_proto::NodeName;
use quorate_trust::{NodeKeys, TrustError};

use crate::fleet::{FleetError, NodeTrust, Pushed, Statuses, TrustCalls};

/// The calls of [`TrustCalls`] that renewals need. TLS has the clock of the machine, so a
/// simulation of years needs other agents.
#[async_trait]
pub trait AgentTrust: Send + Sync {
    /// Returns the calls to one node, which must use one of these keys.
    fn shown(&self, node: &NodeName, keys: &NodeKeys) -> Result<Box<dyn AgentTrust>, TrustError>;

    /// Returns the trust state of one node.
    async fn status(&self, node: &NodeName) -> Result<NodeTrust, FleetError>;

    /// Returns the trust state of each node.
    async fn statuses(&self) -> Statuses;

    /// Requests a new key from a node: a certificate request, DER.
    async fn begin_renewal(&self, node: &NodeName) -> Result<Vec<u8>, FleetError>;

    /// Sends the certificate for that key, DER, leaf first.
    async fn finish_renewal(&self, node: &NodeName, chain: Vec<Vec<u8>>) -> Result<(), FleetError>;

    /// Sends the signed bundle, as JSON, to each node that has an older one.
    async fn push(
        &self,
        statuses: Statuses,
        newest: u64,
        json: &str,
    ) -> Vec<(NodeName, Result<Pushed, FleetError>)>;
}

#[async_trait]
impl AgentTrust for TrustCalls {
    fn shown(&self, node: &NodeName, keys: &NodeKeys) -> Result<Box<dyn AgentTrust>, TrustError> {
        Ok(Box::new(Self::shown(self, node, keys)?))
    }

    async fn status(&self, node: &NodeName) -> Result<NodeTrust, FleetError> {
        Self::status(self, node).await
    }

    async fn statuses(&self) -> Statuses {
        Self::statuses(self).await
    }

    async fn begin_renewal(&self, node: &NodeName) -> Result<Vec<u8>, FleetError> {
        Self::begin_renewal(self, node).await
    }

    async fn finish_renewal(&self, node: &NodeName, chain: Vec<Vec<u8>>) -> Result<(), FleetError> {
        Self::finish_renewal(self, node, chain).await
    }

    async fn push(
        &self,
        statuses: Statuses,
        newest: u64,
        json: &str,
    ) -> Vec<(NodeName, Result<Pushed, FleetError>)> {
        Self::push(self, statuses, newest, json).await
    }
}
