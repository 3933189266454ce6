//! A machine in memory, for tests. It has files, kernel parameters, and models of the programs that
//! goals use. The models have states, and no expectations about calls.
//!
//! Each change is counted, and the agent can be aborted after any number of them.

pub mod apt;
pub mod cluster;
pub mod etcd;
pub mod haproxy;
mod helm;
pub mod images;
mod kernel;
pub mod network;
mod nginx;
mod programs;
pub mod restic;
mod selinux;
pub mod systemd;
pub mod upgrade;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::diagnosis::PortState;
use quorate_proto::{Machine, Secret, Sha256};

use self::cluster::Cluster;
use super::{
    ApiAnswer, ApiRequest, ApiServer, Clock, Command, Commands, Cri, Dns, Files, Host, HostError,
    KubeApi, Output, Process, Tcp, TlsServer, Unit, Units, UnixLine,
};
use crate::host::progress::Progress;
use crate::kubeadm::manifest::{self, StaticPod};
use crate::kubeadm::{CA_KEY, KUBELET_FLAGS, MANIFESTS, kubelet_flags};

/// With this file the kubelet has not reached an API server, and replaces no static pod.
pub(crate) const KUBELET_WITHOUT_API: &str = "/fake/kubelet-without-api";
/// With this file the disk has no room for the copy of a manifest.
pub(crate) const NO_ROOM_FOR_COPY: &str = "/fake/no-room-for-copy";

/// The kubelet notices the end of a static pod that late.
const SUCCESSOR_DELAY_MS: u64 = 10_000;

/// Enough for all requests of a check.
const YIELDS_FOR_CLIENTS: usize = 100;

/// A fake machine.
#[derive(Debug)]
pub struct FakeHost(Arc<Mutex<State>>);

/// The state of the machine. The modules beside this one model parts of it.
#[derive(Debug, Clone, Default)]
pub struct State {
    pub files: BTreeMap<String, Vec<u8>>,
    /// The uptime when each file was written.
    pub written_ms: BTreeMap<String, u64>,
    /// The uptime when a file was replaced by an older one, or got another mode.
    inode_ms: BTreeMap<String, u64>,
    /// Modes of the files that were written through the host.
    pub modes: BTreeMap<String, u32>,
    pub machine: Machine,
    pub apt: apt::Apt,
    pub systemd: systemd::Systemd,
    pub images: images::Images,
    pub haproxy: haproxy::Haproxy,
    pub restic: restic::Restic,
    /// The certificates of TLS servers, PEM.
    pub served_certificates: BTreeMap<SocketAddr, String>,
    /// The responses of servers without TLS, by their address and path.
    pub pages: BTreeMap<(SocketAddr, String), String>,
    /// Addresses of network cards in the local network.
    pub neighbours: BTreeMap<IpAddr, String>,
    /// Addresses whose packets are dropped.
    pub silent: Vec<IpAddr>,
    pub cluster: Cluster,
    /// The name of the node in kubeadm's configuration.
    pub node: String,
    /// The bootstrap kubeconfig of the running kubelet.
    pub bootstrap: String,
    /// No API server answers behind a load balancer before this `State::uptime_ms`.
    pub api_from_ms: u64,
    /// Arguments of a former API server that still waits for its watches; empty if there is none.
    pub former_api_server: Vec<String>,
    /// The manifest with which each static pod was last seen, and the uptime when it starts.
    pub started: BTreeMap<String, (Vec<u8>, u64)>,
    /// Programs in pods, with their arguments.
    pub in_pods: Vec<(String, Vec<String>)>,
    /// Milliseconds since the machine booted. Without a real clock, only `pause` changes it.
    pub uptime_ms: u64,
    /// With it, pauses take their time, and the clocks follow it.
    real_time: Option<RealTime>,
    /// Pauses of this length take no real time.
    skipped_pause: Option<Duration>,
    pub programs_started: usize,
    /// Of each kind of download, servers answer so many with the status 429 first.
    pub(crate) busy_answers: usize,
    downloads: BTreeMap<&'static str, usize>,
    changes: Vec<String>,
    aborts_before_change: Option<usize>,
}

