//! Every view has the same verdict and the same next step, for each role.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use quorate::run::RunEvent;
use quorate_tests::lab::{Lab, Run, edit, text};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cluster::{CONTROL_PLANES, Cluster, WORKERS, until};
use crate::parts::selected;

type Part = (&'static str, fn(&Cluster, &[Reader; 3]));

const PARTS: [Part; 4] = [
    ("shutdown", shutdown_is_no_accident),
    ("apply", apply_of_a_colleague_is_no_failure),
    ("worker", dead_worker_comes_with_its_victims),
    ("dns", cluster_without_dns_is_down),
];
const LIMIT: Duration = Duration::from_mins(4);
/// What no view may say in the first minutes of an absence.
const DANGEROUS: [&str; 3] = ["quorate node remove", "quorate restore", "initialise"];

#[test]
#[ignore = "needs the lab"]
fn all_views_agree() {
    let play = selected(PARTS);
    let cluster = Cluster::continued(Cluster::ready);
    let readers = ["admin", "operator", "viewer"].map(|role| Reader::new(&cluster, role));
    play(&cluster, &readers);
    all_read(&readers, "healthy", "none");
    readers[2].exits(0, "status --strict");
}

/// A person with a state directory, a context and a dashboard. The admin has the site.
struct Reader {
    role: &'static str,
    lab: Lab,
    file: PathBuf,
    flags: Vec<String>,
    home: TempDir,
    dashboard: Option<(Child, String)>,
}

impl Reader {
    fn new(cluster: &Cluster, role: &'static str) -> Self {
        let mut reader = Self::without_views(cluster, role, role);
        reader.exits(0, "context add lab");
        let mut command = reader.command("dashboard --listen 127.0.0.1:0 --output json");
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let line = BufReader::new(child.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
        let announced: Value = serde_json::from_str(&line).unwrap();
        let url = announced["url"].as_str().unwrap().trim_end_matches('/').to_owned();
        reader.dashboard = Some((child, url));
        let (_, secret) = announced["link"].as_str().unwrap().split_once('#').unwrap();
        fs::write(reader.home.path().join("link"), secret).unwrap();
        assert!(reader.curl("/login").args(["--data", "@link"]).status().unwrap().success());
        reader
    }

    fn without_views(cluster: &Cluster, name: &str, role: &'static str) -> Self {
        let (mut lab, mut flags) = (cluster.lab.clone(), Vec::new());
        let home = tempfile::tempdir().unwrap();
        if role != "admin" {
            let credentials = home.path().join("credentials.json").display().to_string();
            cluster.must(&["operator", "issue", name, "--role", role, "--out", &credentials]);
            flags = vec!["--credentials".to_owned(), credentials];
            lab.site = home.path().join("state");
        }
        Self { role, lab, file: cluster.spec(), flags, home, dashboard: None }
    }

    fn words<'a>(&'a self, line: &'a str) -> Vec<&'a str> {
        line.split(' ').chain(self.flags.iter().map(String::as_str)).collect()
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.lab.quorate(&self.file, &self.words(line));
        command.env("XDG_CONFIG_HOME", self.home.path());
        command
    }

    fn exits(&self, code: i32, line: &str) -> String {
        let output = self.command(line).output().unwrap();
        println!("{}$ quorate {line}\n{}", self.role, text(&output));
        assert_eq!(output.status.code(), Some(code));
        text(&output)
    }

    fn report(&self, line: &str) -> Value {
        parsed(&self.command(&format!("{line} --output json")).output().unwrap())
    }

    fn curl(&self, path: &str) -> Command {
        let url = format!("{}{path}", self.dashboard.as_ref().unwrap().1);
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--fail-with-body", "--noproxy", "*", &url])
            .current_dir(self.home.path());
        curl.args(["--cookie", "cookies", "--cookie-jar", "cookies"]);
        curl
    }

    fn page(&self, path: &str) -> Output {
        self.curl(path).output().unwrap()
    }

    /// Returns what each view of the role prints as JSON.
    fn views(&self) -> Vec<(&'static str, Value)> {
        let mut contexts = Command::new(self.lab.program("quorate"));
        contexts.args(["context", "status", "--output", "json"]);
        let contexts = parsed(&contexts.env("XDG_CONFIG_HOME", self.home.path()).output().unwrap());
        let mut views = vec![
            ("/api/status", parsed(&self.page("/api/status"))),
            ("status", self.report("status")),
            ("context status", contexts["contexts"][0]["cluster"].clone()),
        ];
        if self.role != "viewer" {
            views.push(("doctor", self.report("doctor")));
            views.push(("repair", self.report("repair --dry-run")));
        }
        views
    }

    /// Waits until all views have this verdict and one next step, and returns the status.
    fn reads(&self, state: &str, action: &str) -> Value {
        let is_reached = |report: &Value| {
            let has_all_victims = report["victims"]["coverage"] != "partial";
            has_all_victims && verdict(report) == (state.to_owned(), action.to_owned())
        };
        let reached = until(LIMIT, || is_reached(&self.report("status")).then_some(()));
        assert!(reached.is_some(), "{}", self.exits(0, "status"));
        let mut views = Vec::new();
        // The dashboard shows its last survey, and gets doctor's cause some seconds later.
        let agreed = until(LIMIT, || {
            views = self.views();
            let steps = BTreeSet::from_iter(views.iter().map(|(_, report)| next_step(report)));
            (steps.len() == 1 && views.iter().all(|(_, report)| is_reached(report))).then_some(())
        });
        for (view, report) in &views {
            println!("{} reads in {view}: {:?}: {}", self.role, verdict(report), next_step(report));
        }
        assert!(agreed.is_some(), "the views of the {} differ", self.role);
        let page = text(&self.page("/"));
        for shown in views.iter().map(|(_, report)| report.to_string()).chain([page]) {
            assert!(DANGEROUS.iter().all(|words| !shown.contains(words)), "{shown}");
        }
        views.swap_remove(1).1
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        if let Some((child, _)) = &mut self.dashboard {
            child.kill().and_then(|()| child.wait()).ok();
        }
    }
}

fn parsed(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", text(output)))
}

fn verdict(report: &Value) -> (String, String) {
    let word = |pointer| report.pointer(pointer).and_then(Value::as_str).unwrap_or("").to_owned();
    (word("/health/state"), word("/health/next/action"))
}

/// Returns the next step without the flags that select the cluster.
fn next_step(report: &Value) -> String {
    let text = report["health"]["next"]["text"].as_str().unwrap_or_default();
    let parts = text.split('`').map(|part| {
        let flags = [" -f ", " --context "].iter().filter_map(|flag| part.find(flag)).min();
        flags.map_or(part, |at| part.split_at(at).0)
    });
    Vec::from_iter(parts).join("`")
}

fn all_read(readers: &[Reader; 3], state: &str, action: &str) -> [Value; 3] {
    readers.each_ref().map(|reader| reader.reads(state, action))
}

fn shutdown_is_no_accident(cluster: &Cluster, [admin, colleagues @ ..]: &[Reader; 3]) {
    let report = admin.exits(0, "cluster shutdown --yes");
    assert!(report.contains("quorate cluster resume"), "{report}");
    admin.reads("shut-down", "resume");
    admin.exits(1, "status --strict");
    for colleague in colleagues {
        let status = colleague.reads("unknown", "check-machines");
        assert!(next_step(&status).contains("quorate cluster resume"), "{status}");
    }

    for node in ["lb-1", "cp-1"] {
        cluster.lab.lab(&["boot", node]);
    }
    for reader in colleagues.iter().chain([admin]) {
        reader.reads("shut-down", "resume");
    }
    for node in CONTROL_PLANES.iter().skip(1).chain(&WORKERS) {
        cluster.lab.lab(&["boot", node]);
    }
    admin.exits(0, "cluster resume");
}

fn apply_of_a_colleague_is_no_failure(cluster: &Cluster, readers: &[Reader; 3]) {
    let mut pipeline = Reader::without_views(cluster, "ci-apply", "operator");
    pipeline.file = cluster.spec().with_file_name("pipeline.yaml");
    fs::copy(cluster.spec(), &pipeline.file).unwrap();
    // The gate keeps the apply waiting until the readers have looked.
    let gate = "{name: seen, resource: namespaces, object: seen, field: status.phase, is: Active}";
    let settings = format!(
        "  updates: {{gates: [{gate}]}}\n  kubeadm:\n    extraArgs: {{apiServer: {{event-ttl: 2h}}}}\n"
    );
    edit(&pipeline.file, &[("  kubeadm:\n", &settings)]);
    assert!(pipeline.exits(0, "plan").contains("event-ttl"));

    let mut apply = Run::start(&pipeline.lab, &pipeline.file, &pipeline.words("apply"));
    assert!(apply.until(|event| matches!(event, RunEvent::Dispatched { .. })), "{:?}", apply.end());
    for status in all_read(readers, "changing", "wait") {
        assert!(next_step(&status).contains("ci-apply"), "{status}");
    }
    assert!(text(&readers[2].page("/")).contains("id=\"active\""));
    cluster.typed("create namespace seen");
    let mut states = vec!["changing".to_owned()];
    until(2 * LIMIT, || {
        states.push(verdict(&readers[2].report("status")).0);
        states.ends_with(&["healthy".to_owned()]).then_some(())
    });
    states.dedup();
    assert_eq!(states, ["changing", "healthy"]);
    assert_eq!(apply.end().code, Some(0));
    fs::rename(&pipeline.file, cluster.spec()).unwrap();
}

/// Starts a database whose volume is on worker-2, and a Deployment with a pod on each worker.
fn start_applications(cluster: &Cluster) {
    let host = "kubernetes.io/hostname";
    let on_worker = json!({"key": host, "operator": "In", "values": ["worker-2"]});
    let storage = json!({"storage": "1Gi"});
    let workload = |kind: &str, name: &str, replicas: usize, mut pod: Value| {
        let labels = json!({"app": name});
        pod["containers"] = json!([{"name": name, "image": "registry.k8s.io/pause:3.10"}]);
        let template = json!({"metadata": {"labels": labels}, "spec": pod});
        let spec = json!({"replicas": replicas, "selector": {"matchLabels": labels}, "template": template});
        json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
    };
    let apart = json!([{"topologyKey": host, "labelSelector": {"matchLabels": {"app": "web"}}}]);
    let apart =
        json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": apart}});
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "db"}}]);
    let items = json!([
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "db"}, "spec": {
            "capacity": storage, "accessModes": ["ReadWriteOnce"], "local": {"path": "/srv"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_worker]}]}},
        }},
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "db"}, "spec": {
            "accessModes": ["ReadWriteOnce"], "resources": {"requests": storage},
        }},
        workload("StatefulSet", "db", 1, json!({"volumes": volumes})),
        workload("Deployment", "web", 2, json!({"affinity": apart})),
    ]);
    let file = cluster.lab.site.join("../applications.json");
    fs::write(&file, json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())
        .unwrap();
    cluster.kubectl(&["create", "--filename", file.to_str().unwrap()]);
    await_applications(cluster);
}

