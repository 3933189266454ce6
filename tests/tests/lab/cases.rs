//! The scripts in tests/cases: states of machines that people have met.
//!
//! A script names its `round`, its `nodes`, and what quorate `says` about it. The cases of a round
//! share one command. Its function `prepare` runs before that, `check` or `remedy` afterwards.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_tests::lab::text;

use crate::cluster::Cluster;

#[test]
#[ignore = "needs the lab"]
fn new_machines_are_mended_or_refused() {
    let cluster = Cluster::bare(&["lb-1", "cp-1", "worker-1", "worker-2"], &[]);
    report(&[
        round(&cluster, "refused", || fails(&cluster, "plan")),
        round(&cluster, "without-key", || fails(&cluster, "plan")),
        round(&cluster, "prepared", || applies(&cluster)),
    ]);
}

#[test]
#[ignore = "ten minutes: make cases"]
fn matrix_of_a_running_cluster() {
    let nodes = ["lb-1", "cp-1", "cp-2", "cp-3", "worker-1", "worker-2"];
    let cluster = Cluster::bare(&nodes, &[]);
    let cut_off = round(&cluster, "cut-off", || fails(&cluster, "apply"));
    cluster.must(&["apply"]);
    let overridden = round(&cluster, "overridden", || fails(&cluster, "plan"));
    let arguments = "  kubeadm:\n    extraArgs:\n      apiServer: {profiling: 'false'}\n      \
                     etcd: {quota-backend-bytes: '4294967296'}\n";
    cluster.edit(&[
        ("  kubeadm:\n", arguments),
        ("failCgroupV1: false", "failCgroupV1: false\n      maxPods: 200"),
        ("mode: nftables", "mode: nftables\n      metricsBindAddress: '0.0.0.0:10249'"),
        ("11, roles: [control-plane]", "11, taints: [], roles: [control-plane]"),
        ("12, roles: [control-plane]", "12, taints: [], roles: [control-plane]"),
        ("13, roles: [control-plane]", "13, taints: [], roles: [control-plane]"),
    ]);
    let changed = round(&cluster, "changed", || applies(&cluster));
    let spec = fs::read_to_string(cluster.spec()).unwrap();
    let start = spec.find("    kubeProxyConfiguration:").unwrap();
    let of_kube_proxy = spec.get(start..spec.find("    # It refuses").unwrap()).unwrap();
    cluster.edit(&[(of_kube_proxy, "    kubeProxy: false\n")]);
    let without = round(&cluster, "without-kube-proxy", || applies(&cluster));
    report(&[cut_off, overridden, changed, without]);
}

/// A script of tests/cases.
pub(crate) struct Case {
    name: String,
    script: String,
}

impl Case {
    /// Returns the cases of which `select` is true, by name.
    pub(crate) fn all(select: impl Fn(&Self) -> bool) -> Vec<Self> {
        let files = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("cases")).unwrap();
        let mut files: Vec<PathBuf> = files.map(|entry| entry.unwrap().path()).collect();
        files.retain(|file| file.extension().is_some_and(|it| it == "sh"));
        files.sort();
        let read = |file: &PathBuf| Self {
            name: file.file_stem().unwrap().display().to_string(),
            script: fs::read_to_string(file).unwrap(),
        };
        files.iter().map(read).filter(select).collect()
    }

    /// Returns the case with a number such as `L-13`.
    pub(crate) fn numbered(number: &str) -> Self {
        Self::all(|case| case.name.starts_with(number)).pop().unwrap()
    }

    fn field(&self, name: &str) -> Option<&str> {
        self.script.lines().find_map(|line| line.strip_prefix(&format!("# {name}: ")))
    }

    /// Calls functions of the script on a node, and returns the output if one fails.
    pub(crate) fn call(&self, cluster: &Cluster, node: &str, calls: &str) -> Result<(), String> {
        let defaults = "prepare() { :; }; check() { :; }; remedy() { :; }";
        let script = format!("{defaults}\n{}\nset -eux\n{calls}", self.script);
        let output = cluster.lab.in_node(node, &["bash", "-c", &script]);
        output.status.success().then_some(()).ok_or_else(|| format!("{node}: {}", text(&output)))
    }

    fn call_on_nodes(&self, cluster: &Cluster, calls: &str) -> Result<(), String> {
        let mut nodes = self.field("nodes").unwrap().split(' ');
        nodes.try_for_each(|node| self.call(cluster, node, calls))
    }
}

/// The name of each case, and why it has failed.
type Results = Vec<(String, Result<(), String>)>;

/// Runs the cases of a round around a command, which returns its output if it ends as expected.
fn round(cluster: &Cluster, name: &str, command: impl FnOnce() -> Option<String>) -> Results {
    let cases = Case::all(|case| case.field("round") == Some(name));
    assert!(!cases.is_empty(), "no case has the round {name}");
    for case in &cases {
        case.call_on_nodes(cluster, "prepare").unwrap();
    }
    // Lines are wrapped at any space.
    let said = command().map(|text| Vec::from_iter(text.split_whitespace()).join(" "));
    let judge = |case: &Case| {
        case.call_on_nodes(cluster, "check; remedy")?;
        let said = said.as_ref().ok_or("the command has not ended as expected")?;
        let missing = case.field("says").filter(|words| !said.contains(words));
        missing.map_or(Ok(()), |words| Err(format!("quorate has not said {words:?}")))
    };
    cases.iter().map(|case| (case.name.clone(), judge(case))).collect()
}

fn fails(cluster: &Cluster, command: &str) -> Option<String> {
    let output = cluster.quorate(&[command]);
    (!output.status.success()).then(|| text(&output))
}

/// Returns the plan, if it is applied and nothing is left to do.
fn applies(cluster: &Cluster) -> Option<String> {
    let plan = text(&cluster.quorate(&["plan"]));
    let succeeds = |command: &&str| cluster.quorate(&[command]).status.success();
    ["apply", "verify"].iter().all(succeeds).then_some(plan)
}

fn report(rounds: &[Results]) {
    let mut results: Vec<_> = rounds.iter().flatten().collect();
    results.sort();
    println!("\n| case | result |\n|---|---|");
    for (name, result) in &results {
        println!("| {name} | {} |", if result.is_ok() { "passed" } else { "FAILED" });
    }
    let failure = |(name, result): &&(_, Result<(), String>)| {
        result.as_ref().err().map(|why| format!("{name}: {why}"))
    };
    let failures: Vec<String> = results.iter().filter_map(failure).collect();
    println!("\n{} passed, {} failed", results.len() - failures.len(), failures.len());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
