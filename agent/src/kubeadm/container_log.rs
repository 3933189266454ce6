//! Reads the end of a container's log. The kubelet keeps a file N.log for each run, where N is the
//! number of restarts.

use std::time::Duration;

use jiff::Timestamp;

use crate::host::{Command, Host, Result};

/// A disk that hangs must not delay the other evidence.
const DEADLINE: Duration = Duration::from_secs(3);
/// A program that fails at its start does so within this time. A pod's status may show the previous
/// exit for a part of it.
pub(crate) const STARTING_S: i64 = 10;

/// The files of a container's last runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ContainerLog {
    pub(crate) newest: String,
    /// The kubelet deletes it once the newest run has ended.
    previous: Option<String>,
}

impl ContainerLog {
    /// Returns `None` if the directory of a container has no log.
    pub(crate) async fn find(host: &dyn Host, directory: &str) -> Result<Option<Self>> {
        let files = host.list(directory).await?;
        let number = |file: &String| file.strip_suffix(".log")?.parse::<u32>().ok();
        let Some(newest) = files.iter().filter_map(number).max() else { return Ok(None) };
        // A rotated log only seems to have just begun.
        let is_rotated = files.iter().any(|file| file.starts_with(&format!("{newest}.log.")));
        let previous = files.iter().filter_map(number).filter(|run| *run < newest).max();
        let path = |run| format!("{directory}/{run}.log");
        Ok(Some(Self {
            newest: path(newest),
            previous: previous.filter(|_| !is_rotated).map(path),
        }))
    }

    /// Returns the end of the newest run, or of the one that had exited by `exited_s`.
    ///
    /// In a crash loop, the kubelet may have started the next run since the exit was seen. That run
    /// has not logged the cause yet.
    pub(crate) async fn end(&self, host: &dyn Host, exited_s: Option<i64>) -> Result<String> {
        let newest = end_of(host, &self.newest).await?;
        let (Some(previous), Some(exited_s)) = (&self.previous, exited_s) else {
            return Ok(newest);
        };
        // A run that began in the future is from before the clock was set back.
        let since_exit = exited_s..=host.clock_s().await;
        let began_s = if newest.is_empty() {
            let age_ms = host.uptime_ms().saturating_sub(host.written_ms(&self.newest).await?);
            since_exit.end().checked_sub_unsigned(age_ms / 1_000)
        } else {
            first_time_s(&newest)
        };
        if !began_s.is_some_and(|began_s| since_exit.contains(&began_s)) {
            return Ok(newest);
        }
        let previous = end_of(host, previous).await?;
        // If it was deleted meanwhile, the newest run has ended too.
        if previous.is_empty() { end_of(host, &self.newest).await } else { Ok(previous) }
    }
}

/// Returns no text for a file that the kubelet has removed.
async fn end_of(host: &dyn Host, path: &str) -> Result<String> {
    let command = Command::new("tail", &["--bytes=65536", "--", path]).within(DEADLINE);
    Ok(host.run(&command).await?.stdout)
}

/// Returns the time of the first line, unless its beginning is cut off.
fn first_time_s(log: &str) -> Option<i64> {
    log.split(' ').next()?.parse().ok().map(Timestamp::as_second)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::Clock as _;
    use crate::host::fake::FakeHost;

    const DIRECTORY: &str = "/var/log/pods/kube-system_etcd-cp-1_1a/etcd";
    const NEXT: &str = "1970-01-01T01:00:00.4Z stderr F starting";

    /// Returns a node whose container has exited at 00:59:58, and started again at 01:00:00.
    fn restarted(files: &[(&str, &str)]) -> FakeHost {
        let host = FakeHost::bare();
        host.state().machine.clock_ms = 3_600_900;
        for (file, text) in [("9.log", "cause")].iter().chain(files) {
            host.state().put(&format!("{DIRECTORY}/{file}"), text);
        }
        host
    }

    async fn find(host: &FakeHost) -> ContainerLog {
        ContainerLog::find(host, DIRECTORY).await.unwrap().unwrap()
    }

    async fn end(host: &FakeHost) -> String {
        find(host).await.end(host, Some(3_598)).await.unwrap()
    }

    #[tokio::test]
    async fn empty_log_is_new_only_at_first() {
        let host = restarted(&[("10.log", "")]);
        assert_eq!(end(&host).await, "cause");
        host.pause(Duration::from_mins(1)).await;
        assert_eq!(end(&host).await, "");
    }

    #[tokio::test]
    async fn rotated_log_is_not_a_new_run() {
        assert_eq!(end(&restarted(&[("10.log", NEXT)])).await, "cause");
        let host = restarted(&[("10.log", NEXT), ("10.log.19700101-010000", "earlier")]);
        assert_eq!(end(&host).await, NEXT);
    }

    #[tokio::test]
    async fn deleted_previous_log_gives_the_newest() {
        let host = restarted(&[("10.log", NEXT)]);
        let log = find(&host).await;
        host.state().files.remove(&format!("{DIRECTORY}/9.log"));
        assert_eq!(log.end(&host, Some(3_598)).await.unwrap(), NEXT);
    }
}