#[derive(Debug, Clone, Copy)]
struct RealTime {
    clock_ms: fn() -> u64,
    first_ms: u64,
    booted_ms: u64,
}

impl FakeHost {
    /// Returns a newly installed machine: swap is on, no module is loaded, no package is installed.
    pub fn bare() -> Self {
        let mut state = State::default();
        kernel::install(&mut state);
        apt::install(&mut state);
        state.put("/etc/hosts", "127.0.0.1 localhost\n127.0.1.1 cp-1\n");
        state.put("/etc/machine-id", "0123456789abcdef0123456789abcdef\n");
        state.machine.boot_id = "boot-1".to_owned();
        Self(Arc::new(Mutex::new(state)))
    }

    /// Returns a new machine with these packages installed and held, and their services as Debian
    /// starts them.
    pub fn with_packages(names: &[&str]) -> Self {
        let host = Self::bare();
        apt::preinstall(&mut host.state(), names);
        host
    }

    /// Returns the state, to prepare or to check it. It must not be held across an await.
    pub fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(RealTime { clock_ms, first_ms, booted_ms }) = state.real_time {
            let now_ms = clock_ms();
            state.uptime_ms = now_ms.saturating_sub(first_ms);
            (state.machine.clock_ms, state.machine.up_ms) =
                (now_ms, now_ms.saturating_sub(booted_ms));
        }
        state
    }

    /// Returns a copy of the machine in a copy of its cluster.
    #[cfg(test)]
    pub(crate) fn copy(&self) -> Self {
        let mut state = self.state().clone();
        let original = std::mem::take(&mut state.cluster);
        *state.cluster.shared() = original.shared().clone();
        Self(Arc::new(Mutex::new(state)))
    }

    /// Lets the machine live by this clock, in milliseconds since 1970, beside a real coordinator.
    pub fn follow(&self, clock_ms: fn() -> u64) {
        let now_ms = clock_ms();
        self.state().real_time = Some(RealTime { clock_ms, first_ms: now_ms, booted_ms: now_ms });
    }

    /// Lets pauses of exactly this length end immediately, for a wait that no model needs. Others
    /// cannot be shortened, because timeouts are pauses too.
    pub fn skip_pauses_of(&self, time: Duration) {
        self.state().skipped_pause = Some(time);
    }

    /// Returns the number of changes.
    pub fn changes(&self) -> usize {
        self.state().changes.len()
    }

    /// Returns a description of each change.
    pub fn history(&self) -> Vec<String> {
        self.state().history()
    }

    /// Aborts the agent after this number of further changes: all later ones fail.
    pub fn interrupt_after(&self, changes: usize) {
        let mut state = self.state();
        state.aborts_before_change = Some(state.changes.len() + changes);
    }

    /// Starts the agent again. Returns whether it was aborted.
    pub fn revive(&self) -> bool {
        let mut state = self.state();
        state.aborts_before_change.take().is_some_and(|limit| limit == state.changes.len())
    }
}

impl State {
    /// Counts a change before it is made.
    ///
    /// # Errors
    /// If the agent is aborted before this change.
    pub fn change(&mut self, what: impl Into<String>) -> Result<(), HostError> {
        let what = what.into();
        if self.aborts_before_change.is_some_and(|limit| self.changes.len() >= limit) {
            let source = io::Error::other("the agent was aborted");
            return Err(HostError::Io { attempt: what, source });
        }
        self.changes.push(what);
        Ok(())
    }

    /// Returns a description of each change.
    pub fn history(&self) -> Vec<String> {
        self.changes.clone()
    }

    /// Counts a download, and returns whether its server is busy.
    fn is_server_busy(&mut self, kind: &'static str) -> bool {
        let count = self.downloads.entry(kind).or_default();
        *count += 1;
        *count <= self.busy_answers
    }

    /// Writes a file without counting a change.
    pub fn put(&mut self, path: &str, content: &str) {
        self.store(path, content.into());
    }

