//! Limits what a node can put on this machine's disk, which also has the state folder.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use nix::sys::statvfs::statvfs;
use quorate_proto::NodeName;

use super::FetchError;

/// The default limit for the copies of one node: four times the largest database that etcd
/// recommends.
pub(crate) const DEFAULT_LIMIT: u64 = 32 << 30;
/// The space that stays free, unless that is more than a tenth of the file system.
const RESERVE: u64 = 1 << 30;
/// A file takes a block and an inode, however small it is.
const BLOCK: u64 = 4_096;

/// The space of the copies of one node.
pub(super) struct Space<'a> {
    node: &'a NodeName,
    copy: &'a Path,
    used: u64,
    limit: u64,
}

impl<'a> Space<'a> {
    /// Measures a copy, and the previous ones beside it, `NODE@TIME`: a node could start any number
    /// of repositories.
    pub(super) fn of(node: &'a NodeName, copy: &'a Path, limit: u64) -> io::Result<Self> {
        let mut used = size(copy)?;
        let beside = copy.parent().and_then(|parent| fs::read_dir(parent).ok());
        for entry in beside.into_iter().flatten() {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(&format!("{node}@")) {
                used += size(&entry.path())?;
            }
        }
        Ok(Self { node, copy, used, limit })
    }

    /// Takes the space for a file, if there is enough.
    pub(super) fn take(&mut self, bytes: u64) -> Result<(), FetchError> {
        let (node, folder) = (self.node.clone(), self.copy.to_owned());
        let used = self.used.saturating_add(bytes.max(BLOCK));
        if used > self.limit {
            return Err(FetchError::Limit { node, folder, limit: self.limit });
        }
        let existing = self.copy.ancestors().find(|it| it.exists());
        let disk = statvfs(existing.unwrap_or_else(|| Path::new(".")));
        let disk = disk.map_err(|error| FetchError::Io(folder.clone(), error.into()))?;
        let [all, free] = [disk.blocks(), disk.blocks_available()]
            .map(|blocks| in_bytes(blocks, disk.fragment_size()));
        if let Some(reserve) = missed_reserve(all, free, bytes) {
            return Err(FetchError::DiskFull { node, folder, reserve });
        }
        self.used = used;
        Ok(())
    }
}

/// macOS counts blocks in 32 bits, and Linux in 64.
fn in_bytes(blocks: impl Into<u64>, block: u64) -> u64 {
    blocks.into().saturating_mul(block)
}

/// Returns the bytes that have to stay free, if a file would take some of them.
fn missed_reserve(all: u64, free: u64, bytes: u64) -> Option<u64> {
    let reserve = RESERVE.min(all / 10);
    // Some network file systems report no size.
    (all > 0 && free < reserve.saturating_add(bytes)).then_some(reserve)
}

fn size(folder: &Path) -> io::Result<u64> {
    let entries = match fs::read_dir(folder) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(0);
        }
        entries => entries?,
    };
    let mut bytes = 0;
    for entry in entries {
        let entry = entry?;
        let found = entry.metadata()?;
        bytes += if found.is_dir() { size(&entry.path())? } else { found.len().max(BLOCK) };
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gibibyte_or_a_tenth_stays_free() {
        let (large, small) = (100 << 30, 1_000);
        assert_eq!(missed_reserve(large, RESERVE + 5, 5), None);
        assert_eq!(missed_reserve(large, RESERVE + 5, 6), Some(RESERVE));
        assert_eq!([900, 901].map(|it| missed_reserve(small, small, it)), [None, Some(100)]);
        assert_eq!(missed_reserve(0, 0, 1), None);
    }
}
