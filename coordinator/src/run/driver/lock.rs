//! Allows one run at a time in a state folder. Runs of other folders are ordered by their terms.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_proto::RunId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::store::file_lock::{FileLock, Sharing};
use crate::store::owner::open_lock;

/// Attempts to take the lock while a run holds it, and while only readers do.
const LOOKS: u32 = 20;
const LOOKS_AT_READERS: u32 = 2_000;
/// The pause after each attempt.
const LOOK: Duration = Duration::from_millis(5);
/// The least length of the file. A reader finds no partial text while the length stays the same.
const LENGTH: usize = 1_024;

/// The lock, released when this is dropped or the process ends.
#[derive(Debug)]
pub struct RunLock {
    lock: FileLock,
    path: PathBuf,
}

/// The run that holds the lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockHolder {
    pub pid: u32,
    pub run: RunId,
    /// Milliseconds since 1970.
    pub since_ms: u64,
}

/// The command that holds the lock. The dashboard shows it before, between and after its runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ActiveCommand {
    /// Such as `quorate cluster resume`.
    pub(crate) name: String,
    pub(crate) first_run: RunId,
    /// Milliseconds since 1970.
    pub(crate) since_ms: u64,
    /// Its work outside a run, such as "waiting for the agents of cp-1".
    pub(crate) doing: String,
}

#[derive(Serialize, Deserialize)]
struct Content {
    #[serde(flatten)]
    holder: LockHolder,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    command: Option<ActiveCommand>,
}

/// Why a run cannot start.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// `None` if the holder has not written its details yet.
    #[error("another run is active in this state directory")]
    Held(Option<LockHolder>),
    #[error("cannot lock {path}")]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

impl RunLock {
    /// Takes the lock of a state folder.
    ///
    /// # Errors
    /// Returns the holder if the lock is taken.
    pub fn take(folder: &Path, holder: &LockHolder) -> Result<Self, LockError> {
        let path = folder.join("apply.lock");
        let io = |source| LockError::Io { path: path.clone(), source };
        let mut file = open_lock(&path).map_err(io)?;
        let Some(lock) = try_exclusive(&file).map_err(io)? else {
            return Err(LockError::Held(named(&mut file).map_err(io)?));
        };
        let lock = Self { lock, path };
        lock.pass_to(holder, None)?;
        Ok(lock)
    }

    /// Names another holder, without releasing the lock.
    pub(crate) fn pass_to(
        &self,
        holder: &LockHolder,
        command: Option<&ActiveCommand>,
    ) -> Result<(), LockError> {
        let content = Content { holder: holder.clone(), command: command.cloned() };
        let mut text = serde_json::to_vec(&content).unwrap_or_default();
        text.resize(text.len().next_multiple_of(LENGTH), b' ');
        // In this order a reader never finds the file empty.
        let written = self.lock.file().write_all_at(&text, 0);
        let written = written
            .and_then(|()| self.lock.file().set_len(text.len().try_into().unwrap_or(u64::MAX)));
        written.map_err(|source| LockError::Io { path: self.path.clone(), source })
    }

    /// Returns the holder of the lock; `None` if there is none, or it has not written its details
    /// yet.
    pub fn holder(folder: &Path) -> Result<Option<LockHolder>, LockError> {
        Self::read(folder)
    }

    /// Returns the command that holds the lock; `None` also for the daemon's runs.
    pub(crate) fn command(folder: &Path) -> Result<Option<ActiveCommand>, LockError> {
        Ok(Self::read::<Content>(folder)?.and_then(|content| content.command))
    }

    fn read<T: DeserializeOwned>(folder: &Path) -> Result<Option<T>, LockError> {
        let path = folder.join("apply.lock");
        let io = |source| LockError::Io { path: path.clone(), source };
        let mut file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(io(error)),
        };
        // Without a run, the content belongs to a former holder.
        if has_run(&file).map_err(io)? { named(&mut file).map_err(io) } else { Ok(None) }
    }
}

/// Returns whether a run holds the lock. To find out, it takes a shared lock for a moment.
fn has_run(file: &File) -> io::Result<bool> {
    Ok(FileLock::try_take(file.try_clone()?, Sharing::Shared)?.is_none())
}

/// Takes the lock. A reader must not block a run: it needs the lock for some microseconds, but a
/// busy machine may suspend it for much longer.
fn try_exclusive(file: &File) -> io::Result<Option<FileLock>> {
    for look in 1..=LOOKS_AT_READERS {
        if let Some(lock) = FileLock::try_take(file.try_clone()?, Sharing::Exclusive)? {
            return Ok(Some(lock));
        }
        if look >= LOOKS && has_run(file)? {
            break;
        }
        std::thread::sleep(LOOK);
    }
    Ok(None)
}

fn named<T: DeserializeOwned>(file: &mut File) -> io::Result<Option<T>> {
    let mut text = String::new();
    file.read_to_string(&mut text)?;
    Ok(serde_json::from_str(&text).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holder(pid: u32) -> LockHolder {
        LockHolder { pid, run: RunId(format!("run-{pid}")), since_ms: 1 }
    }

    #[test]
    fn taken_lock_names_its_holder() {
        let folder = tempfile::tempdir().unwrap();
        let first = RunLock::take(folder.path(), &holder(11)).unwrap();
        let second = RunLock::take(folder.path(), &holder(22));
        assert!(matches!(second, Err(LockError::Held(Some(ref held))) if *held == holder(11)));
        drop(first);
        assert!(RunLock::take(folder.path(), &holder(22)).is_ok());
    }

    #[test]
    fn lock_with_command_still_names_its_holder() {
        let folder = tempfile::tempdir().unwrap();
        let lock = RunLock::take(folder.path(), &holder(11)).unwrap();
        let name = "quorate up".to_owned();
        let command =
            ActiveCommand { name, first_run: holder(11).run, since_ms: 1, doing: String::new() };
        lock.pass_to(&holder(22), Some(&command)).unwrap();
        assert_eq!(RunLock::holder(folder.path()).unwrap(), Some(holder(22)));
        assert_eq!(RunLock::command(folder.path()).unwrap(), Some(command));
    }

    #[test]
    fn holder_is_none_after_release() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(RunLock::holder(folder.path()).unwrap(), None);
        let lock = RunLock::take(folder.path(), &holder(11)).unwrap();
        assert_eq!(RunLock::holder(folder.path()).unwrap(), Some(holder(11)));
        drop(lock);
        assert_eq!(RunLock::holder(folder.path()).unwrap(), None);
    }

    #[test]
    fn child_process_keeps_no_released_lock() {
        let folder = tempfile::tempdir().unwrap();
        let lock = RunLock::take(folder.path(), &holder(11)).unwrap();
        // A child has such a copy between fork and exec.
        let _of_child = lock.lock.file().try_clone().unwrap();
        drop(lock);
        assert_eq!(RunLock::holder(folder.path()).unwrap(), None);
    }

    #[test]
    fn reading_holder_does_not_block_a_run() {
        let folder = tempfile::tempdir().unwrap();
        drop(RunLock::take(folder.path(), &holder(11)).unwrap());
        let reader = File::open(folder.path().join("apply.lock")).unwrap();
        let reader = FileLock::wait(reader, Sharing::Shared).unwrap();
        std::thread::scope(|scope| {
            let taken = scope.spawn(|| RunLock::take(folder.path(), &holder(22)));
            std::thread::sleep(3 * LOOKS * LOOK);
            drop(reader);
            assert!(taken.join().unwrap().is_ok());
        });
    }
}
