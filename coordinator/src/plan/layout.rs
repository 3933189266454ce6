//! Keeps quorate from taking over a cluster whose nodes do not have kubeadm's layout.

use std::collections::BTreeMap;

use quorate_proto::{Diagnostic, Facts};

use crate::spec::first_few;

const HOW_TO_MOVE: &str = "create a new cluster with `quorate spec import`, and move the workloads to it, or give these \
    nodes kubeadm's packages and paths: see docs/tasks/install.md#what-cannot-be-adopted";

/// Returns a warning for each difference.
///
/// # Errors
/// Returns them as reasons if quorate has never changed the cluster.
pub(crate) fn check<'a>(
    nodes: impl Iterator<Item = &'a Facts>,
) -> Result<Vec<Diagnostic>, Vec<Diagnostic>> {
    let mut is_managed = false;
    let mut differences = BTreeMap::<&str, Vec<String>>::new();
    for facts in nodes {
        is_managed |= facts.kubernetes.kubelet_conf && facts.kubernetes.watched.is_some();
        let Some(layout) = &facts.kubernetes.other_layout else { continue };
        is_managed |= layout.is_managed;
        for difference in &layout.differences {
            differences.entry(difference).or_default().push(facts.node.to_string());
        }
    }
    let mut found = Vec::from_iter(differences.iter().map(|(difference, nodes)| {
        Diagnostic::new("other-layout", format!("{}: {difference}", first_few(nodes, 4)))
    }));
    let Some(last) = found.pop() else { return Ok(found) };
    found.push(last.hint(HOW_TO_MOVE));
    if is_managed { Ok(found) } else { Err(found) }
}
