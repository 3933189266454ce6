//! Runs that send no operation, such as a change of the site. They are stored like any other.

use quorate_proto::RunId;
use tokio::time::Instant;

use crate::procedure::Title;
use crate::run::driver::{Record, now_ms};
use crate::run::{RunEvent, RunStarted, View};
use crate::spec::Loaded;
use crate::store::{Store, StoreError, StoredRun};

/// Stores the start of such a run, and returns the record for its further events.
pub(in crate::workflow) fn begin<'s>(
    store: &'s mut Store,
    loaded: &Loaded,
    (run, began): (RunId, Instant),
    title: Title,
    view: Box<dyn View>,
) -> Result<Record<'s>, StoreError> {
    // No node is claimed; the term only orders the run among the others.
    let term = store.newest_term()?.saturating_add(1);
    let (started_ms, spec_sha256) = (now_ms(), loaded.sha256.to_string());
    let id = run.clone();
    store.begin_run(&StoredRun {
        id,
        term,
        spec_sha256,
        started_ms,
        ended_ms: None,
        outcome: None,
    })?;
    let mut record = Record::new(run.clone(), began, store, view);
    record.push(RunEvent::Started(RunStarted {
        run,
        term,
        cluster: loaded.spec.name.clone(),
        nodes: loaded.spec.nodes.iter().map(|node| node.name.clone()).collect(),
        title,
        started_ms,
    }));
    record.flush()?;
    Ok(record)
}
