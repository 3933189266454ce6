//! An active workflow: holds the locks of the state folder, and carries out one run after the other.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::FutureExt as _;
use quorate_proto::team::Progress;
use quorate_proto::{NodeName, PasswordTag, RunId, StepId};
use serde::Serialize;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{Instrument as _, info_span};
use uuid::Uuid;

use super::backup_copies::NewBackups;
use super::baseline::Baseline;
use super::command::Command;
use super::losses::drained_by;
use super::purge;
use crate::doctor::waiting;
use crate::elapsed::duration;
use crate::plan::{Plan, backup_password};
use crate::procedure::{Advice, Password, Procedure, Rollback, Source, Title};
use crate::run::driver::{
    ActiveCommand, Assessment, LockError, LockHolder, Record, Request, RunLock, apply, now_ms,
    watch_for_drift,
};
use crate::run::{Failed, Outcome, RunState, View};
use crate::site::folder;
use crate::spec::plural;
use crate::store::{Store, StoredEvent, StoredRun};
use crate::workflow::applied::Recording;
use crate::workflow::precedence::{ServiceTurn, take_lock};
use crate::workflow::storage::unpurged;
use crate::workflow::team::Lease;
use crate::workflow::{
    Applied, Journal, Notice, Observer, Problem, Session, Workflow, WorkflowError, journal, own_run,
};

/// The pause between attempts to take back a lent lock.
const RETAKE: Duration = Duration::from_secs(1);

/// The program that has started a workflow.
#[derive(Clone)]
pub struct Caller<'a> {
    pub observer: &'a dyn Observer,
    /// Counts requests to stop, such as Ctrl-C. After the first no operation starts; after the
    /// second the running ones are not awaited.
    pub interrupts: watch::Receiver<u32>,
    /// The times of the first run count from here.
    pub began: Instant,
}

impl<'a> Caller<'a> {
    /// Returns a caller that begins now, and never interrupts.
    pub fn new(observer: &'a dyn Observer) -> Self {
        Self { observer, interrupts: watch::channel(0).1, began: Instant::now() }
    }

    /// Returns whether the workflow has to stop.
    pub(crate) fn has_interrupted(&self) -> bool {
        *self.interrupts.borrow() > 0
    }

    /// Awaits work that may be dropped at any moment; `None` after an interruption.
    pub(crate) async fn unless_interrupted<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut interrupts = self.interrupts.clone();
        let interrupted = async { interrupts.wait_for(|count| *count > 0).await.is_ok() };
        tokio::select! {
            biased;
            true = interrupted => None,
            result = work => Some(result),
        }
    }
}

/// The means of a workflow to change its cluster. The locks are released when it is dropped.
pub struct Flow<'a, P> {
    pub session: &'a Session,
    pub caller: Caller<'a>,
    /// Stored before each run, and by [`Self::save`].
    pub progress: P,
    /// The requests of this kind, and the lock that excludes other workflows. `None` for a single
    /// run.
    journal: Option<(Journal, RunLock)>,
    /// Excludes other runs. `None` while it is lent.
    lock: Option<RunLock>,
    /// The newest run or, before the first one starts, that one.
    holder: LockHolder,
    /// The runs that have started.
    runs: Vec<RunId>,
    /// Excludes the commands of other state directories. `None` until it is taken.
    lease: Option<Lease>,
    /// `None` for the daemon, whose runs have titles of their own.
    command: Option<Command>,
    pub(super) new_backups: NewBackups,
    /// Whether a complete run has left all Secrets with the specified key.
    pub(super) has_settled_key: bool,
    /// Whether the runs are those of the purge, which no saved plan describes.
    pub(super) is_purging: bool,
}

