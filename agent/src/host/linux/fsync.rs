//! Measures a disk with writes like those to the log of etcd.

use std::fs::OpenOptions;
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::fcntl::{FallocateFlags, OFlag, fallocate};

/// A usual entry of that log. Some disks do not store zeros.
const ENTRY: [u8; 2_300] = [0xa5; 2_300];
const WRITES: usize = 400;
const LONGEST: Duration = Duration::from_secs(2);

/// Returns the times of writes to the nearest existing folder.
pub(super) fn times_us(folder: &Path) -> io::Result<Vec<u64>> {
    let folder = folder.ancestors().find(|it| it.is_dir()).ok_or(ErrorKind::NotFound)?;
    // The file never has a name: kubeadm rejects a folder of etcd that is not empty.
    let unnamed = OFlag::O_TMPFILE.bits();
    let mut file = OpenOptions::new().write(true).mode(0o600).custom_flags(unnamed).open(folder)?;
    // etcd also allocates its log in advance where the file system can.
    fallocate(&file, FallocateFlags::empty(), 0, 1 << 20).ok();
    file.sync_all()?;
    let (began, mut times) = (Instant::now(), Vec::new());
    while times.len() < WRITES && began.elapsed() < LONGEST {
        file.write_all(&ENTRY)?;
        let written = Instant::now();
        file.sync_data()?;
        times.push(written.elapsed().as_micros().try_into().unwrap_or(u64::MAX));
    }
    Ok(times)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measurement_leaves_no_file_or_folder() {
        let root = tempfile::tempdir().unwrap();
        assert!(!times_us(&root.path().join("etcd/member")).unwrap().is_empty());
        assert_eq!(root.path().read_dir().unwrap().count(), 0);
    }
}
