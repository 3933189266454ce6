//! The calls of trust.proto, and the distribution of trust bundles.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_proto::NodeName;
use quorate_trust::calls::trust_client::TrustClient;
use quorate_trust::calls::{
    BeginRenewalRequest, FinishRenewalRequest, PutBundleRequest, StatusRequest,
};
use quorate_trust::{BUNDLE_BYTES, NodeKeys, SignedBundle, TrustError};
use tonic::transport::Channel;

use super::grpc::within;
use super::{Channels, FleetError};

/// The agent reads a small file and verifies a signature.
const ANSWER: Duration = Duration::from_secs(10);

/// The result of sending a trust bundle to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pushed {
    /// The node was updated to this generation.
    Updated(u64),
    /// The node already had this generation.
    Current(u64),
    /// The node has a newer generation than the state folder, which was restored from an old
    /// backup.
    Newer(u64),
}

impl Pushed {
    /// Returns the generation that the node has now.
    pub fn generation(self) -> u64 {
        match self {
            Self::Updated(generation) | Self::Current(generation) | Self::Newer(generation) => {
                generation
            }
        }
    }
}

/// The trust state of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeTrust {
    /// The generation of its trust bundle; 0 before the first.
    pub generation: u64,
    /// Its certificate, DER.
    pub certificate: Vec<u8>,
}

/// The trust state of each node, by name.
pub type Statuses = Vec<(NodeName, Result<NodeTrust, FleetError>)>;

/// The calls about trust to the nodes of a specification.
#[derive(Debug, Clone)]
pub struct TrustCalls {
    channels: Channels,
}

impl TrustCalls {
    /// Creates the calls over existing channels.
    pub fn over(channels: Channels) -> Self {
        Self { channels }
    }

    /// Returns the names of the nodes.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        self.channels.nodes()
    }

    /// Returns the calls to one node over new connections, on which it must use one of these keys.
    pub fn shown(&self, node: &NodeName, keys: &NodeKeys) -> Result<Self, TrustError> {
        Ok(Self::over(self.channels.shown(node, keys)))
    }

    /// The trust state of each node.
    pub async fn statuses(&self) -> Statuses {
        join_all(self.nodes().map(async |node| (node.clone(), self.status(node).await))).await
    }

    /// Returns the trust state of one node.
    pub async fn status(&self, node: &NodeName) -> Result<NodeTrust, FleetError> {
        let mut client = self.of(node)?;
        let reply =
            within(node, "trust-status", ANSWER, client.status(StatusRequest::default())).await?;
        Ok(NodeTrust { generation: reply.generation, certificate: reply.certificate })
    }

    /// Returns the trust bundles of the nodes that answer, signed, as JSON.
    pub async fn bundles(&self) -> Vec<String> {
        join_all(self.nodes().map(|node| self.bundle(node))).await.into_iter().flatten().collect()
    }

    /// Returns the different bundles among those of the nodes whose generation `matters`, each with
    /// one of its nodes.
    pub(crate) async fn distinct_bundles(
        &self,
        statuses: &Statuses,
        matters: impl Fn(u64) -> bool,
    ) -> BTreeMap<String, NodeName> {
        let mut calls = Vec::new();
        for (node, status) in statuses {
            if status.as_ref().is_ok_and(|it| it.generation > 0 && matters(it.generation)) {
                calls.push(async move { Some((self.bundle(node).await.ok()?, node.clone())) });
            }
        }
        join_all(calls).await.into_iter().flatten().collect()
    }

    async fn bundle(&self, node: &NodeName) -> Result<String, FleetError> {
        let mut client = self.of(node)?;
        let status = client.status(StatusRequest { with_bundle: true });
        Ok(within(node, "trust-bundles", ANSWER, status).await?.bundle)
    }

    /// Does what [`Self::push`] does, and fails for a node with another bundle of the same generation.
    pub(crate) async fn push_exactly(
        &self,
        newest: u64,
        json: &str,
    ) -> Vec<(NodeName, Result<Pushed, FleetError>)> {
        let content = |json: &str| SignedBundle::from_json(json).and_then(|it| it.read()).ok();
        let pushed = self.push(self.statuses().await, newest, json).await;
        let compared = pushed.into_iter().map(|(node, pushed)| async move {
            if !matches!(pushed, Ok(Pushed::Current(_))) {
                return (node, pushed);
            }
            let why = format!(
                "it has another trust bundle of generation {newest}, from another copy of the site; \
                 repeat `quorate trust push` with the root keys"
            );
            let other = FleetError::Refused { node: node.clone(), why };
            let kept = self.bundle(&node).await;
            (node, kept.and_then(|it| if content(&it) == content(json) { pushed } else { Err(other) }))
        });
        join_all(Vec::from_iter(compared)).await
    }

    /// Requests a new key from a node: a certificate request, DER.
    pub async fn begin_renewal(&self, node: &NodeName) -> Result<Vec<u8>, FleetError> {
        let mut client = self.of(node)?;
        let begun = client.begin_renewal(BeginRenewalRequest {});
        Ok(within(node, "trust-begin-renewal", ANSWER, begun).await?.csr_der)
    }

    /// Sends the certificate for that key, DER, leaf first.
    pub async fn finish_renewal(
        &self,
        node: &NodeName,
        chain: Vec<Vec<u8>>,
    ) -> Result<(), FleetError> {
        let mut client = self.of(node)?;
        let finished = client.finish_renewal(FinishRenewalRequest { chain });
        within(node, "trust-finish-renewal", ANSWER, finished).await.map(drop)
    }

    fn of(&self, node: &NodeName) -> Result<TrustClient<Channel>, FleetError> {
        let client = TrustClient::new(self.channels.of(node)?);
        Ok(client.max_encoding_message_size(3 * BUNDLE_BYTES))
    }

    /// Sends the signed bundle, as JSON, to each node that has an older one.
    pub async fn push(
        &self,
        statuses: Statuses,
        newest: u64,
        json: &str,
    ) -> Vec<(NodeName, Result<Pushed, FleetError>)> {
        let give = async |node: &NodeName, status: Result<NodeTrust, FleetError>| {
            let kept = status?.generation;
            if kept > newest {
                return Ok(Pushed::Newer(kept));
            }
            if kept == newest {
                return Ok(Pushed::Current(kept));
            }
            let mut client = self.of(node)?;
            let put = client.put_bundle(PutBundleRequest { bundle: json.to_owned() });
            let reply = within(node, "trust-push", ANSWER, put).await?;
            Ok(Pushed::Updated(reply.generation))
        };
        let given = statuses.into_iter();
        join_all(given.map(async |(node, status)| (node.clone(), give(&node, status).await))).await
    }
}
