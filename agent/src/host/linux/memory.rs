//! Caches the output of programs until their files change. Checks run the same kubeadm commands
//! again and again, and kubeadm starts slowly.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::Metadata;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use quorate_proto::Sha256;

use crate::host::{Command, Output};

/// Limit of cached outputs: goals determine some of the arguments.
const MAX_OUTPUTS: usize = 48;
/// Two changes of a file within one tick of the kernel's clock have the same time.
const SETTLED: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, PartialEq, Eq)]
struct FileVersion {
    inode: u64,
    length: u64,
    changed: (i64, i64),
}

impl FileVersion {
    fn of(meta: &Metadata) -> Self {
        Self { inode: meta.ino(), length: meta.len(), changed: (meta.ctime(), meta.ctime_nsec()) }
    }
}

/// Identifies a version of a program's file, of the files that it reads, and a standard input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Stamp {
    program: FileVersion,
    /// `None` for a file that does not exist.
    database: Vec<Option<FileVersion>>,
    /// Only a digest, because the input may be secret.
    stdin: Option<Sha256>,
    /// kubeadm gives the kubelet `--hostname-override` only if this differs from the node's name.
    host_name: Option<OsString>,
}

/// The latest outputs by environment and command line.
#[derive(Debug, Default)]
pub(super) struct Memory(Mutex<HashMap<String, (Stamp, Output)>>);

impl Memory {
    /// Returns the cached output if program and input are the same. Otherwise removes it, because
    /// the next run may replace files that belong to it, and then fail.
    pub(super) fn get(&self, command: &Command, stamp: Option<&Stamp>) -> Option<Output> {
        let mut answers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = key(command);
        let (of, output) = answers.remove(&key)?;
        if stamp != Some(&of) {
            return None;
        }
        answers.insert(key, (of, output.clone()));
        Some(output)
    }

    /// Caches a successful output. `stamp` was taken before the program ran.
    pub(super) fn insert(&self, command: &Command, stamp: Option<Stamp>, output: &Output) {
        let Some(stamp) = stamp.filter(|_| output.status == 0) else { return };
        let mut answers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if answers.len() >= MAX_OUTPUTS {
            answers.clear();
        }
        answers.insert(key(command), (stamp, output.clone()));
    }
}

fn key(command: &Command) -> String {
    let env: Vec<String> =
        command.env.iter().map(|(name, value)| format!("{name}={value} ")).collect();
    env.concat() + &command.line()
}

/// Returns the stamp of a command, whose program is in `path`; `None` if its output must not be
/// cached.
pub(super) fn stamp(command: &Command, path: &str, database: &[PathBuf]) -> Option<Stamp> {
    let mut folders = path.split(':').map(PathBuf::from);
    let meta = folders.find_map(|folder| std::fs::metadata(folder.join(&command.program)).ok())?;
    let version = |path: &PathBuf| match std::fs::metadata(path) {
        Ok(meta) => {
            (meta.modified().ok()?.elapsed().ok()? > SETTLED).then(|| Some(FileVersion::of(&meta)))
        }
        Err(error) => (error.kind() == ErrorKind::NotFound).then_some(None),
    };
    let database: Vec<_> = database.iter().map(version).collect::<Option<_>>()?;
    // A database in another place would change unnoticed.
    if !database.is_empty() && database.iter().all(Option::is_none) {
        return None;
    }
    let stdin = command.stdin.as_ref().map(|text| Sha256::of(text.expose().as_bytes()));
    Some(Stamp {
        program: FileVersion::of(&meta),
        database,
        stdin,
        host_name: nix::unistd::gethostname().ok(),
    })
}
