//! Mirrors the repository of a node in a folder of this machine. restic never changes a file, and
//! names it by its digest, so only missing files are transferred, and each one is verified.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use quorate_proto::{NodeName, RepositoryFile, Sha256};

use crate::fleet::{Fleet, FleetError};

/// Bytes. restic's files have 16 MiB by default, and it accepts a setting of at most 128 MiB.
const LARGEST: usize = 256 << 20;

/// What was transferred.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Fetched {
    pub(crate) files: usize,
    pub(crate) bytes: u64,
}

/// Why a copy is not up to date. The backups that it had are still in it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FetchError {
    #[error("cannot read the repository of {node}: {why}\nhint: run the same command again")]
    Node { node: NodeName, why: String },
    #[error(
        "{file} in the repository of {node} is damaged\nhint: `quorate backup check` shows which \
         backups need it"
    )]
    Damaged { node: NodeName, file: String },
    #[error(
        "{folder} has another repository than {node}, which may have lost its own\nhint: keep that \
         folder under another name, and run the same command again"
    )]
    Other { node: NodeName, folder: PathBuf },
    #[error("cannot write to {0}\nhint: check its free space and its owner")]
    Io(PathBuf, #[source] io::Error),
}

/// Brings the copy of a node's repository up to date.
pub(crate) async fn fetch(
    fleet: &dyn Fleet,
    node: &NodeName,
    folder: &Path,
) -> Result<Fetched, FetchError> {
    let of_node = |error: FleetError| FetchError::Node { node: node.clone(), why: error.why() };
    let of_folder = |error| FetchError::Io(folder.to_owned(), error);
    let files = fleet.repository_files(node).await.map_err(of_node)?;
    let mut fetched = Fetched::default();
    for file in &files {
        let path = folder.join(file.path());
        if file.digest().is_some() && path.exists() {
            continue;
        }
        let mut content = Vec::new();
        while content.len() <= LARGEST {
            let part =
                fleet.repository_part(node, file, length(&content)).await.map_err(of_node)?;
            if part.is_empty() {
                break;
            }
            content.extend(part);
        }
        if file.digest().is_some_and(|digest| Sha256::of(&content).to_string() != digest) {
            return Err(FetchError::Damaged { node: node.clone(), file: file.path().to_owned() });
        }
        match fs::read(&path) {
            Ok(former) if former == content => continue,
            Ok(_) => {
                return Err(FetchError::Other { node: node.clone(), folder: folder.to_owned() });
            }
            Err(_) => write(&path, &content).map_err(of_folder)?,
        }
        fetched.files += 1;
        fetched.bytes += length(&content);
    }
    remove_forgotten(folder, &files).map_err(of_folder)?;
    Ok(fetched)
}

fn length(content: &[u8]) -> u64 {
    content.len().try_into().unwrap_or(u64::MAX)
}

/// Creates a file durably. It has its name only when it is complete.
fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    let partial = folder.join("partial");
    let mut file = File::create(&partial)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&partial, path)?;
    File::open(folder)?.sync_all()
}

/// Removes the backups that the node has forgotten. Other files are missing there only if its
/// repository is damaged, which must not damage the copy.
fn remove_forgotten(repository: &Path, files: &[RepositoryFile]) -> io::Result<()> {
    let has = |folder: &&str| files.iter().any(|file| file.path().starts_with(folder));
    let kept = files.iter().collect();
    if RepositoryFile::FOLDERS.iter().all(has) && remove_others(repository, "snapshots", &kept)? {
        remove_others(repository, "index", &kept)?;
        remove_others(repository, "data", &kept)?;
    }
    Ok(())
}

