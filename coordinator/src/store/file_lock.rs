//! Locks on the files of a state directory, which end when they are dropped.
//!
//! Closing the file is not enough. A lock of flock(2) lasts until the last copy of its descriptor is
//! closed, and each child process has copies of all descriptors until it executes its program. While
//! another thread starts ssh, a closed file would stay locked.
#![expect(clippy::disallowed_methods, reason = "this module releases the locks that it takes")]

use std::fs::{File, TryLockError};
use std::io;

/// Whether other holders may have the same lock.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Sharing {
    Exclusive,
    Shared,
}

/// A lock on a file, released when this is dropped or the process ends.
#[derive(Debug)]
pub(crate) struct FileLock(File);

impl FileLock {
    /// Waits until the lock is free, and takes it.
    pub(crate) fn wait(file: File, sharing: Sharing) -> io::Result<Self> {
        match sharing {
            Sharing::Exclusive => file.lock()?,
            Sharing::Shared => file.lock_shared()?,
        }
        Ok(Self(file))
    }

    /// Takes the lock; `None` if another holder excludes this one.
    pub(crate) fn try_take(file: File, sharing: Sharing) -> io::Result<Option<Self>> {
        let taken = match sharing {
            Sharing::Exclusive => file.try_lock(),
            Sharing::Shared => file.try_lock_shared(),
        };
        match taken {
            Ok(()) => Ok(Some(Self(file))),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    pub(crate) fn file(&self) -> &File {
        &self.0
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // After an error the lock still ends with the last copy of its descriptor.
        self.0.unlock().ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_of_descriptor_keeps_no_lock() {
        let path = tempfile::NamedTempFile::new().unwrap();
        let open = || File::open(&path).unwrap();
        let is_free = || FileLock::try_take(open(), Sharing::Exclusive).unwrap().is_some();
        for sharing in [Sharing::Exclusive, Sharing::Shared] {
            let file = open();
            let _of_child = file.try_clone().unwrap();
            let lock = FileLock::wait(file, sharing).unwrap();
            assert!(!is_free(), "{sharing:?}");
            drop(lock);
            assert!(is_free(), "{sharing:?}");
        }
    }
}