    /// Replaces a file as `mv` does, by one that was written before the boot. A second passes.
    pub fn move_in(&mut self, path: &str, content: &str) {
        self.put(path, content);
        self.written_ms.remove(path);
        self.inode_ms.insert(path.to_owned(), self.uptime_ms);
        if let Some((directory, _)) = path.rsplit_once('/') {
            self.written_ms.insert(directory.to_owned(), self.uptime_ms);
        }
        self.uptime_ms += 1_000;
    }

    /// Changes the mode of a file as `chmod` does.
    pub fn change_mode(&mut self, path: &str, mode: u32) {
        self.modes.insert(path.to_owned(), mode);
        self.inode_ms.insert(path.to_owned(), self.uptime_ms);
    }

    fn store(&mut self, path: &str, content: Vec<u8>) {
        if path == CA_KEY {
            self.cluster.shared().signing_key.clone_from(&content);
        }
        if path.starts_with(MANIFESTS) && String::from_utf8_lossy(&content).contains("--broken=") {
            // The kubelet leaves these logs after a container was started three times.
            let component = manifest::component(path);
            let logs = format!("/var/log/pods/kube-system_{component}-{}_1/{component}", self.node);
            self.put(
                &format!("{logs}/1.log"),
                "2026-11-30T20:00:00Z stderr F unknown flag: --broken\n",
            );
            self.put(&format!("{logs}/2.log"), "");
        }
        self.files.insert(path.to_owned(), content);
        self.written_ms.insert(path.to_owned(), self.uptime_ms);
    }

    /// Returns a file as text; empty if it does not exist.
    pub fn text(&self, path: &str) -> String {
        let content = self.files.get(path).map(Vec::as_slice).unwrap_or_default();
        String::from_utf8_lossy(content).into_owned()
    }

    /// Returns the names in a folder.
    fn list(&self, folder: &str) -> Vec<String> {
        let prefix = format!("{}/", folder.trim_end_matches('/'));
        let below =
            self.files.range(prefix.clone()..).map_while(|(path, _)| path.strip_prefix(&prefix));
        let mut names: Vec<String> =
            below.filter_map(|rest| rest.split('/').next()).map(str::to_owned).collect();
        names.dedup();
        names
    }
}

/// Returns the output of a program that succeeded.
pub(super) fn printed(stdout: impl Into<String>) -> Output {
    Output { status: 0, stdout: stdout.into(), stderr: String::new() }
}

/// Returns the output of a program that failed.
pub(super) fn failed(status: i32, stderr: impl Into<String>) -> Output {
    Output { status, stdout: String::new(), stderr: stderr.into() }
}

#[async_trait]
impl Files for FakeHost {
    async fn read(&self, path: &str) -> Result<Option<Vec<u8>>, HostError> {
        Ok(self.state().files.get(path).cloned())
    }

    async fn read_secret(&self, path: &str) -> Result<Option<Secret>, HostError> {
        let state = self.state();
        if state.modes.get(path).is_some_and(|mode| mode & 0o077 != 0) {
            return Err(HostError::Refused(format!("{path} can be read by others")));
        }
        Ok(state.files.contains_key(path).then(|| Secret::new(state.text(path))))
    }

    async fn written_ms(&self, path: &str) -> Result<u64, HostError> {
        Ok(self.state().written_ms.get(path).copied().unwrap_or_default())
    }

    async fn changed_ms(&self, path: &str) -> Result<u64, HostError> {
        let inode_ms = self.state().inode_ms.get(path).copied().unwrap_or_default();
        Ok(self.written_ms(path).await?.max(inode_ms))
    }

    async fn sync_times_us(&self, _: &str) -> Result<Vec<u64>, HostError> {
        Ok(Vec::new())
    }

    async fn is_link(&self, path: &str) -> Result<bool, HostError> {
        Ok(self.state().images.links.contains_key(path))
    }

    async fn list(&self, folder: &str) -> Result<Vec<String>, HostError> {
        Ok(self.state().list(folder))
    }

