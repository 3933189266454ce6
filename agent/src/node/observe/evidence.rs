//! Collects the evidence for a diagnosis. A part that cannot be read is named, and the others are
//! still returned.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use quorate_proto::diagnosis::{
    Component, Disk, DnsAnswer, DnsProbes, Evidence, Link, ManifestFile, Probes, RunState,
};
use quorate_proto::{Divergence, plain};
use serde_json::Value;
use tracing::debug;

use super::servers::{Servers, readiness};
use super::{etcd_evidence, logs, needrestart, outcomes, package_keys, updaters};
use crate::host::redacted;
use crate::host::{Command, Comparison, Host, HostError, Result, within};
use crate::kubeadm::MANIFESTS;
use crate::kubeadm::manifest::{self, COMPONENTS};
use crate::node::checkpoint::Checkpoint;
use crate::node::haproxy::backends;
use crate::node::{cni, etcd_space, facts};

const SERVICES: [&str; 7] =
    ["containerd", "kubelet", "etcd", "haproxy", "nginx", "keepalived", "quorate-executor"];
const FOLDERS: [&str; 5] =
    ["/", "/var/lib/etcd", "/var/lib/containerd", "/var/lib/kubelet", "/var/log"];
/// The names of the interfaces of pods begin like this.
const OF_PODS: [&str; 3] = ["veth", "cali", "lxc"];
/// A service in a crash loop is active for a moment after each automatic restart.
const RECOVERED_MS: u64 = 3_000;
/// Queries at each DNS server.
const QUERIES: usize = 4;
/// systemd, or a mount, may hang.
const DEADLINE: Duration = Duration::from_secs(3);
/// Enough for some gigabytes. Backups compare larger databases.
const HASH_DEADLINE: Duration = Duration::from_secs(5);

/// Examines the node. It takes a few seconds, and some twenty short programs.
pub(crate) async fn examine(host: &dyn Host, probes: &Probes) -> Evidence {
    let machine = timed(host, "the machine", of_machine(host));
    let (machine, mut probed) = tokio::join!(machine, probe(host, probes).boxed());
    let mut missing = [machine.missing, probed.missing].concat();
    let has_exited =
        |found: &&Component| found.name == "kubelet" && found.state == RunState::Exited;
    if let Some(kubelet) = machine.components.iter().find(has_exited) {
        let damaged = or_note(Checkpoint::in_log(host, &kubelet.log).await, &mut missing);
        probed.outcomes.machine.extend(damaged.map(Checkpoint::malfunction));
    }
    let Evidence { api_server, endpoint, etcd, diverged, served, ports, dns, outcomes, .. } =
        probed;
    Evidence {
        api_server,
        endpoint,
        etcd,
        diverged,
        served,
        ports,
        dns,
        outcomes,
        missing,
        ..machine
    }
}

/// Logs how long a part of the evidence takes, which is the profile of a slow diagnosis.
pub(super) fn timed<'a, T>(
    host: &'a dyn Host,
    part: &'static str,
    reading: impl Future<Output = T> + Send + 'a,
) -> BoxFuture<'a, T> {
    let began_ms = host.uptime_ms();
    let log =
        move |_: &T| debug!(took_ms = host.uptime_ms().saturating_sub(began_ms), "read {part}");
    reading.inspect(log).boxed()
}

/// Returns a part of the evidence, or notes why it is missing.
pub(super) fn or_note<T: Default>(part: Result<T>, missing: &mut Vec<String>) -> T {
    part.unwrap_or_else(|error| {
        missing.push(redacted(&error));
        T::default()
    })
}

