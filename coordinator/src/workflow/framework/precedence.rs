//! Gives the commands of people precedence over the actions of the service.
//!
//! Both take the lock of the state folder. Two further locks say that the service holds it, and that
//! a command waits for it. The kernel releases all of them with their process.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::run::driver::{LockError, LockHolder, RunLock};
use crate::store::owner::open_lock;
use crate::workflow::{Caller, Notice};

const ACTING: &str = "service-action.lock";
const WAITING: &str = "waiting.lock";
const LOOK: Duration = Duration::from_millis(200);
/// The service stops within seconds, unless its process hangs.
const PATIENCE: Duration = Duration::from_mins(1);

/// Marks the holder of the lock as the service. It has to outlive that lock.
#[derive(Debug)]
pub(crate) struct ServiceTurn {
    _acting: File,
    state: PathBuf,
}

impl ServiceTurn {
    /// Returns `None` while a command waits for the lock.
    pub(crate) fn take(state: &Path) -> Result<Option<Self>, LockError> {
        let acting = open(&state.join(ACTING))?;
        let is_free = !is_locked(&state.join(WAITING)) && acting.try_lock().is_ok();
        Ok(is_free.then(|| Self { _acting: acting, state: state.to_owned() }))
    }

    /// Returns when a command waits for the lock.
    pub(crate) async fn wanted(&self) {
        while !is_locked(&self.state.join(WAITING)) {
            sleep(LOOK).await;
        }
    }
}

/// Takes the lock of a state folder. If the service holds it, waits until that has stopped.
pub(in crate::workflow) async fn take_lock(
    state: &Path,
    holder: &LockHolder,
    caller: &Caller<'_>,
) -> Result<RunLock, LockError> {
    let (began, mut waiting) = (Instant::now(), None);
    loop {
        let held = match RunLock::take(state, holder) {
            Err(held @ LockError::Held(_)) => held,
            taken => return taken,
        };
        if !is_locked(&state.join(ACTING)) {
            // The service may have released both locks since the attempt.
            return RunLock::take(state, holder);
        }
        if waiting.is_none() {
            let path = state.join(WAITING);
            let file = open(&path)?;
            file.lock_shared().map_err(|source| LockError::Io { path, source })?;
            waiting = Some(file);
            caller.observer.notify(Notice::Note("waiting for the service to stop its run"));
        }
        if began.elapsed() > PATIENCE || caller.unless_interrupted(sleep(LOOK)).await.is_none() {
            return Err(held);
        }
    }
}

fn open(path: &Path) -> Result<File, LockError> {
    open_lock(path).map_err(|source| LockError::Io { path: path.to_owned(), source })
}

fn is_locked(path: &Path) -> bool {
    File::open(path).is_ok_and(|file| matches!(file.try_lock(), Err(TryLockError::WouldBlock)))
}
