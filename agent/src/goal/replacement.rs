//! Backups of the files that a change replaces. They are kept until the component works with the
//! new files.
//!
//! The backups survive a restart of the agent: while they exist, the goal is not satisfied, and its
//! next `apply` tests the new files again or restores the old ones.

use quorate_proto::ActivityKind;

use super::Work;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::manifest;

/// Readable only by root, because kubeconfigs and manifests may be among the files.
const FOLDER: &str = "/var/lib/quorate-executor/replaced";

/// The files of one change.
pub(super) struct Replacement {
    /// Name of the backup's folder.
    pub name: &'static str,
    /// The component that uses the files, for messages.
    pub component: &'static str,
    pub files: &'static [&'static str],
    /// The mode with which the files are restored.
    pub mode: u32,
}

impl Replacement {
    /// Returns whether backups exist, which means that the new files are not tested yet.
    pub(super) async fn is_pending(&self, host: &dyn Host) -> Result<bool> {
        Ok(self.note(host).await?.is_some())
    }

    /// Returns the note of the backup; `None` if there is no backup.
    pub(super) async fn note(&self, host: &dyn Host) -> Result<Option<String>> {
        host.text(&self.marker()).await
    }

    /// Returns whether a file differs from its backup in more than comments and formatting, which
    /// restart no static pod.
    pub(super) async fn is_changed(&self, host: &dyn Host, path: &str) -> Result<bool> {
        let (found, former) = (host.read(path).await?, self.former(host, path).await?);
        let values = |content: &Option<Vec<u8>>| {
            let value = manifest::yaml(content.as_ref()?);
            (!value.is_null()).then_some(value)
        };
        Ok(found != former && (values(&found).is_none() || values(&found) != values(&former)))
    }

    /// Returns the backup of a file; `None` if the file did not exist.
    pub(super) async fn former(&self, host: &dyn Host, path: &str) -> Result<Option<Vec<u8>>> {
        host.read(&self.backup(path)).await
    }

    /// Applies a change of the files. If the component does not work with the new files, restores
    /// the old ones and runs `undo`, which activates them.
    ///
    /// # Errors
    /// If the change was rolled back, or could not be.
    pub(super) async fn apply(
        &self,
        host: &dyn Host,
        work: &Work<'_>,
        change: impl Future<Output = Result<()>> + Send,
        undo: impl Future<Output = Result<()>> + Send,
    ) -> Result<()> {
        let Err(error) = self.attempt(host, work, change, undo).await? else { return Ok(()) };
        Err(HostError::WaitTimeout(format!(
            "{} did not serve with the changed settings ({error}): the former files are back, and \
             the following nodes were not changed. Correct cluster.yaml, then run the same command \
             again",
            self.component
        )))
    }

    /// Does the same. The inner error is that of a change which was rolled back.
    pub(super) async fn attempt(
        &self,
        host: &dyn Host,
        work: &Work<'_>,
        change: impl Future<Output = Result<()>> + Send,
        undo: impl Future<Output = Result<()>> + Send,
    ) -> Result<Result<()>> {
        self.back_up(host, "").await?;
        let changed = change.await;
        if let Err(error) = &changed {
            let component = self.component;
            work.progress
                .doing(ActivityKind::Own, format!("restoring the former files of {component}"));
            self.restore(host).await?;
            if let Err(undo) = undo.await {
                return Err(HostError::WaitTimeout(format!(
                    "{component} did not serve with the changed settings ({error}); the former \
                     files are back, and it does not serve with them either ({undo})"
                )));
            }
        }
        self.remove_backup(host).await?;
        Ok(changed)
    }

    /// Removes the backups after the node was reset: they belong to its former cluster.
    pub(super) async fn discard(&self, host: &dyn Host) -> Result<()> {
        if self.is_pending(host).await? { self.remove_backup(host).await } else { Ok(()) }
    }

    /// Backs up the files with a note, unless backups exist.
    pub(super) async fn back_up(&self, host: &dyn Host, note: &str) -> Result<()> {
        if self.is_pending(host).await? {
            return Ok(());
        }
        for path in self.files {
            match host.read(path).await? {
                Some(content) => host.write(&self.backup(path), &content, 0o600).await?,
                None => host.remove(&self.backup(path)).await?,
            }
        }
        // The marker is written last, so that an incomplete backup is never restored.
        host.write(&self.marker(), note.as_bytes(), 0o600).await
    }

    /// Restores the files. One that did not exist before is removed.
    async fn restore(&self, host: &dyn Host) -> Result<()> {
        for path in self.files {
            match host.read(&self.backup(path)).await? {
                Some(content) => host.write(path, &content, self.mode).await?,
                None => host.remove(path).await?,
            }
        }
        Ok(())
    }

    /// Removes the backups.
    async fn remove_backup(&self, host: &dyn Host) -> Result<()> {
        host.remove(&self.marker()).await?;
        for path in self.files {
            host.remove(&self.backup(path)).await?;
        }
        Ok(())
    }

    fn marker(&self) -> String {
        format!("{FOLDER}/{}/open", self.name)
    }

    fn backup(&self, path: &str) -> String {
        let file = path.trim_start_matches('/').replace('/', "_");
        format!("{FOLDER}/{}/{file}", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn comments_are_no_change() {
        const FILE: &str = "/etc/file";
        let files = Replacement { name: "test", component: "test", files: &[FILE], mode: 0o600 };
        let host = FakeHost::bare();
        host.state().put(FILE, "spec: {hostNetwork: true}\n");
        files.back_up(&host, "").await.unwrap();
        for (content, is_changed) in [
            ("# edited\nspec:\n  hostNetwork: true\n", false),
            ("spec: {hostNetwork: false}\n", true),
            ("[Unit]\nDescription=no YAML\n", true),
        ] {
            host.state().put(FILE, content);
            assert_eq!(files.is_changed(&host, FILE).await.unwrap(), is_changed, "{content}");
        }
    }
}
