//! etcd is restored after each kind of loss, stacked and external, while programs and machines are
//! killed. `make restore-matrix` runs all of these tests.

use std::thread;
use std::time::{Duration, Instant};

use quorate::run::RunEvent;
use quorate_proto::goal::Kind;
use quorate_proto::{Event, NodeName};
use quorate_tests::lab::{Fault, Run, Watcher};

use crate::cluster::{Cluster, external_etcd, lab};

/// Longest time until a restore is complete, with all interruptions.
const TIMEOUT: Duration = Duration::from_mins(5);
/// Runs are blocked while a machine boots.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const PAUSE: &str = "--image=registry.k8s.io/pause:3.10.1";

/// A cluster with three members of etcd.
struct Topology {
    cluster: Cluster,
    members: [&'static str; 3],
}

impl Topology {
    fn stacked() -> Option<Self> {
        let members = ["cp-1", "cp-2", "cp-3"];
        let nodes = [&["lb-1", "worker-1"], &members[..]].concat();
        Some(Self { cluster: Cluster::of(&nodes, &[], &[])?, members })
    }

    fn external() -> Option<Self> {
        let etcd = external_etcd(&lab()?);
        let members = ["etcd-1", "etcd-2", "etcd-3"];
        let nodes = [&["lb-1", "cp-1", "worker-1"], &members[..]].concat();
        let cluster = Cluster::of(&nodes, &[], &[("etcd: stacked", &*etcd)])?;
        Some(Self { cluster, members })
    }

    /// Changes after the backup are lost, also on the nodes.
    fn discards_later_changes(self) {
        let Self { cluster, .. } = &self;
        cluster.kubectl(&["create", "configmap", "kept"]);
        cluster.must(&["backup", "now"]);
        cluster.kubectl(&["create", "deployment", "ghost", PAUSE, "--replicas=2"]);
        cluster.kubectl(&["rollout", "status", "deployment/ghost", "--timeout=2m"]);
        self.restores(&["restore", "--replace"]);
        let pods = cluster.kubectl(&["get", "pods", "--output=name"]);
        assert!(!pods.contains("ghost"), "{pods}");
        let logs =
            "timeout 60 bash -c 'while ls /var/log/pods | grep default_ghost; do sleep 1; done'";
        cluster.in_node("worker-1", logs);
        self.is_complete();
    }

    /// Two members are lost, and the third one has no quorum.
    fn continues_from_survivor(self) {
        let Self { cluster, members } = &self;
        let [first, _, third] = members;
        cluster.kubectl(&["create", "configmap", "kept"]);
        for node in [first, third] {
            cluster.lab.lab(&["kill", node]);
        }
        let spec = std::fs::read_to_string(cluster.spec()).unwrap();
        let is_lost =
            |line: &&str| [first, third].iter().any(|it| line.contains(&format!("{it},")));
        let remaining: Vec<&str> = spec.lines().filter(|line| !is_lost(line)).collect();
        std::fs::write(cluster.spec(), remaining.join("\n")).unwrap();
        self.restores(&["restore", "--from-survivor"]);
        // Nodes of an external etcd are none of Kubernetes.
        for node in [first, third].iter().filter(|node| node.starts_with("cp-")) {
            let unknown = ["--for=condition=Ready=Unknown", "--timeout=3m"];
            cluster.kubectl(&[&["wait", &format!("node/{node}")], &unknown[..]].concat());
            cluster.must(&["node", "remove", node]);
        }
        self.is_complete();
    }

    /// The backup is all that is left of etcd.
    fn returns_on_new_machines(self) {
        let Self { cluster, members } = &self;
        cluster.kubectl(&["create", "configmap", "kept"]);
        cluster.must(&["backup", "now"]);
        cluster.replace_machines(members);
        self.restores(&["restore"]);
        self.is_complete();
    }

    /// A restore is interrupted when etcd has stopped, and the former data are used again.
    fn keeps_former_data(self) {
        let Self { cluster, .. } = &self;
        cluster.must(&["backup", "now"]);
        cluster.kubectl(&["create", "configmap", "kept"]);
        let mut run = Run::start(&cluster.lab, &cluster.spec(), &["restore", "--replace"]);
        let stops = |event: &RunEvent| begins(event).is_some_and(|(_, it)| it == Kind::EtcdStopped);
        assert!(run.until(stops), "etcd does not stop");
        run.kill();
        assert_eq!(cluster.quorate(&["apply"]).status.code(), Some(4), "etcd has no data");
        cluster.must(&["restore", "--abort"]);
        self.is_complete();
    }

