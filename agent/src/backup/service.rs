//! Starts the servers of a check as transient services, and reports why one has failed.

use std::time::Duration;

use serde_json::Value;

use crate::host::{Command, Host, HostError, Result, Unit, systemd};

/// For etcd with 8 GiB, the largest database that it recommends, on a slow disk.
const DEADLINE: Duration = Duration::from_mins(30);

/// A temporary server has all keys of the cluster, and the arguments of a real one. It gets a /dev
/// and a network of its own, and everything else is read-only. Unix sockets stay reachable, for the
/// temporary etcd and for KMS plugins, which may listen in /tmp.
const CONFINEMENT: [&str; 8] = [
    "ProtectSystem=strict",
    "ProtectHome=read-only",
    "ProtectKernelTunables=yes",
    "ProtectControlGroups=yes",
    "PrivateDevices=yes",
    "PrivateNetwork=yes",
    "ReadOnlyPaths=-/dev/shm -/dev/mqueue -/run -/tmp -/var/tmp",
    // The copy of an external member's data belongs to the user etcd.
    "CapabilityBoundingSet=CAP_DAC_OVERRIDE CAP_FOWNER",
];

/// Starts a temporary server, which can write only below the work folder.
pub(super) async fn start_confined(
    host: &dyn Host,
    unit: &str,
    options: &[&str],
    line: &[&str],
) -> Result<()> {
    let folder = super::FOLDER;
    // etcd 3.5 removes the name of its peer socket from its working directory, and hangs if that fails.
    let own = ["ReadWritePaths", "WorkingDirectory", "Environment=TMPDIR"]
        .map(|name| format!("{name}={folder}"));
    let properties = CONFINEMENT.into_iter().chain(own.iter().map(String::as_str));
    let properties = Vec::from_iter(properties.map(|property| format!("--property={property}")));
    let all = Vec::from_iter(properties.iter().map(String::as_str).chain(options.iter().copied()));
    // With the type simple, the start would return before the unit has its network.
    start(host, unit, &[&["--service-type=exec"], &all[..]].concat(), line).await
}

/// Returns a command that runs in the network of a confined unit. It fails once that has ended.
pub(super) async fn in_network_of(
    host: &dyn Host,
    unit: &str,
    command: Command,
) -> Result<Command> {
    let show = Command::new("systemctl", &["show", "--property=MainPID", "--value", "--", unit]);
    let network = format!("--net=/proc/{}/ns/net", host.output_of(&show).await?.trim());
    let args = [network, "--".to_owned(), command.program].into_iter().chain(command.args);
    Ok(Command { program: "nsenter".to_owned(), args: args.collect(), ..command })
}

/// Starts a command line as a unit, which ends after an hour at the latest. `options` are those of
/// `systemd-run`.
pub(crate) async fn start(
    host: &dyn Host,
    unit: &str,
    options: &[&str],
    line: &[&str],
) -> Result<()> {
    let since_s = host.clock_s().await;
    match host.output_of(&systemd_run(unit, options, line)).await {
        Ok(_) => Ok(()),
        Err(error) => Err(failure(host, unit, since_s, &error).await),
    }
}

fn systemd_run(unit: &str, options: &[&str], line: &[&str]) -> Command {
    // The journal cannot look up the unit of a process that has ended immediately.
    let identifier = format!("--property=SyslogIdentifier={unit}");
    let mut args = vec!["--collect", "--unit", unit, &identifier];
    args.extend(["--property=RuntimeMaxSec=1h", "--property=Nice=10", "--property=UMask=0077"]);
    args.extend(options);
    systemd::transient(args, Unit::LAUNCHER, line).within(DEADLINE)
}

/// Returns whether a unit is running.
pub(crate) async fn is_active(host: &dyn Host, unit: &str) -> Result<bool> {
    let command = Command::new("systemctl", &["is-active", "--quiet", "--", unit]);
    Ok(host.run(&command).await?.status == 0)
}

/// Returns the error of a unit that has ended, from its log since a time. `symptom` is used if the
/// log is empty.
pub(crate) async fn failure(
    host: &dyn Host,
    unit: &str,
    since_s: i64,
    symptom: &HostError,
) -> HostError {
    host.run(&Command::new("journalctl", &["--sync"])).await.ok();
    let since = format!("--since=@{since_s}");
    let args = ["--identifier", unit, &since, "--reverse", "--lines=200", "--output=cat"];
    let log = host.output_of(&Command::new("journalctl", &args)).await.unwrap_or_default();
    let why = cause(&log).unwrap_or_else(|| super::reason(symptom));
    HostError::Refused(format!("{unit} did not start: {why}"))
}

/// Returns the last message in a log whose newest line is first, without Go's stack trace.
fn cause(log: &str) -> Option<String> {
    let panic = log.lines().find(|line| line.starts_with("panic: "));
    let line = panic.or_else(|| log.lines().find(|line| !line.trim().is_empty()))?;
    let entry: Value = serde_json::from_str(line).unwrap_or_default();
    let parts = Vec::from_iter(["msg", "error"].iter().filter_map(|it| entry.get(it)?.as_str()));
    Some(if parts.is_empty() { line.to_owned() } else { parts.join(": ") })
}

#[cfg(test)]
mod tests {
    use super::{cause, systemd_run};

    #[test]
    fn argument_is_not_expanded() {
        let command = systemd_run("unit", &[], &["kube-apiserver", "--oidc-groups-prefix=${TEAM}"]);
        assert_eq!(command.args.last().unwrap(), "--oidc-groups-prefix=$${TEAM}");
    }

    #[test]
    fn cause_has_no_stack_trace() {
        let fatal = r#"{"msg":"cannot listen","error":"denied","stacktrace":"main.main"}"#;
        assert_eq!(cause(&format!("{fatal}\nolder\n")).unwrap(), "cannot listen: denied");
        assert_eq!(cause("\tmain.go:31\n\npanic: bad page\nolder\n").unwrap(), "panic: bad page");
        assert_eq!(cause("\n"), None);
    }
}
