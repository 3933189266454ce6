//! The note that a cluster is shut down on purpose, as a request of a journal. The control planes
//! have it too, but none can report it while it is off.

use serde_json::json;

use super::journal::FOLDER;
use crate::plan::Observed;
use crate::run::driver::now_ms;
use crate::site::{SiteError, folder};
use crate::workflow::{Journal, Session, StoredRequest};

const KIND: &str = "shut-down";
/// The machines of a site that is switched on boot within this time of each other.
const SITE_BOOT_MS: u64 = 600_000;

impl Session {
    /// Returns whether the cluster is shut down on purpose, and notes what the control planes say.
    pub(crate) fn is_shut_down(&self, observed: &Observed) -> bool {
        let noted_ms = self.shutdown_noted_ms();
        let Some(is_shut_down) = observed.is_shut_down(&self.loaded.spec) else {
            return noted_ms.is_some_and(|noted_ms| {
                let age_ms = now_ms().saturating_sub(noted_ms);
                !observed.all_facts().any(|facts| outdates_note(facts.machine.up_ms, age_ms))
            });
        };
        // A viewer may have no state directory, or one that it cannot write.
        if is_shut_down != noted_ms.is_some() && self.paths.state.is_dir() {
            let noted = self.note_shutdown(is_shut_down);
            noted.unwrap_or_else(|error| tracing::debug!("the shutdown is not noted: {error}"));
        }
        is_shut_down
    }

    /// Returns when the shutdown was noted, in milliseconds since 1970. Without a readable note,
    /// machines that are off count as failed.
    fn shutdown_noted_ms(&self) -> Option<u64> {
        let journal = Journal::read(&self.paths.state, KIND).ok()?;
        let own = journal.requests.iter().find(|stored| stored.cluster == self.loaded.spec.name)?;
        Some(own.started_ms)
    }

    pub(in crate::workflow) fn note_shutdown(&self, is_shut_down: bool) -> Result<(), SiteError> {
        let cluster = self.loaded.spec.name.clone();
        let mut journal = Journal::read(&self.paths.state, KIND)?;
        journal.requests.retain(|stored| stored.cluster != cluster);
        if is_shut_down {
            let (request, started_ms) = (json!({}), now_ms());
            journal.requests.push(StoredRequest {
                cluster,
                request,
                started_ms,
                ..Default::default()
            });
        }
        folder::make_private(&self.paths.state.join(FOLDER))?;
        journal.save()
    }
}

/// Returns whether a machine has booted after the note, and has run for so long that another
/// operator may have resumed the cluster.
fn outdates_note(up_ms: u64, note_age_ms: u64) -> bool {
    (SITE_BOOT_MS..note_age_ms).contains(&up_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machine_started_long_ago_outdates_the_note() {
        const HOUR_MS: u64 = 3_600_000;
        assert!(outdates_note(HOUR_MS, 2 * HOUR_MS));
        assert!(!outdates_note(60_000, 2 * HOUR_MS), "the site is booting");
        assert!(!outdates_note(3 * HOUR_MS, 2 * HOUR_MS), "the machine was never off");
    }
}
