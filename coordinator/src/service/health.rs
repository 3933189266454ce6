//! Decides whether a cluster tolerates an interruption. Pure. Unknown is not healthy.
//!
//! The arbiter also judges each plan. It permits more, because a person may be repairing.

use quorate_proto::Facts;

use crate::plan::wrong_data::WrongData;
use crate::plan::{NodeList, Observed};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// Requires healthy load balancers, control planes and members of etcd. A worker that is down must
/// not let the certificates of the cluster expire.
pub(super) fn servers(spec: &ClusterSpec, observed: &Observed) -> Result<(), String> {
    if let Some(wrong) = WrongData::of(spec, observed) {
        return Err(wrong.lines().join("; "));
    }
    let servers = || spec.nodes.iter().filter(|node| node.main_role() != Role::Worker);
    servers().try_for_each(|node| answers(node, observed).map(drop))?;
    observed.all_facts().try_for_each(is_settled)?;
    if spec.manages_etcd() {
        etcd(spec, observed)?;
    }
    let list = observed.node_list().map_err(|why| why.to_string())?;
    spec.with_role(Role::ControlPlane).try_for_each(|node| {
        if answers(node, observed)?.nodes.is_none() {
            return Err(format!("the API server on {} does not answer", node.name));
        }
        serves(node, &list)
    })
}

/// Requires healthy workers too.
pub(super) fn whole(spec: &ClusterSpec, observed: &Observed) -> Result<(), String> {
    servers(spec, observed)?;
    let list = observed.node_list().map_err(|why| why.to_string())?;
    spec.with_role(Role::Worker)
        .try_for_each(|it| answers(it, observed).and_then(|_| serves(it, &list)))
}

/// Returns the facts of a node that is reachable.
pub(super) fn answers<'a>(node: &NodeSpec, observed: &'a Observed) -> Result<&'a Facts, String> {
    observed.facts(&node.name).ok_or_else(|| format!("{} is unreachable", node.name))
}

fn is_settled(facts: &Facts) -> Result<(), String> {
    let held = &facts.kubernetes;
    if held.restore.is_some() {
        return Err("a restore is not complete".to_owned());
    }
    if held.ca_rotation.next.is_some() {
        return Err("`quorate certs rotate-ca` is not complete".to_owned());
    }
    let alarm = held.etcd_database.iter().flat_map(|it| &it.alarms).next();
    alarm.map_or(Ok(()), |alarm| Err(format!("etcd has the alarm {alarm}")))
}

fn etcd(spec: &ClusterSpec, observed: &Observed) -> Result<(), String> {
    let led = observed.etcd().map(|(_, etcd)| etcd).filter(|_| observed.has_etcd_leader());
    let members = &led.ok_or("etcd has no known leader")?.members;
    if let Some(member) = members.iter().find(|it| !it.healthy || it.is_joining()) {
        return Err(format!("etcd member {} is not a healthy voter", member.label()));
    }
    if members.len() != spec.etcd_members().count() {
        return Err("etcd has other members than the applied specification".to_owned());
    }
    Ok(())
}

fn serves(NodeSpec { name, .. }: &NodeSpec, list: &NodeList<'_>) -> Result<(), String> {
    match list.get(name) {
        Some(node) if node.drained || node.handed_over => Err(format!("{name} is drained")),
        Some(node) if node.ready => Ok(()),
        Some(_) | None => Err(format!("{name} is not Ready")),
    }
}
