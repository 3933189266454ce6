//! One machine in memory, with the front end and the executor of its agent.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt as _;
use quorate::run::driver::now_ms;
use quorate_agent::enrol::identity::{FOLDER, NodeIdentity};
use quorate_agent::enrol::trusted::Trusted;
use quorate_agent::executor::dispatch::Dispatcher;
use quorate_agent::executor::drift;
use quorate_agent::executor::operators::Operators;
use quorate_agent::executor::worker::Worker;
use quorate_agent::frontend::serve::BOUNDS;
use quorate_agent::frontend::server;
use quorate_agent::frontend::trust::{self, Trust};
use quorate_agent::goal;
use quorate_agent::host::Host;
use quorate_agent::host::fake::FakeHost;
use quorate_agent::host::fake::cluster::Cluster;
use quorate_agent::socket::Execute;
use quorate_proto::NodeName;
use quorate_proto::goal::KernelModules;
use quorate_trust::incoming;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tonic::service::Routes;

use super::{NEXT_MINOR, NEXT_PATCH};

const EXECUTOR: &str = "/var/lib/quorate-executor";
/// The agent writes this file when it has requested the power-off.
const POWER_OFF: &str = "/run/quorate/power-off";
/// A rotation of keys waits so long until pods have read their tokens.
const TOKEN_CACHE: Duration = Duration::from_secs(65);

/// A machine whose agent ends when this is dropped.
pub struct Machine {
    pub name: NodeName,
    pub host: Arc<FakeHost>,
    pub(super) listens_at: SocketAddr,
    is_silent: Arc<AtomicBool>,
    is_off: Arc<AtomicBool>,
    _agent: JoinSet<()>,
}

impl Machine {
    pub(super) async fn start(
        identity: NodeIdentity,
        address: IpAddr,
        listener: TcpListener,
        cluster: &Cluster,
    ) -> Self {
        let name = identity.node.clone();
        let listens_at = listener.local_addr().expect("an address");
        let fake = Arc::new(bare(&name, address, cluster));
        let host: Arc<dyn Host> = Arc::<FakeHost>::clone(&fake);
        let trusted =
            Trusted { node: name.clone(), bundle: identity.trust_bundle().expect("roots") };
        trusted.store(&*host, EXECUTOR).await.expect("a file");
        let worker = Worker::open(Arc::clone(&host), goal::of, EXECUTOR).await.expect("no ledger");
        let executor: Arc<dyn Execute> =
            Arc::new(Dispatcher::new(worker, Operators::new(Arc::clone(&host), EXECUTOR)));
        let trust =
            Arc::new(Trust::open(host, Arc::clone(&executor), FOLDER, identity).expect("TLS"));

        let (is_silent, mut unanswered) = (Arc::new(AtomicBool::new(false)), Vec::new());
        let silence = Arc::clone(&is_silent);
        let is_off = Arc::new(AtomicBool::new(false));
        let (off, machine) = (Arc::clone(&is_off), Arc::clone(&fake));
        let connections = incoming(listener, trust.config()).filter_map(move |connection| {
            let has_powered_off = machine.state().files.contains_key(POWER_OFF);
            std::future::ready(if off.load(Ordering::Relaxed) {
                None
            } else if silence.load(Ordering::Relaxed) || has_powered_off {
                unanswered.push(connection);
                None
            } else {
                unanswered.clear();
                Some(connection)
            })
        });
        let team = server::team_service(Arc::clone(&executor), name.clone(), trust.access());
        let routes = Routes::new(server::service(executor, name.clone(), trust.access()));
        let routes = routes.add_service(team);
        let server = BOUNDS.server().add_routes(routes.add_service(trust::service(trust)));
        let mut agent = JoinSet::new();
        agent.spawn(async { server.serve_with_incoming(connections).await.expect("it serves") });
        Self { name, host: fake, listens_at, is_silent, is_off, _agent: agent }
    }

    /// Lets the agent close each new connection, which costs no timeout, or answer again.
    pub fn set_off(&self, is_off: bool) {
        self.is_off.store(is_off, Ordering::Relaxed);
    }

    /// Returns whether its agent has powered the machine off.
    pub fn has_powered_off(&self) -> bool {
        self.host.state().files.contains_key(POWER_OFF)
    }

    /// Boots the machine if its agent has powered it off, and returns whether it had.
    pub fn switch_on(&self) -> bool {
        self.host.state().files.remove(POWER_OFF).is_some()
    }

    /// Runs the node's periodic check, and returns what has drifted.
    pub async fn drift(&self) -> Vec<String> {
        let record = drift::check(&*self.host, EXECUTOR).await.expect("a ledger");
        record.map(|record| record.drifted).unwrap_or_default()
    }

    /// Lets the agent accept connections and answer none, or answer again.
    pub fn set_silent(&self, is_silent: bool) {
        self.is_silent.store(is_silent, Ordering::Relaxed);
    }
}

fn bare(name: &NodeName, address: IpAddr, cluster: &Cluster) -> FakeHost {
    let host = FakeHost::bare();
    host.follow(now_ms);
    host.skip_pauses_of(TOKEN_CACHE);
    let mut state = host.state();
    state.cluster = cluster.clone();
    state.put("/etc/hosts", "127.0.0.1 localhost\n");
    state.put("/etc/resolv.conf", "nameserver 192.0.2.53\n");
    for module in KernelModules::OF_POLICIES.into_iter().chain(["vxlan"]) {
        state.put(&format!("/sys/module/{module}/initstate"), "live\n");
    }
    let next = [NEXT_PATCH, NEXT_MINOR].map(|it| format!("{}-1.1", it.trim_start_matches('v')));
    let offers = next
        .iter()
        .flat_map(|it| ["kubeadm", "kubectl", "kubelet"].map(|package| (package, it.as_str())));
    let tools = ["conntrack", "ethtool", "iptables", "socat"].map(|package| (package, "1"));
    for (package, version) in offers.chain(tools) {
        state.apt.offered.entry(package.to_owned()).or_default().push(version.to_owned());
    }
    // They come with the package of the agent.
    for unit in ["quorate-backup", "quorate-backup.timer"] {
        state.systemd.services.entry(unit.to_owned()).or_default();
    }
    let machine = &mut state.machine;
    (machine.machine_id, machine.addresses) = (name.to_string(), vec![address]);
    (machine.cpus, machine.memory_mib, machine.disk_free_mib) = (2, 4_096, 50_000);
    "x86_64".clone_into(&mut machine.architecture);
    drop(state);
    host
}
