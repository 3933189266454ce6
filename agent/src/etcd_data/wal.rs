//! Reads the write-ahead log of etcd. A member that has started without a quorum answers no client,
//! so nothing else shows how new its data are, and of which cluster.
//!
//! The format is that of `server/storage/wal` in etcd v3.5 to v3.7: each record follows its length
//! as a little-endian `u64`, whose highest byte has the length of the padding after it.

use std::collections::VecDeque;
use std::time::Duration;

use prost::Message as _;
use quorate_proto::generated::etcd::{HardState, Metadata, RaftEntry, WalRecord};

use crate::host::{Command, Host, Result};
use crate::kubeadm::etcd_folder;

/// The type of records with [`Metadata`].
const METADATA: i64 = 1;
/// The type of records with a [`RaftEntry`].
const ENTRY: i64 = 2;
/// The type of records with a [`HardState`].
const STATE: i64 = 3;
/// Bytes. No such record is longer.
const LONGEST_STATE: usize = 64;
/// Bytes that are read together. A file has 64 MB.
const PART: usize = 1 << 20;
/// So many records at the end are verified. A power failure damages only those of the last write.
const VERIFIED: usize = 512;
/// Describe must be fast.
const DEADLINE: Duration = Duration::from_millis(1_500);

/// Where a log ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct End {
    /// The raft index of the last entry that the member knows to be committed.
    pub(crate) commit: u64,
    /// The term and the index of the last entry. Of a majority's logs, the one with the greatest
    /// pair has all acknowledged writes.
    pub(crate) last_entry: (u64, u64),
    term: u64,
    /// The offset after the last undamaged record, and its checksum.
    length: u64,
    crc: u32,
}

/// Returns the end of the member's log; `None` if it cannot be read in time.
pub(crate) async fn end(host: &dyn Host) -> Option<End> {
    let read = async {
        let path = newest_file(host, &etcd_folder::wal(host).await.ok()?).await.ok()??;
        end_of(host, &path).await.ok()?
    };
    tokio::select! {
        biased;
        found = read => found,
        () = host.pause(DEADLINE) => None,
    }
}

/// Marks all entries in the copy of a log as committed, as a newly elected leader would.
///
/// etcd acknowledges a write before the index of its commit is on any disk, and
/// `--force-new-cluster` discards the entries after that index.
pub(crate) async fn commit_all(host: &dyn Host, folder: &str) -> Result<()> {
    let Some(path) = newest_file(host, folder).await? else { return Ok(()) };
    let Some(end) = end_of(host, &path).await?.filter(|end| end.last_entry.1 > end.commit) else {
        return Ok(());
    };
    let (term, commit) = end.last_entry;
    let state = HardState { term: term.max(end.term), commit }.encode_to_vec();
    let record = format!("{folder}.last-record");
    host.write(&record, &framed(STATE, state, end.crc).0, 0o600).await?;
    // dd also cuts off what follows.
    let args = [
        &format!("if={record}"),
        &format!("of={path}"),
        &format!("seek={}", end.length),
        "oflag=seek_bytes",
    ];
    host.output_of(&Command::new("dd", &args)).await?;
    host.remove(&record).await
}

/// Returns the ID of the cluster; `None` if there is no log, or it cannot be read.
pub(crate) async fn cluster_id(host: &dyn Host) -> Option<u64> {
    let path = newest_file(host, &etcd_folder::wal(host).await.ok()?).await.ok()??;
    let beginning = host.read_part(&path, 0, 4 * LONGEST_STATE).await.ok()?;
    // The metadata follow the checksum of the previous file.
    let (_, length) = frame(&beginning)?;
    let metadata = data_in(frame(beginning.get(length..)?)?.0, METADATA)?;
    Some(Metadata::decode(&*metadata).ok()?.cluster_id)
}

/// Each file repeats metadata and state at its beginning.
async fn newest_file(host: &dyn Host, folder: &str) -> Result<Option<String>> {
    let files = host.list(folder).await?;
    Ok(files.iter().rfind(|name| name.ends_with(".wal")).map(|name| format!("{folder}/{name}")))
}

async fn end_of(host: &dyn Host, path: &str) -> Result<Option<End>> {
    let (mut offset, mut state, mut recent) = (0, None, VecDeque::new());
    loop {
        let part = host.read_part(path, wide(offset), PART).await?;
        let mut at = 0;
        while let Some((record, length)) = part.get(at..).and_then(frame) {
            state =
                data_in(record, STATE).and_then(|data| HardState::decode(&*data).ok()).or(state);
            if recent.len() == VERIFIED {
                recent.pop_front();
            }
            recent.push_back(offset + at);
            at += length;
        }
        // The rest of the file is allocated, and has zeros.
        if at == 0 {
            break;
        }
        offset += at;
    }
    let Some(first) = recent.front().copied() else { return Ok(None) };
    let bytes = host.read_part(path, wide(first), (offset - first).min(64 * PART)).await?;
    let (mut at, mut crc, mut verified, mut entry) = (0, 0, None, None);
    while let Some((record, length)) = bytes.get(at..).and_then(whole_frame) {
        if at > 0 && record.crc != crc32c::crc32c_append(crc, &record.data) {
            break;
        }
        match record.r#type {
            ENTRY => entry = RaftEntry::decode(&*record.data).ok().or(entry),
            STATE => verified = HardState::decode(&*record.data).ok().or(verified),
            _ => {}
        }
        (at, crc) = (at + length, record.crc);
    }
    // etcd does not read a state that follows a damaged record.
    let Some(HardState { term, commit }) = verified.or(state) else { return Ok(None) };
    // The name of a file has the index after the last entry of the previous one.
    let begins = path
        .trim_end_matches(".wal")
        .rsplit('-')
        .next()
        .and_then(|index| u64::from_str_radix(index, 16).ok());
    let entry = entry
        .unwrap_or_else(|| RaftEntry { term, index: begins.unwrap_or_default().saturating_sub(1) });
    // A snapshot of the leader may have followed the entry.
    let last_entry = (entry.term, entry.index.max(commit));
    Ok(Some(End { commit, last_entry, term, length: wide(first + at), crc }))
}