    async fn write(&self, path: &str, content: &[u8], mode: u32) -> Result<(), HostError> {
        let mut state = self.state();
        state.change(format!("writing {path}"))?;
        state.modes.insert(path.to_owned(), mode);
        state.store(path, content.to_vec());
        Ok(())
    }

    /// Not counted, because the audit log only records changes.
    async fn append(&self, path: &str, content: &[u8]) -> Result<(), HostError> {
        self.state().files.entry(path.to_owned()).or_default().extend(content);
        Ok(())
    }

    async fn set(&self, path: &str, value: &str) -> Result<(), HostError> {
        let mut state = self.state();
        let attempt = format!("setting {path} to {value:?}");
        if !state.files.contains_key(path) {
            return Err(HostError::Io { attempt, source: io::ErrorKind::NotFound.into() });
        }
        state.change(attempt)?;
        state.files.insert(path.to_owned(), format!("{value}\n").into_bytes());
        Ok(())
    }

    /// The unit of the executor has ProtectSystem=yes.
    async fn remove(&self, path: &str) -> Result<(), HostError> {
        if path.starts_with("/usr/") {
            return Err(HostError::Io {
                attempt: format!("removing {path}"),
                source: io::ErrorKind::ReadOnlyFilesystem.into(),
            });
        }
        let mut state = self.state();
        if state.files.contains_key(path) {
            // Like its download, the removal of a temporary copy changes nothing on the node.
            if !path.starts_with("/var/lib/quorate-executor/key-") {
                state.change(format!("removing {path}"))?;
            }
            state.files.remove(path);
        }
        Ok(())
    }

    async fn recreate(&self, path: &str) -> Result<(), HostError> {
        let mut state = self.state();
        if state.files.contains_key(NO_ROOM_FOR_COPY) {
            let source = io::ErrorKind::StorageFull.into();
            return Err(HostError::Io { attempt: format!("recreating {path}"), source });
        }
        state.change(format!("recreating {path}"))?;
        if state.files.contains_key(KUBELET_WITHOUT_API) {
            return Ok(());
        }
        let (component, now_ms) = (manifest::component(path), state.uptime_ms);
        let pod = state.started.entry(component.to_owned());
        pod.and_modify(|started| started.1 = now_ms);
        let pod = format!("kube-system_{component}-{}_{now_ms}", state.node);
        state.put(&format!("/var/log/pods/{pod}/{component}/0.log"), "");
        Ok(())
    }

    async fn sha256(&self, path: &str) -> Result<Option<Sha256>, HostError> {
        Ok(self.state().files.get(path).map(|content| Sha256::of(content)))
    }
}

#[async_trait]
impl Commands for FakeHost {
    async fn run(&self, command: &Command) -> Result<Output, HostError> {
        self.state().run(command)
    }

    /// A static pod runs with the arguments of its manifest, and the kubelet with those of its
    /// file. The pod of a changed manifest starts later than one of a new manifest.
    async fn processes(&self, program: &str) -> Result<Vec<Process>, HostError> {
        let mut state = self.state();
        if program == "kube-apiserver" && !state.former_api_server.is_empty() {
            let arguments = state.former_api_server.clone();
            return Ok(vec![Process { arguments, started_ms: 0, outdated: false }]);
        }
        if let Some(unit) = ["haproxy", "nginx"].into_iter().find(|unit| program.starts_with(unit))
        {
            let service = state.systemd.services.get(unit).filter(|service| service.active);
            let started_ms = service.map(|service| service.loaded_ms);
            let worker =
                |started_ms| Process { arguments: Vec::new(), started_ms, outdated: false };
            return Ok(Vec::from_iter(started_ms.map(worker)));
        }
        let manifest = state.text(&manifest::path(program));
        // A comment restarts no pod.
        let lines = manifest.split_inclusive('\n').filter(|line| !line.starts_with('#'));
        let manifest = String::from_iter(lines).into_bytes();
        let (now_ms, has_kubelet) = (state.uptime_ms, state.systemd.active("kubelet"));
        let started = state.started.entry(program.to_owned()).or_default();
        if started.1 == u64::MAX && has_kubelet {
            started.1 = now_ms;
        }
        if started.0 != manifest {
            let delay_ms = if started.0.is_empty() { 0 } else { SUCCESSOR_DELAY_MS };
            *started = (manifest.clone(), now_ms + delay_ms);
        }
        let started_ms = started.1;
        let pod = StaticPod::parse(&manifest).filter(|_| started_ms <= now_ms);
        let words =
            pod.map(|pod| pod.args.into_iter().map(|(name, value)| format!("--{name}={value}")));
        let mut found: Vec<Vec<String>> = words.map(Iterator::collect).into_iter().collect();
        if program == "kubelet" && state.systemd.active(program) {
            let flags = kubelet_flags(state.text(KUBELET_FLAGS).as_bytes()).into_iter();
            found.push(flags.map(|(name, value)| format!("--{name}={value}")).collect());
        }
        if program == "containerd" && state.systemd.active(program) {
            found.push(Vec::new());
        }
        let in_pods = state.in_pods.iter().filter(|(name, _)| name == program);
        found.extend(in_pods.map(|(_, arguments)| arguments.clone()));
        let process = |arguments| Process { arguments, started_ms, outdated: false };
        Ok(found.into_iter().map(process).collect())
    }

