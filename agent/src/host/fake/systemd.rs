//! The fake systemd: the services of packages, and the configuration that each of them has loaded.

use std::collections::BTreeMap;

use super::{State, cluster, etcd, failed, printed, restic, upgrade};
use crate::backup;
use crate::host::{HostError, Output};
use crate::kubeadm::paths::ETCD_CONFIG;

/// Services by name, without `.service`, and transient units.
#[derive(Debug, Clone, Default)]
pub struct Systemd {
    pub services: BTreeMap<String, Service>,
    /// Names of the transient units that are running after a restart of the agent.
    pub under_way: Vec<String>,
    /// The servers of NTP clients do not answer.
    pub no_ntp_server: bool,
    /// The new workers of services fail at a reload.
    pub no_reloads: bool,
    /// The variables that all units inherit, one in each line.
    pub environment: String,
    /// The journal of all units.
    pub journal: String,
    /// The copy of its key that an external etcd got at its start, which is not among the files.
    pub(crate) etcd_key: Option<String>,
    invocations: u32,
}

/// One service.
#[derive(Debug, Clone, Default)]
pub struct Service {
    pub active: bool,
    pub enabled: bool,
    pub masked: bool,
    /// It is of type oneshot.
    pub ends: bool,
    /// Content of its configuration file at its start or last reload.
    pub read: Option<Vec<u8>>,
    /// It exits at its start if its configuration file contains this text.
    pub exits_with: Option<&'static str>,
    invocation: u32,
    started_ms: u64,
    /// The uptime at its start or last reload.
    pub(super) loaded_ms: u64,
    /// Its new workers have not started yet.
    reloading: bool,
}

impl Systemd {
    /// Adds the service of a package. Debian's packages enable and start their services, except for
    /// the kubelet's.
    pub(super) fn installed(
        &mut self,
        package: &str,
        files: &BTreeMap<String, Vec<u8>>,
        uptime_ms: u64,
    ) {
        if ["keepalived", "kubelet"].contains(&package) {
            self.services.entry(package.to_owned()).or_default();
        }
        // It comes with the agent, but only matters here.
        if package == "keepalived" {
            self.services.entry("quorate-fence".to_owned()).or_default();
        }
        if ["chrony", "containerd", "haproxy", "nginx"].contains(&package) {
            self.services.entry(package.to_owned()).or_default().enabled = true;
            self.start(package, files, uptime_ms);
        }
    }

    /// Returns whether a service is running.
    pub fn active(&self, name: &str) -> bool {
        self.services.get(name).is_some_and(|service| service.active)
    }

    /// Returns the number of a service's start among all starts.
    pub(super) fn invocation(&self, name: &str) -> u32 {
        self.services.get(name).map_or(0, |service| service.invocation)
    }

    fn start(&mut self, name: &str, files: &BTreeMap<String, Vec<u8>>, uptime_ms: u64) {
        self.invocations += 1;
        if let Some(service) = self.services.get_mut(name) {
            service.invocation = self.invocations;
            service.started_ms = uptime_ms;
            service.loaded_ms = uptime_ms;
            service.read = config_of(name).and_then(|path| files.get(path).cloned());
            let read = String::from_utf8_lossy(service.read.as_deref().unwrap_or_default());
            service.active = service.exits_with.is_none_or(|text| !read.contains(text));
        }
    }
}

/// Returns the configuration file that a service reads at its start.
pub(crate) fn config_of(service: &str) -> Option<&'static str> {
    match service {
        "containerd" => Some("/etc/containerd/config.toml"),
        "etcd" => Some(ETCD_CONFIG),
        "haproxy" => Some("/etc/haproxy/haproxy.cfg"),
        "keepalived" => Some("/etc/keepalived/keepalived.conf"),
        "nginx" => Some("/etc/nginx/nginx.conf"),
        backup::SERVICE => Some(backup::SETTINGS),
        _ => None,
    }
}

