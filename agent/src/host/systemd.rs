//! The services of systemd.

use std::time::Duration;

use quorate_proto::Drift;

use super::{Command, Host, HostError, Result, shared};

/// systemd's own timeout for the start of a service is 90 s.
const DEADLINE: Duration = Duration::from_secs(100);
const ENABLED: &str = "UnitFileState=enabled";
const PROPERTIES: &str = "--property=Type,LoadState,ActiveState,UnitFileState,InvocationID,ExecMainStartTimestampMonotonic,StateChangeTimestampMonotonic";

/// The units that the checks of most nodes read. One query returns all of them.
const USUAL: [&str; 7] = [
    "containerd.service",
    "firewalld.service",
    "kubelet.service",
    "quorate-agent.service",
    "quorate-backup.service",
    "quorate-backup.timer",
    "quorate-images.service",
];

/// Runs `systemctl VERB` for a service, such as `restart`.
pub(crate) async fn systemctl(host: &dyn Host, verb: &str, unit: &str) -> Result<()> {
    systemctl_within(host, verb, unit, DEADLINE).await
}

/// Runs `systemctl VERB` for a service that may take longer than others.
pub(crate) async fn systemctl_within(
    host: &dyn Host,
    verb: &str,
    unit: &str,
    deadline: Duration,
) -> Result<()> {
    let command = Command::new("systemctl", &[verb, "--", &format!("{unit}.service")]);
    host.output_of(&command.within(deadline)).await.map(drop)
}

/// Returns a command that runs another one outside the agent's sandbox, and ends with its status.
/// The unit belongs to no operation, as one may be under way. `options` are those of `systemd-run`.
pub(crate) fn in_own_unit(options: Vec<String>, Command { program, args, .. }: Command) -> Command {
    transient(["--wait", "--collect"].map(str::to_owned).into_iter().chain(options), &program, args)
}

/// Returns a command as [`in_own_unit`] does, whose output is that of the unit.
pub(crate) fn relayed(options: Vec<String>, command: Command) -> Command {
    Command { is_relayed: true, ..in_own_unit(options, command) }
}

/// Returns the call of `systemd-run` that starts a program as a unit. The program gets its
/// arguments as they are, although systemd expands variables in them.
pub(crate) fn transient(
    options: impl IntoIterator<Item: Into<String>>,
    program: &str,
    args: impl IntoIterator<Item: AsRef<str>>,
) -> Command {
    let mut command = Command::new("systemd-run", &["--quiet"]);
    command.args.extend(options.into_iter().map(Into::into));
    command.args.extend(["--", program].map(str::to_owned));
    command.args.extend(args.into_iter().map(|arg| arg.as_ref().replace('$', "$$")));
    command
}

/// Lets systemd read changed units.
pub(crate) async fn reload_units(host: &dyn Host) -> Result<()> {
    host.output_of(&Command::new("systemctl", &["daemon-reload"])).await.map(drop)
}

/// Returns whether a timer, such as `quorate-backup.timer`, is started.
pub(crate) async fn is_timer_active(host: &dyn Host, timer: &str) -> Result<bool> {
    Ok(properties(host, timer).await?.lines().any(|line| line == "ActiveState=active"))
}

/// Returns whether a timer exists, and would not start at the next boot.
pub(crate) async fn is_timer_disabled(host: &dyn Host, timer: &str) -> Result<bool> {
    Ok(properties(host, timer).await?.lines().any(|line| line == "UnitFileState=disabled"))
}

/// Returns the properties of a unit, one in each line.
async fn properties(host: &dyn Host, unit: &str) -> Result<String> {
    let position = USUAL.iter().position(|it| *it == unit).filter(|_| shared::is_active());
    let units = if position.is_some() { &USUAL[..] } else { &[unit] };
    let command = Command::new("systemctl", &[&["show", PROPERTIES, "--"], units].concat());
    let shown = shared::once(command.line(), host.output_of(&command)).await?;
    // systemctl keeps the order of its arguments, and also prints a unit that does not exist.
    let own = shown.split("\n\n").nth(position.unwrap_or_default()).map(str::to_owned);
    let own =
        own.ok_or_else(|| HostError::unreachable("systemd", format!("its answer lacks {unit}")))?;
    if own.lines().any(|line| line == ENABLED) && has_lost_link(host, unit).await? {
        return Ok(own.replace(ENABLED, "UnitFileState=disabled"));
    }
    Ok(own)
}

/// Returns whether the link that enables a unit is gone. `show` notices that only after a reload.
async fn has_lost_link(host: &dyn Host, unit: &str) -> Result<bool> {
    let mut links = Vec::new();
    for target in ["multi-user", "timers"] {
        let directory = format!("/etc/systemd/system/{target}.target.wants");
        links.extend(shared::once(directory.clone(), host.list(&directory)).await?);
    }
    // The usual case needs no further program.
    if links.is_empty() || links.iter().any(|link| link == unit) {
        return Ok(false);
    }
    let state = host.run(&Command::new("systemctl", &["is-enabled", "--", unit])).await?.stdout;
    Ok(state.trim() == "disabled")
}

