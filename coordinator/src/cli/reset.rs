//! The last part of `quorate node remove --reset` and `node replace`: removes Kubernetes from the
//! machine.

use std::collections::BTreeSet;
use std::net::IpAddr;

use quorate_proto::goal::{NodeLabels, Reset};
use quorate_proto::{AGENT_PORT, EtcdMember, NodeName};
use tokio::time::Instant;

use super::procedure::carry_out;
use super::{CliError, ClusterArgs, Exit, load};
use crate::procedure::Procedure;
use crate::session::Session;
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// Resets the machine of a removed node, whose agent has one of these addresses. Returns `None` if
/// it is unreachable.
pub(super) async fn reset(
    cluster: &ClusterArgs,
    name: &NodeName,
    addresses: &[IpAddr],
) -> Result<Option<Exit>, CliError> {
    let began = Instant::now();
    let specified = load(&cluster.file)?;
    let agent_port = specified.spec.nodes.first().map_or(AGENT_PORT, |node| node.agent_port);
    for address in addresses.iter().copied().filter(|address| !address.is_loopback()) {
        let mut loaded = specified.clone();
        // Without goals of Kubernetes its role does not matter.
        loaded.spec.nodes.push(NodeSpec {
            name: name.clone(),
            address,
            second_address: None,
            agent_port,
            agent_address: None,
            roles: BTreeSet::from([Role::Worker]),
            labels: NodeLabels::default(),
        });
        let session = Session::open(loaded, cluster.paths())?;
        // The machine may have addresses that lead to another one from here.
        if session.fleet.describe(name, None).await.is_ok() {
            let procedure = Procedure::Reset(goal(&specified.spec, name, address));
            return carry_out(cluster, session, procedure, began, false).await.map(Some);
        }
    }
    Ok(None)
}

/// Returns what the machine needs to check that its cluster no longer has the node.
fn goal(spec: &ClusterSpec, node: &NodeName, address: IpAddr) -> Reset {
    let members = spec.etcd_members().map(|member| EtcdMember::client_url(member.address));
    Reset {
        node: node.clone(),
        address,
        endpoint: spec.endpoint.to_string(),
        etcd: members.collect(),
    }
}
