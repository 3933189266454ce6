//! One lazily connected channel for each node, shared by all its calls.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use quorate_proto::NodeName;
use quorate_trust::{Credentials, NodeKeys, Route, SiteId, TrustError, node_channel_by};
use tonic::transport::Channel;

use super::{FleetError, KnownKeys};
use crate::spec::ClusterSpec;
use crate::ssh::JumpHosts;

/// The channels to the nodes of one specification.
#[derive(Debug, Clone)]
pub struct Channels {
    site: SiteId,
    /// Of the operator; renewed during long runs.
    pub(super) credentials: Arc<ArcSwap<Credentials>>,
    nodes: BTreeMap<NodeName, (Route, Channel)>,
}

impl Channels {
    /// Creates the channels to the nodes of a specification.
    pub fn new(
        spec: &ClusterSpec,
        site: &SiteId,
        credentials: &Arc<ArcSwap<Credentials>>,
        known: &KnownKeys,
    ) -> Result<Self, TrustError> {
        let mut jump_hosts = JumpHosts::default();
        let agents = spec.nodes.iter().map(|node| (node.name.clone(), jump_hosts.route(node)));
        Self::to(agents, site, credentials, known)
    }

    /// Creates the channels. Each connects with its first call, and again after a failure.
    pub(crate) fn to(
        agents: impl Iterator<Item = (NodeName, Route)>,
        site: &SiteId,
        credentials: &Arc<ArcSwap<Credentials>>,
        known: &KnownKeys,
    ) -> Result<Self, TrustError> {
        let (site, credentials) = (*site, Arc::clone(credentials));
        let mut channels = Self { site, credentials, nodes: BTreeMap::new() };
        for (node, route) in agents {
            let (known, name) = (known.clone(), node.clone());
            channels.add(&node, route, move || known.of_node(&name))?;
        }
        Ok(channels)
    }

    /// Returns a new channel to one node, which must use one of these keys.
    pub(super) fn shown(&self, node: &NodeName, keys: &NodeKeys) -> Result<Self, TrustError> {
        let mut channels = Self { nodes: BTreeMap::new(), ..self.clone() };
        if let Some((route, _)) = self.nodes.get(node) {
            let keys = keys.clone();
            channels.add(node, route.clone(), move || Ok(keys.clone()))?;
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
        route: Route,
        keys: impl Fn() -> Result<NodeKeys, TrustError> + Send + 'static,
    ) -> Result<(), TrustError> {
        let credentials = Arc::clone(&self.credentials);
        let channel = node_channel_by(route.clone(), node, &self.site, credentials, keys)?;
        self.nodes.insert(node.clone(), (route, channel));
        Ok(())
    }
}
