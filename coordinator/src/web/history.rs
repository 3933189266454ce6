//! The runs of the state folder, which other processes write. Each event is read once.

use std::collections::{HashMap, VecDeque};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use quorate_proto::{RunId, in_one_line};

use super::refusal::Refusal;
use super::timeline::{Summary, Timeline};
use crate::drill::DrillReport;
use crate::run::driver::{ActiveCommand, LockHolder, RunLock, now_ms, past_runs};
use crate::run::{Fate, PastRun, find};
use crate::store::{Store, StoredEvent, StoredRun};

/// The most timelines in memory.
const TIMELINES: usize = 4;

/// All methods block.
pub(super) struct History {
    state: PathBuf,
    read: Mutex<Option<Reader>>,
}

struct Reader {
    store: Store,
    /// The most recently used one is last.
    timelines: VecDeque<Timeline>,
    /// Those of runs that do not change any more.
    summaries: HashMap<RunId, (Fate, Summary)>,
}

/// Differs after each change of the runs.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Stamp {
    version: i64,
    pub(super) holder: Option<LockHolder>,
}

/// The command that holds the lock of the state folder.
pub(super) struct Ongoing {
    pub(super) command: ActiveCommand,
    /// `None` before its first run.
    pub(super) newest: Option<Summary>,
}

fn unreadable(error: impl std::error::Error + 'static) -> Refusal {
    Refusal::failed(&format!("The runs cannot be read: {}", in_one_line(&error)))
}

impl History {
    pub(super) fn new(state: PathBuf) -> Self {
        Self { state, read: Mutex::default() }
    }

    /// Returns the default without a store. A machine with credentials gets one with its first run.
    fn with<T: Default>(
        &self,
        work: impl FnOnce(&mut Reader) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let mut reader = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        if reader.is_none() && Store::exists(&self.state) {
            let store = Store::open(&self.state).map_err(unreadable)?;
            *reader = Some(Reader { store, timelines: VecDeque::new(), summaries: HashMap::new() });
        }
        reader.as_mut().map_or_else(|| Ok(T::default()), work)
    }

    fn holder(&self) -> Result<Option<LockHolder>, Refusal> {
        RunLock::holder(&self.state).map_err(unreadable)
    }

    /// Returns all runs, newest first.
    fn runs(&self, store: &Store) -> Result<Vec<(StoredRun, Fate)>, Refusal> {
        // A run that starts or ends meanwhile must not look aborted.
        let (before, runs, after) =
            (self.holder()?, store.runs().map_err(unreadable)?, self.holder()?);
        let with_fate = |run: StoredRun| {
            let pid = before.iter().chain(&after).find(|it| it.run == run.id).map(|it| it.pid);
            let PastRun { stored, fate, .. } = PastRun::of(run, &[], pid);
            (stored, fate)
        };
        Ok(runs.into_iter().map(with_fate).collect())
    }

    pub(super) fn stamp(&self) -> Result<Stamp, Refusal> {
        self.with(|reader| {
            let version = reader.store.data_version().map_err(unreadable)?;
            Ok(Stamp { version, holder: self.holder()? })
        })
    }

    /// Returns the active run.
    pub(super) fn active(&self) -> Result<Option<Summary>, Refusal> {
        self.with(|reader| {
            let mut runs = self.runs(&reader.store)?.into_iter();
            let active = runs.find(|(_, fate)| matches!(fate, Fate::Running { .. }));
            active.map(|(run, fate)| reader.summary(run, fate)).transpose()
        })
    }

    fn command(&self) -> Result<Option<ActiveCommand>, Refusal> {
        RunLock::command(&self.state).map_err(unreadable)
    }

    /// Returns the active command, also while it has no active run.
    pub(super) fn ongoing(&self) -> Result<Option<Ongoing>, Refusal> {
        let Some(command) = self.command()? else { return Ok(None) };
        let newest = self.runs_of(&command.first_run.0)?.pop();
        Ok(Some(Ongoing { command, newest }))
    }

    /// Returns the runs of a command, oldest first.
    pub(super) fn runs_of(&self, first_run: &str) -> Result<Vec<Summary>, Refusal> {
        self.with(|reader| {
            let oldest_first = self.runs(&reader.store)?.into_iter().rev();
            let mut found = Vec::new();
            for (run, fate) in oldest_first.skip_while(|(run, _)| run.id.0 != first_run) {
                let summary = reader.summary(run, fate)?;
                if summary.first_run != first_run {
                    break;
                }
                found.push(summary);
            }
            Ok(found)
        })
    }

