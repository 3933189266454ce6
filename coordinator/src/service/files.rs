//! The files of the service in the state folder: its lock, and a ledger for each cluster.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use quorate_proto::stored;

use super::Ledger;
use crate::site::{SiteError, folder};
use crate::store::owner::open_lock;
use crate::workflow::{Problem, WorkflowError};

const FOLDER: &str = "service";

/// Takes the lock that permits one service for a state folder.
pub(super) fn lock(state: &Path) -> Result<File, WorkflowError> {
    let path = state.join("service.lock");
    let file = open_lock(&path).map_err(folder::failed("open", &path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::Error(error)) => Err(folder::failed("lock", &path)(error).into()),
        Err(TryLockError::WouldBlock) => {
            let message = format!("another `quorate serve --maintain` uses {}", state.display());
            Err(Problem::blocked(message).hint("see `systemctl status quorate-serve`, or `systemctl --user status 'quorate-serve@*'`").into())
        }
    }
}

impl Ledger {
    /// Reads that of a cluster. It is empty before the service has looked at the cluster.
    pub fn read(state: &Path, cluster: &str) -> Result<Self, SiteError> {
        let path = path(state, cluster);
        let Some(json) = folder::read(&path)? else { return Ok(Self::default()) };
        stored::read(&path.display().to_string(), json.expose().as_bytes())
            .map_err(SiteError::Format)
    }

    pub(super) fn write(&self, state: &Path, cluster: &str) -> Result<(), SiteError> {
        folder::make_private(&state.join(FOLDER))?;
        folder::write_private(&path(state, cluster), &format!("{:#}\n", stored::document(self)))
    }
}

fn path(state: &Path, cluster: &str) -> PathBuf {
    state.join(FOLDER).join(format!("{cluster}.json"))
}
