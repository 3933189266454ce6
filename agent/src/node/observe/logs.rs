//! Reads the ends of the logs of services and system pods.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_proto::Redactor;
use quorate_proto::diagnosis::PodLog;
use quorate_proto::redact::Lines;

use crate::host::systemd::ServiceState;
use crate::host::{Command, Host, Result};
use crate::kubeadm::container_log::{ContainerLog, STARTING_S};
use crate::kubeadm::manifest::COMPONENTS;

const PODS: &str = "/var/log/pods";
/// Most lines of a log. A panic of Go, or the usage of etcd, follows the line with the cause.
const LINES: usize = 200;
/// Most characters of a line.
const LINE: usize = 1_000;
/// Most containers whose log is read.
const CONTAINERS: usize = 16;
/// A damaged journal, or a disk that hangs, must not delay the other evidence.
const DEADLINE: Duration = Duration::from_secs(3);

/// Returns the journal of a service since the start of its current run, or of the one that has
/// exited.
pub(super) async fn of_service(
    host: &dyn Host,
    unit: &str,
    has_exited: bool,
) -> Result<Vec<String>> {
    // Newest first, because only the beginning of a huge output is kept.
    let args = ["--unit", unit, "--lines", &LINES.to_string(), "--reverse", "--output=short-iso"];
    let command = Command::new("journalctl", &[&args[..], &["--quiet", "--no-pager"]].concat());
    let output = host.output_of(&command.within(DEADLINE)).await?;
    let mut entries: Vec<Vec<&str>> = Vec::new();
    for line in output.lines() {
        match entries.last_mut() {
            // The further lines of an entry are indented.
            Some(entry) if line.starts_with(' ') => entry.push(line),
            Some(_) | None => entries.push(vec![line]),
        }
    }
    let mut lines = cleaned(&entries.into_iter().rev().flatten().collect::<Vec<_>>());
    Ok(lines.split_off(start_of_run(&lines, has_exited)))
}

/// Returns the end of the log of a service or a static pod that may have exited.
pub(crate) async fn log_of(host: &dyn Host, name: &str, is_pod: bool) -> Result<Vec<String>> {
    if !is_pod {
        return of_service(host, name, !ServiceState::of(host, name).await?.active()).await;
    }
    let all = of_pods(host, &Exited::among(host, &[name]).await?).await?;
    let own = all.into_iter().find(|log| log.container == name);
    Ok(own.map(|own| own.log).unwrap_or_default())
}

fn start_of_run(lines: &[String], has_exited: bool) -> usize {
    let last = |text, end| lines.iter().take(end).rposition(|line| line.contains(text));
    // For a service that reports its readiness, "Started" follows the lines of its start.
    let start =
        |end| last(" systemd[1]: Starting ", end).or_else(|| last(" systemd[1]: Started ", end));
    let Some(newest) = start(lines.len()) else { return 0 };
    let previous = start(newest);
    // In a crash loop, systemd may have started the next run since the state was read. That run
    // has not logged the cause yet.
    let is_next = has_exited
        && last(": Scheduled restart job", newest) > previous
        && last(": Failed with result", lines.len()) < Some(newest);
    if is_next { previous.unwrap_or_default() } else { newest }
}

/// The components of the control plane that had no process at a moment.
#[derive(Default)]
pub(super) struct Exited {
    names: Vec<String>,
    at_s: i64,
}

impl Exited {
    /// Returns those of some components that have no process. Logs that were read earlier may lack
    /// the cause.
    pub(super) async fn among(host: &dyn Host, components: &[&str]) -> Result<Self> {
        let at_s = host.clock_s().await;
        let mut names = Vec::new();
        for &name in components {
            if host.processes(name).await?.is_empty() {
                names.push(name.to_owned());
            }
        }
        Ok(Self { names, at_s })
    }

    pub(super) fn has(&self, component: &str) -> bool {
        self.names.iter().any(|name| name == component)
    }
}

/// Returns the log of each container in namespaces that begin with `kube-`.
pub(super) async fn of_pods(host: &dyn Host, exited: &Exited) -> Result<Vec<PodLog>> {
    let mut newest: BTreeMap<(bool, String, String), (u64, ContainerLog)> = BTreeMap::new();
    for folder in host.list(PODS).await?.iter().filter(|folder| folder.starts_with("kube-")) {
        // The folder is NAMESPACE_NAME_UID, and a static pod has one for each of its versions.
        let pod = folder.split('_').take(2).collect::<Vec<_>>().join("/");
        for container in host.list(&format!("{PODS}/{folder}")).await? {
            let folder = format!("{PODS}/{folder}/{container}");
            let Some(log) = ContainerLog::find(host, &folder).await? else { continue };
            let log = (host.written_ms(&log.newest).await?, log);
            let is_other = !COMPONENTS.contains(&container.as_str());
            let known = newest.entry((is_other, pod.clone(), container)).or_default();
            *known = log.max(known.clone());
        }
    }
    let now_s = host.clock_s().await;
    let mut logs = Vec::new();
    for ((is_other, pod, container), (_, log)) in newest.into_iter().take(CONTAINERS) {
        // The coordinator learns of the exit of other containers from the status of their pods.
        let exited_s = if is_other {
            Some(now_s - STARTING_S)
        } else {
            exited.has(&container).then_some(exited.at_s)
        };
        logs.push(async move {
            let end = log.end(host, exited_s).await?;
            Ok(PodLog { pod, container, log: cleaned(&end.lines().collect::<Vec<_>>()) })
        });
    }
    join_all(logs).await.into_iter().collect()
}

/// Returns the last lines, cut, and without secrets and control sequences.
fn cleaned(lines: &[&str]) -> Vec<String> {
    // The redactor would not recognise a key whose first line is cut off.
    let marker = lines.iter().position(|line| line.contains("PRIVATE KEY-----"));
    let is_end = |at: &usize| lines.get(*at).is_some_and(|line| !line.contains("-----BEGIN "));
    let cut_key = marker.filter(is_end).map_or(0, |at| at + 1);
    let mut redactor = Lines::new(Redactor::default());
    let shown = |line: &&str| redactor.line(line).chars().take(LINE).collect();
    let mut lines: Vec<String> = lines.iter().skip(cut_key).map(shown).collect();
    lines.split_off(lines.len().saturating_sub(LINES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_in_a_crash_loop_keeps_the_cause() {
        let [started, cause, failed, restart] = [
            "node systemd[1]: Started kubelet.service",
            "node kubelet[7]: unknown flag: --no-such-flag",
            "node systemd[1]: kubelet.service: Failed with result 'exit-code'.",
            "node systemd[1]: kubelet.service: Scheduled restart job, restart counter is at 2.",
        ];
        let start = |lines: &[&str], has_exited| start_of_run(&cleaned(lines), has_exited);
        let restarted = [restart, started, cause, failed, restart, started];
        assert_eq!(start(&restarted, true), 1);
        assert_eq!(start(&restarted, false), 5, "it has recovered");
        assert_eq!(start(&[started, cause, failed, restart, started, failed], true), 4);
        assert_eq!(start(&[restart, started, cause, failed, started], true), 4, "started by hand");
    }
}
