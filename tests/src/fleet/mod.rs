//! Many agents in this process, for the real `quorate`: their front ends and executors over mutual
//! TLS on loopback, each on a machine in memory.

pub mod daemons;
pub mod handshakes;
mod machine;
mod meter;
pub mod tenants;

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::{StreamExt as _, stream};
use quorate::site::{Site, TokenTerms, serve_enrolment};
use quorate::spec::Role;
use quorate::store::Approval;
use quorate_agent::enrol::{Answer, claim};
use quorate_agent::host::fake::cluster::Cluster;
use quorate_proto::NodeName;
use quorate_trust::{NodeKey, listen};
use tempfile::TempDir;

pub use self::machine::Machine;
pub use self::meter::Cost;

pub const FIRST: &str = "v1.35.4";
pub const NEXT_PATCH: &str = "v1.35.5";
pub const NEXT_MINOR: &str = "v1.36.3";
const CONTROL_PLANES: u16 = 3;
/// The fake cluster answers at this endpoint.
const SPEC: &str = "apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: fleet}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 10.77.0.10}
  network: {plugin: flannel, podSubnet: 10.128.0.0/9}
  backup: none
  updates: {maxUnavailable: 10%}
  nodes:
";

/// A site with enrolled machines, which are bare at first.
pub struct Fleet {
    pub machines: Vec<Machine>,
    pub cluster: Cluster,
    program: PathBuf,
    folder: TempDir,
}

impl Fleet {
    /// Starts three control planes, and workers in two zones. `program` is `quorate`.
    pub async fn of(program: &Path, nodes: u16) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        Site::create(&folder.path().join("state"), SystemTime::now()).expect("a site");
        fs::write(folder.path().join("cluster.yaml"), SPEC).expect("a file");
        let cluster = Cluster::default();
        cluster.shared().page = Some(250);
        // No client uses a deprecated API.
        cluster.shared().objects.insert("/metrics".to_owned(), "".into());
        let program = program.canonicalize().expect("the program exists");
        let mut fleet = Self { machines: Vec::new(), cluster, program, folder };
        fleet.grow(nodes).await;
        fleet
    }

    /// Enrols further machines, and adds them to cluster.yaml.
    pub async fn grow(&mut self, more: u16) {
        let site = Arc::new(Site::open(&self.path("state")).expect("the site"));
        let listener = listen((Ipv4Addr::LOCALHOST, 0).into()).expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let (clock, never) = (Arc::new(SystemTime::now), std::future::pending());
        let service =
            serve_enrolment(Arc::clone(&site), listener, clock, BTreeSet::new(), never, |_| {});
        let first = u16::try_from(self.machines.len()).expect("not so many");
        let enrolments =
            stream::iter(first..first + more).map(|it| self.enrol(&site, &address, it));
        let enrolled: Vec<(Machine, String)> = tokio::select! {
            ended = service => panic!("the enrolment has ended: {ended:?}"),
            enrolled = enrolments.buffered(8).collect() => enrolled,
        };
        let (machines, lines): (Vec<_>, String) = enrolled.into_iter().unzip();
        self.machines.extend(machines);
        let file = self.path("cluster.yaml");
        fs::write(&file, fs::read_to_string(&file).expect("the file") + &lines).expect("the file");
    }

    /// Returns a running machine, and its line in cluster.yaml.
    async fn enrol(&self, site: &Site, coordinator: &str, number: u16) -> (Machine, String) {
        let [high, low] = number.to_be_bytes();
        let (name, role, address) = if number < CONTROL_PLANES {
            (format!("cp-{}", number + 1), Role::ControlPlane, IpAddr::from([10, 77, 0, 11 + low]))
        } else {
            let name = format!("worker-{}", number + 1 - CONTROL_PLANES);
            (name, Role::Worker, IpAddr::from([10, 78, high, low]))
        };
        let name = NodeName::try_from(name.as_str()).expect("a name");
        let terms = TokenTerms { role, approval: Approval::Auto, ttl: Duration::from_hours(1) };
        let token = site.issue_token(&name, &terms, SystemTime::now()).expect("a token");
        let (token, key) = (token.text.expose().parse().expect("a token"), NodeKey::generate());
        let answer = claim(coordinator, &token, &key.expect("a key"), &Default::default()).await;
        let Ok(Answer::Granted(identity)) = answer else { panic!("{name}: {answer:?}") };
        let listener = listen(SocketAddr::from(([127, 59, high, low], 0))).expect("a port");
        let (agent, zone) =
            (listener.local_addr().expect("an address"), ["a", "b"].get(usize::from(low % 2)));
        let line = format!(
            "  - {{name: {name}, address: {address}, roles: [{}], zone: {}, agentAddress: {}, agentPort: {}}}\n",
            role.as_str(),
            zone.expect("one of two"),
            agent.ip(),
            agent.port()
        );
        (Machine::start(*identity, address, listener, &self.cluster).await, line)
    }

    /// Returns a path in the folder with cluster.yaml.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Replaces a text in cluster.yaml.
    pub fn edit(&self, old: &str, new: &str) {
        crate::lab::edit(&self.path("cluster.yaml"), &[(old, new)]);
    }

    /// Runs `quorate` with the usual limit of open files, answers its question, and requires this
    /// exit code.
    pub async fn quorate(&self, code: i32, words: &str) -> Cost {
        let words = crate::consent::confirmed(words.split(' ')).join(" ");
        self.run(&self.program, code, &words).await
    }

    /// Does the same with another program, such as the one that only makes handshakes.
    pub async fn run(&self, program: &Path, code: i32, words: &str) -> Cost {
        meter::run(program, self.folder.path(), words, code).await
    }

    /// Runs `quorate`, and returns its exit code and its output. It gets Ctrl-C once the machines
    /// have made `interrupt_after` further writes.
    pub async fn attempt(
        &self,
        words: &str,
        interrupt_after: Option<usize>,
    ) -> (Option<i32>, String) {
        let writes = || self.machines.iter().map(|machine| machine.host.changes()).sum::<usize>();
        let limit = interrupt_after.map(|further| writes() + further);
        let is_due = || limit.is_some_and(|limit| writes() >= limit);
        let (code, cost) = meter::run_until(&self.program, self.folder.path(), words, is_due).await;
        (code, cost.output)
    }

    /// Returns the number of all writes on each worker so far.
    pub fn writes_of_workers(&self) -> Vec<usize> {
        let workers = self.machines.iter().skip(CONTROL_PLANES.into());
        workers.map(|machine| machine.host.changes()).collect()
    }
}
