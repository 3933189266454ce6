//! Reads past runs from the store.

use super::LockHolder;
use crate::run::PastRun;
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