/// Removes the other files of restic below a folder, and returns whether there were any.
fn remove_others(
    repository: &Path,
    folder: &str,
    kept: &BTreeSet<&RepositoryFile>,
) -> io::Result<bool> {
    let mut has_removed = false;
    for entry in fs::read_dir(repository.join(folder))? {
        let entry = entry?;
        let path = format!("{folder}/{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            has_removed |= remove_others(repository, &path, kept)?;
        } else if RepositoryFile::try_from(path).is_ok_and(|file| !kept.contains(&file)) {
            fs::remove_file(entry.path())?;
            has_removed = true;
        }
    }
    Ok(has_removed)
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use quorate_proto::wire::OperationRequest;
    use quorate_proto::{Event, Facts, Finding, Goal, Secret, Term};
    use tokio::sync::mpsc::UnboundedSender;

    use super::*;

    /// A node with these files, of which it sends three bytes at a time.
    struct Node(Vec<(RepositoryFile, Vec<u8>)>);

    /// Returns a repository with a file in each folder for each backup.
    fn repository(config: &str, backups: &[&str]) -> Node {
        let mut files = vec![("config".to_owned(), config)];
        for folder in RepositoryFile::FOLDERS {
            let file = |content: &str| format!("{folder}/{}", Sha256::of(content.as_bytes()));
            files.extend(backups.iter().map(|backup| (file(backup), *backup)));
        }
        Node(files.into_iter().map(|(path, it)| (path.try_into().unwrap(), it.into())).collect())
    }

    #[async_trait]
    impl Fleet for Node {
        async fn describe(&self, _: &NodeName, _: Option<&Term>) -> Result<Facts, FleetError> {
            unreachable!("only the repository is read")
        }

        async fn check(&self, _: &NodeName, _: &[Goal]) -> Result<Vec<Finding>, FleetError> {
            unreachable!("only the repository is read")
        }

        async fn ensure(
            &self,
            _: &NodeName,
            _: OperationRequest,
            _: UnboundedSender<Event>,
        ) -> Result<(), FleetError> {
            unreachable!("only the repository is read")
        }

        async fn kubeconfig(&self, _: &NodeName) -> Result<Secret, FleetError> {
            unreachable!("only the repository is read")
        }

        async fn repository_files(&self, _: &NodeName) -> Result<Vec<RepositoryFile>, FleetError> {
            Ok(self.0.iter().map(|(file, _)| file.clone()).collect())
        }

        async fn repository_part(
            &self,
            _: &NodeName,
            file: &RepositoryFile,
            offset: u64,
        ) -> Result<Vec<u8>, FleetError> {
            let (_, content) = self.0.iter().find(|(it, _)| it == file).unwrap();
            Ok(content.iter().skip(offset.try_into().unwrap()).take(3).copied().collect())
        }
    }

    /// Returns the result, and the data in the copy afterwards.
    async fn after(node: &Node, folder: &Path) -> (Result<Fetched, FetchError>, String) {
        let fetched = fetch(node, &"cp-1".parse().unwrap(), folder).await;
        let files = fs::read_dir(folder.join("data")).unwrap();
        let contents = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
        (fetched, Vec::from_iter(contents.collect::<BTreeSet<_>>()).join(" "))
    }

    #[tokio::test]
    async fn copy_follows_the_repository() {
        let folder = tempfile::tempdir().unwrap();
        after(&repository("id", &["first", "second"]), folder.path()).await.0.unwrap();
        let (fetched, copy) = after(&repository("id", &["second", "third"]), folder.path()).await;
        assert_eq!((fetched.unwrap(), &*copy), (Fetched { files: 4, bytes: 20 }, "second third"));
    }

    #[tokio::test]
    async fn loss_on_the_node_leaves_the_copy() {
        let folder = tempfile::tempdir().unwrap();
        after(&repository("id", &["first"]), folder.path()).await.0.unwrap();
        let (fetched, copy) = after(&repository("new", &["other"]), folder.path()).await;
        assert!(matches!(fetched, Err(FetchError::Other { .. })) && copy == "first");
        let mut damaged = repository("id", &["second"]);
        damaged.0[1].1.pop();
        let (fetched, copy) = after(&damaged, folder.path()).await;
        assert!(matches!(fetched, Err(FetchError::Damaged { .. })) && copy == "first");
        assert_eq!(after(&repository("id", &[]), folder.path()).await.1, "first");
        let mut both = repository("id", &["first", "second"]);
        both.0.retain(|(file, content)| !file.path().starts_with("data") || content != b"first");
        assert_eq!(after(&both, folder.path()).await.1, "first second");
    }
}