    /// Restores etcd. Kills the agent and the coordinator, or the machine and the coordinator, when
    /// a node begins with certain goals.
    fn restores(&self, args: &[&str]) {
        let Self { cluster, .. } = self;
        let mut due = vec![
            (Kind::RestorePrepared, Fault::Agent),
            (Kind::RestorePrepared, Fault::Coordinator),
            (Kind::EtcdStopped, Fault::Node),
            (Kind::EtcdStopped, Fault::Coordinator),
            (Kind::EtcdRestored, Fault::Agent),
            (Kind::EtcdRestored, Fault::Coordinator),
            (Kind::EtcdMember, Fault::Node),
            (Kind::EtcdMember, Fault::Coordinator),
        ];
        let writes = Watcher::start(&cluster.lab, "writes");
        let began = Instant::now();
        loop {
            let mut run = Run::start(&cluster.lab, &cluster.spec(), args);
            while let Some(stamped) = run.event() {
                let Some((node, kind)) = begins(&stamped.event) else { continue };
                let Some(at) = due.iter().position(|(wanted, _)| *wanted == kind) else { continue };
                let (_, fault) = due.remove(at);
                println!("{fault} as {node} begins with {}", kind.as_str());
                fault.strike(&cluster.lab, node.as_str(), &mut run).unwrap();
            }
            let end = run.end();
            println!("{:.1} s: {end:?}", began.elapsed().as_secs_f64());
            if end.code == Some(0) {
                break;
            }
            assert!(began.elapsed() < TIMEOUT, "the restore is not complete");
            thread::sleep(RETRY_INTERVAL);
        }
        writes.expect(5, "after the restore");
        let gap = writes.longest_gap(began, Instant::now());
        println!("longest gap between writes {:.3} s", gap.as_secs_f64());
        // A node whose agent was killed may finish before the next run follows it.
        assert!(due.len() <= 1, "not reached: {due:?}");
    }

    /// Checks the data from before the loss, and that a new Service leads to its pods.
    fn is_complete(&self) {
        let Self { cluster, .. } = self;
        cluster.is_as_specified();
        cluster.kubectl(&["get", "configmap", "kept"]);
        let dns = |args: &[&str]| cluster.kubectl(&[&["--namespace=kube-system"], args].concat());
        dns(&["expose", "deployment", "coredns", "--name=new", "--port=9153"]);
        let address = dns(&["get", "service", "new", "--output=jsonpath={.spec.clusterIP}"]);
        let retry = "--retry 60 --retry-delay 1 --retry-all-errors --max-time 90";
        let fetch = format!("curl --silent --fail {retry} http://{address}:9153/metrics");
        assert!(cluster.in_node("worker-1", &fetch).contains("coredns_build_info"));
        cluster.lab.lab(&["down"]);
    }
}

/// Returns the node that begins to work on a goal, and the kind of the goal.
fn begins(event: &RunEvent) -> Option<(NodeName, Kind)> {
    let RunEvent::Progress { step, event: Event::Started { attached: false } } = event else {
        return None;
    };
    Some((step.node.clone(), step.goal.kind()?))
}

/// Plays a loss, unless the machine cannot run the lab.
fn play(topology: Option<Topology>, loss: fn(Topology)) {
    if let Some(topology) = topology {
        loss(topology);
    }
}

#[test]
fn stacked_backup_replaces_later_changes() {
    play(Topology::stacked(), Topology::discards_later_changes);
}

#[test]
fn stacked_survivor_is_enough() {
    play(Topology::stacked(), Topology::continues_from_survivor);
}

#[test]
fn stacked_backup_returns_on_new_machines() {
    play(Topology::stacked(), Topology::returns_on_new_machines);
}

#[test]
fn stacked_restore_is_aborted() {
    play(Topology::stacked(), Topology::keeps_former_data);
}

#[test]
fn external_restore_is_aborted() {
    play(Topology::external(), Topology::keeps_former_data);
}

#[test]
fn external_backup_replaces_later_changes() {
    play(Topology::external(), Topology::discards_later_changes);
}

#[test]
fn external_survivor_is_enough() {
    play(Topology::external(), Topology::continues_from_survivor);
}

#[test]
fn external_backup_returns_on_new_machines() {
    play(Topology::external(), Topology::returns_on_new_machines);
}
