//! Watches what a command does to the tenants of a lived-in cluster. It uses no code of quorate: it
//! reads processes, kubectl's output, and the plans that the command prints.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Output;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{fs, thread};

use serde_json::Value;

use crate::cluster::Cluster;

const OBJECTS: &str = "get --namespace=shop --output=json \
    statefulsets,deployments,pdb,secrets,pvc,pv,validatingwebhookconfigurations";
const FIELDS: [&str; 7] = [
    "/spec",
    "/data",
    "/webhooks",
    "/metadata/uid",
    "/metadata/labels",
    "/metadata/annotations",
    "/metadata/finalizers",
];

/// Each program, and the steps of its node that may restart it. Controllers lose their lease with
/// their API server, and a kubelet of another minor version replaces all static pods.
const RESTARTED_BY: [(&str, &str); 10] = [
    ("containerd", "containerd containerd-version"),
    ("kubelet", "kubelet-started kubelet-certificate node-registered etcd-stopped"),
    ("etcd", "etcd-member etcd-stopped kubelet-started"),
    ("kube-apiserver", "static-pods etcd-member etcd-stopped kubelet-started"),
    ("kube-controller-manager", "static-pods etcd-member etcd-stopped kubelet-started kubeconfigs"),
    ("kube-scheduler", "static-pods etcd-member etcd-stopped kubelet-started kubeconfigs"),
    ("kube-proxy", "addons"),
    ("flanneld", "network"),
    ("coredns", "addons dns-spread node-drained"),
    ("pause tenant", "node-drained"),
];
/// These steps concern all nodes, wherever they run.
const OF_CLUSTER: [&str; 3] = ["addons", "network", "dns-spread"];

/// Runs a command with `--output json`, and checks that it has violated no budget, changed no field
/// of others, and restarted nothing without a step in a plan.
pub(crate) fn observe(cluster: &Cluster, command: impl FnOnce() -> Output) -> Output {
    cluster.await_tenants();
    let (fields_before, processes_before) = (fields(cluster), processes(cluster));
    assert_eq!(replicas(), 2);
    let (output, fewest) = fewest_replicas(command);
    assert_ne!(fewest, Some(0), "the budget was violated: no replica was running");

    let fields = fields(cluster);
    let changed = fields_before.iter().filter(|(name, value)| fields.get(*name) != Some(value));
    assert_eq!(Vec::from_iter(changed.map(|(name, _)| name)), [""; 0], "fields of others");

    let (planned, processes) = (planned(&output), processes(cluster));
    let ended = Vec::from_iter(processes_before.difference(&processes));
    let names = |it: &&Process| format!("{} on {}", it.program, it.node);
    println!("restarted: {:?}", Vec::from_iter(ended.iter().map(names)));
    let unplanned = ended.iter().filter(|it| {
        let mut goals = it.restarted_by.split(' ').chain(["rebooted", "reset"]);
        !goals.any(|goal| {
            let concerns = |node: &String| *node == it.node || OF_CLUSTER.contains(&goal);
            planned.iter().any(|(node, step)| step == goal && concerns(node))
        })
    });
    assert_eq!(Vec::from_iter(unplanned.map(names)), [""; 0], "planned were {planned:?}");
    output
}

/// Returns the result of a command, and how few replicas of the StatefulSet ran meanwhile.
pub(crate) fn fewest_replicas<T>(command: impl FnOnce() -> T) -> (T, Option<usize>) {
    thread::scope(|scope| {
        let (running, ended) = mpsc::channel::<()>();
        let counter = scope.spawn(move || {
            let runs =
                || ended.recv_timeout(Duration::from_millis(400)) == Err(RecvTimeoutError::Timeout);
            std::iter::from_fn(|| runs().then(replicas)).min()
        });
        let output = command();
        drop(running);
        (output, counter.join().unwrap())
    })
}

fn replicas() -> usize {
    replica_processes().len()
}

/// Returns the processes of the StatefulSet. The API would not show a machine that reboots.
pub(crate) fn replica_processes() -> Vec<u32> {
    let is_replica = |it: &fs::DirEntry| {
        fs::read(it.path().join("cmdline")).is_ok_and(|it| it == b"/pause\0tenant-db\0")
    };
    let processes = fs::read_dir("/proc").unwrap().flatten().filter(is_replica);
    processes.filter_map(|it| it.file_name().to_str()?.parse().ok()).collect()
}

fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap()
}

fn fields(cluster: &Cluster) -> BTreeMap<String, Option<Value>> {
    let mut list: Value = serde_json::from_str(&cluster.typed(OBJECTS)).unwrap();
    drop_nulls(&mut list);
    let objects = list.get("items").and_then(Value::as_array).unwrap().iter();
    let fields = objects.flat_map(|object| {
        let name = [text(object, "/kind"), text(object, "/metadata/name")].join(" ");
        FIELDS.map(|field| (format!("{field} of {name}"), object.pointer(field).cloned()))
    });
    fields.collect()
}

/// Before 1.34 an API server prints `creationTimestamp: null` in the template of a workload.
fn drop_nulls(value: &mut Value) {
    if let Some(object) = value.as_object_mut() {
        object.retain(|_, value| !value.is_null());
        object.values_mut().for_each(drop_nulls);
    } else if let Some(list) = value.as_array_mut() {
        list.iter_mut().for_each(drop_nulls);
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Process {
    node: String,
    program: &'static str,
    restarted_by: &'static str,
    /// Its number, and the tick of its start.
    id: String,
}

fn processes(cluster: &Cluster) -> BTreeSet<Process> {
    let list = cluster.lab.lab(&["list"]);
    let running = list.lines().filter(|line| !line.ends_with("down"));
    let script = RESTARTED_BY.map(|(program, _)| {
        format!("echo $(pgrep -f '^([^ ]*/)?{program}( |-db|-any|$)' | xargs -I % cut -d ' ' -f 1,22 --output-delimiter=: /proc/%/stat)\n")
    });
    let mut found = BTreeSet::new();
    for node in running.filter_map(|line| line.split_whitespace().next()) {
        let lines = cluster.in_node(node, &script.concat());
        for (ids, (program, restarted_by)) in lines.lines().zip(RESTARTED_BY) {
            let process = |id: &str| Process {
                node: node.to_owned(),
                program,
                restarted_by,
                id: id.to_owned(),
            };
            found.extend(ids.split_whitespace().map(process));
        }
    }
    for (program, _) in RESTARTED_BY {
        assert!(found.iter().any(|it| it.program == program), "no {program} is running");
    }
    found
}

/// Returns the node and the kind of each step in the plans of a command.
fn planned(output: &Output) -> BTreeSet<(String, String)> {
    let events = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let plans =
        events.filter_map(|line| line.unwrap().pointer("/event/pending")?.as_array().cloned());
    let steps = plans.flatten().map(|step| {
        let goal = text(&step, "/step/goal");
        // A drain runs on a control plane, and has the name of its node.
        let (goal, node) =
            goal.split_once([':', '/']).unwrap_or_else(|| (goal, text(&step, "/step/node")));
        (node.to_owned(), goal.to_owned())
    });
    steps.collect()
}
