//! Goals of the load balancer in front of the API servers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::id::NodeName;

/// A goal of the load balancer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BalancerGoal {
    Selinux(Selinux),
    LoadBalancer(LoadBalancer),
    /// The load balancer opens no new connections to the API server of this node.
    BackendDrained(NodeName),
    /// The load balancer considers the API server of this node up, and opens connections to it.
    BackendUp(NodeName),
    /// An API server answers at this port of the load balancer.
    BalancerAnswers(u16),
    VirtualIp(VirtualIp),
}

/// SELinux permits the programs of a load balancer to use the ports of the cluster. A node without
/// SELinux satisfies the goal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Selinux {
    /// Booleans that are on, such as `haproxy_connect_any`, if the policy has them.
    pub booleans: BTreeSet<String>,
    /// TCP ports on which web servers may listen.
    pub http_ports: BTreeSet<u16>,
}

/// A program distributes connections to the endpoint's port among the API servers, with exactly
/// this configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoadBalancer {
    pub port: u16,
    /// Whether it listens on 127.0.0.1 only, and not on all addresses.
    pub local: bool,
    pub program: BalancerProgram,
    pub backends: Vec<Backend>,
    /// How long a connection waits for an API server before it goes to another; `None` without the
    /// failover, which means a second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connect_timeout_ms: Option<u64>,
}

/// The program of a load balancer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BalancerProgram {
    Haproxy(HealthCheck),
    /// nginx has no health checks: it avoids an API server after a connection to it has failed.
    Nginx,
}

impl BalancerProgram {
    /// Returns the name as its manual writes it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Haproxy(_) => "HAProxy",
            Self::Nginx => "nginx",
        }
    }

    /// Returns the name of its service, without `.service`.
    pub fn unit(self) -> &'static str {
        match self {
            Self::Haproxy(_) => "haproxy",
            Self::Nginx => "nginx",
        }
    }
}

/// How HAProxy determines whether an API server is up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HealthCheck {
    /// `GET /readyz` over TLS every second. An API server without etcd counts as down.
    Readyz,
    /// `option tcp-check`, as in kubeadm's guide. An API server is up if its port accepts
    /// connections.
    Tcp,
}

/// One API server behind the load balancer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Backend {
    pub node: NodeName,
    pub address: IpAddr,
    pub port: u16,
}

/// keepalived assigns the address to this load balancer, or to another one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VirtualIp {
    pub address: IpAddr,
    /// `None` for the interface that has the address of the node.
    pub interface: Option<String>,
    /// The VRRP virtual router ID, which is unique in the network.
    pub router_id: u8,
    /// The load balancer with the highest priority gets the address first.
    pub priority: u8,
    /// The address of this load balancer.
    pub node: IpAddr,
    /// The addresses of the other load balancers.
    pub peers: Vec<IpAddr>,
    /// The port at which the load balancer of this node leads to the API servers.
    pub port: u16,
}
