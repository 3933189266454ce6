//! The baseline of commands: one connection with mutual TLS to each node, and no call.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use arc_swap::ArcSwap;
use futures_util::{StreamExt as _, stream};
use quorate::site::Site;
use quorate_proto::NodeName;
use quorate_trust::Dialler;

use super::{Cost, Fleet};

/// The argument with which the benchmark starts itself, and has to call [`make_all`].
pub const COMMAND: &str = "handshakes";
const AGENTS: &str = "agents.json";
/// As many as `quorate` begins at a time.
const PARALLEL: usize = 512;

/// Measures the handshakes in a process of their own, apart from the agents' half.
pub async fn cost(fleet: &Fleet) -> Cost {
    let agents = fleet.machines.iter().map(|machine| (&machine.name, machine.listens_at));
    let agents = serde_json::to_vec(&Vec::from_iter(agents)).expect("JSON");
    fs::write(fleet.path(AGENTS), agents).expect("a file");
    fleet.run(&std::env::current_exe().expect("this program"), 0, COMMAND).await
}

/// Connects to the fleet of the current directory.
pub async fn make_all() {
    let site = Site::open(Path::new("state")).expect("the site");
    let operator = site.run_credentials(SystemTime::now()).expect("credentials");
    let credentials = Arc::new(ArcSwap::from_pointee(operator.credentials));
    let dialler = &Dialler::new(operator.identity.site, credentials).expect("a key");
    let agents: Vec<(NodeName, SocketAddr)> =
        serde_json::from_slice(&fs::read(AGENTS).expect("the file")).expect("JSON");
    let handshakes =
        stream::iter(agents).for_each_concurrent(PARALLEL, |(node, address)| async move {
            dialler.handshake(address, &node).await.expect("the agent answers");
        });
    handshakes.await;
}
