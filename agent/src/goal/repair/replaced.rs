//! Copies what a remedy replaces to /etc/quorate, and lists those copies. Beside a manifest, the
//! kubelet would read a copy.

use quorate_proto::Sha256;
use quorate_proto::inquiry::ReplacedFile;
use serde::{Deserialize, Serialize};

use crate::goal::own_file::{self, BACKUP};
use crate::host::{Command, Host, Result, stored};
use crate::kubeadm::CA;

const LIST: &str = "/var/lib/quorate-executor/repairs.json";
/// Most entries of the list. The copies of older ones stay.
const KEPT: usize = 100;

#[derive(Debug, Default, Serialize, Deserialize)]
struct List {
    entries: Vec<Entry>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    /// The ID of the remedy.
    id: String,
    path: String,
    copy: String,
    state: State,
}

/// What has become of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum State {
    /// It had this digest, and counts as replaced once it has another one.
    Copied(Sha256),
    /// It is no file, but a setting of an object.
    Replaced,
    Undone,
}

/// Copies a file for a remedy, and returns the path of the copy; `None` if the file does not exist.
pub(super) async fn copy(host: &dyn Host, id: &str, path: &str) -> Result<Option<String>> {
    let Some(content) = host.read(path).await? else { return Ok(None) };
    let copy = save(host, path, &content).await?;
    list(host, id, path, &copy, State::Copied(Sha256::of(&content))).await?;
    Ok(Some(copy))
}

/// Writes a copy under the name of a path, and returns its own path.
pub(super) async fn save(host: &dyn Host, path: &str, content: &[u8]) -> Result<String> {
    let name = path.rsplit('/').next().unwrap_or(path);
    let mut copy = format!("/etc/quorate/{name}{BACKUP}{}", own_file::timestamp(host).await);
    // Files in two directories can have the same name.
    if host.read(&copy).await?.is_some_and(|other| other != content) {
        copy = format!("{copy}-{:.8}", Sha256::of(content).as_str());
    }
    host.write(&copy, content, 0o600).await?;
    Ok(copy)
}

/// Adds a file to the list, or changes its state.
pub(super) async fn list(
    host: &dyn Host,
    id: &str,
    path: &str,
    copy: &str,
    state: State,
) -> Result<()> {
    let mut list: List = stored::read(host, LIST).await?.unwrap_or_default();
    list.entries.retain(|entry| entry.id != id || entry.path != path);
    let [id, path, copy] = [id, path, copy].map(str::to_owned);
    list.entries.push(Entry { id, path, copy, state });
    list.entries.drain(..list.entries.len().saturating_sub(KEPT));
    stored::write(host, LIST, &list).await
}

/// Returns what the remedies with these IDs have replaced.
pub(in crate::goal) async fn by(host: &dyn Host, ids: &[String]) -> Result<Vec<ReplacedFile>> {
    let list: List = stored::read(host, LIST).await?.unwrap_or_default();
    let mut replaced = Vec::<ReplacedFile>::new();
    for Entry { id, path, copy, state } in list.entries {
        let is_unchanged = match &state {
            State::Copied(digest) => host.sha256(&path).await?.as_ref() == Some(digest),
            State::Replaced | State::Undone => false,
        };
        if ids.contains(&id) && !is_unchanged {
            // A replacement that was undone says nothing beside another one of the same file.
            let is_undone = state == State::Undone;
            if is_undone && replaced.iter().any(|file| file.path == path) {
                continue;
            }
            replaced.retain(|file| file.path != path || !file.is_undone);
            let mut file = ReplacedFile::default();
            (file.path, file.copy) = (path, copy);
            file.is_undone = is_undone;
            replaced.push(file);
        }
    }
    Ok(replaced)
}

/// Returns the mode of a file or, if it is missing, the one to create it with.
pub(super) async fn mode(host: &dyn Host, path: &str) -> Result<u32> {
    let shown = host.run(&Command::new("stat", &["--format=%f", "--", path])).await?.stdout;
    let bits = shown.split_whitespace().next().and_then(|bits| u32::from_str_radix(bits, 16).ok());
    // Pods read the authority, and the other files may have secrets.
    Ok(bits.map_or(if path == CA { 0o644 } else { 0o600 }, |bits| bits & 0o777))
}

/// Writes a file with a mode or, without a content, removes it.
pub(super) async fn set(
    host: &dyn Host,
    path: &str,
    content: Option<&[u8]>,
    mode: u32,
) -> Result<()> {
    match content {
        Some(content) => host.write(path, content, mode).await,
        None => host.remove(path).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[test]
    fn first_format_is_read() {
        let json = include_bytes!("../../../../tests/compat/repairs-1/repairs.json");
        let list: List = quorate_proto::stored::read(LIST, json).unwrap();
        assert_eq!(
            Vec::from_iter(list.entries.iter().map(|entry| entry.state == State::Undone)),
            [false, false, true]
        );
    }

    #[tokio::test]
    async fn file_that_was_tried_twice_is_listed_once() {
        let ids = ["first", "second"].map(str::to_owned);
        for (states, is_undone) in [
            ([State::Undone, State::Undone], true),
            ([State::Undone, State::Replaced], false),
            ([State::Replaced, State::Undone], false),
        ] {
            let host = FakeHost::bare();
            for (id, state) in ids.iter().zip(states) {
                list(&host, id, "/etc/containerd/config.toml", id, state).await.unwrap();
            }
            let listed = by(&host, &ids).await.unwrap();
            assert_eq!(Vec::from_iter(listed.iter().map(|file| file.is_undone)), [is_undone]);
        }
    }
}
