//! The service: looks after the clusters of a state folder without a person.
//!
//! Each round loads the applied specification, collects the situation (`look`), decides what is due
//! (`due` and `ledger`, which are pure), and carries out one action after the other
//! (`action`), with the procedures, the lock and the arbiter of a person's commands. `fencing` has a
//! faster loop of its own.

mod action;
mod due;
mod duty;
mod fencing;
mod files;
mod ledger;
mod look;
mod metrics;

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

pub use duty::Duty;
pub(crate) use fencing::fences_from;
pub use ledger::{DueDuty, Ledger};
pub use metrics::add_readings;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::debug;

use self::action::Job;
use self::duty::Action;
use self::ledger::End;
use crate::health::{Health, State};
use crate::plan::moves;
use crate::run::driver::{LockError, RunLock};
use crate::site::{AgentTrust, Site, SiteError, history};
use crate::spec::Loaded;
use crate::workflow::team::{Shared, who};
use crate::workflow::{Applied, Caller, Flow, Notice, Paths, ServiceTurn, Session, WorkflowError};

/// How long a run that has to stop waits for its operations. They continue without it.
const GRACE: Duration = Duration::from_secs(10);
/// The longest pause while another command has the lease, so that a second service takes over soon.
const STANDBY: Duration = Duration::from_secs(30);

/// When a cluster is checked again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Next {
    Now,
    Soon,
    Later,
}

/// The folders of the service, and its pace.
#[derive(Debug, Clone)]
pub struct Settings {
    pub state: PathBuf,
    /// The keys of the root CAs, if they are not in the state folder.
    pub root_keys: Option<PathBuf>,
    /// Gets a folder with the copies of each cluster's backups.
    pub backups: PathBuf,
    /// The pause between rounds.
    pub interval: Duration,
}

/// The clock and the nodes.
pub trait Environment: Sync {
    /// Returns the time that decides what is due.
    fn now(&self) -> SystemTime;

    /// Opens a cluster with new credentials.
    fn open(&self, loaded: Loaded, paths: Paths) -> Result<Cluster, SiteError>;

    /// Returns how many bytes the fetched copies of one node may take.
    fn copy_limit(&self) -> u64 {
        crate::fetch::DEFAULT_LIMIT
    }
}

/// An open cluster.
pub struct Cluster {
    pub session: Session,
    pub agents: Box<dyn AgentTrust>,
}

/// The clock of this machine, and the agents in its network.
#[derive(Debug, Clone, Copy)]
pub struct Network;

impl Environment for Network {
    fn now(&self) -> SystemTime {
        SystemTime::now()
    }

    fn open(&self, loaded: Loaded, paths: Paths) -> Result<Cluster, SiteError> {
        let (session, agents) = Session::open_with_trust(loaded, paths)?;
        Ok(Cluster { session, agents: Box::new(agents) })
    }
}

/// The same, with another limit for fetched copies.
pub(crate) struct LimitedNetwork(pub(crate) u64);

impl Environment for LimitedNetwork {
    fn now(&self) -> SystemTime {
        Network.now()
    }

    fn open(&self, loaded: Loaded, paths: Paths) -> Result<Cluster, SiteError> {
        Network.open(loaded, paths)
    }

    fn copy_limit(&self) -> u64 {
        self.0
    }
}

/// The service of one state folder. It keeps nothing in memory between its rounds.
pub struct Service<'a> {
    pub settings: &'a Settings,
    pub environment: &'a dyn Environment,
    /// An interruption stops the active run, and then the service.
    pub caller: Caller<'a>,
}

