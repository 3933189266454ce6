//! Reads the logs that the kubelet keeps of a container, also those of its former starts.
//!
//! They are /var/log/pods/NAMESPACE_POD_UID/CONTAINER/N.log. The kubelet renames a full one to
//! N.log.TIME, so a file is recognised by the time of its first record. It compresses still older
//! ones, which are not read.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use jiff::Timestamp;
use quorate_proto::LogLine;
use quorate_proto::redact::LONGEST_LINE;

use super::{Portions, Records};
use crate::host::{Host, HostError, Result};
use crate::kubeadm::manifest;

const PODS: &str = "/var/log/pods";
/// Bytes that are read at a time.
const PORTION: usize = 64 << 10;
/// More bytes than the time of a record has.
const TIME: usize = 64;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A container, in pods whose names begin with its own.
#[derive(Clone, Copy)]
pub(super) struct Container {
    pub namespace: &'static str,
    pub name: &'static str,
}

/// How far a file was read.
#[derive(Default)]
struct Position {
    offset: u64,
    /// The number of further records that are omitted.
    skipped: usize,
    records: Records,
    /// The first parts of a line that the runtime has split.
    partial: String,
}

struct Reader {
    host: Arc<dyn Host>,
    container: Container,
    follow: bool,
    /// By the time of the file's first record.
    positions: BTreeMap<Timestamp, Position>,
    /// The files of this pass that are not read to their end yet.
    pending: BTreeMap<Timestamp, String>,
}

/// Returns the lines of all files, oldest file first; `None` if there is none, and none is awaited.
pub(super) async fn read(
    host: Arc<dyn Host>,
    container: Container,
    tail: Option<u32>,
    follow: bool,
) -> Result<Option<Portions>> {
    let mut pending = files(&*host, container).await?;
    let is_awaited = follow && host.read(&manifest::path(container.name)).await?.is_some();
    if pending.is_empty() && !is_awaited {
        return Ok(None);
    }
    let mut positions = BTreeMap::new();
    if let Some(tail) = tail {
        let mut wanted = usize::try_from(tail).unwrap_or(usize::MAX);
        for (first, path) in pending.iter().rev() {
            let (records, end) = measure(&*host, path).await?;
            let position = match wanted {
                0 => Position { offset: end, ..Position::default() },
                _ => Position { skipped: records.saturating_sub(wanted), ..Position::default() },
            };
            positions.insert(*first, position);
            wanted = wanted.saturating_sub(records);
        }
        // A file may have been renamed meanwhile.
        pending = files(&*host, container).await?;
    }
    let reader = Reader { host, container, follow, positions, pending };
    let portions = stream::try_unfold(reader, |mut reader| async {
        Ok(reader.next().await?.map(|lines| (lines, reader)))
    });
    Ok(Some(portions.boxed()))
}

impl Reader {
    /// Returns the next portion, which may be empty; `None` at the end.
    async fn next(&mut self) -> Result<Option<Vec<LogLine>>> {
        let host = &*self.host;
        let Some((first, path)) = self.pending.first_key_value() else {
            if !self.follow {
                return Ok(None);
            }
            host.pause(POLL_INTERVAL).await;
            self.pending = files(host, self.container).await?;
            // A listing can miss a file that is being renamed, but not an older one than all others.
            if let Some(oldest) = self.pending.keys().next() {
                self.positions = self.positions.split_off(oldest);
            }
            return Ok(Some(Vec::new()));
        };
        let (first, position) = (*first, self.positions.entry(*first).or_default());
        let bytes = part(host, path, position.offset, PORTION).await?;
        if first_time(host, path).await? != Some(first) {
            self.pending = files(host, self.container).await?.split_off(&first);
            return Ok(Some(Vec::new()));
        }
        if bytes.len() < PORTION {
            self.pending.remove(&first);
        }
        Ok(Some(position.lines(&bytes)))
    }
}

impl Position {
    /// Returns the lines that the next bytes complete. A record is `TIME STREAM TAG MESSAGE`, and
    /// the tag `P` means that the next one continues its line.
    fn lines(&mut self, bytes: &[u8]) -> Vec<LogLine> {
        self.offset += length(bytes);
        let records = self.records.push(bytes);
        let skipped = self.skipped.min(records.len());
        self.skipped -= skipped;
        let mut lines = Vec::new();
        for record in records.iter().skip(skipped) {
            let mut fields = record.splitn(4, ' ');
            let Some(Ok(time)) = fields.next().map(str::parse::<Timestamp>) else { continue };
            let (tag, message) = (fields.nth(1), fields.next().unwrap_or_default());
            // The filter for secrets needs more than it keeps, to know that the line is cut.
            if self.partial.len() <= LONGEST_LINE {
                self.partial.push_str(message);
            }
            if tag != Some("P") {
                let text = std::mem::take(&mut self.partial);
                lines.push(LogLine { at_us: time.as_microsecond(), text });
            }
        }
        lines
    }
}

/// Returns the paths of the files that have a record, by the time of their first one.
async fn files(host: &dyn Host, container: Container) -> Result<BTreeMap<Timestamp, String>> {
    let Container { namespace, name } = container;
    let (mut files, prefix) = (BTreeMap::new(), format!("{namespace}_{name}-"));
    for pod in host.list(PODS).await?.iter().filter(|pod| pod.starts_with(&prefix)) {
        let folder = format!("{PODS}/{pod}/{name}");
        for file in host.list(&folder).await? {
            let path = format!("{folder}/{file}");
            // A compressed file does not begin with a time.
            files.extend(first_time(host, &path).await?.map(|first| (first, path)));
        }
    }
    Ok(files)
}

async fn first_time(host: &dyn Host, path: &str) -> Result<Option<Timestamp>> {
    let start = part(host, path, 0, TIME).await?;
    Ok(String::from_utf8_lossy(&start).split_once(' ').and_then(|(time, _)| time.parse().ok()))
}

/// Returns the number of complete records in a file, and the offset after the last one.
async fn measure(host: &dyn Host, path: &str) -> Result<(usize, u64)> {
    let (mut records, mut end, mut offset) = (0, 0, 0);
    loop {
        let bytes = part(host, path, offset, PORTION).await?;
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            offset += length(piece);
            if piece.ends_with(b"\n") {
                (records, end) = (records + 1, offset);
            }
        }
        if bytes.len() < PORTION {
            return Ok((records, end));
        }
    }
}

/// Returns a part of a file; empty if the kubelet has removed the file.
async fn part(host: &dyn Host, path: &str, offset: u64, bytes: usize) -> Result<Vec<u8>> {
    match host.read_part(path, offset, bytes).await {
        Err(HostError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        read => read,
    }
}

fn length(bytes: &[u8]) -> u64 {
    bytes.len().try_into().unwrap_or(u64::MAX)
}
