//! A healthy cluster of real front ends, whose executors say what a test tells them to.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::StreamExt as _;
use quorate::run::driver::now_ms;
use quorate_agent::socket::{Call, Execute, Replies, Reply, Request};
use quorate_proto::backup_objects::{Part, Query};
use quorate_proto::diagnosis::{Evidence, Objects};
use quorate_proto::goal::Kind;
use quorate_proto::inquiry::Inquiry;
use quorate_proto::wire::{Command, OperationRequest, Statement};
use quorate_proto::{Event, Facts, Finding, Goal, Refusal, RepositoryFile, Sha256};
use serde_json::json;

use crate::programs::site::{LocalSite, Running};

const NODES: [(&str, &str); 4] = [
    ("cp-1", "control-plane"),
    ("cp-2", "control-plane"),
    ("cp-3", "control-plane"),
    ("worker-1", "worker"),
];
const SPEC: &str = "apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 192.0.2.10}
  loadBalancer: none
  network: {plugin: flannel}
  nodes:
";

/// What a node says, and what it was told.
pub(super) struct Node {
    pub(super) facts: Facts,
    pub(super) finding: fn(&Goal) -> Finding,
    pub(super) orders: Vec<OperationRequest>,
    /// Its answers to a diagnosis; `None` lets these calls fail.
    pub(super) examined: Option<(Evidence, Objects)>,
    /// Its answer to a query about a backup, and the queries that it has got.
    pub(super) parts: Vec<Part>,
    pub(super) queries: Vec<Query>,
    pub(super) files: Vec<(RepositoryFile, String)>,
}

struct Executor(Mutex<Node>);

pub(super) struct Cluster {
    _agents: Vec<Running>,
    pub(super) site: LocalSite,
    nodes: BTreeMap<&'static str, Arc<Executor>>,
}

impl Cluster {
    pub(super) fn healthy() -> Self {
        let cluster = Self::enrolled_as(NODES.map(|(_, role)| role));
        cluster.site.exits(0, "status --strict");
        cluster
    }

    /// Returns the same nodes, with these roles in cluster.yaml and at their enrolment.
    pub(super) fn enrolled_as(roles: [&str; 4]) -> Self {
        let site = LocalSite::empty();
        site.exits(0, "init");
        // `enrol` finds the line of a node by the text of its roles, so each has other spaces.
        let role = |at: usize| format!("{}{}", roles[at], " ".repeat(at));
        let line = |at: usize| {
            format!(
                "  - {{name: {}, address: {}, roles: [{}]}}\n",
                NODES[at].0,
                address(at),
                role(at)
            )
        };
        let spec = SPEC.to_owned() + &String::from_iter((0..NODES.len()).map(line));
        fs::write(site.path("state/cluster.yaml"), spec).unwrap();
        let (mut agents, mut nodes) = (Vec::new(), BTreeMap::new());
        for (at, (name, _)) in NODES.into_iter().enumerate() {
            site.enrol(name, &role(at));
            let node = Node {
                facts: facts(at),
                finding: |_| Finding::Satisfied,
                orders: Vec::new(),
                examined: None,
                parts: Vec::new(),
                queries: Vec::new(),
                files: Vec::new(),
            };
            let executor = Arc::new(Executor(Mutex::new(node)));
            agents.push(site.start(name, executor.clone()));
            nodes.insert(name, executor);
        }
        Self { _agents: agents, site, nodes }
    }

    pub(super) fn node(&self, name: &str) -> MutexGuard<'_, Node> {
        self.nodes[name].0.lock().unwrap()
    }

    pub(super) fn each_node(&self) -> impl Iterator<Item = MutexGuard<'_, Node>> {
        self.nodes.keys().map(|name| self.node(name))
    }

    /// Runs `quorate`, and returns all that it printed, whatever its exit code.
    pub(super) fn printed(&self, words: &str) -> String {
        quorate_tests::lab::text(&self.site.quorate(words))
    }
}

/// Returns the ID of the backup of so many days ago, with which the name of its file begins.
pub(super) fn backup_id(day: u64) -> String {
    format!("{:.8}", Sha256::of(format!("snapshots {day}").as_bytes()).as_str())
}

fn address(at: usize) -> String {
    format!("192.0.2.{}", 11 + at)
}