    /// The process lingers, as an API server with open watches does.
    async fn terminate(&self, program: &str, _arguments: &[String]) -> Result<(), HostError> {
        self.state().change(format!("terminating {program}"))
    }

    async fn kill(&self, program: &str, arguments: &[String]) -> Result<(), HostError> {
        if !self.processes(program).await?.iter().any(|it| it.arguments == arguments) {
            return Ok(());
        }
        let mut state = self.state();
        state.change(format!("killing {program}"))?;
        state.former_api_server.clear();
        // The kubelet starts the container again, as soon as it runs.
        let is_stopped = state.systemd.services.get("kubelet").is_some_and(|it| !it.active);
        let restarted_ms = if is_stopped { u64::MAX } else { state.uptime_ms + 1 };
        state.started.entry(program.to_owned()).and_modify(|started| started.1 = restarted_ms);
        Ok(())
    }
}

#[async_trait]
impl Units for FakeHost {
    async fn run_unit(&self, unit: &Unit, progress: &Progress) -> Result<(), HostError> {
        let output = self.state().run_unit(unit)?;
        for line in output.stdout.lines().chain(output.stderr.lines()) {
            progress.output(line);
        }
        output.success(&unit.command).map(drop)
    }

    async fn units_under_way(&self) -> Result<Vec<String>, HostError> {
        Ok(self.state().systemd.under_way.clone())
    }

    async fn follow_unit(&self, name: &str, _progress: &Progress) -> Result<(), HostError> {
        self.state().systemd.under_way.retain(|unit| unit != name);
        Ok(())
    }
}

#[async_trait]
impl Clock for FakeHost {
    async fn pause(&self, time: Duration) {
        if self.state().skipped_pause == Some(time) {
            return;
        }
        if self.state().real_time.is_some() {
            tokio::time::sleep(time).await;
        }
        // Lets a test change the state during a wait.
        tokio::task::yield_now().await;
        // Requests take no time, but each passes through a task of its client.
        let yields = if self.state().real_time.is_some() { 0 } else { YIELDS_FOR_CLIENTS };
        for _ in (0..yields).take_while(|_| Arc::strong_count(&self.0) > 1) {
            tokio::task::yield_now().await;
        }
        let mut state = self.state();
        state.uptime_ms += u64::try_from(time.as_millis()).unwrap_or_default();
        systemd::finish_reloads(&mut state);
        upgrade::proceed(&mut state);
        cluster::sign_kubelet(&mut state);
    }

    async fn clock_ms(&self) -> u64 {
        self.state().machine.clock_ms
    }

    fn uptime_ms(&self) -> u64 {
        self.state().uptime_ms
    }
}

#[async_trait]
impl Cri for FakeHost {
    async fn pull_image(&self, name: &str, _: Option<&Secret>) -> Result<(), HostError> {
        let mut state = self.state();
        if state.is_server_busy("image") {
            return Err(HostError::NotYet(format!("pulling {name}: 429 Too Many Requests")));
        }
        state.change(format!("pulling {name}"))?;
        state.images.held.insert(name.to_owned());
        Ok(())
    }