pub(super) fn run(state: &mut State, args: &[&str]) -> Result<Output, HostError> {
    let unit = args.last().copied().unwrap_or_default();
    let name = unit.strip_suffix(".service").unwrap_or(unit).to_owned();
    match args {
        ["daemon-reload"] => {
            if state.files.contains_key("/etc/systemd/system/quorate-images.service") {
                state.systemd.services.entry("quorate-images".to_owned()).or_default();
            }
            etcd::reload(state);
            upgrade::reload(state);
            return Ok(printed(""));
        }
        ["show-environment"] => return Ok(printed(&state.systemd.environment)),
        ["show", _, "--", units @ ..] => {
            let shown =
                units.iter().map(|it| show(&state.systemd, it.trim_end_matches(".service")));
            return Ok(printed(Vec::from_iter(shown).join("\n")));
        }
        ["show", ..] => return Ok(printed(show(&state.systemd, &name))),
        ["reboot"] => {
            state.change("rebooting")?;
            state.machine.boot_id = "boot-2".to_owned();
            state.real_time.iter_mut().for_each(|it| it.booted_ms = state.machine.clock_ms);
            return Ok(printed(""));
        }
        ["is-active", ..] => {
            let status = if state.systemd.active(&name) { 0 } else { 3 };
            return Ok(failed(status, ""));
        }
        _ if !state.systemd.services.contains_key(&name) => {
            return Ok(failed(5, format!("Unit {name}.service not found.\n")));
        }
        ["enable", ..] => {
            state.change(format!("enabling {name}"))?;
            if let Some(service) = state.systemd.services.get_mut(&name) {
                service.enabled = true;
            }
        }
        // A start of a running oneshot service waits for its end.
        ["start", ..] if name == backup::SERVICE && state.systemd.active(&name) => {
            end_backup(state);
        }
        ["start", ..] if state.systemd.active(&name) => {}
        ["start" | "restart", ..] => {
            state.change(format!("starting {name}"))?;
            state.systemd.start(&name, &state.files, state.uptime_ms);
            if name == "kubelet" {
                cluster::kubelet_started(state)?;
            }
            if name == "containerd" {
                state.started.insert(name.clone(), (Vec::new(), state.uptime_ms));
            }
            if name == "etcd" {
                etcd::started(state);
            }
            if name == backup::SERVICE {
                end_backup(state);
            }
        }
        ["stop", ..] => {
            state.change(format!("stopping {name}"))?;
            if name == etcd::FIRST_START {
                etcd::first_start_stopped(state);
            }
            if let Some(service) = state.systemd.services.get_mut(&name) {
                service.active = false;
            }
        }
        ["disable", ..] => {
            state.change(format!("disabling {name}"))?;
            if let Some(service) = state.systemd.services.get_mut(&name) {
                service.enabled = false;
            }
        }
        ["reload", ..] => {
            state.change(format!("reloading {name}"))?;
            if let Some(service) = state.systemd.services.get_mut(&name) {
                service.reloading = true;
            }
        }
        _ => return Ok(failed(1, format!("systemctl: {args:?} is not modelled\n"))),
    }
    Ok(printed(""))
}

/// Ends the running backup, which follows the plan that it has read at its start.
fn end_backup(state: &mut State) {
    let Some(service) = state.systemd.services.get_mut(backup::SERVICE) else { return };
    service.active = false;
    let plan = service.read.clone().unwrap_or_default();
    restic::service_ran(state, &plan);
}

/// Replaces the workers of reloading services with new ones.
pub(super) fn finish_reloads(state: &mut State) {
    if state.systemd.no_reloads {
        return;
    }
    for (name, service) in &mut state.systemd.services {
        if std::mem::take(&mut service.reloading) {
            service.loaded_ms = state.uptime_ms;
            service.read = config_of(name).and_then(|path| state.files.get(path).cloned());
            if name == "haproxy" {
                state.haproxy.drained.clear();
            }
        }
    }
}

/// Runs `timedatectl show --property=NTPSynchronized --value`.
pub(super) fn clock_status(state: &State) -> Output {
    let clients = ["chrony", "systemd-timesyncd", "ntpsec", "ntp"];
    let active = clients.iter().any(|client| state.systemd.active(client));
    printed(if active && !state.systemd.no_ntp_server { "yes\n" } else { "no\n" })
}

fn show(systemd: &Systemd, name: &str) -> String {
    let Some(service) = systemd.services.get(name) else {
        return "LoadState=not-found\nActiveState=inactive\nUnitFileState=\nInvocationID=\n".into();
    };
    format!(
        "Type={}\nLoadState={}\nActiveState={}\nUnitFileState={}\nInvocationID={:032x}\n\
         ExecMainStartTimestampMonotonic={}\nStateChangeTimestampMonotonic={}\n",
        if service.ends { "oneshot" } else { "notify" },
        if service.masked { "masked" } else { "loaded" },
        if service.active { "active" } else { "inactive" },
        if service.enabled { "enabled" } else { "disabled" },
        service.invocation,
        service.started_ms * 1_000,
        service.loaded_ms * 1_000,
    )
}
