//! The move of kube-proxy from iptables to nftables, with a writing client.

use std::time::Duration;

use quorate_tests::lab::{Watch, text};

use crate::cluster::{Cluster, until};

const NODES: [&str; 2] = ["cp-1", "worker-1"];
const WRITE_GAP: Duration = Duration::from_secs(10);
const LIMIT: Duration = Duration::from_mins(1);
const TABLES: &str = "nsenter --target \"$(pidof -s kube-proxy)\" --mount nft list tables";
const SERVICE: &str = "curl --silent --insecure --max-time 5 --retry 5 https://10.96.0.1/livez";

#[test]
#[ignore = "needs the lab"]
fn move_leaves_no_rule_of_iptables() {
    let modes = ("mode: nftables", "mode: iptables");
    let cluster = Cluster::of(&["lb-1", "cp-1", "worker-1"], &[], &[modes]);
    for node in NODES {
        assert!(rules(&cluster, node).contains("KUBE-SVC-"), "{node}");
    }
    let watch = Watch::start(&cluster.lab);
    cluster.edit(&[(modes.1, modes.0)]);
    let output = cluster.roll(&watch, "apply", WRITE_GAP);
    assert!(output.status.success(), "{}", text(&output));
    drop(watch);
    for node in NODES {
        let has_table = || cluster.in_node(node, TABLES).contains("ip kube-proxy").then_some(());
        assert!(until(LIMIT, has_table).is_some(), "{node}");
        assert_eq!(rules(&cluster, node), "", "{node}");
        cluster.in_node(node, SERVICE);
    }
    cluster.is_as_specified();
    cluster.lab.lab(&["down"]);
}

/// Returns the chains and rules of kube-proxy in iptables.
fn rules(cluster: &Cluster, node: &str) -> String {
    // These belong to the kubelet, and to the controller of NetworkPolicies.
    let others = "FIREWALL|KUBELET|IPTABLES-HINT|ROUTER|NWPLCY|POD-FW";
    let script = format!("iptables-save | grep KUBE- | grep -Ev 'KUBE-({others})' || true");
    cluster.in_node(node, &script)
}
