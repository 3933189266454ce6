//! The lease of a cluster: one command at a time changes it, from whichever machine.
//!
//! It is a courtesy. While the API is down a command starts without it, and the terms on the nodes
//! keep two runs safe.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use quorate_proto::team::{Answer, Change, Holder, Progress, SharedRun};
use quorate_proto::{NodeName, RunId, Sha256};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tracing::{Instrument as _, Span};

use super::planes::{Planes, Silence};
use super::{machine, who};
use crate::procedure::Title;
use crate::run::driver::now_ms;
use crate::run::{RunState, Stamped, View};
use crate::store::StoredRun;
use crate::workflow::{Caller, Notice, Problem, Session};

const RENEWAL: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_secs(1);
/// How long a waiting command takes an outage of the API for the work of the holder.
const OUTAGE: Duration = Duration::from_mins(3);

/// What each renewal sends.
#[derive(Clone)]
struct Claim {
    planes: Planes,
    holder: Holder,
    /// The last two: the end of one is known when the next starts.
    runs: Vec<SharedRun>,
    /// Of the newest run, for the log.
    span: Span,
}

impl Claim {
    fn hold(&self, takes_over: bool, has_news: bool) -> Change {
        let runs = if has_news { self.runs.clone() } else { Vec::new() };
        Change::Hold { holder: self.holder.clone(), takes_over, runs }
    }
}

/// The lease, or the wish for it while the API is down. It expires after it is dropped.
pub(in crate::workflow) struct Lease {
    claim: watch::Sender<Claim>,
    /// The last answer since this command has had the lease.
    answer: watch::Receiver<Option<Answer>>,
    renewals: JoinHandle<()>,
    pub(in crate::workflow) has_waited: bool,
    /// Why the command has started without it, until that is reported.
    absence: Option<String>,
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.renewals.abort();
    }
}

impl Lease {
    /// Takes the lease, after its holder has ended; `None` after an interruption. The caller has the
    /// lock of the state directory.
    pub(in crate::workflow) async fn take(session: &Session, caller: &Caller<'_>) -> Option<Self> {
        caller.unless_interrupted(Box::pin(Self::wait(session, caller))).await
    }

    async fn wait(session: &Session, caller: &Caller<'_>) -> Self {
        let mut claim = claim_of(session, false);
        let (mut shown, mut held_at) = (String::new(), None::<Instant>);
        loop {
            claim.holder.since_ms = now_ms();
            let mut answer = claim.planes.change(&claim.hold(false, false)).await;
            if let (Ok(Answer::HeldBy(other)), true) = (&answer, session.takes_over) {
                caller.observer.notify(Notice::Note(&format!("taking over: {}", doing(other))));
                answer = claim.planes.change(&claim.hold(true, false)).await;
            }
            match (answer, held_at) {
                (Ok(Answer::HeldBy(other)), _) => {
                    let note = waiting(&other);
                    if note != shown {
                        caller.observer.notify(Notice::Note(&note));
                    }
                    (shown, held_at) = (note, Some(Instant::now()));
                    sleep(POLL).await;
                }
                (Err(Some(_)), Some(at)) if at.elapsed() < OUTAGE => {
                    while claim.planes.read_any().await.is_err() && at.elapsed() < OUTAGE {
                        sleep(POLL).await;
                    }
                    // The holder could not renew meanwhile.
                    sleep(2 * RENEWAL).await;
                }
                (answer, _) => return Self::keep(claim, answer, held_at.is_some()),
            }
        }
    }

    /// Takes the lease for the service, which does not wait; `None` if it is held.
    pub(in crate::workflow) async fn of_service(session: &Session) -> Option<Self> {
        let claim = claim_of(session, true);
        match claim.planes.change(&claim.hold(false, false)).await {
            Ok(Answer::HeldBy(_)) => None,
            answer => Some(Self::keep(claim, answer, false)),
        }
    }

    fn keep(claim: Claim, first: Result<Answer, Silence>, has_waited: bool) -> Self {
        let absence = first.clone().err().flatten();
        let ((claim, claims), (answers, answer)) =
            (watch::channel(claim), watch::channel(first.ok()));
        Self { claim, answer, renewals: tokio::spawn(renew(claims, answers)), has_waited, absence }
    }

    /// Returns a note if the command still runs without the lease, once.
    pub(in crate::workflow) fn take_absence(&mut self) -> Option<String> {
        let why = self.absence.take().filter(|_| self.answer.borrow().is_none())?;
        Some(format!(
            "continuing without the Lease, so another operator may be at work: {why:.200}"
        ))
    }

    /// Requires that no other command has taken the lease from this one.
    pub(in crate::workflow) fn check(&self) -> Result<(), Problem> {
        let Some(Answer::HeldBy(other)) = self.answer.borrow().clone() else { return Ok(()) };
        let lost = Problem::blocked("another command has taken over the cluster");
        Err(lost.because(doing(&other)).hint("run the same command again, which waits for it"))
    }

    /// Returns whether the API has granted the lease, and has not reported another holder since.
    pub(in crate::workflow) fn is_held(&self) -> bool {
        matches!(*self.answer.borrow(), Some(Answer::Done | Answer::Wanted))
    }

