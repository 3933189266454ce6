//! The verification with which `quorate repair` ends.

use quorate::spec;
use quorate_tests::lab::edit;

use super::stand_in::Cluster;
use crate::doctor::{evidence_of, objects_of};

#[test]
fn idle_repair_with_lesser_role_is_blocked() {
    let cluster = Cluster::enrolled_as(["control-plane", "control-plane", "worker", "worker"]);
    let file = cluster.site.path("state/cluster.yaml");
    edit(&file, &[("[worker  ]", "[control-plane]")]);
    let spec = spec::load(&file).unwrap().spec;
    for node in &spec.nodes {
        let examined = (evidence_of(&spec, node), objects_of(&spec));
        cluster.node(node.name.as_str()).examined = Some(examined);
    }
    // Without a finding no remedy runs, so only the verification can reject the node.
    cluster.site.exits(0, "doctor");
    let printed = cluster.site.exits(4, "repair");
    assert!(printed.contains("quorate node token cp-3 --role control-plane"), "{printed}");
    assert!(cluster.each_node().all(|node| node.orders.is_empty()));
}
