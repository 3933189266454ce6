//! One channel for each node, which its first call creates and all its calls share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use arc_swap::ArcSwap;
use quorate_proto::{NodeName, in_one_line};
use quorate_trust::{Credentials, Dialler, NodeKeys, Route, SiteId, TrustError};
use tonic::transport::Channel;

use super::replies::{Knowledge, Standing};
use super::{FleetError, KnownKeys};
use crate::spec::{ClusterSpec, NodeSpec, Role};
use crate::ssh::JumpHosts;

/// The list of more nodes has several pages.
const LARGE: usize = 250;

#[derive(Debug)]
struct Link {
    route: Route,
    /// The keys that the node must use instead of the known ones.
    keys: Option<NodeKeys>,
    channel: Mutex<Option<Channel>>,
}

impl Link {
    fn new(route: Route, keys: Option<NodeKeys>) -> Self {
        Self { route, keys, channel: Mutex::default() }
    }

    fn channel(&self) -> MutexGuard<'_, Option<Channel>> {
        self.channel.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The channels to the nodes of one specification.
#[derive(Debug, Clone)]
pub struct Channels {
    dialler: Dialler,
    /// Of the operator; renewed during long runs.
    pub(super) credentials: Arc<ArcSwap<Credentials>>,
    nodes: Arc<BTreeMap<NodeName, Link>>,
    /// The control planes of a large cluster, whose facts have the list of all nodes.
    pub(super) listing: Arc<BTreeSet<NodeName>>,
    /// How far cluster.yaml lets each node be believed. Empty before there is such a file.
    specified: Arc<BTreeMap<NodeName, Standing>>,
    known: KnownKeys,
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
        let planes = spec.with_role(Role::ControlPlane).filter(|_| spec.nodes.len() > LARGE);
        let listing = Arc::new(planes.map(|node| node.name.clone()).collect());
        let standing = |node: &NodeSpec| {
            let knows = node.roles.iter().copied().map(Knowledge::of).max();
            let knows = knows.unwrap_or(Knowledge::Machine);
            (node.name.clone(), Standing { knows, balances: spec.runs_balancer(node) })
        };
        let specified = Arc::new(spec.nodes.iter().map(standing).collect());
        Ok(Self { listing, specified, ..Self::to(agents, site, credentials, known)? })
    }

    /// Creates the channels. Each connects with its first call, and again after a failure.
    pub(crate) fn to(
        agents: impl Iterator<Item = (NodeName, Route)>,
        site: &SiteId,
        credentials: &Arc<ArcSwap<Credentials>>,
        known: &KnownKeys,
    ) -> Result<Self, TrustError> {
        let dialler = Dialler::new(*site, Arc::clone(credentials))?;
        let nodes = Arc::new(agents.map(|(node, route)| (node, Link::new(route, None))).collect());
        let (credentials, known) = (Arc::clone(credentials), known.clone());
        let (listing, specified) = Default::default();
        Ok(Self { dialler, credentials, nodes, listing, specified, known })
    }

    /// Returns how far a node is believed: by the lesser of its roles in cluster.yaml and at its
    /// enrolment. The store is read for each call, since a node may enrol again in between.
    pub(super) fn standing(&self, node: &NodeName) -> Result<Standing, FleetError> {
        let specified = self.specified.get(node).copied();
        if let Some(least) = specified.filter(|it| it.knows == Knowledge::Machine) {
            return Ok(least);
        }
        let enrolled = self.known.enrolled_roles(node).map_err(|error| FleetError::Refused {
            node: node.clone(),
            why: format!("its role at enrolment cannot be read: {}", in_one_line(&error)),
        })?;
        let knows = enrolled.into_iter().map(Knowledge::of).chain(specified.map(|it| it.knows));
        let balances = specified.is_some_and(|it| it.balances);
        Ok(Standing { knows: knows.min().unwrap_or(Knowledge::Machine), balances })
    }

    /// Returns a new channel to one node, which must use one of these keys.
    pub(super) fn shown(&self, node: &NodeName, keys: &NodeKeys) -> Self {
        let link = |it: &Link| (node.clone(), Link::new(it.route.clone(), Some(keys.clone())));
        let only = self.nodes.get(node).map(link);
        Self { nodes: Arc::new(only.into_iter().collect()), ..self.clone() }
    }

    /// Returns the names of the nodes.
    pub(super) fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        self.nodes.keys()
    }

    /// Returns the channel to a node.
    pub(super) fn of(&self, node: &NodeName) -> Result<Channel, FleetError> {
        let link = self.nodes.get(node).ok_or_else(|| FleetError::Refused {
            node: node.clone(),
            why: "it is not in the specification".to_owned(),
        })?;
        let create = || {
            let (shown, known, name) = (link.keys.clone(), self.known.clone(), node.clone());
            let keys = move || shown.clone().map_or_else(|| known.of_node(&name), Ok);
            self.dialler.channel(link.route.clone(), node, keys)
        };
        Ok(link.channel().get_or_insert_with(create).clone())
    }

    /// Closes the connection to a node once its calls have ended.
    pub(super) fn close(&self, node: &NodeName) {
        self.nodes.get(node).into_iter().for_each(|link| *link.channel() = None);
    }
}
