//! Nodes that are rebuilt in place, by `quorate node rejoin` and by `quorate repair`.

use std::fs;
use std::time::Duration;

use quorate_tests::lab::{FIRST, NEXT_MINOR, Run, text};
use serde_json::Value;

use crate::cluster::{Cluster, until};
use crate::failures::Case;
use crate::parts::{Part, selected};

const PARTS: [Part; 9] = [
    ("edit", pending_edit_is_neither_applied_nor_in_the_way),
    ("killed", killed_repair_continues),
    ("plane", first_control_plane_rejoins),
    ("agent", stopped_agent_is_started_over_ssh),
    ("reinstalled", reinstalled_control_plane_is_enrolled_over_ssh),
    ("off", machine_that_is_off_is_released),
    ("upgrade", member_is_replaced_in_the_middle_of_an_upgrade),
    ("moved", worker_gets_another_address),
    ("address", control_plane_gets_another_address),
];
/// Kubernetes marks a node as NotReady after 50 s, and doctor sees a crash within a minute.
const NOTICED: Duration = Duration::from_secs(120);

#[test]
#[ignore = "needs the lab"]
fn nodes_are_rebuilt_in_place() {
    let play = selected(PARTS);
    let cluster = Cluster::continued(Cluster::ready);
    play(&cluster);
    cluster.must(&["repair", "--yes"]);
    cluster.must(&["verify"]);
}

fn of_node(cluster: &Cluster, node: &str, path: &str) -> String {
    cluster.kubectl(&["get", "node", node, &format!("--output=jsonpath={path}")])
}

fn pending_edit_is_neither_applied_nor_in_the_way(cluster: &Cluster) {
    let applied = fs::read(cluster.spec()).unwrap();
    let more_pods = "kubeletConfiguration:\n      maxPods: 77\n";
    cluster.edit(&[(FIRST, NEXT_MINOR), ("kubeletConfiguration:\n", more_pods)]);
    Case::named("the configuration of the kubelet is broken").provoke(cluster);
    assert_eq!(cluster.quorate(&["repair"]).status.code(), Some(4), "it has not asked");
    cluster.must(&["repair", "--yes"]);
    cluster.in_node("worker-1", "! grep -e 'maxPods: 77' -e many /var/lib/kubelet/config.yaml");
    assert_eq!(of_node(cluster, "worker-1", "{.status.nodeInfo.kubeletVersion}"), FIRST);
    fs::write(cluster.spec(), applied).unwrap();
}

fn killed_repair_continues(cluster: &Cluster) {
    Case::named("the database of a member is damaged").provoke(cluster);
    let is_proposed = || {
        let output = cluster.quorate(&["repair", "--dry-run", "--output", "json"]);
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        (report.pointer("/remedies/0/remedy")? == "replace-member").then_some(())
    };
    until(NOTICED, is_proposed).unwrap();
    let mut run = Run::start(&cluster.lab, &cluster.spec(), &["repair", "--yes"]);
    assert!(run.until(|event| format!("{event:?}").contains("Vacated")));
    run.kill();
    run.end();
    cluster.must(&["repair", "--yes"]);
    cluster.in_node("cp-3", "ls -d /var/lib/etcd/before-*/member/wal");
}

fn first_control_plane_rejoins(cluster: &Cluster) {
    cluster.kubectl(&["label", "node", "cp-1", "example.org/rack=7", "--overwrite"]);
    cluster.kubectl(&["taint", "node", "cp-1", "example.org/slow:PreferNoSchedule", "--overwrite"]);
    let kept = "{.metadata.uid} {.metadata.labels} {.spec}";
    let key = || cluster.in_node("cp-1", "sha256sum /etc/kubernetes/pki/apiserver.key");
    let (before, previous_key) = (of_node(cluster, "cp-1", kept), key());
    cluster.must(&["node", "rejoin", "cp-1", "--yes"]);
    assert_eq!(of_node(cluster, "cp-1", kept), before);
    assert_ne!(key(), previous_key);
}

/// Runs a command that may log in to the nodes.
fn with_ssh(cluster: &Cluster, args: &[&str]) {
    let mut command = cluster.lab.quorate(&cluster.spec(), args);
    command.env("QUORATE_SSH_CONFIG", cluster.lab.site.with_file_name("ssh/config"));
    assert!(command.status().unwrap().success(), "quorate {}", args.join(" "));
}

fn stopped_agent_is_started_over_ssh(cluster: &Cluster) {
    Case::named("the agent is stopped").provoke(cluster);
    with_ssh(cluster, &["repair", "--yes"]);
}

fn reinstalled_control_plane_is_enrolled_over_ssh(cluster: &Cluster) {
    cluster.kubectl(&["label", "node", "cp-3", "example.org/rack=9", "--overwrite"]);
    let kept = "{.metadata.uid} {.metadata.labels} {.spec}";
    let before = of_node(cluster, "cp-3", kept);
    cluster.lab.lab(&["wipe", "cp-3"]);
    with_ssh(cluster, &["node", "rejoin", "cp-3", "--yes"]);
    assert_eq!(of_node(cluster, "cp-3", kept), before);
}

