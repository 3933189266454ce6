//! `metrics`: where the agents serve their metrics.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use quorate_proto::METRICS_PORT;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::spec::model::cluster::NodeSpec;

/// The listener of each agent for Prometheus.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-hints" = {"listen": "write address: node, or address: all, and port"}))]
pub(in crate::spec) struct Metrics {
    /// node: the node's address in this file. all: each of its addresses. Default: node.
    address: Option<MetricsAddress>,
    /// Default: 7445.
    #[schemars(range(min = 1024))]
    port: Option<u16>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum MetricsAddress {
    Node,
    All,
    Localhost,
}

impl Metrics {
    pub(in crate::spec) fn port(&self) -> u16 {
        self.port.unwrap_or(METRICS_PORT)
    }

    pub(super) fn address_of(&self, node: &NodeSpec) -> SocketAddr {
        let address: IpAddr = match self.address {
            Some(MetricsAddress::Node) | None => node.address,
            Some(MetricsAddress::All) => Ipv6Addr::UNSPECIFIED.into(),
            Some(MetricsAddress::Localhost) => Ipv4Addr::LOCALHOST.into(),
        };
        SocketAddr::new(address, self.port())
    }
}
