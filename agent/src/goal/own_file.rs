//! Configuration files that quorate writes. A file that it did not write before is copied first.

use quorate_proto::Drift;
use time::OffsetDateTime;

use super::difference;
use crate::host::{Host, Result};
pub(super) use crate::node::WRITTEN;

/// Follows the name of a file in that of its copy, before the time.
pub(super) const BACKUP: &str = ".quorate-backup-";

/// Returns whether quorate has written a text.
pub(super) fn is_own(text: &str) -> bool {
    text.starts_with("# Written by quorate")
}

/// Returns the difference between a file and its wanted text. `summary` describes the wanted
/// content in a few words.
pub(super) async fn drift(
    host: &dyn Host,
    path: &str,
    text: &str,
    summary: impl Into<String>,
) -> Result<Option<Drift>> {
    let found = host.text(path).await?;
    if let Some(found) = found.as_deref().filter(|found| *found != text) {
        difference::note(path, found, text);
    }
    Ok(match found {
        Some(found) if found == text => None,
        Some(found) if is_foreign(&found, text) => {
            Some(with_copy(Drift::new(path, "not written by quorate", summary), path))
        }
        Some(_) => Some(Drift::new(path, "content differs", summary)),
        None => Some(Drift::new(path, "missing", summary)),
    })
}

/// Writes the file with mode 0644, unless it has the text already.
pub(super) async fn put(host: &dyn Host, path: &str, text: &str) -> Result<()> {
    put_with_mode(host, path, text, 0o644).await
}

/// Writes the file, unless it has the text already.
pub(super) async fn put_with_mode(
    host: &dyn Host,
    path: &str,
    text: &str,
    mode: u32,
) -> Result<()> {
    match host.text(path).await? {
        Some(found) if found == text => return Ok(()),
        Some(found) if is_foreign(&found, text) => copy(host, path).await?,
        Some(_) | None => {}
    }
    host.write(path, text.as_bytes(), mode).await
}

/// The times of files and of programs come from different clocks.
pub(super) const TOLERANCE_MS: u64 = 1_000;

/// Returns whether an older file has replaced this one, as with `mv`, after its program has read it
/// at the uptime `loaded_ms`. An edit, `touch`, `chmod` and `chown` do not count.
pub(super) async fn was_moved_in(host: &dyn Host, path: &str, loaded_ms: u64) -> Result<bool> {
    /// From another file system, `mv` creates the file first and sets its times afterwards.
    const MOVE_MS: u64 = 250;
    let changed_ms = host.changed_ms(path).await?;
    if changed_ms <= loaded_ms + TOLERANCE_MS || host.written_ms(path).await? > loaded_ms {
        return Ok(false);
    }
    // A rename also writes the directory, and a change of the mode or the owner does not.
    let directory = path.rsplit_once('/').map_or("/", |(directory, _)| directory);
    Ok(host.written_ms(directory).await?.abs_diff(changed_ms) <= MOVE_MS)
}

/// Texts without comments, such as certificates, are in folders that only quorate writes.
fn is_foreign(found: &str, wanted: &str) -> bool {
    is_own(wanted) && !is_own(found)
}

/// Adds the announcement of a copy to a drift.
pub(super) fn with_copy(drift: Drift, path: &str) -> Drift {
    let name = path.rsplit('/').next().unwrap_or(path);
    let wanted = format!("{}, with a copy in {name}{BACKUP}TIME", drift.wanted);
    Drift { wanted, ..drift }.foreign()
}

/// Copies a file to `NAME.quorate-backup-TIME` if it exists. Only root can read the copy.
pub(super) async fn copy(host: &dyn Host, path: &str) -> Result<()> {
    let Some(content) = host.read(path).await? else { return Ok(()) };
    host.write(&format!("{path}{BACKUP}{}", timestamp(host).await), &content, 0o600).await
}

/// Returns the time for the name of a copy, such as `20261223T040500Z`.
pub(super) async fn timestamp(host: &dyn Host) -> String {
    let now = OffsetDateTime::from_unix_timestamp(host.clock_s().await);
    let now = now.unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let (year, month, day) = (now.year(), u8::from(now.month()), now.day());
    let (hour, minute, second) = now.to_hms();
    format!("{year}{month:02}{day:02}T{hour:02}{minute:02}{second:02}Z")
}

/// Replaces a file by its copy.
pub(super) async fn set_aside(host: &dyn Host, path: &str) -> Result<()> {
    copy(host, path).await?;
    host.remove(path).await
}

/// A file of the administrator in which quorate changes some lines, such as /etc/hosts.
pub(super) struct Shared<'a> {
    path: &'a str,
    /// Each byte is one character, so that a file in any encoding is written back as it was.
    pub text: String,
}

impl<'a> Shared<'a> {
    /// Reads the file; a missing one is empty.
    pub(super) async fn read(host: &dyn Host, path: &'a str) -> Result<Self> {
        let bytes = host.read(path).await?.unwrap_or_default();
        Ok(Self { path, text: bytes.into_iter().map(char::from).collect() })
    }

    /// Returns the announcement of a copy, if an edit makes one.
    pub(super) fn announcement(&self) -> Option<Drift> {
        let drift = || Drift::new(self.path, "not written by quorate", "edited");
        self.is_untouched().then(|| with_copy(drift(), self.path))
    }

    /// Writes an edit of [`Self::text`] that has added only ASCII.
    pub(super) async fn write(&self, host: &dyn Host, edited: &str) -> Result<()> {
        if edited == self.text {
            return Ok(());
        }
        if self.is_untouched() {
            copy(host, self.path).await?;
        }
        let bytes: Vec<u8> = edited.chars().filter_map(|letter| letter.try_into().ok()).collect();
        host.write(self.path, &bytes, 0o644).await
    }

    /// quorate has its name in a comment at each edit.
    fn is_untouched(&self) -> bool {
        let is_ours = |line: &str| line.starts_with('#') && line.contains("quorate");
        !self.text.is_empty() && !self.text.lines().any(is_ours)
    }
}
