//! One lazily connected channel for each node, shared by all its calls.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use quorate_proto::NodeName;
use quorate_trust::{Credentials, NodeKeys, SiteId, TrustError, node_channel_of};
use tonic::transport::Channel;

use super::{FleetError, KnownKeys};
use crate::spec::ClusterSpec;

/// The channels to the nodes of one specification.
#[derive(Debug, Clone)]
pub struct Channels {
    site: SiteId,
    /// Of the operator; renewed during long runs.
    pub(super) credentials: Arc<ArcSwap<Credentials>>,
    nodes: BTreeMap<NodeName, (SocketAddr, Channel)>,
}

impl Channels {
    /// Creates the channels to the nodes of a specification.
    pub fn new(
        spec: &ClusterSpec,
        site: &SiteId,
        credentials: &Arc<ArcSwap<Credentials>>,
        known: &KnownKeys,
    ) -> Result<Self, TrustError> {
        let agents = spec.nodes.iter().map(|node| (node.name.clone(), node.agent()));
        Self::to(agents, site, credentials, known)
    }

    /// Creates the channels. Each connects with its first call, and again after a failure.
    pub(crate) fn to(
        agents: impl Iterator<Item = (NodeName, SocketAddr)>,
        site: &SiteId,
        credentials: &Arc<ArcSwap<Credentials>>,
        known: &KnownKeys,
    ) -> Result<Self, TrustError> {
        let (site, credentials) = (*site, Arc::clone(credentials));
        let mut channels = Self { site, credentials, nodes: BTreeMap::new() };
        for (node, address) in agents {
            let (known, name) = (known.clone(), node.clone());
            channels.add(&node, address, move || known.of_node(&name))?;
        }
        Ok(channels)
    }

    /// Returns a new channel to one node, which must use one of these keys.
    pub(super) fn shown(&self, node: &NodeName, keys: &NodeKeys) -> Result<Self, TrustError> {
        let mut channels = Self { nodes: BTreeMap::new(), ..self.clone() };
        if let Some((address, _)) = self.nodes.get(node) {
            let keys = keys.clone();
            channels.add(node, *address, move || Ok(keys.clone()))?;
        }
        Ok(channels)
    }

    /// Returns the names of the nodes.
    pub(super) fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        self.nodes.keys()
    }

    /// Returns the channel to a node.
    pub(super) fn of(&self, node: &NodeName) -> Result<Channel, FleetError> {
        let known = self.nodes.get(node).map(|(_, channel)| channel.clone());
        known.ok_or_else(|| FleetError::Refused {
            node: node.clone(),
            why: "it is not in the specification".to_owned(),
        })
    }

    fn add(
        &mut self,
        node: &NodeName,
        address: SocketAddr,
        keys: impl Fn() -> Result<NodeKeys, TrustError> + Send + 'static,
    ) -> Result<(), TrustError> {
        let credentials = Arc::clone(&self.credentials);
        let channel = node_channel_of(address, node, &self.site, credentials, keys)?;
        self.nodes.insert(node.clone(), (address, channel));
        Ok(())
    }
}