impl<'a, P: Default + Serialize + Send + Sync> Flow<'a, P> {
    pub(in crate::workflow) async fn new(
        session: &'a Session,
        caller: Caller<'a>,
    ) -> Result<Self, WorkflowError> {
        // On a machine with credentials only, this creates the folder.
        session.paths.history()?;
        let holder = new_holder();
        let lock = take_lock(&session.paths.state, &holder, &caller).await?;
        Ok(Self::holding(lock, holder, session, caller))
    }

    /// Takes the lock for the service, which waits for no other run.
    pub(crate) fn of_service(
        session: &'a Session,
        caller: Caller<'a>,
        _: &'a ServiceTurn,
    ) -> Result<Self, WorkflowError> {
        let holder = new_holder();
        Ok(Self::holding(RunLock::take(&session.paths.state, &holder)?, holder, session, caller))
    }

    fn holding(
        lock: RunLock,
        holder: LockHolder,
        session: &'a Session,
        caller: Caller<'a>,
    ) -> Self {
        let (progress, lock) = (P::default(), Some(lock));
        Self {
            session,
            caller,
            progress,
            journal: None,
            lock,
            holder,
            runs: Vec::new(),
            lease: None,
            command: None,
            new_backups: NewBackups::default(),
            has_settled_key: false,
            is_purging: false,
        }
    }

    pub(in crate::workflow) async fn of_request<W: Workflow<Progress = P>>(
        request: &W,
        session: &'a Session,
        caller: Caller<'a>,
    ) -> Result<Self, WorkflowError> {
        let mut flow = Self::new(session, caller).await?;
        flow.name(W::COMMAND, None);
        let requests = session.paths.state.join(journal::FOLDER);
        folder::make_private(&requests)?;
        let of_kind = requests.join(W::KIND);
        folder::make_private(&of_kind)?;
        let lock = RunLock::take(&of_kind, &flow.holder)?;
        let mut journal = Journal::read(&session.paths.state, W::KIND)?;
        let progress = journal.begin(request, &session.loaded)?;
        Ok(Self { progress, journal: Some((journal, lock)), ..flow })
    }

    /// Names the command that a person has typed, and the number of its runs if that is known.
    pub(in crate::workflow) fn name(&mut self, command: &str, runs: Option<usize>) {
        self.command = Some(Command::new(command, runs, &self.holder));
        self.publish("");
    }

    /// Sets the number of runs that will follow, so that each gets its share of the progress.
    pub(in crate::workflow) fn expect_runs(&mut self, runs: usize) {
        self.command.iter_mut().for_each(|command| command.expect(runs));
    }

    /// Raises that number.
    pub(super) fn expect_at_least(&mut self, runs: usize) {
        self.command.iter_mut().for_each(|command| command.expect_at_least(runs));
    }

    /// Adds a run that was not expected to that number.
    pub(in crate::workflow) fn add_run(&mut self) {
        self.command.iter_mut().for_each(Command::add_run);
    }

    /// Reports work outside a run: to the caller, and on all dashboards.
    pub(in crate::workflow) fn doing(&self, text: &str) {
        self.notify(Notice::Note(text));
        self.publish(text);
    }

    /// Writes the command, and its work outside a run, into the lock and the lease.
    pub(in crate::workflow) fn publish(&self, doing: &str) {
        let Some(command) = &self.command else { return };
        let active = ActiveCommand { doing: doing.to_owned(), ..command.active.clone() };
        if let Some(lock) = &self.lock {
            // Only the dashboard reads it.
            lock.pass_to(&self.holder, Some(&active)).ok();
        }
        if let Some(lease) = &self.lease {
            lease.show(&active.name, Progress { percent: command.percent, text: active.doing });
        }
    }

    /// Prints the one report of a complete command that may have several runs.
    pub(in crate::workflow) fn report(&self, outcome: &Result<Outcome, WorkflowError>) {
        let Some(command) = self.command.as_ref().filter(|command| command.has_one_report()) else {
            return;
        };
        if matches!(outcome, Ok(Outcome::Satisfied)) {
            let states = self.runs.iter().filter_map(|run| self.state_of(run).ok());
            let steps = plural(states.map(|state| state.done).sum(), "step");
            let took = duration(now_ms().saturating_sub(command.active.since_ms));
            let name = &command.active.name;
            self.notify(Notice::Result(&format!("\n{name} has finished: {steps} done in {took}")));
        }
    }

