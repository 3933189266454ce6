//! Repeats downloads that a server has refused for the moment, or has cut short.
//!
//! pkgs.k8s.io and public registries limit the requests of an address, which all nodes behind a NAT
//! share. A wrong URL, a wrong key and a missing route fail at the first attempt.

use std::time::Duration;

use quorate_proto::ActivityKind;

use super::Work;
use crate::host::{Host, HostError, Result};

/// The pauses between attempts. Together they outlast a limit that counts requests per minute.
const PAUSES_S: [u64; 9] = [1, 2, 4, 8, 15, 15, 15, 15, 15];
const BUSY_STATUSES: [&str; 6] = ["408", "429", "500", "502", "503", "504"];
/// The texts of apt, containerd and dnf for a busy server or an incomplete response, in lower case.
const TEXTS: [&str; 22] = [
    "too many requests",
    "toomanyrequests",
    "internal server error",
    "bad gateway",
    "service unavailable",
    "gateway time",
    "connection reset",
    "connection failed",
    "error reading from server",
    "undetermined error",
    "non-properly terminated",
    "file has unexpected size",
    "hash sum mismatch",
    "unexpected eof",
    ": eof",
    "short read",
    "unexpected commit",
    "stream error",
    "tls handshake timeout",
    "no progress in",
    "all mirrors were already tried",
    "operation too slow",
];
/// The codes of curl for a partial file, no response, a failed read, and errors of HTTP/2.
const OF_CURL: [&str; 5] = ["18", "52", "56", "16", "92"];

/// Makes attempts until one ends in another way than by such a failure, ten at most.
pub(super) async fn patiently<T, F>(
    host: &dyn Host,
    work: &Work<'_>,
    kind: ActivityKind,
    attempt: impl Fn() -> F + Send,
) -> Result<T>
where
    F: Future<Output = Result<T>> + Send,
{
    for (number, pause_s) in (2..).zip(PAUSES_S) {
        let cause = match attempt().await {
            Ok(done) => return Ok(done),
            Err(error) => passing_cause(&error).map(str::to_owned).ok_or(error)?,
        };
        let all = PAUSES_S.len() + 1;
        let text = format!("download failed, attempt {number} of {all} in {pause_s} s: {cause}");
        work.progress.doing(kind, text);
        // Nodes that have failed together do not return together.
        let spread_ms = host.clock_ms().await % 1_000;
        host.pause(Duration::from_millis(pause_s * 1_000 + spread_ms)).await;
    }
    attempt().await
}

/// Returns the line of an error which shows that another attempt may succeed.
fn passing_cause(error: &HostError) -> Option<&str> {
    let lines = if let HostError::Failed { output, .. } = error {
        output.as_slice()
    } else if let HostError::NotYet(why) = error {
        std::slice::from_ref(why)
    } else {
        return None;
    };
    lines.iter().rev().map(|line| line.trim()).find(|line| is_passing(line))
}

fn is_passing(line: &str) -> bool {
    let line = line.to_lowercase();
    let follows = |starts: &[&str], values: &[&str]| {
        let mut rests = starts.iter().flat_map(|start| line.split(start).skip(1));
        rests.any(|it| values.contains(&it.split([' ', ')']).next().unwrap_or_default()))
    };
    // apt puts two spaces between a URL and its status.
    let is_of_apt = line.contains("failed to fetch") && follows(&["  "], &BUSY_STATUSES);
    is_of_apt
        || TEXTS.iter().any(|text| line.contains(text))
        || follows(&["returned error: ", "status code: "], &BUSY_STATUSES)
        || follows(&["curl: (", "curl error ("], &OF_CURL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_busy_or_incomplete_responses_pass() {
        for line in [
            "E: Failed to fetch https://k/deb/InRelease  429   [IP: 192.0.2.1 443]",
            "E: Failed to fetch https://k/a.deb  Error reading from server. Remote end closed connection",
            "curl: (22) The requested URL returned error: 503",
            "curl: (18) transfer closed with 512 bytes remaining to read",
            "  - Status code: 429 for https://k/rpm/repodata/repomd.xml (IP: 192.0.2.1)",
            ">>> Status code: 429 for https://k/rpm/repodata/repomd.xml (IP: 192.0.2.1)",
            "  - Curl error (18): Transferred a partial file for https://k/a.rpm",
            "failed to copy: short read: expected 1024 bytes but got 512: unexpected EOF",
            "pulling from host r failed with status code [manifests 3.10]: 429 Too Many Requests",
        ] {
            assert!(is_passing(line), "{line}");
        }
        for line in [
            "E: Failed to fetch https://k/429/a.deb  404  Not Found",
            "Get:1 https://k/deb  Packages [429 B]",
            "curl: (22) The requested URL returned error: 403",
            "curl: (6) Could not resolve host: k",
            "failed to resolve reference \"r/pause:500\": not found",
        ] {
            assert!(!is_passing(line), "{line}");
        }
    }
}
