//! Waits for a member of etcd, which answers only when it has received and read its database.

use std::time::Duration;

use quorate_proto::Finding;

use crate::goal::{Work, wait};
use crate::host::{Command, Host, HostError, Result};
use crate::kubeadm::etcd_folder;

/// A slow disk or network.
const BYTES_PER_S: u64 = 12 << 20;
/// The files of a small database give less time than this, which is not worth another wait.
const LEAST_S: u64 = 60;

/// Like [`wait::until`], with further time for the data that the member has or is receiving.
pub(in crate::goal) async fn until<F>(
    check: impl Fn() -> F + Send + Sync,
    host: &dyn Host,
    work: &Work<'_>,
    what: &str,
    mut timeout: Duration,
) -> Result<()>
where
    F: Future<Output = Result<Finding>> + Send,
{
    let mut granted_s = 0;
    loop {
        let waited = wait::until(&check, host, work, what, timeout).await;
        if !matches!(waited, Err(HostError::WaitTimeout(_))) {
            return waited;
        }
        let further_s = (bytes(host).await.unwrap_or(0) / BYTES_PER_S).saturating_sub(granted_s);
        if further_s < LEAST_S {
            return waited;
        }
        granted_s += further_s;
        timeout = Duration::from_secs(further_s);
    }
}

async fn bytes(host: &dyn Host) -> Option<u64> {
    let folder = if etcd_folder::has_data(host).await.ok()? {
        format!("{}/snap", etcd_folder::member(host).await.ok()?)
    } else {
        etcd_folder::first_start(host).await.ok()?
    };
    let size = Command::new("du", &["--summarize", "--bytes", &folder]);
    host.output_of(&size).await.ok()?.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use quorate_proto::Drift;

    use super::*;
    use crate::host::Clock as _;
    use crate::host::fake::FakeHost;
    use crate::host::progress::Progress;

    #[tokio::test]
    async fn only_a_large_database_gets_more_time() {
        for (size, is_awaited) in [(100 << 20, false), (8 << 30, true)] {
            let host = FakeHost::bare();
            host.state().cluster.shared().database.live_bytes = size;
            let check = || async {
                let drift = Drift::new("the member", "starting", "healthy");
                Ok(Finding::from_drifts((host.uptime_ms() < 800_000).then_some(drift)))
            };
            let progress = Progress::new(tokio::sync::mpsc::unbounded_channel().0);
            let work = Work { progress: &progress, material: None };
            let waited = until(check, &host, &work, "it votes", Duration::from_secs(180)).await;
            assert_eq!(waited.is_ok(), is_awaited, "{size} bytes");
        }
    }
}