    /// Adds its changes and its place in the command to the title of a run that starts.
    fn entitle(&mut self, request: &Request, first: &Assessment, mut title: Title) -> Title {
        title.change = request.procedure.change(&request.spec, &first.observed, &first.plan);
        let later = first.plan.later.iter().filter(|stage| stage.kind.is_run());
        self.expect_at_least(1 + later.count());
        // Before its share is counted, because the run has not made any progress yet.
        self.publish("");
        let part = self.command.as_mut().and_then(|command| command.next_part(&title));
        Title { part: part.map(Box::new), ..title }
    }

    /// Takes the lease of the cluster, after its holder has ended; `false` after an interruption.
    pub(in crate::workflow) async fn take_lease(&mut self) -> bool {
        let span = info_span!("run", run = %self.holder.run);
        self.lease = Lease::take(self.session, &self.caller).instrument(span).await;
        if self.lease.as_ref().is_some_and(|lease| lease.has_waited) {
            self.caller.began = Instant::now();
        }
        self.publish("");
        self.lease.is_some()
    }

    /// Takes it for the service, unless it is held.
    pub(crate) async fn take_free_lease(&mut self) -> bool {
        self.lease = Box::pin(Lease::of_service(self.session)).await;
        self.lease.is_some()
    }

    /// Returns whether it has the lease. Other commands also run while the API cannot grant that.
    pub(crate) fn holds_lease(&self) -> bool {
        self.lease.as_ref().is_some_and(Lease::is_held)
    }

    /// Returns a future that ends when a person on another machine waits for the lease.
    pub(crate) fn lease_wanted(&self) -> impl Future<Output = ()> + use<P> {
        let wanted = self.lease.as_ref().map(Lease::wanted);
        async move {
            match wanted {
                Some(wanted) => wanted.await,
                None => std::future::pending().await,
            }
        }
    }

    /// Frees the lease, so that the next command need not wait until it expires.
    pub(crate) async fn release_lease(&mut self) {
        if let Some(lease) = self.lease.take() {
            Box::pin(lease.release(&self.stored_runs())).await;
        }
    }

    /// Frees the lease and the state folder for other commands. No run may follow.
    pub(in crate::workflow) async fn release(&mut self) {
        self.release_lease().await;
        self.lock = None;
    }

    /// Adds the run that is starting to the cluster's list.
    pub(in crate::workflow) fn announce(
        &self,
        session: &Session,
        title: &Title,
        reboots: Option<NodeName>,
    ) {
        if let Some(lease) = &self.lease {
            lease.announce(session, (&self.holder.run, title), reboots, &self.stored_runs());
        }
    }

    /// If they cannot be read, the list of the cluster only lacks their outcomes.
    fn stored_runs(&self) -> Vec<StoredRun> {
        let store = self.session.paths.history().ok();
        store.and_then(|store| store.runs().ok()).unwrap_or_default()
    }

    /// Reports an event to the caller.
    pub fn notify(&self, notice: Notice<'_>) {
        self.caller.observer.notify(notice);
    }

    /// Runs a procedure with the specification of the workflow.
    pub async fn run(&mut self, procedure: Procedure) -> Result<Outcome, WorkflowError> {
        self.run_in(self.session, procedure).await
    }

    /// Runs a procedure with a specification that is derived from that of the workflow.
    pub async fn run_in(
        &mut self,
        session: &Session,
        procedure: Procedure,
    ) -> Result<Outcome, WorkflowError> {
        let observer = self.caller.observer;
        self.run_shown(session, procedure, || observer.view()).await
    }

