//! Renewal of keys and rotation of roots on a running cluster.

use quorate_tests::lab::Watch;

use crate::cluster::Cluster;

#[test]
#[ignore = "needs the lab"]
fn renewal_and_rotation_interrupt_nothing() {
    let cluster = Cluster::ready();
    let agent =
        || cluster.in_node("cp-1", "systemctl show --property MainPID quorate-agent.service");
    let (before, watch) = (agent(), Watch::start(&cluster.lab));
    for words in [&["renew", "--all"][..], &["rotate"], &["rotate", "--retire"], &["status"]] {
        cluster.must(&[&["trust"][..], words].concat());
    }
    cluster.must(&["verify"]);
    watch.writes.expect(5, "while trust changed");
    assert_eq!(agent(), before, "the agent was restarted");
}
