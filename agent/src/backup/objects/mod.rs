//! `quorate-agent read-backup`: prints objects of a backup, or their differences from the cluster.
//!
//! It starts the temporary servers of a drill, and reads them page by page, so its memory does not
//! grow with the number of objects. It only reads the running cluster. `unit` runs it for the
//! executor.

mod addresses;
mod api;
mod catalogue;
mod changes;
mod cleaning;
mod discarded;
mod export;
mod noise;
mod notes;
mod selection;
mod servers;
#[cfg(test)]
mod tests;
mod undone;
mod unit;
mod volumes;

use std::io;
use std::time::Duration;

use quorate_proto::backup_objects::{Part, Query, Wanted};
use quorate_proto::{Redactor, Secret};

pub(crate) use self::unit::{Portions, start};
use super::{clear_work_folder, in_work_folder, parse, reason};
use crate::host::{Host, HostError, Result};

/// Only a write shows that the reader has gone, so an empty line is written at this interval.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// Answers a [`Query`] in JSON. `output` gets each [`Part`] as one line of JSON, and empty lines.
///
/// # Errors
/// Only if `output` fails. Other errors are in the last part.
pub async fn run(
    host: &dyn Host,
    query: &str,
    output: &(dyn Fn(&str) -> io::Result<()> + Sync),
) -> Result<()> {
    let sink = Sink(output);
    let work = async {
        let query = parse(query)?;
        tokio::select! {
            result = Box::pin(answer(host, &query, sink)) => result,
            result = sink.watch_reader(host) => result,
        }
    };
    let failure = in_work_folder(host, work).await.err();
    sink.send(&Part::Ended { failure: failure.map(|error| explained(&error)) })
}

/// Stops the temporary servers, and removes the files of the backup.
///
/// # Errors
/// If the work directory cannot be removed.
pub async fn clean_up(host: &dyn Host) -> Result<()> {
    clear_work_folder(host).await
}

async fn answer(host: &dyn Host, query: &Query, sink: Sink<'_>) -> Result<()> {
    let live = servers::live(host).await;
    if query.wanted == Wanted::Objects {
        if let Err(error) = &live {
            export::require_no_comparison(query, &explained(error))?;
            let about = explained(error);
            sink.note(about, notes::Note::ClusterUnknown)?;
        }
        let saved = servers::temporary(host, query, sink).await?;
        let live = live.ok();
        return export::print(&saved.api, live.as_ref().map(|live| &live.api), query, sink).await;
    }
    let live = live.map_err(|error| {
        HostError::Refused(format!(
            "the cluster's API is needed for a comparison ({}); `quorate backup get` works without it",
            explained(&error)
        ))
    })?;
    if let Wanted::Discarded(after) = query.wanted {
        let Some(replaced) = Box::pin(discarded::serve(host, after, sink)).await? else {
            return Ok(());
        };
        // The restored cluster has the older state, and the APIs in which the objects are applied.
        return Box::pin(changes::list(&live.api, &replaced.api, query, sink)).await;
    }
    let saved = servers::temporary(host, query, sink).await?;
    changes::list(&saved.api, &live.api, query, sink).await
}

fn explained(error: &HostError) -> String {
    Redactor::default().text(&reason(error))
}

/// Receives the parts of an answer. A slow reader blocks the process.
#[derive(Clone, Copy)]
struct Sink<'a>(&'a (dyn Fn(&str) -> io::Result<()> + Sync));

impl Sink<'_> {
    fn send(self, part: &Part) -> Result<()> {
        // The type contains only plain data, so serialisation cannot fail.
        self.write(Secret::new(serde_json::to_string(part).unwrap_or_default()).expose())
    }

    fn progress(self, text: impl Into<String>) -> Result<()> {
        self.send(&Part::Progress(text.into()))
    }

    fn note(self, about: String, note: notes::Note) -> Result<()> {
        self.send(&note.about(about))
    }

    fn unread(self, resource: &str, why: &str) -> Result<()> {
        self.send(&Part::Unread { resource: resource.to_owned(), why: why.to_owned() })
    }

    /// Returns an error as soon as the reader has gone.
    async fn watch_reader(self, host: &dyn Host) -> Result<()> {
        loop {
            host.pause(HEARTBEAT).await;
            self.write("")?;
        }
    }

    fn write(self, line: &str) -> Result<()> {
        let attempt = || "writing the answer".to_owned();
        (self.0)(line).map_err(|source| HostError::Io { attempt: attempt(), source })
    }
}
