//! The data that all visitors share, and the tasks that keep it current while there is a visitor.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use quorate_proto::in_one_line;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use super::ReadSpec;
use super::examination::Examination;
use super::history::{History, Ongoing};
use super::look::Look;
use super::timeline::Summary;
use crate::run::driver::now_ms;
use crate::workflow::{Paths, Session};

/// How long after the last request the nodes are still called.
const IDLE: Duration = Duration::from_secs(20);
/// How long a session is used, whose credentials expire.
const SESSION: Duration = Duration::from_mins(10);
/// The pause between two reads of the store.
const FOLLOW: Duration = Duration::from_millis(200);
/// The most logs that are read from nodes simultaneously.
const READERS: usize = 8;

pub(super) struct Live {
    read: ReadSpec,
    pub(super) paths: Paths,
    pub(super) session: ArcSwap<Session>,
    pub(super) look: ArcSwapOption<Look>,
    pub(super) examination: ArcSwapOption<Examination>,
    /// The active run of the state folder.
    pub(super) active: ArcSwapOption<Summary>,
    /// The active command of the state folder, also between its runs.
    pub(super) ongoing: ArcSwapOption<Ongoing>,
    /// Why the session is not that of the present cluster.yaml.
    pub(super) trouble: ArcSwapOption<String>,
    pub(super) history: History,
    pub(super) readers: Semaphore,
    /// The time of the last request.
    wanted: watch::Sender<Option<Instant>>,
    changes: watch::Sender<()>,
}

/// Work on a thread of its own, which ends when this is dropped. A plan for thousands of nodes takes
/// seconds, and must delay neither a request nor the events of a run.
pub(super) struct Task {
    _stop: oneshot::Sender<()>,
}

impl Task {
    fn spawn<F: Future<Output = ()> + 'static>(
        live: &Arc<Live>,
        name: &str,
        work: fn(Arc<Live>) -> F,
    ) -> io::Result<Self> {
        let (live, (stop, stopped)) = (Arc::clone(live), oneshot::channel());
        std::thread::Builder::new().name(name.to_owned()).stack_size(8 << 20).spawn(move || {
            match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime.block_on(async {
                    tokio::select! {
                        () = Box::pin(work(live)) => {}
                        _ = stopped => {}
                    }
                }),
                Err(error) => tracing::error!("the dashboard is not updated: {error}"),
            }
        })?;
        Ok(Self { _stop: stop })
    }
}

impl Live {
    pub(super) fn new(session: Session, read: ReadSpec, paths: Paths) -> Self {
        Self {
            read,
            history: History::new(paths.state.clone()),
            paths,
            session: ArcSwap::from_pointee(session),
            look: ArcSwapOption::empty(),
            examination: ArcSwapOption::empty(),
            active: ArcSwapOption::empty(),
            ongoing: ArcSwapOption::empty(),
            trouble: ArcSwapOption::empty(),
            readers: Semaphore::new(READERS),
            wanted: watch::Sender::new(None),
            changes: watch::Sender::new(()),
        }
    }

    pub(super) fn start(self: &Arc<Self>) -> io::Result<[Task; 3]> {
        Ok([
            Task::spawn(self, "page-survey", Self::keep_looking)?,
            Task::spawn(self, "page-examine", Self::keep_examining)?,
            Task::spawn(self, "page-runs", Self::keep_following)?,
        ])
    }

    /// Records that the page has a visitor.
    pub(super) fn want(&self) {
        self.wanted.send_replace(Some(Instant::now()));
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Returns the last survey unless it is outdated.
    pub(super) fn current_look(&self) -> Option<Arc<Look>> {
        self.look.load_full().filter(|look| !look.is_stale(now_ms()))
    }

    /// Returns the last examination if it is recent, and the cluster has not changed since.
    pub(super) fn current_examination(&self) -> Option<Arc<Examination>> {
        let look = self.current_look()?;
        self.examination.load_full().filter(|it| it.is_current(&look, now_ms()))
    }

    /// Returns whether a command of any operator is at work, or was when this survey was made.
    pub(super) fn has_run(&self, look: &Look) -> bool {
        self.active.load().is_some() || look.judgement.is_changing
    }

    /// Waits until `read` returns a value, at most for `limit`.
    pub(super) async fn wait_for<T>(
        &self,
        limit: Duration,
        read: fn(&Self) -> Option<T>,
    ) -> Option<T> {
        let mut changes = self.subscribe();
        let found = async {
            loop {
                self.want();
                if let Some(found) = read(self) {
                    return found;
                }
                timeout(IDLE / 2, changes.changed()).await.ok();
            }
        };
        timeout(limit, found).await.ok()
    }

    async fn await_visitor(&self) {
        let is_recent = |at: &Option<Instant>| at.is_some_and(|at| at.elapsed() < IDLE);
        // The sender is part of this value, so it cannot be closed.
        self.wanted.subscribe().wait_for(is_recent).await.ok();
    }

    async fn keep_looking(self: Arc<Self>) {
        let mut opened = Instant::now();
        loop {
            self.await_visitor().await;
            self.trouble.store(self.reopen(&mut opened).err().map(Arc::new));
            let last = self.look.load_full();
            let look =
                Look::take(self.session.load_full(), &self.paths.state, last.as_deref()).await;
            let pause = look.pause();
            self.look.store(Some(Arc::new(look)));
            self.changes.send_replace(());
            sleep(pause).await;
        }
    }

    /// Opens a new session after an edit of cluster.yaml, and before the credentials expire.
    fn reopen(&self, opened: &mut Instant) -> Result<(), String> {
        let session = self.session.load_full();
        let read = (self.read)();
        let loaded = read.as_ref().unwrap_or(&session.loaded);
        if *loaded != session.loaded || opened.elapsed() > SESSION {
            let new = session.with(loaded.clone());
            let new = new.map_err(|it| format!("Cannot open the cluster: {}", in_one_line(&it)))?;
            self.session.store(Arc::new(new));
            *opened = Instant::now();
        }
        // The problems quote the file, which visitors may not be allowed to read.
        read.map(drop).ok_or_else(|| {
            "cluster.yaml is missing or invalid, so its last valid version is shown. Run `quorate \
             spec check`."
                .to_owned()
        })
    }

    async fn keep_examining(self: Arc<Self>) {
        loop {
            self.await_visitor().await;
            let is_due = |look: &Arc<Look>| {
                // During a run all findings would be outdated when they arrive.
                !self.has_run(look)
                    && self.examination.load_full().is_none_or(|it| it.is_due(look, now_ms()))
            };
            if let Some(look) = self.current_look().filter(is_due) {
                let examination = Box::pin(Examination::make(&look, &self.paths)).await;
                self.examination.store(Some(Arc::new(examination)));
                self.changes.send_replace(());
            }
            sleep(FOLLOW).await;
        }
    }

    async fn keep_following(self: Arc<Self>) {
        let (mut shown, mut shown_at) = (None, Instant::now());
        loop {
            self.await_visitor().await;
            // The pages of runs report an error of the store.
            let stamp = self.history.stamp().ok();
            let is_running = stamp.as_ref().is_some_and(|stamp| stamp.holder.is_some());
            if stamp != shown || (is_running && shown_at.elapsed() >= Duration::from_secs(1)) {
                (shown, shown_at) = (stamp, Instant::now());
                self.active.store(self.history.active().ok().flatten().map(Arc::new));
                self.ongoing.store(self.history.ongoing().ok().flatten().map(Arc::new));
                self.changes.send_replace(());
            }
            sleep(FOLLOW).await;
        }
    }
}