    /// Returns a future that ends when a person waits for the lease, or has taken it.
    pub(in crate::workflow) fn wanted(&self) -> impl Future<Output = ()> + use<> {
        let mut answer = self.answer.clone();
        async move {
            let is_wanted =
                |it: &Option<Answer>| matches!(it, Some(Answer::Wanted | Answer::HeldBy(_)));
            if answer.wait_for(is_wanted).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Tells the other operators of a run. `stored` are the runs of the state directory.
    pub(in crate::workflow) fn announce(
        &self,
        session: &Session,
        (run, title): (&RunId, &Title),
        reboots: Option<NodeName>,
        stored: &[StoredRun],
    ) {
        self.claim.send_modify(|claim| {
            // The session has newer credentials, and perhaps other control planes.
            (claim.planes, claim.span) = (Planes::of(session, None), Span::current());
            title.whole_command().clone_into(&mut claim.holder.command);
            // The first run includes its planning.
            let started_ms = if claim.runs.is_empty() { claim.holder.since_ms } else { now_ms() };
            let mut new = SharedRun::of(run.clone(), &claim.holder, started_ms);
            new.purpose = title.description().map(str::to_owned);
            new.first_run = title.part.as_ref().map(|part| part.first_run.clone());
            new.reboots = reboots.filter(|_| claim.holder.is_service);
            claim.runs = Vec::from_iter(claim.runs.pop().map(|it| ended(it, stored)));
            claim.runs.push(new);
        });
    }

    /// Names the command and its progress outside a run, from the next renewal on.
    pub(in crate::workflow) fn show(&self, command: &str, progress: Progress) {
        self.claim.send_if_modified(|claim| {
            command.clone_into(&mut claim.holder.command);
            claim.holder.progress = Some(progress);
            false
        });
    }

    /// Returns a view that also adds the progress of its run to the renewals.
    pub(in crate::workflow) fn sharing(&self, view: Box<dyn View>) -> Box<dyn View> {
        Box::new(Sharing { view, claim: self.claim.clone() })
    }

    /// Records the end of the last run, and frees the lease.
    pub(in crate::workflow) async fn release(self, stored: &[StoredRun]) {
        self.renewals.abort();
        let Claim { planes, holder, runs, span } = self.claim.borrow().clone();
        let runs = runs.into_iter().map(|it| ended(it, stored)).collect();
        // It expires anyway.
        let release = Change::Release { id: holder.id, runs };
        timeout(RENEWAL, planes.change(&release)).instrument(span).await.ok();
    }
}

struct Sharing {
    view: Box<dyn View>,
    claim: watch::Sender<Claim>,
}

impl View for Sharing {
    fn show(&mut self, state: &RunState, stamped: &Stamped) {
        self.view.show(state, stamped);
    }

    fn tick(&mut self, state: &RunState, at_ms: u64) {
        let completion = state.completion();
        let progress = Progress { percent: completion.percent, text: completion.to_string() };
        // An extra renewal for each change would be a write to etcd in each second.
        self.claim.send_if_modified(|claim| {
            claim.holder.progress = Some(progress);
            false
        });
        self.view.tick(state, at_ms);
    }

    fn close(&mut self) {
        self.view.close();
    }
}

async fn renew(mut claims: watch::Receiver<Claim>, answers: watch::Sender<Option<Answer>>) {
    let mut has_news = false;
    loop {
        match timeout(RENEWAL, claims.changed()).await {
            Ok(Err(_ended)) => return,
            changed => has_news |= changed.is_ok(),
        }
        let claim = claims.borrow_and_update().clone();
        match claim.planes.change(&claim.hold(false, has_news)).instrument(claim.span.clone()).await
        {
            // A command that has started without the lease has not lost it.
            Ok(Answer::HeldBy(_)) if answers.borrow().is_none() => has_news = false,
            Ok(answer) => {
                has_news = false;
                answers.send_replace(Some(answer));
            }
            Err(Some(_)) => {}
            Err(None) => return,
        }
    }
}

fn ended(mut run: SharedRun, stored: &[StoredRun]) -> SharedRun {
    if let Some(own) = stored.iter().find(|it| it.id == run.run) {
        (run.ended_ms, run.outcome) =
            (own.ended_ms, own.outcome.as_ref().map(|it| it.kind().to_owned()));
    }
    run
}

fn claim_of(session: &Session, is_service: bool) -> Claim {
    let mut holder = Holder::default();
    (holder.id, holder.machine) = (lock_id(&session.paths.state), machine());
    (holder.since_ms, holder.is_service) = (now_ms(), is_service);
    Claim { planes: Planes::of(session, None), holder, runs: Vec::new(), span: Span::current() }
}

/// Identifies the lock file of a state directory, but no copy of it. The process that has this lock
/// knows that a holder with the same ID is dead, so a repeated command does not wait.
pub(super) fn lock_id(state: &Path) -> String {
    let file =
        state.join("apply.lock").metadata().map(|it| (it.dev(), it.ino(), it.created().ok()));
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id");
    let boot = boot.unwrap_or_else(|_| machine());
    // The filter for secrets would hide a whole digest.
    Sha256::of(format!("{boot}{file:?}").as_bytes()).as_str().chars().take(24).collect()
}

pub(super) fn doing(holder: &Holder) -> String {
    let who = who(&holder.operator, &holder.machine);
    let who = if holder.is_service { format!("the daemon of {who}") } else { who };
    match holder.command.as_str() {
        "" => format!("{who} is starting a command"),
        command => format!("{who} is running \"{command}\""),
    }
}

fn waiting(holder: &Holder) -> String {
    if holder.is_service {
        return format!("waiting for the quorate daemon to stop its run: {}", doing(holder));
    }
    format!("waiting: {}; Ctrl-C stops waiting, and --take-over ends that run", doing(holder))
}