async fn of_machine(host: &dyn Host) -> Evidence {
    let mut missing = Vec::new();
    let mut components = Vec::new();
    let states = or_note(services(host).await, &mut missing);
    let manifests = or_note(manifests(host).await, &mut missing);
    let is_defined = |name: &&str| manifests.iter().any(|it| it.pod.as_deref() == Some(name));
    let defined = Vec::from_iter(COMPONENTS.into_iter().filter(is_defined));
    let exited = or_note(logs::Exited::among(host, &defined).await, &mut missing);
    let mut journals = Vec::new();
    for (name, state) in &states {
        journals.push(logs::of_service(host, name, *state == RunState::Exited));
    }
    // Together, so that a disk that hangs costs its deadline only once.
    let (journals, pod_logs) =
        tokio::join!(join_all(journals), within(host, DEADLINE, logs::of_pods(host, &exited)));
    for ((name, state), log) in states.into_iter().zip(journals) {
        components.push(Component { name, state, log: or_note(log, &mut missing) });
    }
    let late = || Err(HostError::WaitTimeout("reading the logs of pods timed out".to_owned()));
    let mut pod_logs = or_note(pod_logs.unwrap_or_else(late), &mut missing);
    for name in defined {
        let state = if exited.has(name) { RunState::Exited } else { RunState::Running };
        let at = pod_logs.iter().position(|it| it.container == name);
        let log = at.map(|at| pod_logs.remove(at).log).unwrap_or_default();
        // A control plane may also have the unused service of a package.
        components.retain(|service| service.name != name);
        components.push(Component { name: name.to_owned(), state, log });
    }
    let cni = or_note(cni::configurations(host).await, &mut missing);
    Evidence {
        components,
        manifests,
        pod_logs,
        backends: backends(host).await,
        disks: or_note(disks(host).await, &mut missing),
        links: or_note(links(host).await, &mut missing),
        restarted: or_note(needrestart::restarted(host).await.map(Some), &mut missing),
        updaters: or_note(updaters::timers(host).await.map(Some), &mut missing),
        package_keys: or_note(package_keys::ends_s(host).await, &mut missing),
        cni: cni.iter().map(|file| plain(file).into_owned()).collect(),
        missing,
        ..Evidence::default()
    }
}

/// Returns the evidence that may have to wait for other machines.
async fn probe(host: &dyn Host, probes: &Probes) -> Evidence {
    let mut missing = Vec::new();
    let servers = or_note(Servers::of(host).await, &mut missing);
    let mut ports = Vec::new();
    for &port in probes.ports.iter().take(Probes::MOST) {
        ports.push(host.port_state(port).map(move |state| (port, state)));
    }
    let ((api_server, outcomes), endpoint, etcd, diverged, served, ports, dns) = tokio::join!(
        timed(
            host,
            "the outcomes",
            outcomes::of(host, &servers, probes.dns.as_ref(), &mut missing)
        ),
        timed(host, "the endpoint", readiness(host, servers.endpoint.as_deref())),
        timed(host, "the metrics of etcd", etcd_evidence::of(host, servers.etcd)),
        timed(host, "the hashes of etcd", diverged(host)),
        timed(host, "the served certificates", facts::served(host)),
        timed(host, "the ports of other nodes", join_all(ports)),
        timed(host, "the answers of CoreDNS", of_dns(host, probes.dns.as_ref())),
    );
    let (served, ports) = (or_note(served, &mut missing), ports.into_iter().collect());
    let diverged = or_note(diverged, &mut missing);
    Evidence {
        api_server,
        endpoint,
        etcd,
        diverged,
        served,
        ports,
        dns,
        outcomes,
        missing,
        ..Evidence::default()
    }
}

/// Compares the hashes of all members if the node's own one leads, so that each is read once.
async fn diverged(host: &dyn Host) -> Result<Vec<Divergence>> {
    let Some(leader) = facts::etcd(host).await.and_then(|facts| facts.leader) else {
        return Ok(Vec::new());
    };
    if !etcd_space::own(host).await.is_ok_and(|(_, own)| own.member == leader) {
        return Ok(Vec::new());
    }
    let late = || Err(HostError::WaitTimeout("hashing the data of etcd timed out".to_owned()));
    within(host, HASH_DEADLINE, host.etcd_divergence(Comparison::Hashes)).await.unwrap_or_else(late)
}

/// Returns the log of a service that keeps exiting; nothing for one that runs, or was stopped.
pub(crate) async fn log_of_exit(host: &dyn Host, unit: &str) -> Result<Vec<String>> {
    if !services(host).await?.contains(&(unit.to_owned(), RunState::Exited)) {
        return Ok(Vec::new());
    }
    logs::of_service(host, unit, true).await
}

/// Returns the states of the installed services.
async fn services(host: &dyn Host) -> Result<Vec<(String, RunState)>> {
    let properties = "--property=Id,LoadState,ActiveState,NRestarts,ActiveEnterTimestampMonotonic";
    let (args, uptime_ms) =
        ([&["show", properties, "--"][..], &SERVICES].concat(), host.uptime_ms());
    let shown = host.output_of(&Command::new("systemctl", &args).within(DEADLINE)).await?;
    Ok(shown.split("\n\n").filter_map(|properties| service(properties, uptime_ms)).collect())
}