fn facts(at: usize) -> Facts {
    let (name, role) = NODES[at];
    let machine = quorate_proto::Machine {
        machine_id: name.to_owned(),
        boot_id: name.to_owned(),
        up_ms: 100_000_000,
        os: "Debian GNU/Linux 12".to_owned(),
        kernel: "6.1.0".to_owned(),
        architecture: "x86_64".to_owned(),
        cpus: 4,
        memory_mib: 8_192,
        disk_free_mib: 50_000,
        addresses: vec![address(at).parse().unwrap()],
        ..Default::default()
    };
    let is_plane = role == "control-plane";
    let mut facts = json!({
        "node": name, "agent_version": env!("CARGO_PKG_VERSION"), "machine": machine,
        "term": { "number": 0, "run": "" },
        "kubernetes": {
            "ca": { "pem": "", "spki": Sha256::of(b"ca") }, "ca_key": is_plane, "super_admin": at == 0,
            "kubelet_conf": true, "static_pods": [], "etcd_data": is_plane, "kubelet_version": "v1.35.4",
        },
    });
    if is_plane {
        let member = |at: usize| {
            let urls = [format!("https://{}:2380", address(at))];
            json!({ "id": at + 1, "name": NODES[at].0, "peer_urls": urls, "learner": false, "healthy": true })
        };
        let node = |at: usize| json!({ "name": NODES[at].0, "ready": true, "kubelet_version": "v1.35.4", "address": address(at) });
        let (members, nodes) = ([0, 1, 2].map(member), [0, 1, 2, 3].map(node));
        facts["etcd"] =
            json!({ "cluster_id": 1, "leader": 1, "revision": 1000, "members": members });
        facts["nodes"] = json!(nodes);
        let held = &mut facts["kubernetes"];
        held["static_pods"] =
            json!(["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"]);
        held["in_force"] = json!({ "name": "lab", "version": "v1.35.4", "encryption": "/etc/kubernetes/pki/encryption/1.yaml" });
        held["vitals"] = json!({ "serves_dns": true });
        held["servers"] =
            json!({ "api_server": "v1.35.4", "etcd": "v3.6.6", "quota_bytes": 2_u64 << 30 });
    }
    serde_json::from_value(facts).unwrap()
}

impl Execute for Executor {
    fn call(&self, request: Request) -> Replies {
        let reply = self.0.lock().unwrap().answer(request.call);
        futures_util::stream::iter([Ok(reply)]).boxed()
    }
}

impl Node {
    /// Gives it a repository with the backups of so many days ago.
    pub(super) fn hold_backups(&mut self, days: Range<u64>) {
        let named = |folder: &str, text: String| {
            (format!("{folder}/{}", Sha256::of(text.as_bytes())), text)
        };
        let mut files =
            vec![("config".to_owned(), "config".to_owned()), named("keys", "key".to_owned())];
        for folder in ["data", "index", "snapshots"] {
            files.extend(days.clone().map(|day| named(folder, format!("{folder} {day}"))));
        }
        self.files =
            files.into_iter().map(|(path, text)| (path.try_into().unwrap(), text)).collect();
        let backup = |day: u64| {
            let etcd = json!({ "version": "v3.6.6", "revision": 100 - day, "keys": 9 });
            let at_s = now_ms() / 1_000 - day * 86_400;
            json!({ "id": backup_id(day), "node": self.facts.node, "at_s": at_s, "etcd": etcd })
        };
        let record = json!({ "backups": Vec::from_iter(days.map(backup)) });
        self.facts.kubernetes.backup = serde_json::from_value(record).unwrap();
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "no test needs the other calls")]
    fn answer(&mut self, call: Call) -> Reply {
        match call {
            Call::Describe { .. } => {
                self.facts.machine.clock_ms = now_ms();
                Reply::Facts(Box::new(self.facts.clone()))
            }
            Call::Check { goals } => {
                let is_done = |goal: &Goal| self.orders.iter().any(|order| order.goal == *goal);
                let finding =
                    |it| if is_done(it) { Finding::Satisfied } else { (self.finding)(it) };
                Reply::Findings(goals.iter().map(finding).collect())
            }
            Call::Examine(_) => self
                .examined
                .clone()
                .map_or(Reply::Recorded, |(evidence, _)| Reply::Evidence(Box::new(evidence))),
            Call::Objects => self
                .examined
                .clone()
                .map_or(Reply::Recorded, |(_, objects)| Reply::Objects(objects)),
            Call::Command(signed) => {
                self.obey(Statement::from_json(&signed.statement).unwrap().command)
            }
            _ => Reply::Recorded,
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "no test needs the other commands")]
    fn obey(&mut self, command: Command) -> Reply {
        match command {
            Command::Claim(term) => {
                self.facts.term = term;
                Reply::Recorded
            }
            Command::Inquire(inquiry) if matches!(*inquiry, Inquiry::LocalVolumes(_)) => {
                Reply::Event(Event::Ended { finding: Finding::Satisfied, failure: None })
            }
            Command::ListRepository => {
                Reply::RepositoryFiles(self.files.iter().map(|(file, _)| file.clone()).collect())
            }
            Command::ReadRepository { file, offset } => {
                let Some((_, content)) = self.files.iter().find(|(it, _)| *it == file) else {
                    return Reply::Refused(Refusal::Invalid("a backup has deleted it".to_owned()));
                };
                let rest = if offset == 0 { content.as_str() } else { "" };
                Reply::RepositoryPart(BASE64_STANDARD.encode(rest))
            }
            Command::ReadBackup(query) => {
                self.queries.push(*query);
                Reply::BackupParts(self.parts.clone())
            }
            Command::WriteRepository(transfer) => {
                if let Some(part) = transfer.part {
                    let content = BASE64_STANDARD.decode(part.base64).unwrap();
                    self.files.push((part.file, String::from_utf8(content).unwrap()));
                }
                Reply::RepositoryFiles(self.files.iter().map(|(file, _)| file.clone()).collect())
            }
            Command::Ensure(order) => {
                if order.goal.kind() == Kind::BackupMade {
                    let previous = self.facts.kubernetes.backup.as_ref();
                    let previous = previous.map_or(0, |record| record.backups.len());
                    self.hold_backups(0..u64::try_from(previous).unwrap() + 1);
                }
                self.orders.push(*order);
                Reply::Event(Event::Ended { finding: Finding::Satisfied, failure: None })
            }
            _ => Reply::Recorded,
        }
    }
}