/// The state of a service, from `systemctl show`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ServiceState {
    /// Without `.service`.
    pub(crate) unit: String,
    /// Such as `notify` or `oneshot`.
    kind: String,
    load: String,
    active: String,
    enabled: String,
    /// systemd's ID of one run of the service, from start to stop.
    pub(crate) invocation: String,
    /// The uptime at its last start; 0 if it has had none.
    pub(crate) started_ms: u64,
    /// The uptime at its last change of state, which for an active service is a start or a reload.
    pub(crate) loaded_ms: u64,
}

impl ServiceState {
    /// Reads the state.
    pub(crate) async fn of(host: &dyn Host, unit: &str) -> Result<Self> {
        let shown = properties(host, &format!("{unit}.service")).await?;
        let value = |key: &str| {
            let mut lines = shown.lines();
            let value = lines.find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
            value.unwrap_or_default().to_owned()
        };
        let started_us: u64 = value("ExecMainStartTimestampMonotonic").parse().unwrap_or_default();
        let loaded_us: u64 = value("StateChangeTimestampMonotonic").parse().unwrap_or_default();
        Ok(Self {
            unit: unit.to_owned(),
            kind: value("Type"),
            load: value("LoadState"),
            active: value("ActiveState"),
            enabled: value("UnitFileState"),
            invocation: value("InvocationID"),
            started_ms: started_us / 1_000,
            loaded_ms: loaded_us / 1_000,
        })
    }

    /// Returns whether systemd knows the unit.
    pub(crate) fn installed(&self) -> bool {
        self.load != "not-found"
    }

    /// Returns whether a start of the service ends with its program.
    pub(crate) fn runs_to_its_end(&self) -> bool {
        self.kind == "oneshot"
    }

    /// Returns whether the service runs. A reloading service does.
    pub(crate) fn active(&self) -> bool {
        matches!(self.active.as_str(), "active" | "reloading")
    }

    /// Returns whether the service runs, or systemd is starting it.
    pub(crate) fn active_or_starting(&self) -> bool {
        self.active() || self.active == "activating"
    }

    /// Returns whether the service was stopped or never started, and has not failed.
    pub(crate) fn is_stopped(&self) -> bool {
        self.active == "inactive"
    }

    /// Returns whether the service starts at boot. Static units are started by other units.
    fn enabled(&self) -> bool {
        matches!(self.enabled.as_str(), "enabled" | "static" | "alias" | "generated")
    }

    /// Returns the difference if the service would not start at boot, and can be enabled.
    pub(crate) fn disabled(&self) -> Option<Drift> {
        let drift = || Drift::of_service(&self.unit, &self.enabled, "enabled");
        (self.enabled == "disabled").then(drift)
    }

    /// Returns whether its last run failed.
    pub(crate) fn failed(&self) -> bool {
        self.active == "failed"
    }

    /// Returns whether the service runs or starts at boot.
    pub(crate) fn in_use(&self) -> bool {
        self.active() || self.enabled()
    }

    /// Returns the differences from an active and enabled service.
    pub(crate) fn drifts(&self) -> Vec<Drift> {
        if !self.installed() {
            return vec![Drift::of_service(&self.unit, "not installed", "active and enabled")];
        }
        let mut drifts = Vec::new();
        if !self.active() {
            drifts.push(Drift::stopped_service(&self.unit, &self.active));
        }
        if !self.enabled() {
            drifts.push(Drift::of_service(&self.unit, &self.enabled, "enabled"));
        }
        drifts
    }

    /// Enables the service and starts it, unless it is enabled and active already.
    pub(crate) async fn enable_and_start(&self, host: &dyn Host) -> Result<()> {
        self.enable(host).await?;
        if self.active() {
            return Ok(());
        }
        // The unit may have been corrected since a start that failed.
        reload_units(host).await?;
        systemctl(host, "start", &self.unit).await
    }

    /// Enables the service without starting it.
    pub(crate) async fn enable(&self, host: &dyn Host) -> Result<()> {
        if let Some(why) = self.masked() {
            return Err(HostError::Refused(why));
        }
        if self.enabled() { Ok(()) } else { systemctl(host, "enable", &self.unit).await }
    }

    /// Returns the reason to refuse a masked service.
    pub(crate) fn masked(&self) -> Option<String> {
        let unit = &self.unit;
        (self.load == "masked").then(|| {
            format!(
                "{unit} is masked, so it was disabled on purpose: run `systemctl unmask {unit}` if \
                 it may run"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn checks_share_one_query_for_the_usual_units() {
        let host = FakeHost::with_packages(&["containerd", "kubelet"]);
        let states = async || {
            let mut states = Vec::new();
            for unit in ["kubelet", "firewalld", "containerd"] {
                states.push(ServiceState::of(&host, unit).await.unwrap());
            }
            states
        };
        let alone = states().await;
        let summary = Vec::from_iter(alone.iter().map(|it| (it.installed(), it.active())));
        assert_eq!(summary, [(true, false), (false, false), (true, true)]);
        let before = host.state().programs_started;
        assert_eq!(shared::among(states()).await, alone);
        assert_eq!(host.state().programs_started, before + 1);
    }
}
