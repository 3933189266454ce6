//! `quorate-agent probe`: the process in the network of a pod.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;
use quorate_proto::diagnosis::{PathResult, PathTests, PodPath, PortState};
use sd_notify::NotifyState;

use super::Task;
use super::resolver::Resolver;
use crate::clients::echo;
use crate::daemon::tell_systemd;
use crate::host::{Host, HostError, Result, within};

/// The pod has no other listener.
const PORT: u16 = 7446;
const LIFETIME: Duration = Duration::from_secs(75);
/// The kernel repeats a lost first packet after one second.
const ATTEMPT: Duration = Duration::from_millis(1_500);
const PAUSE: Duration = Duration::from_millis(200);
/// A new Service gets this multiple of the patience, because kube-proxy is slow with many Services.
const SYNC_FACTOR: u32 = 4;
/// Bytes that fit any packet, and bytes that fill a jumbo frame.
const SMALL: usize = 16;
const LARGE: usize = 10_000;

/// Carries out a task of the executor, and returns what to print. `resolver` is the text of the
/// pod's resolv.conf.
///
/// # Errors
/// If the task is invalid, or this process is not in the network of its pod.
pub async fn run(host: &dyn Host, task: &str, resolver: &str) -> Result<String> {
    let task = serde_json::from_str(task).map_err(|error| {
        HostError::Refused(format!("the task of the probe is invalid: {error}"))
    })?;
    let address = match &task {
        Task::Listen(address) => *address,
        Task::Test(tests) => tests.from.address,
    };
    // With gVisor or Kata, the pod's network is not that of a process on this kernel.
    if !echo::is_own(address).await {
        return Err(HostError::Refused(format!(
            "the network of the pod's process lacks {address}, as with a sandboxed runtime"
        )));
    }
    match task {
        Task::Listen(_) => listen(host, address).await.map(|()| String::new()),
        Task::Test(tests) => {
            let results = test(host, &tests, &Resolver::parse(resolver)).await;
            Ok(serde_json::to_string(&results).unwrap_or_default())
        }
    }
}

async fn listen(host: &dyn Host, address: IpAddr) -> Result<()> {
    let at = SocketAddr::new(address, PORT);
    let server = echo::Server::bind(at).await;
    let server =
        server.map_err(|source| HostError::Io { attempt: format!("listening at {at}"), source })?;
    tell_systemd(&NotifyState::Ready);
    // The network plugin removes the address when the pod is deleted.
    let deleted = async {
        while echo::is_own(address).await {
            host.pause(PAUSE).await;
        }
    };
    tokio::select! {
        () = server.serve() => {}
        _ = within(host, LIFETIME, deleted) => {}
    }
    Ok(())
}

async fn test(
    host: &dyn Host,
    tests: &PathTests,
    resolver: &Resolver,
) -> BTreeMap<PodPath, PathResult> {
    let patience = Duration::from_secs(tests.patience_s.into());
    let peers =
        tests.peers.values().map(|&peer| to_pod(host, SocketAddr::new(peer, PORT), patience));
    let (services, peers, inside, outside) = tokio::join!(
        to_services(host, tests, patience),
        join_all(peers),
        patiently(host, patience, || resolver.inside(host)),
        patiently(host, patience, || resolver.outside(host)),
    );
    let others = [(PodPath::InsideName, inside), (PodPath::OutsideName, outside)];
    tests.peers.keys().copied().zip(peers).chain(services).chain(others).collect()
}

/// The new Service leads to the API too, so it is tested only if the API's own Service works.
async fn to_services(
    host: &dyn Host,
    tests: &PathTests,
    patience: Duration,
) -> Vec<(PodPath, PathResult)> {
    let api = to_api(host, tests.api, patience).await;
    let Some(address) = tests.new_service.filter(|_| api == PathResult::Works) else {
        return vec![(PodPath::Api, api)];
    };
    let service = SocketAddr::new(address, tests.api.port());
    let new = patiently(host, patience * SYNC_FACTOR, || connect(service, 0)).await;
    vec![(PodPath::Api, api), (PodPath::NewService, new)]
}

/// Repeats an attempt that fails. A network plugin may need a moment until it knows a new pod.
async fn patiently<F: Future<Output = Result<(), String>>>(
    host: &dyn Host,
    patience: Duration,
    attempt: impl Fn() -> F,
) -> PathResult {
    let end_ms = u128::from(host.uptime_ms()) + patience.as_millis();
    loop {
        match attempt().await {
            Ok(()) => return PathResult::Works,
            Err(why) if u128::from(host.uptime_ms()) >= end_ms => return PathResult::Fails { why },
            Err(_) => host.pause(PAUSE).await,
        }
    }
}

async fn connect(server: SocketAddr, bytes: usize) -> Result<(), String> {
    echo::exchange(server, bytes, ATTEMPT).await.map_err(|error| format!("{server}: {error}"))
}

async fn to_api(host: &dyn Host, service: SocketAddr, patience: Duration) -> PathResult {
    let small = patiently(host, patience, || connect(service, 0)).await;
    if small == PathResult::Works && host.port_state(service).await == PortState::LosesLargePackets
    {
        return PathResult::LosesLargePackets;
    }
    small
}

async fn to_pod(host: &dyn Host, server: SocketAddr, patience: Duration) -> PathResult {
    let small = || patiently(host, patience, move || connect(server, SMALL));
    let first = small().await;
    if first != PathResult::Works || echo::exchange(server, LARGE, patience).await.is_ok() {
        return first;
    }
    // The size is to blame only if the listener still answers.
    let second = small().await;
    if second == PathResult::Works { PathResult::LosesLargePackets } else { second }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;
    use crate::host::linux::LinuxHost;

    /// Returns the result for a pod that returns the first bytes of each connection.
    async fn to_server(returned: u64) -> PathResult {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serving = tokio::spawn(async move {
            let mut open = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut first = vec![0; SMALL];
                stream.read_exact(&mut first).await.unwrap();
                stream.write_all(&first).await.unwrap();
                let (reader, mut writer) = stream.split();
                if returned > 0 {
                    tokio::io::copy(&mut reader.take(returned), &mut writer).await.unwrap();
                }
                open.push(stream);
            }
        });
        let result = to_pod(&LinuxHost::new(), address, Duration::from_secs(2)).await;
        serving.abort();
        result
    }

    #[tokio::test]
    async fn path_needs_small_and_large_packets() {
        let results = tokio::join!(to_server(20_000), to_server(0));
        assert_eq!(results, (PathResult::Works, PathResult::LosesLargePackets));
    }

    #[tokio::test]
    async fn failure_names_its_address() {
        // A socket that is bound and does not listen refuses connections.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        let result = to_pod(&LinuxHost::new(), address, Duration::ZERO).await;
        assert!(
            matches!(&result, PathResult::Fails { why } if why.contains(&address.to_string())),
            "{result:?}"
        );
    }
}
