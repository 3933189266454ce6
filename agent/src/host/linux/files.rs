//! Blocking functions for files, which async callers run with [`blocking`]. Permanent files are
//! written with `place`.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use aws_lc_rs::digest::{Context, SHA256};
use nix::fcntl::OFlag;
use quorate_proto::Sha256;

use crate::host::{HostError, Result};

/// Runs file operations on a thread that may block.
pub(super) async fn blocking<T: Send + 'static>(
    attempt: String,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await.map_err(io::Error::other);
    done.and_then(|result| result).map_err(|source| HostError::Io { attempt, source })
}

/// Waits until no other process has locked a file, and locks it until the result is dropped.
#[expect(clippy::disallowed_methods, reason = "its callers hold the lock until they exit")]
pub fn lock(path: &str) -> io::Result<File> {
    let file = File::create(path)?;
    file.lock()?;
    Ok(file)
}

/// Bytes. The largest file that goals read is etcd's log, which the kubelet limits to 10 MiB.
const LARGEST: u64 = 64 << 20;

/// Returns the content of a file; `None` if it does not exist.
///
/// # Errors
/// If the file is too large, or not a regular file: a pipe would block its reader.
pub(super) fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let Some(file) = found(open_regular(path))? else { return Ok(None) };
    let mut content = Vec::new();
    let mut rest = file.take(LARGEST + 1);
    rest.read_to_end(&mut content)?;
    if rest.limit() == 0 {
        return Err(io::Error::new(ErrorKind::FileTooLarge, "it is larger than 64 MiB"));
    }
    Ok(Some(content))
}

/// Returns at most this number of bytes of a regular file, from an offset on.
pub(super) fn read_part(path: &Path, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
    let mut file = open_regular(path)?;
    file.seek(SeekFrom::Start(offset))?;
    let mut part = Vec::with_capacity(bytes);
    file.take(bytes.try_into().unwrap_or_default()).read_to_end(&mut part)?;
    Ok(part)
}

fn open_regular(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)?;
    if !file.metadata()?.is_file() {
        return Err(refused("it is not a regular file".to_owned()));
    }
    Ok(file)
}

/// Returns the time since a file was written; `None` if it does not exist, or if the clock was set
/// back since then.
pub(super) fn age(path: &Path) -> io::Result<Option<Duration>> {
    let Some(meta) = found(fs::metadata(path))? else { return Ok(None) };
    Ok(meta.modified()?.elapsed().ok())
}

/// Returns the time since the last change of a file's inode; `None` if it does not exist.
pub(super) fn age_of_status(path: &Path) -> io::Result<Option<Duration>> {
    let Some(meta) = found(fs::metadata(path))? else { return Ok(None) };
    let nanoseconds = u32::try_from(meta.ctime_nsec()).unwrap_or_default();
    let changed = UNIX_EPOCH + Duration::new(meta.ctime().unsigned_abs(), nanoseconds);
    Ok(Some(changed.elapsed().unwrap_or_default()))
}

/// Returns the names in a folder, sorted; empty if it does not exist.
pub(super) fn list(folder: &Path) -> io::Result<Vec<String>> {
    let Some(entries) = found(fs::read_dir(folder))? else { return Ok(Vec::new()) };
    let name = |entry: io::Result<fs::DirEntry>| {
        entry.map(|entry| entry.file_name().to_string_lossy().into_owned())
    };
    let mut names = entries.map(name).collect::<io::Result<Vec<_>>>()?;
    names.sort_unstable();
    Ok(names)
}

/// Returns the digest of a file of any size; `None` if it does not exist.
pub(super) fn sha256(path: &Path) -> io::Result<Option<Sha256>> {
    let Some(mut file) = found(File::open(path))? else { return Ok(None) };
    // Unlike the crate sha2, it also has vector code for processors without SHA instructions.
    let mut digest = Context::new(&SHA256);
    let mut block = vec![0; 1 << 18];
    loop {
        let count = file.read(&mut block)?;
        let Some(read) = block.get(..count).filter(|read| !read.is_empty()) else { break };
        digest.update(read);
    }
    Ok(Some(Sha256::from_raw(digest.finish().as_ref().try_into().map_err(io::Error::other)?)))
}

/// Creates a folder that only root can enter. Fails if it exists, because another user may have
/// created it.
pub(super) fn private_folder(folder: &Path) -> io::Result<()> {
    if let Some(parent) = folder.parent() {
        DirBuilder::new().mode(0o700).recursive(true).create(parent)?;
    }
    DirBuilder::new().mode(0o700).create(folder)
}

/// Creates a file that only root can read. It is in memory, so it is not synced.
pub(super) fn private_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(content)
}

/// Removes a folder with its content; succeeds if it does not exist.
pub(super) fn remove_folder(folder: &Path) -> io::Result<()> {
    found(fs::remove_dir_all(folder)).map(|_| ())
}

/// Returns the error for a file that must not be used as it is.
pub(super) fn refused(why: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, why)
}

pub(super) fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pipe_or_large_file_is_not_read() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        assert!(read(&path("none")).unwrap().is_none());
        nix::unistd::mkfifo(&path("pipe"), nix::sys::stat::Mode::S_IRUSR).unwrap();
        let large = File::create(path("large")).unwrap();
        large.set_len(LARGEST + 1).unwrap();
        for name in ["pipe", "large", ""] {
            assert!(read(&path(name)).is_err(), "{name:?}");
        }
        large.set_len(3).unwrap();
        assert_eq!(read(&path("large")).unwrap().unwrap(), [0, 0, 0]);
    }
}
