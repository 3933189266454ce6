//! The ends of the keys of the package repository: in cluster.yaml, and on the nodes.

use std::collections::BTreeMap;

use quorate_proto::openpgp;

use super::Cluster;
use crate::spec::first_few;

/// Returns a line for each key that ends within this many seconds; `None` if no key is known.
pub(super) fn ending(cluster: Cluster<'_>, within_s: i64) -> Option<Vec<String>> {
    let source = cluster.spec.packages.repository.as_ref()?;
    let mut places: BTreeMap<Option<i64>, Vec<String>> = BTreeMap::new();
    let deb = source.deb.iter().map(|it| ("cluster.yaml (deb)", &it.key));
    let rpm = source.rpm.iter().map(|it| ("cluster.yaml (rpm)", &it.key));
    // With `upstream`, only the nodes have it.
    for (place, key) in deb.chain(rpm).filter(|(_, key)| openpgp::keys(key).is_ok()) {
        places.entry(openpgp::end_s(key)).or_default().push(place.to_owned());
    }
    for (node, evidence) in cluster.examined() {
        if let Some(end_s) = evidence.package_keys.get(&source.name) {
            places.entry(*end_s).or_default().push(node.name.to_string());
        }
    }
    let lines = places.iter().filter_map(|(end_s, places)| {
        let end_s = end_s.filter(|it| *it <= cluster.now_s.saturating_add(within_s))?;
        let day = jiff::Timestamp::from_second(end_s).ok()?.strftime("%F");
        let verb = if end_s > cluster.now_s { "expires" } else { "expired" };
        Some(format!("{}: the key {verb} on {day}", first_few(places, 4)))
    });
    (!places.is_empty()).then(|| lines.collect())
}
