//! Faults other than a killed program: partitions, a full disk, wrong clocks, two coordinators,
//! machines that are permanently lost. Each hits a control plane that joins, and ends with a
//! complete cluster, which no further test can use.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::fault::await_etcd_member;
use super::journey::{summary, unverified};
use super::matrix::{SECOND, THIRD};
use super::moment::Moment;
use super::run::{Run, RunEnd};
use super::site::{Lab, Nodes, text};
use super::table::Row;
use super::watch::Watch;

/// Plays one fault.
pub type Strike = fn(&Lab, &mut dyn FnMut(&str)) -> Row;

/// All of them, with their names in the catalogue.
pub const STRIKES: &[(&str, Strike)] = &[
    ("cut-both", |lab, report| partition(lab, report, "both directions", &[])),
    ("cut-in", |lab, report| partition(lab, report, "towards the node", &["in"])),
    ("cut-out", |lab, report| partition(lab, report, "from the node", &["out"])),
    ("load-balancer", load_balancer_down),
    ("leader", leader_killed),
    ("disk-full", disk_full),
    ("clock", clock_stepped),
    ("two-runs", two_runs),
    ("stopped", stopped_and_continued),
    ("never-again-learner", |lab, report| never_again(lab, report, "init phase etcd local")),
    ("never-again-voter", |lab, report| {
        never_again(lab, report, "join phase kubelet-wait-bootstrap")
    }),
];

const REPLACED: Nodes<'_> = &["lb-1", "cp-1", "cp-2", "cp-4"];
const FOURTH: Nodes<'_> = &["lb-1", "cp-1", "cp-2", "cp-3", "cp-4"];
/// Longest time from the end of the fault until the cluster is complete.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(300);

/// A watched cluster with the fault that is played on it.
struct Scene<'a> {
    lab: &'a Lab,
    report: &'a mut dyn FnMut(&str),
    watch: Watch,
    row: Row,
    began: Instant,
}

impl<'a> Scene<'a> {
    /// Creates a cluster with these nodes, or adds them to the running one.
    fn new(
        lab: &'a Lab,
        report: &'a mut dyn FnMut(&str),
        nodes: Nodes<'_>,
        fault: &str,
        at: &str,
    ) -> Self {
        let spec = lab.specify(nodes);
        let mut row = Row::new(fault, at);
        complete(lab, &spec, &mut row, report);
        row.codes.clear();
        lab.write_kubeconfig(&spec);
        report(&format!("  {fault}, {at}"));
        Self { lab, report, watch: Watch::start(lab), row, began: Instant::now() }
    }

    fn start(&self, spec: &Path) -> Run {
        Run::start(self.lab, spec, &["apply"])
    }

    /// Reads events until the moment is reached.
    fn await_moment(&mut self, run: &mut Run, mut moment: Moment) {
        if !run.until(|event| moment.is_now(event)) {
            self.row.failed = Some("the moment was not reached".to_owned());
        }
    }

    fn note(&mut self, end: &RunEnd) {
        (self.report)(&format!("  {}", summary(end)));
        self.row.codes.push(end.code);
    }

    /// Runs `quorate apply` until it succeeds, and verifies the cluster.
    fn finish(mut self, spec: &Path) -> Row {
        complete(self.lab, spec, &mut self.row, self.report);
        let now = Instant::now();
        self.row.writes = Some(self.watch.writes.longest_gap(self.began, now));
        self.row.quorum = Some(self.watch.quorum.longest_gap(self.began, now));
        let verified = unverified(self.lab, spec);
        self.row.failed = self.row.failed.or(verified);
        self.row
    }
}

fn complete(lab: &Lab, spec: &Path, row: &mut Row, report: &mut dyn FnMut(&str)) {
    let began = Instant::now();
    while row.failed.is_none() {
        let end = Run::start(lab, spec, &["apply"]).end();
        report(&format!("  {}", summary(&end)));
        let code = end.code;
        row.codes.push(code);
        match code {
            Some(0) => return,
            Some(1 | 4 | 5) if began.elapsed() < COMPLETION_TIMEOUT => {}
            _ => row.failed = Some("not complete in time".to_owned()),
        }
    }
}

/// Runs a script in a node. It has to succeed, or the test would pass without its fault.
fn must(lab: &Lab, node: &str, script: &str) {
    lab.lab(&["exec", node, "--", "sh", "-c", script]);
}

fn partition(lab: &Lab, report: &mut dyn FnMut(&str), how: &str, direction: &[&str]) -> Row {
    let fault = format!("cut off for 60 s, {how}");
    let moment = Moment::first_start("cp-3");
    let mut scene = Scene::new(lab, report, SECOND, &fault, &moment.to_string());
    let spec = lab.specify(THIRD);
    let mut run = scene.start(&spec);
    scene.await_moment(&mut run, moment);
    lab.lab(&[&["cut", "cp-3"], direction].concat());
    std::thread::sleep(Duration::from_secs(60));
    lab.lab(&["mend", "cp-3"]);
    scene.note(&run.end());
    scene.finish(&spec)
}

fn load_balancer_down(lab: &Lab, report: &mut dyn FnMut(&str)) -> Row {
    let moment = Moment::phase("cp-3", "join phase kubelet-start");
    let fault = "load balancer down for 10 s";
    let mut scene = Scene::new(lab, report, SECOND, fault, &moment.to_string());
    let spec = lab.specify(THIRD);
    let mut run = scene.start(&spec);
    scene.await_moment(&mut run, moment);
    must(lab, "lb-1", "pkill -KILL -x haproxy && systemctl stop haproxy");
    std::thread::sleep(Duration::from_secs(10));
    must(lab, "lb-1", "systemctl start haproxy");
    scene.note(&run.end());
    scene.finish(&spec)
}

