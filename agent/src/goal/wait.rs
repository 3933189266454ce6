//! Repeats a check until it is satisfied, for states that other components bring about.

use std::time::Duration;

use quorate_proto::{ActivityKind, Drift, Finding, in_one_line};

use super::Work;
use crate::host::{Host, HostError, Result};
use crate::kubernetes::watch::{Changes, Watched};

/// Most differences in an error.
const MAX_IN_ERROR: usize = 10;
/// Most differences in one line of progress.
const MAX_IN_PROGRESS: usize = 2;
/// After so many, the check that follows each step reports the state.
const MAX_RELAPSES: usize = 5;
/// Kubernetes takes longer for any change, and a check is much faster.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A long wait checks less often, and ends later by at most this fraction of its time.
const SLOWDOWN: u64 = 50;
const LONGEST_INTERVAL: Duration = Duration::from_secs(5);

/// When a wait fails.
#[derive(Debug, Clone, Copy)]
pub(super) enum Timeout {
    SinceStart(Duration),
    /// Since the number of differences last reached a new low, for waits that grow with the cluster.
    SinceProgress(Duration),
}

impl From<Duration> for Timeout {
    fn from(time: Duration) -> Self {
        Self::SinceStart(time)
    }
}

/// Waits until the check is satisfied, for at most `timeout`. `what` describes that state in
/// messages, such as "the API server of cp-1 is ready".
pub(super) async fn until<F>(
    check: impl Fn() -> F + Send,
    host: &dyn Host,
    work: &Work<'_>,
    what: &str,
    timeout: Duration,
) -> Result<()>
where
    F: Future<Output = Result<Finding>> + Send,
{
    watching(Vec::new(), check, host, work, what, timeout).await
}

/// Like [`until`], for a check of objects in the cluster: it is repeated when these change.
pub(super) async fn watching<F>(
    watched: Vec<Watched>,
    check: impl Fn() -> F + Send,
    host: &dyn Host,
    work: &Work<'_>,
    what: &str,
    timeout: impl Into<Timeout> + Send,
) -> Result<()>
where
    F: Future<Output = Result<Finding>> + Send,
{
    let (timeout, follows_progress) = match timeout.into() {
        Timeout::SinceStart(time) => (time, false),
        Timeout::SinceProgress(time) => (time, true),
    };
    work.progress.doing(ActivityKind::Wait, format!("waiting until {what}"));
    let mut changes = Changes::of(host, watched).await;
    let (mut started_ms, mut fewest) = (host.uptime_ms(), usize::MAX);
    let mut reported = String::new();
    loop {
        let found = match Box::pin(check()).await {
            Ok(Finding::Satisfied) => return Ok(()),
            Ok(Finding::Drifted(drifts)) => {
                if follows_progress && drifts.len() < fewest {
                    (started_ms, fewest) = (host.uptime_ms(), drifts.len());
                }
                let pending = summary(&drifts, MAX_IN_PROGRESS);
                if pending != reported {
                    let text = format!("waiting until {what}; {pending}");
                    work.progress.doing(ActivityKind::Wait, text);
                    reported = pending;
                }
                summary(&drifts, MAX_IN_ERROR)
            }
            Ok(Finding::Unknown { why }) => why,
            Ok(Finding::Refused { why }) | Err(HostError::Refused(why)) => {
                return Err(HostError::Refused(why));
            }
            Err(error) => in_one_line(&error),
        };
        let waited_ms = host.uptime_ms().saturating_sub(started_ms);
        if u128::from(waited_ms) >= timeout.as_millis() {
            let seconds = timeout.as_secs();
            return Err(HostError::WaitTimeout(format!(
                "waited {seconds} s until {what} ({found}): fix that, then run the same command again"
            )));
        }
        let left = timeout.saturating_sub(Duration::from_millis(waited_ms));
        let interval = Duration::from_millis(waited_ms / SLOWDOWN).min(left);
        changes.next(host, interval.clamp(POLL_INTERVAL, LONGEST_INTERVAL)).await;
    }
}

/// Like [`until`], and starts again unless the check is still satisfied after `steady`.
pub(super) async fn until_steady<F>(
    check: impl Fn() -> F + Send + Sync,
    host: &dyn Host,
    work: &Work<'_>,
    what: &str,
    (timeout, steady): (Duration, Duration),
) -> Result<()>
where
    F: Future<Output = Result<Finding>> + Send,
{
    for _ in 0..MAX_RELAPSES {
        until(&check, host, work, what, timeout).await?;
        host.pause(steady).await;
        if check().await.is_ok_and(|found| found.is_satisfied()) {
            break;
        }
    }
    Ok(())
}

/// Returns the first `most` differences, and the number of further ones.
pub(super) fn summary(drifts: &[Drift], most: usize) -> String {
    let each = drifts.iter().map(|drift| format!("{}: {}", drift.what, drift.found));
    let more = drifts.len().saturating_sub(most);
    let more = (more > 0).then(|| format!("and {more} more"));
    each.take(most).chain(more).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::Clock as _;
    use crate::host::fake::FakeHost;
    use crate::host::progress::Progress;

    #[tokio::test]
    async fn progress_extends_the_wait() {
        let host = FakeHost::bare();
        // One node is Ready every 40 s, except the last one.
        let check = || async {
            let left = 5 - usize::try_from(host.uptime_ms() / 40_000).unwrap().min(4);
            Ok(Finding::Drifted(vec![Drift::new("a node", "not Ready", "Ready"); left]))
        };
        let progress = Progress::new(tokio::sync::mpsc::unbounded_channel().0);
        let work = Work { progress: &progress, material: None };
        let timeout = Timeout::SinceProgress(Duration::from_secs(60));
        watching(Vec::new(), check, &host, &work, "all are Ready", timeout).await.unwrap_err();
        let late_ms = host.uptime_ms() - 220_000;
        assert!(late_ms <= 40_000 / SLOWDOWN, "{late_ms}");
    }

    #[tokio::test]
    async fn relapse_starts_the_wait_again() {
        let host = FakeHost::bare();
        let check = || async {
            let has_relapsed = (1_000..5_000).contains(&host.uptime_ms());
            let drifts = vec![Drift::new("the API server", "not ready", "ready")];
            Ok(if has_relapsed { Finding::Drifted(drifts) } else { Finding::Satisfied })
        };
        let progress = Progress::new(tokio::sync::mpsc::unbounded_channel().0);
        let work = Work { progress: &progress, material: None };
        let times = (Duration::from_secs(60), Duration::from_secs(3));
        until_steady(check, &host, &work, "it serves", times).await.unwrap();
        assert_eq!(host.uptime_ms(), 8_000);
    }
}
