//! Nodes reboot, or a person works on their machines, with a writing client.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use quorate_tests::lab::{Watch, Watcher, text};

use crate::cluster::{CONTROL_PLANES, Cluster, WORKERS};
use crate::parts::{Part, selected};

const PARTS: [Part; 3] =
    [("reboot", reboot_all), ("drains", workers_drain_themselves), ("off", switch_off)];
/// An API server and a member of etcd stop, but all nodes share two slow cores.
const WRITE_GAP: Duration = Duration::from_secs(4);
const TWO_AT_A_TIME: (&str, &str) = ("  nodes:\n", "  updates: {maxUnavailable: 2}\n  nodes:\n");
/// A service that runs on each node before its reboot.
const SERVICE: &str = "\
cat >/etc/systemd/system/os-upgrade.service <<'END'
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'echo upgraded >>/var/lib/upgrades'
END
systemctl daemon-reload";

#[test]
#[ignore = "needs the lab"]
fn cluster_serves_during_maintenance() {
    let play = selected(PARTS);
    play(&Cluster::continued(Cluster::lived_in));
}

/// Reboots all nodes but the only load balancer, one control plane after the other.
fn reboot_all(cluster: &Cluster) {
    cluster.edit(&[TWO_AT_A_TIME]);
    cluster.must(&["apply"]);
    let nodes = [&CONTROL_PLANES[..], &WORKERS].concat();
    let boots = || nodes.iter().map(|node| booted(cluster, node)).collect::<Vec<_>>();
    let before = boots();
    for node in &nodes {
        cluster.in_node(node, SERVICE);
    }
    let watch = Watch::start(&cluster.lab);
    let command = "node maintain --all --reboot --run os-upgrade.service";
    let output = cluster.lab.booting(&nodes, || cluster.roll(&watch, command, WRITE_GAP));
    assert!(output.status.success(), "{}", text(&output));
    let same = before.iter().zip(boots()).filter(|(before, now)| *before == now).count();
    assert_eq!(same, 0, "nodes that did not reboot");
    for node in &nodes {
        assert_eq!(cluster.in_node(node, "cat /var/lib/upgrades"), "upgraded\n", "{node}");
    }
    cluster.is_as_specified();
    let cordoned = "--output=jsonpath={.items[*].spec.unschedulable}";
    assert_eq!(cluster.kubectl(&["get", "nodes", cordoned]), "");
}

/// Both workers may drain, as the control planes accept pods, but a budget holds the second one.
fn workers_drain_themselves(cluster: &Cluster) {
    if !fs::read_to_string(cluster.spec()).unwrap().contains(TWO_AT_A_TIME.1) {
        cluster.edit(&[TWO_AT_A_TIME]);
    }
    cluster.edit(&[("roles: [control-plane]", "roles: [control-plane], taints: []")]);
    cluster.must(&["apply", "--yes"]);
    cluster.await_tenants();
    let ready = "get pods --namespace shop --selector app=db --output jsonpath={..ready}";
    let args = ["node", "maintain", "worker-1", "worker-2", "--reboot", "--output", "json"];
    let (events, states) = thread::scope(|scope| {
        let run = scope.spawn(|| cluster.lab.booting(&WORKERS, || cluster.must(&args)));
        let mut states = Vec::new();
        while !run.is_finished() {
            states.push(cluster.typed(ready));
            thread::sleep(Duration::from_millis(500));
        }
        (run.join().unwrap(), states)
    });
    assert!(states.iter().all(|state| state.contains("true")), "{states:?}");
    for node in WORKERS {
        let step = format!(r#"{{"node":"{node}","goal":"node-drained"#);
        assert!(events.contains(&step), "{node} has not drained itself:\n{events}");
    }
    assert!(events.contains("held: The disruption budget db"), "{events}");
    cluster.is_as_specified();
}

/// Switches off the machine of a control plane that is handed over.
fn switch_off(cluster: &Cluster) {
    let writes = Watcher::start(&cluster.lab, "writes");
    writes.expect(5, "before the maintenance");
    let began = Instant::now();
    let args = ["node", "maintain", "cp-3", "--until-uncordoned"];
    let mut command = cluster.lab.quorate(&cluster.spec(), &args);
    let mut command = command.stderr(Stdio::piped()).spawn().unwrap();
    // It says when the node is drained.
    let notices = BufReader::new(command.stderr.take().unwrap());
    let notice = notices.lines().next().unwrap().unwrap();
    cluster.lab.lab(&["kill", "cp-3"]);
    let other = cluster.quorate(&["node", "maintain", "cp-2", "--reboot"]);
    assert_eq!(other.status.code(), Some(4), "{notice}\n{}", text(&other));
    cluster.lab.lab(&["boot", "cp-3"]);
    cluster.kubectl(&["uncordon", "cp-3"]);
    assert!(command.wait().unwrap().success(), "{notice}");
    writes.expect(5, "after the maintenance");
    let gap = writes.longest_gap(began, Instant::now());
    println!("longest gap between writes {:.3} s", gap.as_secs_f64());
    assert!(gap < WRITE_GAP, "no write for {gap:?}");
    cluster.is_as_specified();
}

/// Returns when the init process of a node started. Containers share the boot ID of the machine.
fn booted(cluster: &Cluster, node: &str) -> String {
    cluster.in_node(node, "cut -d ' ' -f 22 /proc/1/stat")
}
