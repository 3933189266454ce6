//! A new flannel and a new kube-proxy reach the nodes in waves of `updates.maxUnavailable`.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_tests::lab::{FIRST, Run};

use crate::cluster::{CONTROL_PLANES, Cluster, FLANNEL, WORKERS, until};

const OF_FLANNEL: &str = "--namespace=kube-flannel --selector=app=flannel";
const OF_KUBE_PROXY: &str = "--namespace=kube-system --selector=k8s-app=kube-proxy";
const DEFAULT: &str = "{flannel: {}}";

#[test]
#[ignore = "needs the lab"]
fn daemon_sets_restart_in_waves() {
    let cluster = Cluster::ready();
    cluster.edit(&[("\nspec:\n", "\nspec:\n  updates: {maxUnavailable: 2}\n")]);
    broken_image_stays_on_one_node(&cluster);

    let kube_proxy = tagged(&cluster, &format!("registry.k8s.io/kube-proxy:{FIRST}"), "other");
    cluster.typed(&format!("set image daemonset {OF_KUBE_PROXY} kube-proxy={kube_proxy}"));
    cluster.typed(&format!("rollout status daemonset {OF_KUBE_PROXY} --timeout=3m"));
    let events = cluster.must(&["apply", "--output", "json"]);
    assert!(events.contains("replacing 2 of 2 remaining pods"), "the workers share no wave");
    assert_eq!(waves(&cluster, OF_KUBE_PROXY)[..3], CONTROL_PLANES);
    assert_eq!(strategy(&cluster, OF_KUBE_PROXY), "RollingUpdate");

    cluster.typed("label node worker-1 topology.kubernetes.io/zone=b");
    cluster.typed("label node worker-2 topology.kubernetes.io/zone=a");
    cluster.edit(&[(DEFAULT, &plugin(&tagged(&cluster, FLANNEL, "other")))]);
    cluster.must(&["apply"]);
    assert_eq!(waves(&cluster, OF_FLANNEL), ["cp-1", "cp-2", "cp-3", "worker-2", "worker-1"]);
    cluster.is_as_specified();
}

/// The coordinator and the agent are killed during the first wave, and the edit is reverted.
fn broken_image_stays_on_one_node(cluster: &Cluster) {
    let mut before = created(cluster, OF_FLANNEL);
    let broken = plugin(&tagged(cluster, "registry.k8s.io/pause:3.10", "flannel"));
    cluster.edit(&[(DEFAULT, &broken)]);
    let mut run = Run::start(&cluster.lab, &cluster.spec(), &["apply"]);
    let fails = || cluster.typed(&format!("get pods {OF_FLANNEL}")).contains("Error").then_some(());
    let has_failed = until(Duration::from_mins(2), fails).is_some();
    // Further waves would have started by then.
    std::thread::sleep(Duration::from_secs(15));
    run.kill();
    assert!(has_failed, "{:?}", run.end());
    cluster.in_node(
        "cp-1",
        "pkill -KILL -x quorate-agent; systemctl restart quorate-executor quorate-agent",
    );
    assert_eq!(strategy(cluster, OF_FLANNEL), "OnDelete");

    cluster.edit(&[(&broken, DEFAULT)]);
    cluster.must(&["apply"]);
    let mut after = created(cluster, OF_FLANNEL);
    assert_ne!(after.remove("cp-1"), before.remove("cp-1"));
    assert_eq!(after, before);
    assert_eq!(strategy(cluster, OF_FLANNEL), "RollingUpdate");
}

/// Gives an image a second tag on all Kubernetes nodes, and returns that.
fn tagged(cluster: &Cluster, image: &str, suffix: &str) -> String {
    let other = format!("{image}-{suffix}");
    for node in CONTROL_PLANES.into_iter().chain(WORKERS) {
        cluster.in_node(node, &format!("ctr --namespace k8s.io images tag {image} {other}"));
    }
    other
}

fn plugin(image: &str) -> String {
    format!("{{flannel: {{image: '{image}'}}}}")
}

fn strategy(cluster: &Cluster, selection: &str) -> String {
    cluster.typed(&format!("get daemonset {selection} -o jsonpath={{..updateStrategy.type}}"))
}

/// Returns when the pod of each node was created, and when its container started.
fn created(cluster: &Cluster, selection: &str) -> BTreeMap<String, (String, String)> {
    let columns = ":spec.nodeName,:metadata.creationTimestamp,:status.containerStatuses[0].state.running.startedAt";
    let table =
        cluster.typed(&format!("get pods {selection} --no-headers -o custom-columns={columns}"));
    let row = |line: &str| {
        let mut cells = line.split_whitespace().map(str::to_owned);
        Some((cells.next()?, (cells.next()?, cells.next()?)))
    };
    table.lines().filter_map(row).collect()
}

/// Returns the nodes in the order of their pods. A wave ends when all of its pods run.
fn waves(cluster: &Cluster, selection: &str) -> Vec<String> {
    let pods = created(cluster, selection);
    println!("{pods:#?}");
    let mut waves: BTreeMap<usize, Vec<&str>> = BTreeMap::new();
    for (node, (created, _)) in &pods {
        let earlier = pods.values().filter(|(_, started)| started < created).count();
        waves.entry(earlier).or_default().push(node);
    }
    waves.into_values().map(|nodes| nodes.join(" ")).collect()
}
