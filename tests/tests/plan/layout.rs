//! Clusters whose nodes do not have kubeadm's layout.

use quorate::plan::{Blocked, Warning};
use quorate::procedure::Procedure;
use quorate_proto::layout::OtherLayout;

use super::{facts_mut, running_cluster};

#[test]
fn other_layout_blocks_only_an_adoption() {
    let (cluster, mut observed) = running_cluster(3, 2);
    let mut steps = |is_managed| {
        for node in cluster.spec.kubernetes_nodes() {
            let facts = &mut facts_mut(&mut observed, node.name.as_str()).kubernetes;
            facts.watched = None;
            facts.other_layout =
                Some(OtherLayout::new(vec!["a unit".into(), "a link".into()], is_managed));
        }
        Procedure::BringUp.desired_steps(&cluster.spec, &observed)
    };
    assert!(matches!(steps(false), Err(Blocked::Withheld(reasons)) if reasons.len() == 2));
    assert!(matches!(
        steps(true).unwrap().warnings[..],
        [Warning::Risk { .. }, Warning::Risk { .. }]
    ));
}