fn leader_killed(lab: &Lab, report: &mut dyn FnMut(&str)) -> Row {
    lab.add("cp-4");
    let moment = Moment::first_start("cp-4");
    let mut scene = Scene::new(lab, report, THIRD, "etcd's leader killed", &moment.to_string());
    let spec = lab.specify(FOURTH);
    let mut run = scene.start(&spec);
    scene.await_moment(&mut run, moment);
    let leader = ["cp-1", "cp-2", "cp-3"].into_iter().find(|node| lab.leads_etcd(node));
    match leader {
        Some(node) => must(lab, node, "pkill -KILL -x etcd"),
        None => scene.row.failed = Some("etcd has no leader".to_owned()),
    }
    scene.note(&run.end());
    scene.finish(&spec)
}

/// Fills only etcd's folder, because the nodes of the lab share the disk of their machine.
fn disk_full(lab: &Lab, report: &mut dyn FnMut(&str)) -> Row {
    let at = "cp-3: /var/lib/etcd, from before the join until a run has failed";
    let mut scene = Scene::new(lab, report, SECOND, "disk full", at);
    let spec = lab.specify(THIRD);
    must(lab, "cp-3", "mount --mkdir -t tmpfs -o size=32m,mode=700 tmpfs /var/lib/etcd");
    let end = scene.start(&spec).end();
    if end.code == Some(0) {
        scene.row.failed = Some("the disk was not full".to_owned());
    }
    scene.note(&end);
    must(lab, "cp-3", "mount -o remount,size=20g /var/lib/etcd");
    scene.finish(&spec)
}

/// Changes the clock of the agent only, because the node shares its machine's clock.
fn clock_stepped(lab: &Lab, report: &mut dyn FnMut(&str)) -> Row {
    let at = "cp-3, before its join until a run was blocked";
    let mut scene = Scene::new(lab, report, SECOND, "clock an hour ahead", at);
    let spec = lab.specify(THIRD);
    let stepped = lab.script("step-clock", &["cp-3", "+1h"]);
    assert!(stepped.status.success(), "step-clock: {}", text(&stepped));
    let end = scene.start(&spec).end();
    if end.code != Some(4) {
        scene.row.failed = Some("the wrong clock was not detected".to_owned());
    }
    scene.note(&end);
    assert!(lab.script("step-clock", &["cp-3", "back"]).status.success(), "step-clock back");
    scene.finish(&spec)
}

fn two_runs(lab: &Lab, report: &mut dyn FnMut(&str)) -> Row {
    let mut scene =
        Scene::new(lab, report, SECOND, "two runs on two hosts", "from the same moment");
    let spec = lab.specify(THIRD);
    let other = lab.second_host();
    let first = scene.start(&spec);
    let second = Run::start(&other, &spec, &["apply", "--take-over"]);
    let (first, second) = (first.end(), second.end());
    if first.code != Some(0) && second.code != Some(0) {
        (scene.report)("  neither run succeeded");
    }
    scene.note(&first);
    scene.note(&second);
    other.end_second_host();
    scene.finish(&spec)
}

fn stopped_and_continued(lab: &Lab, report: &mut dyn FnMut(&str)) -> Row {
    let moment = Moment::first_start("cp-3");
    let fault = "coordinator stopped for 90 s while another finishes";
    let mut scene = Scene::new(lab, report, SECOND, fault, &moment.to_string());
    let spec = lab.specify(THIRD);
    let other = lab.second_host();
    let mut first = scene.start(&spec);
    scene.await_moment(&mut first, moment);
    signal("-STOP", first.pid());
    let stopped = Instant::now();
    let second = Run::start(&other, &spec, &["apply"]).end();
    std::thread::sleep(Duration::from_secs(90).saturating_sub(stopped.elapsed()));
    signal("-CONT", first.pid());
    scene.note(&second);
    let end = first.end();
    if end.code != Some(5) {
        scene.row.failed =
            Some("the first run did not detect that another one took over".to_owned());
    }
    scene.note(&end);
    other.end_second_host();
    scene.finish(&spec)
}

fn signal(signal: &str, pid: u32) {
    let sent = Command::new("kill").args([signal, &pid.to_string()]).status();
    assert!(sent.is_ok_and(|status| status.success()), "sending {signal} to {pid}");
}

/// Kills a control plane permanently while it joins, and replaces it by another one.
fn never_again(lab: &Lab, report: &mut dyn FnMut(&str), phase: &'static str) -> Row {
    lab.add("cp-4");
    let fault = "node lost permanently, replaced by cp-4";
    let moment = Moment::phase("cp-3", phase);
    let mut scene = Scene::new(lab, report, SECOND, fault, &moment.to_string());
    let spec = lab.specify(THIRD);
    let mut run = scene.start(&spec);
    scene.await_moment(&mut run, moment);
    scene.row.failed = scene.row.failed.or_else(|| await_etcd_member(lab, "cp-3").err());
    lab.lab(&["kill", "cp-3"]);
    scene.note(&run.end());

    let spec = lab.specify(REPLACED);
    let blocked = scene.start(&spec).end();
    let hinted = blocked.messages.iter().any(|line| line.contains("quorate node remove"));
    if blocked.code != Some(4) || !hinted {
        scene.row.failed =
            Some("the message does not contain the command that removes the member".to_owned());
    }
    scene.note(&blocked);
    let removed = Run::start(lab, &spec, &["node", "remove", "cp-3"]).end();
    scene.note(&removed);
    scene.finish(&spec)
}
