//! The files of the service in the state folder: its lock, and a ledger for each cluster.

use std::path::{Path, PathBuf};

use quorate_proto::stored;

use super::Ledger;
use crate::site::{SiteError, folder};
use crate::store::file_lock::{FileLock, Sharing};
use crate::store::owner::open_lock;
use crate::workflow::{Problem, WorkflowError};

const FOLDER: &str = "service";

/// Takes the lock that permits one service for a state folder.
pub(super) fn lock(state: &Path) -> Result<FileLock, WorkflowError> {
    let path = state.join("service.lock");
    let file = open_lock(&path).map_err(folder::failed("open", &path))?;
    match FileLock::try_take(file, Sharing::Exclusive) {
        Ok(Some(lock)) => Ok(lock),
        Err(error) => Err(folder::failed("lock", &path)(error).into()),
        Ok(None) => {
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
