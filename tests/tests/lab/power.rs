//! Applications survive the power-off of a machine, and that of the whole cluster.

use std::process::Stdio;
use std::time::Duration;

use quorate_tests::lab::text;
use serde_json::{Value, json};

use crate::cluster::{CONTROL_PLANES, Cluster, WORKERS, until};
use crate::parts::{Part, selected};
use crate::{webhook, writer};

const PARTS: [Part; 2] =
    [("poweroff", hook_completes_on_poweroff), ("shutdown", cluster_resumes_with_its_data)];
const LIMIT: Duration = Duration::from_mins(4);
const HOOKS: [&str; 4] = ["before-shutdown", "before-power-off", "after-power-on", "after-resume"];
/// Notes its name, and how many pods of the database are running.
const HOOK: &str = r#"#!/bin/sh
pods=$(kubectl --kubeconfig /etc/kubernetes/admin.conf -n shop get pods -l app=db --field-selector status.phase=Running -o name)
echo "${0##*/} $(echo "$pods" | grep -c pod/)" >>/root/hooks.log
"#;

#[test]
#[ignore = "needs the lab"]
fn applications_survive_a_power_off() {
    let play = selected(PARTS);
    let cluster = Cluster::continued(Cluster::lived_in);
    play(&cluster);
    writer::remove(&cluster);
    cluster.await_tenants();
    cluster.must(&["verify"]);
}

#[test]
#[ignore = "needs the lab"]
fn safeguards_arrive_without_evicting_pods() {
    let off = "      shutdownGracePeriod: 0s\n      systemReserved: {memory: '0'}\n";
    let without = format!("kubeletConfiguration:\n{off}");
    let cluster =
        Cluster::of(&["lb-1", "cp-2", "worker-1"], &[], &[("kubeletConfiguration:\n", &without)]);
    let allocatable_mib = || {
        let kib = cluster.typed("get node worker-1 --output=jsonpath={.status.allocatable.memory}");
        kib.trim_end_matches("Ki").parse::<u64>().unwrap() / 1_024
    };
    let image = cluster.in_node("worker-1", "ctr -n k8s.io images ls -q | grep -m1 /pause:");
    let run = |name: &str, mib: u64| {
        let resources = json!({"requests": {"memory": format!("{mib}Mi")}});
        let container = json!({"name": name, "image": image.trim(), "resources": resources});
        let pod = json!({"spec": {"nodeName": "worker-1", "containers": [container]}});
        cluster.kubectl(&["run", name, "--image", image.trim(), "--overrides", &pod.to_string()]);
        cluster.typed(&format!("wait pod/{name} --for=condition=Ready --timeout=2m"));
    };
    let before_mib = allocatable_mib();
    run("large", before_mib - 400);

    cluster.edit(&[(off, "")]);
    let blocked = cluster.quorate(&["apply", "--yes"]);
    assert_eq!(blocked.status.code(), Some(4), "{}", text(&blocked));
    assert!(text(&blocked).contains("default/large"), "{}", text(&blocked));
    cluster.typed("delete pod large");
    run("bare", 1);
    cluster.must(&["apply", "--yes"]);
    assert!(until(LIMIT, || (allocatable_mib() == before_mib - 512).then_some(())).is_some());

    cluster.in_node("worker-1", "poweroff");
    assert!(until(LIMIT, || is_off(&cluster, "worker-1").then_some(())).is_some());
    cluster.lab.lab(&["boot", "worker-1"]);
    let is_named =
        || text(&cluster.quorate(&["doctor", "--output", "json"])).contains("ended-by-shutdown");
    assert!(until(Duration::from_mins(2), || is_named().then_some(())).is_some());
}

pub(crate) fn is_off(cluster: &Cluster, node: &str) -> bool {
    !cluster.lab.in_node(node, &["true"]).status.success()
}

fn hook_completes_on_poweroff(cluster: &Cluster) {
    let memory = |kind: &str| {
        let kib = cluster
            .typed(&format!("get node worker-1 --output=jsonpath={{.status.{kind}.memory}}"));
        kib.trim_end_matches("Ki").parse::<u64>().unwrap() / 1_024
    };
    assert!(memory("capacity") - memory("allocatable") >= 512);
    let report = text(&cluster.quorate(&["doctor", "--output", "json"]));
    let report: Value = serde_json::from_str(&report).unwrap();
    for id in ["graceful-shutdown", "reserved-memory"] {
        let mut practices = report["practices"].as_array().unwrap().iter();
        assert!(
            practices
                .any(|practice| practice["practice"] == id && practice["verdict"] == "followed")
        );
    }

    writer::start_on(cluster, "worker-1");
    cluster.in_node("worker-1", "poweroff");
    assert!(until(LIMIT, || is_off(cluster, "worker-1").then_some(())).is_some());
    assert_eq!(writer::on_disk(cluster, "worker-1", "flushed"), "flushed\n");

    // unattended-upgrades lowers the delay in the same way.
    cluster.lab.lab(&["boot", "worker-1"]);
    let drop_in = "/etc/systemd/logind.conf.d/zz-short.conf";
    let restart = "systemctl restart systemd-logind kubelet";
    let write = format!("printf '[Login]\\nInhibitDelayMaxSec=7\\n' >{drop_in}; {restart}");
    cluster.in_node("worker-1", &write);
    // The tenants' broken add-on is an error, beside which only JSON has the practices.
    let is_named = || {
        text(&cluster.quorate(&["doctor", "--output", "json"]))
            .contains("worker-1: logind grants 7 s")
    };
    assert!(until(Duration::from_secs(30), || is_named().then_some(())).is_some());
    cluster.in_node("worker-1", &format!("rm {drop_in}; {restart}"));
    cluster.typed("wait node/worker-1 --for=condition=Ready --timeout=2m");
    // A Deployment that tolerates all taints gets pods on a node that shuts down, which rejects them.
    cluster
        .typed("-n shop delete pods --selector=app=anywhere --field-selector=status.phase=Failed");
}

