//! Decides whether the workers of a load balancer run with its present file.
//!
//! The times of a file cannot tell `touch` from a write. So the executor records the digest of the
//! file that the workers have read, and the times decide only while there is no such record.

use quorate_proto::goal::{BalancerProgram, HealthCheck};

use super::program;
use crate::goal::own_file::{self, TOLERANCE_MS};
use crate::host::{Host, Result};

/// Returns whether the newest worker has read the present content of a file.
pub(super) async fn has_read(host: &dyn Host, worker: &str, path: &str) -> Result<bool> {
    let Some(started_ms) = newest_start_ms(host, worker).await? else { return Ok(true) };
    if host.changed_ms(path).await? <= started_ms + TOLERANCE_MS {
        return Ok(true);
    }
    let record = host.text(&record_path(path)).await?.unwrap_or_default();
    if let Some(loaded) = record.strip_prefix(&format!("{started_ms} ")) {
        return Ok(host.sha256(path).await?.is_some_and(|digest| digest.to_string() == loaded));
    }
    Ok(host.written_ms(path).await? <= started_ms + TOLERANCE_MS
        && !own_file::was_moved_in(host, path, started_ms).await?)
}

/// Records the digest of each configuration that has not changed since its newest worker started.
pub(in crate::goal) async fn record_loaded(host: &dyn Host) -> Result<()> {
    for kind in [BalancerProgram::Haproxy(HealthCheck::Readyz), BalancerProgram::Nginx] {
        let balancer = program(kind);
        let path = balancer.path();
        // The digest is read first, so that the time below shows a write in between.
        let Some(digest) = host.sha256(path).await? else { continue };
        let Some(started_ms) = newest_start_ms(host, balancer.worker()).await? else { continue };
        let record = format!("{started_ms} {digest}");
        if host.changed_ms(path).await? <= started_ms
            && host.text(&record_path(path)).await?.as_ref() != Some(&record)
        {
            host.write(&record_path(path), record.as_bytes(), 0o600).await?;
        }
    }
    Ok(())
}

async fn newest_start_ms(host: &dyn Host, worker: &str) -> Result<Option<u64>> {
    Ok(host.processes(worker).await?.iter().map(|process| process.started_ms).max())
}

fn record_path(path: &str) -> String {
    let name = path.rsplit_once('/').map_or(path, |(_, name)| name);
    format!("/run/quorate/{name}-loaded")
}