    /// Runs a procedure in another view than that of the caller.
    pub(in crate::workflow) async fn run_shown(
        &mut self,
        session: &Session,
        procedure: Procedure,
        view: impl FnOnce() -> Box<dyn View> + Send,
    ) -> Result<Outcome, WorkflowError> {
        let mut title = procedure.title(&session.loaded.spec.name);
        // The command of a restore would continue with the versions of cluster.yaml.
        if session.loaded.spec.custom.rolls_back && !title.command.starts_with(Rollback::COMMAND) {
            Rollback::COMMAND.clone_into(&mut title.command);
        }
        Box::pin(self.start(session, procedure, title, view)).await
    }

    /// Runs a procedure with other texts than its own.
    pub(crate) async fn run_titled(
        &mut self,
        procedure: Procedure,
        title: Title,
    ) -> Result<Outcome, WorkflowError> {
        let observer = self.caller.observer;
        self.start(self.session, procedure, title, || observer.view()).await
    }

    /// Starts a run that sends no operation, and returns the record for its events.
    pub(crate) fn begin_own<'s>(
        &mut self,
        store: &'s mut Store,
        title: Title,
    ) -> Result<Record<'s>, WorkflowError> {
        let run = self.next_run()?;
        self.record_run()?;
        self.announce(self.session, &title, None);
        Ok(own_run::begin(store, &self.session.loaded, run, title, self.caller.observer.view())?)
    }

    /// Returns whether a run has started.
    pub(crate) fn has_run(&self) -> bool {
        !self.runs.is_empty()
    }

    async fn start(
        &mut self,
        session: &Session,
        procedure: Procedure,
        title: Title,
        view: impl FnOnce() -> Box<dyn View> + Send,
    ) -> Result<Outcome, WorkflowError> {
        session.require_role(procedure.least_role())?;
        self.lease.iter().try_for_each(Lease::check)?;
        // The former runs may have taken longer than credentials are valid.
        let reopened = self.has_run().then(|| session.reopened()).transpose()?;
        let session = reopened.as_ref().unwrap_or(session);
        let (run, began) = self.next_run()?;
        let span = info_span!("run", %run);
        let request = Request {
            fleet: session.fleet.clone(),
            spec: session.loaded.spec.clone(),
            procedure,
            spec_sha256: session.loaded.sha256.to_string(),
            run,
            began,
            backup_password: session.backup_password()?,
            discarded: session.discarded(),
            interrupts: self.caller.interrupts.clone(),
        };
        Box::pin(self.carry_out(session, request, title, view)).instrument(span).await
    }

    async fn carry_out(
        &mut self,
        session: &Session,
        mut request: Request,
        title: Title,
        view: impl FnOnce() -> Box<dyn View> + Send,
    ) -> Result<Outcome, WorkflowError> {
        let procedure = &request.procedure;
        let assessed = self.caller.unless_interrupted(async {
            // Together, so that silent nodes cost one timeout.
            let trust = session.update_trust(self.caller.observer);
            let assessed = session.assess_for(procedure, Some(self.caller.observer), None);
            let (updated, assessed) = tokio::join!(trust, assessed);
            if updated? {
                return Box::pin(session.assess_for(procedure, Some(self.caller.observer), None))
                    .await;
            }
            assessed
        });
        let first = match assessed.await {
            None => return Ok(self.interrupted()),
            Some(Err(WorkflowError::Blocked(reasons))) if self.has_run() => {
                return Err(WorkflowError::BlockedLater(reasons));
            }
            Some(first) => first?,
        };
        if procedure.traits().password == Password::Shared {
            let spec = &session.loaded.spec;
            request.backup_password.take_if(|saved| {
                backup_password::is_retired(PasswordTag::of(saved), spec, &first.observed)
            });
        }
        let Request { fleet, spec, procedure, .. } = &request;
        // A cluster that does not exist yet has no Lease.
        let exists = spec.nodes.iter().any(|node| first.observed.has_joined(&node.name));
        if let Some(note) = self.lease.as_mut().and_then(Lease::take_absence).filter(|_| exists) {
            self.notify(Notice::Note(&note));
        }
        self.require_attention(&first.plan)?;
        if !self.is_purging {
            self.caller.observer.approve(&first.plan)?;
        }
        let drained = drained_by(&first.plan);
        let checked = Box::pin(session.require_no_data_loss(&first.observed, &drained));
        match self.caller.unless_interrupted(checked).await {
            None => return Ok(self.interrupted()),
            Some(Ok(())) => {}
            Some(Err(blocked)) => {
                self.notify(Notice::Blocked(&blocked.diagnostics(), None));
                let later =
                    self.has_run().then(|| WorkflowError::BlockedLater(blocked.diagnostics()));
                return Err(later.unwrap_or_else(|| blocked.into()));
            }
        }
        self.notify(Notice::Planned(spec, &first.plan));
        if self.supply_backups(session, procedure, &first).await?.is_none() {
            return Ok(self.interrupted());
        }
        self.record_run()?;
        let title = self.entitle(&request, &first, title);
        if !first.plan.steps.is_empty() && purge::changes_key(procedure, spec, &first.observed) {
            unpurged::note(session, true)?;
        }
        let reboots = if let Procedure::Maintain(it) = procedure.plain() {
            it.boots.keys().next().cloned()
        } else if let Procedure::Update(it) = procedure.plain() {
            it.packages.keys().next().cloned()
        } else {
            None
        };
        self.announce(session, &title, reboots);
        let observer = self.caller.observer;
        let recording = Box::pin(Recording::begin(session, procedure, &first, observer)).await;
        let diagnoses_itself = procedure.traits().advice == Advice::Own;
        let verdict = Box::pin(async move {
            if diagnoses_itself { None } else { session.verdict_after_failure().await }
        });
        let diagnose = || waiting::verdict(fleet, spec).boxed();
        let store = &mut session.paths.history()?;
        let view = match &self.lease {
            Some(lease) => lease.sharing(view()),
            None => view(),
        };
        let (outcome, observed) =
            apply(&request, title, first, store, view, verdict, &diagnose).await?;
        self.publish("");
        self.new_backups.note(&self.state_of(&request.run)?);
        let Some(observed) = observed else { return Ok(outcome) };
        self.has_settled_key |= purge::settles_key(procedure);
        // First, because the nodes take this for an apply without a record until they get one.
        if procedure.applies_specification() {
            let failed = watch_for_drift(fleet, spec, &observed).await;
            self.notify(Notice::NotWatched(&failed));
        }
        if let Some(recording) = recording {
            Box::pin(recording.complete(session, &observed, observer)).await;
        }
        if matches!(procedure.traits().source, Source::Everything | Source::Repository)
            && let Err(error) = Box::pin(Baseline::watch(session, &observed, observer)).await
        {
            self.notify(Notice::Error(&error));
        }
        Ok(outcome)
    }

    /// Stops a command that has waited for another operator, and would now undo the work of one:
    /// its user has not seen that.
    fn require_attention(&self, plan: &Plan) -> Result<(), Problem> {
        let has_waited = !self.has_run() && self.lease.as_ref().is_some_and(|it| it.has_waited);
        let Some(undone) = Applied::undone_in(plan).filter(|_| has_waited) else { return Ok(()) };
        Err(Problem::blocked("cluster.yaml is outdated").unchanged().because(&undone.message).hint(
            "compare it with `quorate spec get`; to apply it nevertheless, run the same command again",
        ))
    }

    /// Returns the id and the start of the next run, and writes that id into the locks.
    pub(in crate::workflow) fn next_run(&mut self) -> Result<(RunId, Instant), WorkflowError> {
        if !self.has_run() {
            return Ok((self.holder.run.clone(), self.caller.began));
        }
        self.holder = new_holder();
        let command = self.command.as_ref().map(|command| &command.active);
        for lock in self.lock.iter().chain(self.journal.iter().map(|(_, lock)| lock)) {
            lock.pass_to(&self.holder, command)?;
        }
        Ok((self.holder.run.clone(), Instant::now()))
    }

    /// Stores the request, before that run changes anything.
    pub(in crate::workflow) fn record_run(&mut self) -> Result<(), WorkflowError> {
        self.runs.push(self.holder.run.clone());
        let Some((journal, _)) = &mut self.journal else { return Ok(()) };
        Ok(journal.record(&self.progress, Some(&self.holder.run))?)
    }

    /// Stores the progress.
    pub fn save(&mut self) -> Result<(), WorkflowError> {
        let Some((journal, _)) = &mut self.journal else { return Ok(()) };
        Ok(journal.record(&self.progress, None)?)
    }

    /// Stores that no later request continues this one.
    pub(in crate::workflow) fn complete(&mut self) -> Result<(), WorkflowError> {
        let Some((journal, _)) = &mut self.journal else { return Ok(()) };
        Ok(journal.complete()?)
    }

    /// Returns the steps that failed in the run that has just ended.
    pub(crate) fn failed_steps(&self) -> Result<Vec<StepId>, WorkflowError> {
        Ok(self.failures()?.into_iter().map(|failed| failed.step).collect())
    }

    /// Returns the same steps with their causes.
    pub(crate) fn failures(&self) -> Result<Vec<Failed>, WorkflowError> {
        Ok(self.state_of(&self.holder.run)?.failed)
    }

    /// Returns the nodes that have done more than wait in any run so far.
    pub(crate) fn changed_nodes(&self) -> Result<BTreeSet<NodeName>, WorkflowError> {
        let mut nodes = BTreeSet::new();
        for run in &self.runs {
            let steps = self.state_of(run)?.ended.into_iter().map(|ended| ended.step);
            let changes =
                steps.filter(|step| step.goal.kind().is_some_and(|kind| !kind.traits().awaited));
            nodes.extend(changes.map(|step| step.node));
        }
        Ok(nodes)
    }

    fn state_of(&self, run: &RunId) -> Result<RunState, WorkflowError> {
        let events = self.session.paths.history()?.milestones(run)?;
        let mut state = RunState::default();
        events.iter().filter_map(StoredEvent::read).for_each(|event| state.fold(&event));
        Ok(state)
    }

    /// Waits for the work of a person; `None` after an interruption.
    ///
    /// Meanwhile other commands can run, because the person may need a restore and certificates
    /// have to be renewed. Another workflow of this kind cannot.
    pub(crate) async fn wait_for_person<T>(
        &mut self,
        work: impl Future<Output = Result<T, WorkflowError>>,
    ) -> Result<Option<T>, WorkflowError> {
        self.release_lease().await;
        self.lock = None;
        let waited = self.caller.unless_interrupted(async {
            let result = work.await?;
            loop {
                match RunLock::take(&self.session.paths.state, &self.holder) {
                    Err(LockError::Held(_)) => sleep(RETAKE).await,
                    taken => return Ok::<_, WorkflowError>((result, taken?)),
                }
            }
        });
        let (result, lock) = waited.await.transpose()?.unzip();
        self.lock = lock;
        if result.is_some() && !self.take_lease().await {
            return Ok(None);
        }
        Ok(result)
    }

    /// Reports an interruption outside a run, and returns its outcome.
    pub fn interrupted(&self) -> Outcome {
        self.notify(Notice::Note("interrupted; the same command continues"));
        INTERRUPTED
    }
}

/// The outcome of an interruption outside a run.
pub(in crate::workflow) const INTERRUPTED: Outcome =
    Outcome::Interrupted { pending: 0, running: Vec::new() };

fn new_holder() -> LockHolder {
    let run = RunId(Uuid::now_v7().to_string());
    LockHolder { pid: std::process::id(), run, since_ms: now_ms() }
}
