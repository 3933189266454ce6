//! Reads past runs from the store.

use super::LockHolder;
use crate::plan::Observed;
use crate::run::machine::Predecessor;
use crate::run::{Outcome, PastRun};
use crate::store::{Store, StoreError};

/// Returns the runs of a store, newest first. Each is read when it is needed. One that has not
/// ended counts as aborted, unless it is the run of `holder`.
pub fn past_runs(
    store: &Store,
    holder: Option<LockHolder>,
) -> Result<impl ExactSizeIterator<Item = Result<PastRun, StoreError>>, StoreError> {
    Ok(store.runs()?.into_iter().map(move |run| {
        let running = holder.as_ref().filter(|it| it.run == run.id).map(|it| it.pid);
        let milestones = store.milestones(&run.id)?;
        Ok(PastRun::of(run, &milestones, running))
    }))
}

/// Returns what the store knows of the run with the newest term on the nodes.
pub(super) fn predecessor(store: &Store, observed: &Observed) -> Predecessor {
    let terms = observed.all_facts().map(|facts| (facts.term.number, &facts.term.run));
    let newest = terms.max().map(|(_, run)| run);
    let stored = store.runs().into_iter().flatten().find(|run| Some(&run.id) == newest);
    let is_complete = stored.is_some_and(|run| run.outcome == Some(Outcome::Satisfied));
    if is_complete { Predecessor::Complete } else { Predecessor::Unknown }
}