impl Service<'_> {
    /// Does one round after the other, until an interruption.
    ///
    /// # Errors
    /// If the folder has no site, or another service. Later errors are notices.
    pub async fn run(&self) -> Result<(), WorkflowError> {
        let Settings { state, interval, .. } = self.settings;
        Site::open(state)?;
        let _lock = files::lock(state)?;
        self.note(&match Applied::clusters(state)?.join(", ").as_str() {
            "" => "no cluster to look after yet: run `quorate apply` with this state directory"
                .to_owned(),
            clusters => format!("looking after {clusters}"),
        });
        let duties = async {
            while !self.caller.has_interrupted() {
                let is_held = Box::pin(self.act()).await == Next::Soon;
                let pause = if is_held { STANDBY.min(*interval) } else { *interval };
                self.caller.unless_interrupted(sleep(pause)).await;
            }
        };
        tokio::join!(duties, self.caller.unless_interrupted(self.fence()));
        Ok(())
    }

    /// Carries out all actions that are due and may start.
    pub async fn round(&self) {
        self.act().await;
    }

    async fn act(&self) -> Next {
        let report = |error: WorkflowError| self.caller.observer.notify(Notice::Error(&error));
        let clusters = Applied::clusters(&self.settings.state).map_err(|it| report(it.into()));
        let mut soonest = Next::Later;
        for cluster in clusters.unwrap_or_default() {
            let mut next = Next::Now;
            while next == Next::Now {
                next = Box::pin(self.step(&cluster)).await.map_err(report).unwrap_or(Next::Later);
            }
            soonest = soonest.min(next);
        }
        soonest
    }

    /// Decides what is due, and carries out the first action.
    async fn step(&self, name: &str) -> Result<Next, WorkflowError> {
        let Settings { state, root_keys, .. } = self.settings;
        let store = history(state)?;
        // In this order a run that starts later has a higher term.
        let term = store.newest_term()?;
        if RunLock::holder(state)?.is_some() {
            debug!(cluster = name, "no action: a run holds the lock");
            return Ok(Next::Later);
        }
        let Some(applied) = Applied::read(state, name)? else { return Ok(Next::Later) };
        let paths = Paths { state: state.clone(), credentials: None };
        let (cluster, now) =
            (self.environment.open(applied.load()?, paths)?, self.environment.now());
        let session = &cluster.session;
        let reading = async { tokio::join!(cluster.agents.statuses(), session.shared(None)) };
        let Some((statuses, shared)) = self.caller.unless_interrupted(Box::pin(reading)).await
        else {
            return Ok(Next::Later);
        };
        if Box::pin(session.follow_trust(&statuses, root_keys.as_deref())).await? {
            debug!(cluster = name, "surveying again: the nodes have a newer trust bundle");
            return Ok(Next::Now);
        }
        let activity = shared.activity.clone().unwrap_or_default();
        if let Some(holder) = &activity.holder {
            // The control planes can report a shutdown only until that command switches them off.
            if holder.command.starts_with("quorate cluster shutdown") {
                session.is_shut_down(&session.observe().await);
            }
            debug!(cluster = name, "no action: another command holds the Lease");
            return Ok(Next::Soon);
        }
        if store.newest_term()? == term && session.follow(&shared)? {
            self.report_record(name, &shared);
            return Ok(Next::Now);
        }
        shared.warning.iter().for_each(|it| self.caller.observer.notify(Notice::Warning(it)));
        let look = Box::pin(look::situation(
            session,
            statuses,
            (&applied, &shared),
            root_keys.as_deref(),
            now,
        ));
        let Some(situation) = self.caller.unless_interrupted(look).await.transpose()? else {
            return Ok(Next::Later);
        };

        let (observed, now_s) = (&situation.observed, situation.now_s);
        let (former, own) = (Ledger::read(state, name)?, store.runs()?);
        let mut ledger = former.clone();
        ledger.note_other_run(look::other_run(observed, &own, &activity.runs), now_s);
        if let Some((node, is_back, at_s)) = look::other_reboot(&own, &activity.runs) {
            ledger.note_other_reboot(node, is_back, at_s);
        }
        let spec = &cluster.session.loaded.spec;
        let is_shut_down = session.is_shut_down(observed);
        let state_of_facts = Health::of(spec, observed, situation.now_ms()).state;
        ledger.is_healthy = (!is_shut_down).then_some(state_of_facts == State::Healthy);
        let mut needs = due::needs(spec, &situation, &ledger);
        if is_shut_down {
            debug!(cluster = name, "no action: the cluster is shut down on purpose");
            needs.clear();
        } else if moves::is_under_way(spec, observed) {
            debug!(cluster = name, "no action: the cluster is being moved");
            needs.clear();
        }
        let next = ledger.next(needs, now_s);
        self.report_waits(name, &former, &ledger);
        let Some((duty, action, reason)) = next else {
            ledger.write(state, name)?;
            return Ok(Next::Later);
        };

        let Some(turn) = ServiceTurn::take(state)? else {
            debug!(cluster = name, "no action: another command has precedence");
            return Ok(Next::Later);
        };
        let (stop, interrupts) = watch::channel(0);
        let caller = Caller { observer: self.caller.observer, interrupts, began: Instant::now() };
        let mut flow = match Flow::of_service(&cluster.session, caller, &turn) {
            Err(WorkflowError::Lock(LockError::Held(_))) => {
                debug!(cluster = name, "no action: a run has taken the lock");
                return Ok(Next::Later);
            }
            taken => taken?,
        };
        // A person's run since the look has outdated it.
        if store.newest_term()? != term {
            debug!(cluster = name, "no action: a run has outdated the survey");
            return Ok(Next::Later);
        }
        // So has that of another machine. The other actions change only this one.
        if !matches!(action, Action::Fetch(_) | Action::Reissue) {
            let is_free = flow.take_free_lease().await;
            let since = session.activity().await.ok().flatten().unwrap_or_default();
            if !is_free || (shared.activity.is_some() && since.runs != activity.runs) {
                flow.release_lease().await;
                debug!(cluster = name, "no action: another machine has taken the Lease");
                return Ok(Next::Soon);
            }
        }
        debug!(cluster = name, %duty, reason, "starting the first action that is due");
        ledger.begin(duty, &action, now_s);
        ledger.write(state, name)?;
        let (settings, copy_limit) = (self.settings, self.environment.copy_limit());
        let job = Job {
            action: &action,
            reason: &reason,
            cluster: &cluster,
            settings,
            observed,
            now,
            copy_limit,
        };
        let lease_wanted = flow.lease_wanted();
        let wanted = async {
            tokio::select! {
                () = turn.wanted() => {}
                () = lease_wanted => {}
            }
        };
        let end = tokio::select! {
            end = Box::pin(job.run(&mut flow, &mut ledger)) => end,
            never = self.stop_on_request(name, wanted, &stop) => match never {},
        };
        flow.release_lease().await;
        let may_continue = end != End::Yielded && *stop.borrow() == 0;
        ledger.end(duty, &action, end, now_s);
        ledger.write(state, name)?;
        Ok(if may_continue { Next::Now } else { Next::Later })
    }

    /// Interrupts a run when a person's command waits for the lock, or the service has to end.
    async fn stop_on_request(
        &self,
        cluster: &str,
        wanted: impl Future<Output = ()>,
        stop: &watch::Sender<u32>,
    ) -> Infallible {
        if self.caller.unless_interrupted(wanted).await.is_some() {
            self.note(&format!("cluster {cluster}: yielding to another command"));
        }
        stop.send_replace(1);
        sleep(GRACE).await;
        stop.send_replace(2);
        std::future::pending().await
    }

    fn report_record(&self, cluster: &str, shared: &Shared) {
        let Some(applied) = &shared.applied else { return };
        let (generation, author) = (applied.stamp().generation, applied.author());
        let by = who(&author.operator, &author.machine);
        self.note(&format!(
            "cluster {cluster}: following generation {generation}, applied by {by}"
        ));
    }

    /// Reports each reason for waiting once.
    fn report_waits(&self, cluster: &str, former: &Ledger, ledger: &Ledger) {
        for (duty, DueDuty { reason, waits, .. }) in &ledger.duties {
            let is_new = former.duties.get(duty).is_none_or(|it| it.waits != *waits);
            if let Some(why) = waits.as_ref().filter(|_| is_new) {
                self.note(&format!("cluster {cluster}: duty {duty} is due ({reason}), but {why}"));
            }
        }
    }

    fn note(&self, text: &str) {
        self.caller.observer.notify(Notice::Note(text));
    }
}