fn await_applications(cluster: &Cluster) {
    for workload in ["statefulset/db", "deployment/web"] {
        cluster.typed(&format!("rollout status {workload} --timeout=3m"));
    }
}

fn victim(report: &Value, workload: &str) -> Value {
    let mut all = report["victims"]["applications"].as_array().unwrap().iter();
    all.find(|victim| victim["workload"] == workload).cloned().unwrap_or_default()
}

fn dead_worker_comes_with_its_victims(cluster: &Cluster, readers: &[Reader; 3]) {
    let [admin, operator, viewer] = readers;
    let has_local_volume = |report: &Value| {
        assert_eq!(
            victim(report, "StatefulSet default/db")["recovery"],
            "local-volume",
            "{report}"
        );
    };
    start_applications(cluster);
    let advice = operator.exits(0, "doctor");
    assert!(advice.contains("StatefulSet default/db") && !advice.contains("default/web"));

    cluster.lab.lab(&["kill", "worker-2"]);
    cluster.typed("wait node/worker-2 --for=condition=Ready=Unknown --timeout=2m");
    for status in all_read(readers, "degraded", "check-machines") {
        has_local_volume(&status);
        let replicas = &victim(&status, "Deployment default/web")["replicas"];
        assert_eq!(*replicas, json!({"ready": 1, "desired": 2}), "{status}");
        assert!(next_step(&status).contains("worker-2"), "{status}");
    }
    viewer.exits(1, "status --strict");
    assert!(text(&viewer.page("/")).contains("default/db"));
    assert!(operator.exits(0, "repair --powered-off worker-2 --yes").contains("default/db"));
    cluster.typed("wait pod/db-0 --for=jsonpath={.status.phase}=Pending --timeout=1m");
    has_local_volume(&operator.report("doctor"));
    operator.exits(1, "doctor");

    cluster.lab.lab(&["boot", "worker-2"]);
    let [.., status] = all_read(readers, "degraded", "repair");
    assert!(next_step(&status).starts_with("ask an operator"), "{status}");
    viewer.exits(1, "status --strict");
    admin.exits(0, "repair --yes");
    await_applications(cluster);
    cluster.typed("delete statefulset/db deployment/web pvc/db pv/db");
}

fn cluster_without_dns_is_down(cluster: &Cluster, readers: &[Reader; 3]) {
    cluster.typed("--namespace=kube-system scale deployment coredns --replicas=0");
    cluster.typed("--namespace=kube-system wait pods --selector=k8s-app=kube-dns --for=delete");
    all_read(readers, "down", "repair");
    readers[2].exits(1, "status --strict");
    readers[1].exits(0, "repair --yes");
}
