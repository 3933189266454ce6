//! Lists everything that is wrong, without deciding what is a cause. One file for each topic.

mod components;
mod endpoint;
mod etcd;
mod machines;
mod network;
mod outcomes;
mod pod_paths;
mod pods;
mod rotations;
mod settings;
mod survey;
mod wrong_data;

use std::collections::BTreeMap;

use quorate_proto::NodeName;
use quorate_proto::diagnosis::Cause;

pub(super) use self::components::services;
pub(super) use self::survey::add_measured;
use super::Cluster;
use super::symptom::{Confidence, Part, Symptom};

/// Returns the symptoms that count, and those that are too young for that.
pub(super) fn of(cluster: Cluster<'_>) -> (Vec<Symptom>, Vec<Symptom>) {
    let mut symptoms = Vec::new();
    let mut young = Vec::new();
    machines::add(cluster, &mut symptoms);
    network::add(cluster, &mut symptoms);
    if cluster.exists() {
        for topic in [components::add, etcd::add, wrong_data::add, endpoint::add, pods::add] {
            topic(cluster, &mut symptoms);
        }
        outcomes::add(cluster, &mut symptoms);
        young.extend(symptoms.extract_if(.., |symptom| symptom.youth.is_some()));
        pod_paths::add(cluster, &mut symptoms);
        pods::blame_deleted_nodes(&mut symptoms);
        network::name_flannel_addresses(cluster, &mut symptoms);
        rotations::add(cluster, &mut symptoms);
    }
    settings::add(cluster, &mut symptoms);
    survey::add(cluster, &mut symptoms);
    (symptoms, young)
}

/// Returns the symptom of a BMC that could not fence its node. Nothing fails because of it yet.
pub(super) fn of_bmc(node: &NodeName, why: &str) -> Symptom {
    let symptom = Symptom::new(Cause::BmcUnusable, Part::Plan, Confidence::High, why);
    Symptom { explains_nothing: true, ..symptom.on(node) }
}

/// Returns few nodes that explain all of these failed connections from one node to another, each
/// with its own ones. Of two equal nodes, the target counts.
fn culprits(mut failed: Vec<[&NodeName; 2]>) -> Vec<(&NodeName, Vec<[&NodeName; 2]>)> {
    let mut culprits = Vec::new();
    loop {
        let mut counts: BTreeMap<&NodeName, (usize, usize)> = BTreeMap::new();
        for &[from, to] in &failed {
            counts.entry(from).or_default().0 += 1;
            let (all, as_target) = counts.entry(to).or_default();
            (*all, *as_target) = (*all + 1, *as_target + 1);
        }
        let Some((node, _)) = counts.into_iter().max_by_key(|(_, count)| *count) else {
            return culprits;
        };
        culprits.push((node, failed.extract_if(.., |pair| pair.contains(&node)).collect()));
    }
}

/// Returns the first few of these connections as text.
fn connections(pairs: &[[&NodeName; 2]]) -> String {
    let texts: Vec<String> =
        pairs.iter().map(|[from, to]| format!("from {from} to {to}")).collect();
    crate::spec::first_few(&texts, 4)
}