    /// Returns the commands whose newest runs are among some of the runs, newest first, and the
    /// number of all runs.
    pub(super) fn list(&self, skip: usize, most: usize) -> Result<(Vec<Summary>, usize), Refusal> {
        self.with(|reader| {
            let runs = self.runs(&reader.store)?;
            reader.summaries.retain(|id, _| runs.iter().any(|(run, _)| run.id == *id));
            let count = runs.len();
            if most == 0 {
                return Ok((Vec::new(), count));
            }
            // The run before the page shows whether the previous page has the first command.
            let (mut commands, mut previous) = (Vec::<Vec<Summary>>::new(), None);
            for (at, (run, fate)) in runs.into_iter().enumerate().skip(skip.saturating_sub(1)) {
                let summary = reader.summary(run, fate)?;
                let continues = previous.as_ref() == Some(&summary.first_run);
                previous = Some(summary.first_run.clone());
                if continues {
                    if let Some(command) = commands.last_mut() {
                        command.push(summary);
                    }
                } else if at >= skip.saturating_add(most) {
                    break;
                } else if at >= skip {
                    commands.push(vec![summary]);
                }
            }
            let active = self.command()?.map(|command| command.first_run.0);
            let combined = commands.iter().filter_map(|runs| {
                Summary::of_command(runs, active.as_ref() == Some(&runs.first()?.first_run))
            });
            Ok((combined.collect(), count))
        })
    }

    /// Returns what `show` makes of the run whose ID starts with `given`.
    pub(super) fn timeline<T>(
        &self,
        given: &str,
        show: impl FnOnce(&Timeline) -> T,
    ) -> Result<T, Refusal> {
        self.with_run(given, |reader, run, fate| reader.with_timeline(run, fate, show))
    }

    /// Returns all events of the run whose ID starts with `given`.
    pub(super) fn events(&self, given: &str) -> Result<Vec<StoredEvent>, Refusal> {
        self.with_run(given, |reader, run, _| reader.store.events(&run.id).map_err(unreadable))
    }

    fn with_run<T>(
        &self,
        given: &str,
        work: impl FnOnce(&mut Reader, StoredRun, Fate) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let found = self.with(|reader| {
            let (runs, fates): (Vec<_>, Vec<_>) = self.runs(&reader.store)?.into_iter().unzip();
            let id = find(&runs, given).ok().map(|run| run.id.clone());
            let found = runs.into_iter().zip(fates).find(|(run, _)| Some(&run.id) == id.as_ref());
            found.map(|(run, fate)| work(reader, run, fate)).transpose()
        });
        found?.ok_or_else(|| {
            Refusal::not_found("No single stored run has this ID. Old runs are removed.")
        })
    }

    /// Returns the newest runs with their states.
    pub(super) fn past(&self, most: usize) -> Result<Vec<PastRun>, Refusal> {
        self.with(|reader| {
            let runs = past_runs(&reader.store, self.holder()?).map_err(unreadable)?;
            runs.take(most).collect::<Result<_, _>>().map_err(unreadable)
        })
    }

    /// Returns the reports of drills, newest first, and why others cannot be read.
    pub(super) fn drills(&self, cluster: &str) -> (Vec<DrillReport>, Vec<String>) {
        DrillReport::read_all(&self.state.join("drills"), cluster)
    }
}

impl Reader {
    fn with_timeline<T>(
        &mut self,
        run: StoredRun,
        fate: Fate,
        show: impl FnOnce(&Timeline) -> T,
    ) -> Result<T, Refusal> {
        let known = self.timelines.iter().position(|it| it.run.stored.id == run.id);
        let known = known.and_then(|at| self.timelines.remove(at));
        let mut timeline = known.unwrap_or_else(|| Timeline::new(run.clone()));
        timeline.extend(&self.store.milestones_after(&run.id, timeline.seq).map_err(unreadable)?);
        (timeline.run.stored, timeline.run.fate) = (run, fate);
        let shown = show(&timeline);
        if self.timelines.len() >= TIMELINES {
            self.timelines.pop_front();
        }
        self.timelines.push_back(timeline);
        Ok(shown)
    }

    fn summary(&mut self, run: StoredRun, fate: Fate) -> Result<Summary, Refusal> {
        if let Some((_, known)) = self.summaries.get(&run.id).filter(|(then, _)| *then == fate) {
            return Ok(known.clone());
        }
        let id = run.id.clone();
        let summary = self.with_timeline(run, fate, |timeline| timeline.summary(now_ms()))?;
        if !matches!(fate, Fate::Running { .. }) {
            self.summaries.insert(id, (fate, summary.clone()));
        }
        Ok(summary)
    }
}