    async fn image_names(&self) -> Result<Vec<String>, HostError> {
        let state = self.state();
        if !state.systemd.active("containerd") {
            return Err(HostError::unreachable("containerd", "connection refused"));
        }
        Ok(state.images.held.iter().cloned().collect())
    }

    async fn labelled_images(&self, _label: &str) -> Result<Vec<String>, HostError> {
        Ok(self.state().images.pinned.iter().cloned().collect())
    }

    async fn containers(&self) -> Result<Vec<super::Container>, HostError> {
        Ok(self.state().images.containers.clone())
    }

    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), HostError> {
        let mut state = self.state();
        state.change(format!("stopping {id} within {} s", grace.as_secs()))?;
        state.images.containers.retain(|container| container.id != id);
        Ok(())
    }

    async fn list_sandboxes(&self) -> Result<(), HostError> {
        Err(HostError::unreachable("containerd", "the fake has no sandboxes"))
    }
}

#[async_trait]
impl KubeApi for FakeHost {
    async fn api(&self, request: &ApiRequest) -> Result<ApiAnswer, HostError> {
        cluster::api(&mut self.state(), request)
    }

    async fn client(&self, at: &ApiServer) -> Result<kube::Client, HostError> {
        let (state, at) = (Arc::clone(&self.0), at.clone());
        Ok(super::kube::client(move |request| {
            cluster::server::serve(Self(Arc::clone(&state)), at.clone(), request)
        }))
    }
}

#[async_trait]
impl Dns for FakeHost {
    async fn resolve(&self, name: &str, server: SocketAddr) -> Result<usize, HostError> {
        cluster::resolve(&mut self.state(), name, server)
    }

    async fn response_code(&self, name: &str, server: SocketAddr) -> Result<u8, HostError> {
        self.resolve(name, server).await.map(|_| 0)
    }
}

#[async_trait]
impl Tcp for FakeHost {
    async fn port_state(&self, server: SocketAddr) -> PortState {
        let listens = self.state().pages.keys().any(|(at, _)| *at == server);
        if self.state().silent.contains(&server.ip()) {
            return PortState::Unreachable;
        }
        if listens { PortState::Open } else { PortState::Refused }
    }

    async fn knock(&self, server: SocketAddr) -> super::Echo {
        let is_silent = self.state().silent.contains(&server.ip());
        if is_silent { super::Echo::Silence } else { super::Echo::Refused }
    }

    async fn http_get(&self, server: SocketAddr, path: &str) -> Result<super::Page, HostError> {
        let state = self.state();
        // With this placeholder, the metrics of etcd follow its raft log.
        let entries = state.cluster.shared().keys.entries.to_string();
        let page = state.pages.get(&(server, path.to_owned()));
        let page = page.map(|page| page.replace("{entries}", &entries));
        let body = page.ok_or_else(|| HostError::unreachable(path, "connection refused"))?;
        Ok(super::Page { status: http::StatusCode::OK, body })
    }

    async fn accepts(&self, server: SocketAddr) -> bool {
        self.port_state(server).await == PortState::Open
    }
}

#[async_trait]
impl TlsServer for FakeHost {
    async fn served_certificate(&self, server: SocketAddr) -> Option<String> {
        let state = self.state();
        let signed = state.cluster.shared().kubelet_certificates.get(&server).cloned();
        signed.or_else(|| state.served_certificates.get(&server).cloned())
    }
}

#[async_trait]
impl UnixLine for FakeHost {
    async fn ask_socket(&self, path: &str, line: &str) -> Result<String, HostError> {
        let state = &mut *self.state();
        nginx::answer(state, path).map_or_else(|| haproxy::answer(state, path, line), Ok)
    }
}

#[async_trait]
impl Host for FakeHost {
    async fn machine(&self) -> Result<Machine, HostError> {
        Ok(self.state().machine.clone())
    }
}