/// Kills a command as soon as a condition holds.
fn kill_when(cluster: &Cluster, args: &[&str], condition: impl Fn() -> bool) {
    let mut command = cluster.lab.quorate(&cluster.spec(), args);
    let mut child = command.stdin(Stdio::null()).spawn().unwrap();
    let reached =
        until(LIMIT, || (condition() || child.try_wait().unwrap().is_some()).then_some(()));
    child.kill().unwrap();
    assert_eq!(child.wait().unwrap().code(), None, "the command has ended by itself");
    assert!(reached.is_some());
}

fn cluster_resumes_with_its_data(cluster: &Cluster) {
    writer::start_on(cluster, "worker-1");
    cluster.typed("cordon cp-3");
    webhook::start(cluster);
    cluster.typed("create configmap last --from-literal=word=kept");
    for worker in WORKERS {
        cluster.in_node(worker, "echo balance >/srv/ledger");
    }
    cluster.in_node("cp-1", "rm -f /root/hooks.log; mkdir -p /etc/quorate/hooks");
    for hook in HOOKS {
        let install = format!("install /dev/stdin /etc/quorate/hooks/{hook} <<'END'\n{HOOK}END");
        cluster.in_node("cp-1", &install);
    }
    let too_long = cluster.quorate(&["cluster", "shutdown", "--yes", "--for", "400d"]);
    assert_eq!(too_long.status.code(), Some(4));
    cluster.must(&["cluster", "shutdown", "--dry-run"]);

    let shutdown = ["cluster", "shutdown", "--yes"];
    kill_when(cluster, &shutdown, || WORKERS.iter().all(|worker| is_off(cluster, worker)));
    assert!(!is_off(cluster, "lb-1"));
    assert_eq!(writer::on_disk(cluster, "worker-1", "flushed"), "flushed\n");
    cluster.must(&shutdown);
    let nodes = [&WORKERS[..], &CONTROL_PLANES, &["lb-1"]].concat();
    let are_off = || nodes.iter().all(|node| is_off(cluster, node)).then_some(());
    assert!(until(Duration::from_secs(20), are_off).is_some());
    let status = cluster.quorate(&["status", "--output", "json"]).stdout;
    assert_eq!(serde_json::from_slice::<Value>(&status).unwrap()["shut_down"], true);
    assert!(text(&cluster.quorate(&["status"])).contains("quorate cluster resume"));

    for node in &nodes {
        cluster.lab.lab(&["boot", node]);
    }
    let has_hook_run = || cluster.in_node("cp-1", "cat /root/hooks.log").contains("after-power-on");
    kill_when(cluster, &["cluster", "resume"], has_hook_run);
    cluster.must(&["cluster", "resume"]);
    cluster.await_tenants();
    cluster.typed("rollout status statefulset/writer --timeout=2m");

    assert!(["Completed", "Error"].contains(&webhook::last_end(cluster).as_str()));
    webhook::remove(cluster);

    let hooks = cluster.in_node("cp-1", "cat /root/hooks.log; rm /etc/quorate/hooks/*");
    let expected = "before-shutdown 2\nbefore-power-off 0\nafter-power-on 0\nafter-resume ";
    assert!(hooks.starts_with(expected) && hooks.lines().count() == 4, "{hooks}");
    let cordoned = "get nodes --field-selector=spec.unschedulable=true --output=name";
    assert_eq!(cluster.typed(cordoned), "node/cp-3\n");
    assert_eq!(cluster.typed("get configmap last --output=jsonpath={.data.word}"), "kept");
    for worker in WORKERS {
        assert_eq!(writer::on_disk(cluster, worker, "ledger"), "balance\n");
    }
    assert_eq!(cluster.typed("get pods --all-namespaces --field-selector=status.phase=Failed"), "");
    assert!(!text(&cluster.quorate(&["status"])).contains("shut down"));
    cluster.typed("uncordon cp-3");
    cluster.typed("delete configmap last");
}
