//! The cluster of `make demo`, with the actions of the tests.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use quorate_tests::lab::{Lab, Watch, Watcher, edit, text};
use serde_json::Value;

pub(crate) const CONTROL_PLANES: [&str; 3] = ["cp-1", "cp-2", "cp-3"];
pub(crate) const WORKERS: [&str; 2] = ["worker-1", "worker-2"];
pub(crate) const FLANNEL: &str = "ghcr.io/flannel-io/flannel:v0.28.4";

/// Returns the lab of this checkout, and fails if the machine cannot run it.
pub(crate) fn lab() -> Lab {
    let lab = Lab::of_environment();
    assert_eq!(lab.obstacle(), None);
    lab
}

/// Returns the line of cluster.yaml for an external etcd, whose archive the lab builds.
pub(crate) fn external_etcd(lab: &Lab) -> String {
    lab.lab(&["prepare"]);
    format!("etcd: {}", lab.lab(&["etcd"]).trim())
}

/// Six nodes of cluster.yaml.
pub(crate) struct Cluster {
    pub(crate) lab: Lab,
}

impl Cluster {
    /// Brings up a cluster of these nodes, with an edited sample of cluster.yaml. The spare nodes
    /// are only enrolled.
    pub(crate) fn of(nodes: &[&str], spare: &[&str], edits: &[(&str, &str)]) -> Self {
        let cluster = Self::bare(nodes, spare);
        cluster.edit(edits);
        cluster.must(&["apply"]);
        cluster.is_as_specified();
        cluster.lab.write_kubeconfig(&cluster.spec());
        cluster
    }

    /// Starts and enrols new nodes, and writes their cluster.yaml without the spare ones.
    pub(crate) fn bare(nodes: &[&str], spare: &[&str]) -> Self {
        let cluster = Self { lab: lab() };
        cluster.lab.start_bare(&[nodes, spare].concat());
        fs::copy(cluster.lab.specify(nodes), cluster.spec()).unwrap();
        cluster
    }

    pub(crate) fn spec(&self) -> PathBuf {
        self.lab.site.join("cluster.yaml")
    }

    /// Runs a command of `quorate`, and prints its output.
    pub(crate) fn quorate(&self, args: &[&str]) -> Output {
        let began = Instant::now();
        let output = self.lab.quorate(&self.spec(), args).output().unwrap();
        let (code, took) = (output.status.code(), began.elapsed().as_secs_f64());
        println!("$ quorate {}\n{}exit {code:?} after {took:.1} s", args.join(" "), text(&output));
        output
    }

    /// Runs a command of `quorate`, which has to succeed.
    pub(crate) fn must(&self, args: &[&str]) -> String {
        let output = self.quorate(args);
        assert!(output.status.success(), "quorate {}: {}", args.join(" "), text(&output));
        text(&output)
    }

    /// Runs `verify` without printing its output.
    pub(crate) fn verifies(&self) -> bool {
        self.lab.quorate(&self.spec(), &["verify"]).output().unwrap().status.success()
    }

    /// Checks that `verify` succeeds, and that another `apply` changes nothing.
    pub(crate) fn is_as_specified(&self) {
        self.must(&["verify"]);
        let output = self.quorate(&["apply", "--output", "json"]);
        assert!(output.status.success(), "{}", text(&output));
        assert_eq!(changes(&text(&output)), [""; 0], "a second apply changed something");
    }

    /// Kills the second control plane, and checks the longest gap between what is watched.
    pub(crate) fn survives_loss(&self, watched: &str, longest: Duration) {
        let gap = self.lose("cp-2", watched);
        println!("| longest gap between {watched} | {:.3} s |", gap.as_secs_f64());
        assert!(gap < longest, "a gap of {gap:?} between {watched}");
        self.is_as_specified();
    }

    /// Kills a node, lets it recover, and returns the longest gap between what is watched.
    pub(crate) fn lose(&self, node: &str, watched: &str) -> Duration {
        let lines = Watcher::start(&self.lab, watched);
        lines.expect(10, "before the loss of a node");
        let lost = Instant::now();
        self.lab.lab(&["kill", node]);
        lines.expect(40, "after the loss of a node");
        let gap = lines.longest_gap(lost, Instant::now());
        drop(lines);
        self.lab.lab(&["boot", node]);
        self.must(&["apply"]);
        gap
    }

    /// Replaces nodes by new machines, and enrols these.
    pub(crate) fn replace_machines(&self, nodes: &[&str]) {
        for node in nodes {
            self.lab.lab(&["wipe", node]);
            self.lab.add(node);
        }
    }

    /// Returns the ID of the newest backup of etcd from before a change, such as `upgrade`.
    pub(crate) fn backup_before(&self, change: &str) -> String {
        let list = self.must(&["backup", "list", "--output", "json"]);
        let list: Value = serde_json::from_str(&list).unwrap();
        let mut backups = list.get("backups").and_then(Value::as_array).unwrap().iter();
        let found = backups.find(|it| it["before"] == change && !it["etcd"].is_null()).unwrap();
        found.get("id").and_then(Value::as_str).unwrap().to_owned()
    }

    /// Returns the load balancer that has the virtual IP address.
    pub(crate) fn address_holder(&self) -> String {
        let status = self.must(&["status", "--output", "json"]);
        let status: Value = serde_json::from_str(&status).unwrap();
        let nodes = status.pointer("/virtual_ip/nodes").and_then(Value::as_array).unwrap();
        assert_eq!(nodes.len(), 1, "the address is on {nodes:?}");
        nodes.first().and_then(Value::as_str).unwrap().to_owned()
    }