pub(super) fn service(properties: &str, uptime_ms: u64) -> Option<(String, RunState)> {
    let value = |key| properties.lines().find_map(|line| line.strip_prefix(key));
    let number = |key| value(key).and_then(|it| it.parse::<u64>().ok()).unwrap_or_default();
    // With lxcfs, the uptime is far behind the clock of systemd.
    let age_ms = uptime_ms.abs_diff(number("ActiveEnterTimestampMonotonic=") / 1_000);
    let state = match value("ActiveState=")? {
        "active" if number("NRestarts=") > 0 && age_ms < RECOVERED_MS => RunState::Exited,
        "active" | "reloading" => RunState::Running,
        "inactive" | "deactivating" => RunState::Stopped,
        _ => RunState::Exited,
    };
    let name = value("Id=")?.trim_end_matches(".service").to_owned();
    (value("LoadState=")? != "not-found").then_some((name, state))
}

/// The kubelet reads all files whose name does not begin with a dot.
async fn manifests(host: &dyn Host) -> Result<Vec<ManifestFile>> {
    let mut manifests = Vec::new();
    for file in host.list(MANIFESTS).await?.iter().filter(|file| !file.starts_with('.')) {
        // The kubelet skips folders.
        let Ok(Some(content)) = host.read(&format!("{MANIFESTS}/{file}")).await else { continue };
        let pod = manifest::yaml(&content);
        let name = pod.pointer("/spec/containers/0").map(|_| manifest::name(&pod));
        let pod = name.map(|name| plain(name).into_owned());
        manifests.push(ManifestFile { file: plain(file).into_owned(), pod });
    }
    Ok(manifests)
}

async fn disks(host: &dyn Host) -> Result<Vec<Disk>> {
    let args = [&["--block-size=1", "--output=size,avail,itotal,iavail,target"][..], &FOLDERS];
    // It fails for the folders that the node does not have, and lists the others.
    let listed = host.run(&Command::new("df", &args.concat()).within(DEADLINE)).await?.stdout;
    let mut disks: Vec<Disk> = Vec::new();
    for line in listed.lines().skip(1) {
        let mut words = line.split_whitespace();
        let [bytes, free_bytes, inodes, free_inodes] =
            [(); 4].map(|()| words.next().and_then(|it| it.parse().ok()).unwrap_or_default());
        let mount = words.collect::<Vec<_>>().join(" ");
        if disks.iter().all(|known| known.mount != mount) {
            disks.push(Disk { mount, bytes, free_bytes, inodes, free_inodes });
        }
    }
    Ok(disks)
}

async fn links(host: &dyn Host) -> Result<Vec<Link>> {
    let listed = host.output_of(&Command::new("ip", &["-json", "address"])).await?;
    let links: Value = serde_json::from_str(&listed).unwrap_or_default();
    let link = |link: &Value| {
        let text = |key| link.get(key).and_then(Value::as_str).map(str::to_owned);
        let list = |key| link.get(key).and_then(Value::as_array).into_iter().flatten();
        Some(Link {
            name: text("ifname").filter(|it| !OF_PODS.iter().any(|pod| it.starts_with(pod)))?,
            mtu: link.get("mtu").and_then(Value::as_u64).unwrap_or_default(),
            master: text("master"),
            parent: text("link"),
            is_up: list("flags").any(|flag| flag == "LOWER_UP"),
            addresses: list("addr_info")
                .filter_map(|it| it.get("local")?.as_str()?.parse().ok())
                .collect(),
        })
    };
    Ok(links.as_array().into_iter().flatten().filter_map(link).collect())
}

async fn of_dns(host: &dyn Host, probes: Option<&DnsProbes>) -> BTreeMap<IpAddr, DnsAnswer> {
    let Some(DnsProbes { name, servers }) = probes else { return BTreeMap::new() };
    let mut asked = Vec::new();
    for &server in servers.iter().take(Probes::MOST) {
        asked.push(async move {
            let queries =
                [(); QUERIES].map(|()| host.response_code(name, SocketAddr::new(server, 53)));
            let answer =
                match join_all(queries).await.iter().filter(|code| matches!(code, Ok(0))).count() {
                    0 => DnsAnswer::Never,
                    QUERIES => DnsAnswer::Always,
                    _ => DnsAnswer::Sometimes,
                };
            (server, answer)
        });
    }
    join_all(asked).await.into_iter().collect()
}