/// Returns the length of the record at the beginning, and that of its frame.
fn lengths(bytes: &[u8]) -> Option<(usize, usize)> {
    let [a, b, c, d, .., highest] = bytes.first_chunk::<8>()?;
    let length = usize::try_from(u32::from_le_bytes([*a, *b, *c, *d])).ok().filter(|it| *it > 0)?;
    Some((length, 8 + length + usize::from(highest & 7)))
}

/// Returns the record at the beginning, or nothing of a long one, and the length of its frame.
fn frame(bytes: &[u8]) -> Option<(&[u8], usize)> {
    let (length, whole) = lengths(bytes)?;
    Some((if length > LONGEST_STATE { &[] } else { bytes.get(8..8 + length)? }, whole))
}

fn whole_frame(bytes: &[u8]) -> Option<(WalRecord, usize)> {
    let (length, whole) = lengths(bytes)?;
    Some((WalRecord::decode(bytes.get(8..8 + length)?).ok()?, whole))
}

/// Returns the frame of a record that follows one with this checksum, and its own checksum.
fn framed(r#type: i64, data: Vec<u8>, previous: u32) -> (Vec<u8>, u32) {
    let crc = crc32c::crc32c_append(previous, &data);
    let record = WalRecord { r#type, crc, data }.encode_to_vec();
    let padding = record.len().next_multiple_of(8) - record.len();
    let highest = if padding == 0 { 0 } else { (0x80 | wide(padding)) << 56 };
    ([&(wide(record.len()) | highest).to_le_bytes()[..], &record, &vec![0; padding]].concat(), crc)
}

fn wide(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

fn data_in(record: &[u8], r#type: i64) -> Option<Vec<u8>> {
    WalRecord::decode(record).ok().filter(|record| record.r#type == r#type).map(|it| it.data)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    const ETCD_WAL: &str = "/var/lib/etcd/member/wal";

    fn log(records: &[(i64, Vec<u8>)]) -> Vec<u8> {
        let (mut log, mut crc) = (Vec::new(), 0);
        for (r#type, data) in records {
            let (frame, next) = framed(*r#type, data.clone(), crc);
            log.extend(frame);
            crc = next;
        }
        log
    }

    fn state(commit: u64) -> (i64, Vec<u8>) {
        (STATE, HardState { term: 4, commit }.encode_to_vec())
    }

    fn entry(term: u64, index: u64, bytes: usize) -> (i64, Vec<u8>) {
        let mut data = RaftEntry { term, index }.encode_to_vec();
        prost::encoding::bytes::encode(4, &vec![0x18_u8; bytes], &mut data);
        (ENTRY, data)
    }

    async fn end_with(newest: Vec<u8>) -> End {
        let host = FakeHost::bare();
        let files = [("0-0.wal", log(&[state(1)])), ("1-5.wal", newest)];
        host.state().files.extend(files.map(|(name, it)| (format!("{ETCD_WAL}/{name}"), it)));
        host.state().put(&format!("{ETCD_WAL}/2.tmp"), "");
        end(&host).await.unwrap()
    }

    #[tokio::test]
    async fn second_record_has_the_cluster() {
        let host = FakeHost::bare();
        assert_eq!(cluster_id(&host).await, None);
        let metadata = Metadata { cluster_id: u64::MAX }.encode_to_vec();
        let log = log(&[(4, Vec::new()), (METADATA, metadata)]);
        host.state().files.insert(format!("{ETCD_WAL}/0-0.wal"), log);
        assert_eq!(cluster_id(&host).await, Some(u64::MAX));
    }

    #[tokio::test]
    async fn last_whole_state_has_the_commit() {
        let whole = log(&[state(7), entry(3, 900, 3 * PART + 1), state(900), entry(3, 901, 2)]);
        let torn = log(&[state(901)])[..10].to_vec();
        for rest in [vec![0; 4_096], torn, Vec::new()] {
            let end = end_with([&whole[..], &rest].concat()).await;
            assert_eq!(
                (end.commit, end.last_entry, end.length),
                (900, (3, 901), wide(whole.len()))
            );
        }
    }

    #[tokio::test]
    async fn damaged_entry_is_not_the_last() {
        let records = [state(7), entry(4, 8, 10), entry(4, 9, 2_000), state(8)];
        let mut damaged = log(&records);
        let length = damaged.len();
        damaged[length - 600..length - 88].fill(0);
        let end = end_with(damaged).await;
        assert_eq!(end.commit, 7);
        assert_eq!((end.last_entry, end.length), ((4, 8), wide(log(&records[..2]).len())));
    }

    #[tokio::test]
    async fn new_file_continues_the_previous_one() {
        assert_eq!(end_with(log(&[state(2)])).await.last_entry, (4, 4));
    }
}