    /// Lets the pods in the namespace `default` use the host, which Pod Security forbids.
    pub(crate) fn exempt_default(&self) {
        self.typed(
            "label namespace default --overwrite pod-security.kubernetes.io/enforce=privileged",
        );
    }

    /// Replaces text in cluster.yaml.
    pub(crate) fn edit(&self, edits: &[(&str, &str)]) {
        edit(&self.spec(), edits);
    }

    /// Names flannel's image by its tag and its digest in the registry of `lab outside`.
    pub(crate) fn pin_flannel(&self) {
        let digest = fs::read_to_string(self.lab.site.join("../outside/flannel.digest")).unwrap();
        self.edit(&[("{flannel: {}}", &format!("{{flannel: {{image: '{FLANNEL}@{digest}'}}}}"))]);
    }

    /// Runs a command such as `apply`, and checks the longest gap between writes, and that no two
    /// control planes are down at the same time.
    pub(crate) fn roll(&self, watch: &Watch, command: &str, longest: Duration) -> Output {
        watch.writes.expect(5, "before the change");
        let began = Instant::now();
        let output = self.quorate(&command.split(' ').collect::<Vec<_>>());
        watch.writes.expect(5, "after the change");
        let now = Instant::now();
        let gap = watch.writes.longest_gap(began, now);
        let down = watch.planes.seen_between(began, now);
        let together = down.iter().filter(|names| has_two_of_a_kind(names)).count();
        let looks = down.len();
        println!("longest gap between writes {:.3} s; {looks} looks", gap.as_secs_f64());
        assert!(gap < longest, "no write for {gap:?}\n{}", self.connections());
        assert_eq!(together, 0, "control planes that were down together: {down:?}");
        output
    }

    /// Returns HAProxy's log lines of slow connections, with their server, durations in ms and end.
    pub(crate) fn connections(&self) -> String {
        let log = "journalctl --unit=haproxy --output=short-iso-precise --lines=3000";
        let log = self.in_node("lb-1", log);
        // The durations are waited/connected/total; other fields, such as `backend/server`, also
        // contain slashes.
        let total = |word: &str| match word.split('/').collect::<Vec<_>>()[..] {
            [_, _, total] => total.parse::<u64>().ok(),
            _ => None,
        };
        let is_slow = |line: &&str| line.split(' ').find_map(total).is_none_or(|ms| ms >= 1_000);
        log.lines().filter(is_slow).collect::<Vec<_>>().join("\n")
    }

    /// Runs a script in a node, and returns its output.
    pub(crate) fn in_node(&self, node: &str, script: &str) -> String {
        let output = self.lab.in_node(node, &["bash", "-c", script]);
        assert!(output.status.success(), "{script} on {node}: {}", text(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Returns the arguments of a running program.
    pub(crate) fn arguments(&self, node: &str, program: &str) -> String {
        self.in_node(node, &format!("tr '\\0' ' ' </proc/$(pidof {program})/cmdline"))
    }

    /// Runs each command of `verify --explain` on the first node to which it applies.
    pub(crate) fn run_explained(&self) {
        let text = self.must(&["verify", "--explain"]);
        let mut node = String::new();
        for line in text.lines() {
            if let Some(command) = line.strip_prefix("    ") {
                // The nodes are containers, without /proc/modules.
                if command != "lsmod" {
                    self.in_node(&node, command);
                }
            } else if line.starts_with(|first: char| !first.is_whitespace()) {
                node = first_node(line);
            }
        }
        assert!(!node.is_empty(), "{text}");
    }

    pub(crate) fn kubectl_command(&self) -> Command {
        static PATH: OnceLock<String> = OnceLock::new();
        let mut command =
            Command::new(PATH.get_or_init(|| self.lab.lab(&["bin", "kubectl"])).trim());
        command.arg("--kubeconfig").arg(self.lab.site.join("kubeconfig"));
        command
    }

    pub(crate) fn kubectl(&self, args: &[&str]) -> String {
        let output = self.kubectl_command().args(args).output().unwrap();
        assert!(output.status.success(), "kubectl {}: {}", args.join(" "), text(&output));
        String::from_utf8(output.stdout).unwrap()
    }
}

/// How long a mirror pod may differ from its manifest. If the API server of its node was down, the
/// kubelet replaces the pod at its next periodic sync, after 60 to 90 seconds.
pub(crate) const MIRROR_POD_DELAY: Duration = Duration::from_secs(120);

/// Repeats a look every second until it has a result; `None` if it has none within the limit.
pub(crate) fn until<T>(limit: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    loop {
        let found = look();
        if found.is_some() || began.elapsed() > limit {
            return found;
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Returns the first node of a heading such as `cp-[1-3], worker-1 (4 nodes)` or `all 6 nodes`.
fn first_node(heading: &str) -> String {
    let first = heading.split([',', ' ']).next().unwrap();
    match first.split_once('[') {
        Some((stem, numbers)) => stem.to_owned() + numbers.split('-').next().unwrap(),
        None if first == "all" => "lb-1".to_owned(),
        None => first.to_owned(),
    }
}

/// Returns the steps in a run's events, except those that only wait.
pub(crate) fn changes(events: &str) -> Vec<&str> {
    let orders = events.lines().filter(|line| line.contains("\"dispatched\""));
    orders.filter(|line| !line.contains("\"doing\":\"waiting")).collect()
}

/// Returns whether two components of one kind are listed, as in ` api:cp-1 api:cp-2`.
pub(crate) fn has_two_of_a_kind(names: &str) -> bool {
    ["api:", "etcd:"].iter().any(|kind| names.matches(kind).count() > 1)
}