fn machine_that_is_off_is_released(cluster: &Cluster) {
    let release = || cluster.quorate(&["repair", "--powered-off", "worker-2", "--yes"]);
    let is_out = || of_node(cluster, "worker-2", "{.spec.taints}").contains("out-of-service");
    assert_eq!(release().status.code(), Some(4), "its machine is running");
    cluster.lab.lab(&["kill", "worker-2"]);
    until(NOTICED, || release().status.success().then_some(())).unwrap();
    assert!(is_out());
    cluster.lab.lab(&["boot", "worker-2"]);
    cluster.kubectl(&["wait", "node/worker-2", "--for=condition=Ready", "--timeout=2m"]);
    cluster.must(&["repair", "--yes"]);
    assert!(!is_out());
}

/// The other two members have the next etcd, so they raise its version once the third is removed.
fn member_is_replaced_in_the_middle_of_an_upgrade(cluster: &Cluster) {
    cluster.edit(&[(FIRST, NEXT_MINOR)]);
    cluster.must(&["upgrade", "--pause-after", "cp-2"]);
    Case::named("the database of a member is damaged").provoke(cluster);
    let said = until(NOTICED, || {
        Some(cluster.must(&["repair", "--yes"])).filter(|it| it.contains("repaired and verified"))
    });
    assert!(said.unwrap().contains("cp-3 has a new etcd member"));
    cluster.in_node("cp-3", &format!("grep {FIRST} /etc/kubernetes/manifests/kube-apiserver.yaml"));
    assert_eq!(of_node(cluster, "cp-3", "{.status.nodeInfo.kubeletVersion}"), FIRST);
    cluster.must(&["upgrade"]);
}

/// Changes the last number of a node's address on its machine, and returns the new address.
fn move_machine(cluster: &Cluster, node: &str, number: u8) -> String {
    let (previous, new) = (cluster.lab.address(node), format!("10.77.0.{number}"));
    cluster.in_node(
        node,
        &format!(
            "ip address del {previous}/24 dev host0 && ip address add {new}/24 dev host0 &&
             ip route replace default via 10.77.0.1"
        ),
    );
    new
}

/// Writes a line of cluster.yaml with two ranges as one line for each pair of their values.
fn spell_out(cluster: &Cluster, [names, addresses]: [&str; 2], values: &[(&str, &str)]) {
    let spec = fs::read_to_string(cluster.spec()).unwrap();
    let all = spec.lines().find(|line| line.contains(addresses)).unwrap();
    let each = values.iter().map(|it| all.replace(names, it.0).replace(addresses, it.1));
    cluster.edit(&[(all, &Vec::from_iter(each).join("\n"))]);
}

fn rejoins_at(cluster: &Cluster, node: &str, address: &str) {
    let uid = of_node(cluster, node, "{.metadata.uid}");
    cluster.must(&["node", "rejoin", node, "--yes"]);
    let found = of_node(cluster, node, "{.metadata.uid} {.status.addresses[0].address}");
    assert_eq!(found, format!("{uid} {address}"));
}

fn worker_gets_another_address(cluster: &Cluster) {
    let address = move_machine(cluster, "worker-2", 29);
    spell_out(cluster, ["[1-2]", "[21-22]"], &[("1", "21"), ("2", "29")]);
    cluster.must(&["certs", "renew", "--expiring", "--dry-run"]);
    for command in ["plan", "repair"] {
        assert!(text(&cluster.quorate(&[command])).contains("quorate node rejoin worker-2"));
    }
    rejoins_at(cluster, "worker-2", &address);
}

fn control_plane_gets_another_address(cluster: &Cluster) {
    // Its kubelet loses the API with the address, and can never confirm the end of this pod.
    cluster.typed("create deployment stranded --image=registry.k8s.io/pause:3.10");
    let spec = r#"{"nodeSelector":{"kubernetes.io/hostname":"cp-3"},"terminationGracePeriodSeconds":1,
        "tolerations":[{"key":"node-role.kubernetes.io/control-plane"}]}"#;
    let patch = format!(r#"--patch={{"spec":{{"template":{{"spec":{spec}}}}}}}"#);
    cluster.kubectl(&["patch", "deployment", "stranded", &patch]);
    cluster.typed("rollout status deployment/stranded --timeout=2m");
    let address = move_machine(cluster, "cp-3", 19);
    spell_out(cluster, ["[1-3]", "[11-13]"], &[("1", "11"), ("2", "12"), ("3", "19")]);
    rejoins_at(cluster, "cp-3", &address);
    cluster.typed("rollout status deployment/stranded --timeout=2m");
    cluster.typed("delete deployment stranded");
}
