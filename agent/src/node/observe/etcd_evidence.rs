//! The evidence about the node's etcd member: its alarm, its size, and how fast its disk is now.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::FutureExt as _;
use quorate_proto::diagnosis::EtcdEvidence;
use quorate_proto::metrics::Histogram;

use super::etcd::{self, EtcdMetrics, whole};
use crate::host::{Host, OWN_MEMBER, within};

const HAS_LEADER: &str = "etcd_server_has_leader";
/// Leases alone make an idle cluster write several times within this time.
const FSYNC_WINDOW: Duration = Duration::from_secs(2);
/// For a disk that has always been fast, the window ends with the part that shows two prompt writes.
const PART: Duration = Duration::from_millis(400);
const PROMPT_MS: u64 = EtcdEvidence::SLOW_MS / 10;

pub(super) async fn of(host: &dyn Host, server: Option<SocketAddr>) -> Option<EtcdEvidence> {
    let server = server?;
    let (first, alarm) = tokio::join!(EtcdMetrics::read(host, server), etcd::alarm(host, server));
    let metrics = first.ok()?;
    let fsync = metrics.histogram(etcd::FSYNC).unwrap_or_default();
    let fsync_p99_ms = p99_ms(&fsync);
    let was_fast = fsync_p99_ms.is_some_and(|ms| ms < EtcdEvidence::SLOW_MS);
    let has_leader = metrics.value(HAS_LEADER).map(whole) == Some(1);
    let mut means = Vec::new();
    let mut before = fsync;
    // Any disk stalls now and then, so a slow one has to be slow twice.
    while means.len() < 2 && means.iter().all(|ms| *ms >= EtcdEvidence::SLOW_MS) {
        // Without a leader, etcd would keep the entries waiting.
        if has_leader {
            within(host, PART, provoke_writes(host).boxed()).await;
        }
        let now = if was_fast && means.is_empty() {
            fsync_once_prompt(host, server, &before).await
        } else {
            host.pause(FSYNC_WINDOW).await;
            read_fsync(host, server).await
        };
        let Some(now) = now else { break };
        let Some(mean_ms) = mean_ms(&before, &now) else { break };
        means.push(mean_ms);
        before = now;
    }
    Some(EtcdEvidence {
        alarm: alarm.map(str::to_owned),
        database_bytes: metrics.value(etcd::DATABASE).map_or(0, whole),
        quota_bytes: metrics.value(etcd::QUOTA).map_or(0, whole),
        fsync_now_ms: means.into_iter().min(),
        fsync_p99_ms,
    })
}

/// Has the member write its log twice, for which an idle cluster needs a second or two. The entries
/// change no key and no revision. If it rejects them, the cluster's own writes are the sample.
async fn provoke_writes(host: &dyn Host) {
    for url in OWN_MEMBER {
        // One after the other, because simultaneous entries share one call of fsync.
        if host.etcd_pad(url, 1).await.is_ok() {
            host.etcd_pad(url, 1).await.ok();
            return;
        }
    }
}

/// Returns the histogram as soon as it shows prompt writes after `before`, or at the end of the window.
async fn fsync_once_prompt(
    host: &dyn Host,
    server: SocketAddr,
    before: &Histogram,
) -> Option<Histogram> {
    let end_ms = u128::from(host.uptime_ms()) + FSYNC_WINDOW.as_millis();
    loop {
        let now = read_fsync(host, server).await?;
        if are_prompt(before, &now) || u128::from(host.uptime_ms()) >= end_ms {
            return Some(now);
        }
        host.pause(PART).await;
    }
}

async fn read_fsync(host: &dyn Host, server: SocketAddr) -> Option<Histogram> {
    EtcdMetrics::read(host, server).await.ok()?.histogram(etcd::FSYNC)
}

fn are_prompt(before: &Histogram, now: &Histogram) -> bool {
    now.count() > before.count() + 1 && mean_ms(before, now).is_some_and(|ms| ms < PROMPT_MS)
}

/// Returns the mean time of the calls between two histograms; `None` if there was none.
fn mean_ms(before: &Histogram, now: &Histogram) -> Option<u64> {
    whole((now.sum - before.sum) * 1_000.0).checked_div(now.count().saturating_sub(before.count()))
}

/// Returns the lower bound of the bucket with the 99th percentile.
fn p99_ms(histogram: &Histogram) -> Option<u64> {
    let (all, mut counted, mut lower) = (histogram.count(), 0, 0.0);
    for &(bound, count) in &histogram.buckets {
        counted += count;
        if counted * 100 >= all * 99 {
            break;
        }
        lower = bound;
    }
    (all > 0).then(|| whole(lower * 1_000.0))
}
