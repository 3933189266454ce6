//! The work of commands with one cluster: opens it, updates trust, plans, and runs
//! procedures. Prints nothing: `cli` has the texts and the exit codes.

mod roles;
mod rotate;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use arc_swap::ArcSwap;
use futures_util::future::join_all;
use quorate_proto::{NodeName, RunId, ServedCertificate};
use quorate_trust::{Leaf, OperatorName, Role};
pub(crate) use rotate::rotate;
use tokio::sync::watch;
use tokio::time::Instant;
use uuid::Uuid;

use crate::driver::{
    Assessment, DriveError, LockError, LockHolder, Request, RunLock, apply, assess, now_ms,
    past_runs, watch_for_drift,
};
use crate::fleet::{Channels, Fleet, FleetError, GrpcFleet, Pushed, TrustCalls};
use crate::plan::{Blocked, Plan, fitness_warnings};
use crate::procedure::Procedure;
use crate::run::{Outcome, PastRun, View};
use crate::site::{
    OperatorCredentials, RenewError, RenewalMode, Renewed, Site, SiteError, due, own_history,
    renew_all,
};
use crate::spec::{ClusterSpec, Loaded, NodeSpec};
use crate::status::AGENT;
use crate::store::Store;

const DAY_MS: u64 = 86_400_000;
/// More than the daily timer of certificates starts between two minor versions.
const RECENT_RUNS: usize = 200;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SessionError {
    #[error(transparent)]
    Site(#[from] SiteError),
    #[error("this command requires the role {least}, but {name} has the role {role}")]
    Role { name: OperatorName, role: Role, least: Role },
    #[error(transparent)]
    Lock(#[from] LockError),
    /// Each reason has a hint.
    #[error("plan blocked, no changes were made")]
    Blocked(Vec<String>),
    #[error(transparent)]
    Drive(#[from] DriveError),
}

impl From<Blocked> for SessionError {
    fn from(why: Blocked) -> Self {
        Self::Blocked(why.reasons())
    }
}

/// The state folder, and the credentials that replace those of the site.
#[derive(Debug, Clone)]
pub(crate) struct Paths {
    pub(crate) state: PathBuf,
    pub(crate) credentials: Option<PathBuf>,
}

/// An open cluster.
pub(crate) struct Session {
    pub(crate) loaded: Loaded,
    /// The store of the site; `None` on a machine with credentials only.
    pub(crate) store: Option<Store>,
    pub(crate) fleet: Arc<dyn Fleet>,
    paths: Paths,
    operator: OperatorCredentials,
    /// `None` on a machine with credentials only.
    trust: Option<SiteTrust>,
    /// Counts Ctrl-C for a command that handles it already.
    interrupts: Option<watch::Receiver<u32>>,
}

/// The trust state of the site, which is sent to nodes before a run.
struct SiteTrust {
    site: Arc<Site>,
    calls: TrustCalls,
}

/// An event of a session that commands print.
pub(crate) enum Notice<'a> {
    /// Nodes that could not be updated to the trust bundle of this generation.
    NotPushed(u64, &'a [(NodeName, Result<Pushed, FleetError>)]),
    /// Nodes whose certificate was due for renewal.
    Renewed(&'a [(NodeName, Result<Renewed, RenewError>)]),
    /// The plan at the start of a run.
    Planned(&'a ClusterSpec, &'a Plan),
    /// Why nodes did not store the goals that they check for drift.
    NotWatched(&'a [FleetError]),
}

impl Paths {
    /// Opens the store for runs: of the site or, with credentials, of this machine.
    pub(crate) fn history(&self) -> Result<Store, SiteError> {
        if self.credentials.is_none() {
            return Store::open(&self.state).map_err(SiteError::Store);
        }
        own_history(&self.state)
    }

    /// Opens the store for digests of audit logs. A machine with credentials gets one with its
    /// first run only.
    pub(crate) fn anchors(&self) -> Result<Option<Store>, SiteError> {
        if self.credentials.is_some() && !Store::exists(&self.state) {
            return Ok(None);
        }
        self.history().map(Some)
    }
}

impl Session {
    /// Opens the state folder, and creates the channels without connecting them.
    pub(crate) fn open(loaded: Loaded, paths: Paths) -> Result<Self, SiteError> {
        let now = SystemTime::now();
        let (operator, site) = match &paths.credentials {
            Some(path) => (OperatorCredentials::read(path, now)?, None),
            None => {
                let site = Site::open(&paths.state)?;
                (site.run_credentials(now)?, Some(Arc::new(site)))
            }
        };
        let known = site.as_deref().map(Site::known_keys).transpose()?.unwrap_or_default();
        let credentials = Arc::new(ArcSwap::from_pointee(operator.credentials.clone()));
        let channels = Channels::new(&loaded.spec, &operator.identity.site, &credentials, &known);
        let channels = channels.map_err(SiteError::Trust)?;
        let fleet = Arc::new(GrpcFleet::over(channels.clone(), paths.anchors()?));
        let store = site.as_deref().map(Site::store).transpose()?;
        let trust = site.map(|site| SiteTrust { site, calls: TrustCalls::over(channels) });
        Ok(Self { loaded, store, fleet, paths, operator, trust, interrupts: None })
    }

    /// Lets its run also stop for a Ctrl-C that this receiver has counted before.
    pub(crate) fn interrupted_by(self, interrupts: watch::Receiver<u32>) -> Self {
        Self { interrupts: Some(interrupts), ..self }
    }

    /// Returns the command that continues the newest run whose command begins like this; `None` if
    /// that run is complete, or older than a day.
    pub(crate) fn unfinished(&self, beginning: &str) -> Result<Option<String>, SiteError> {
        let oldest_ms = now_ms().saturating_sub(DAY_MS);
        let newest = self.recent_runs(beginning, 1)?.pop();
        let is_open = |PastRun { stored, .. }: &PastRun| {
            stored.started_ms > oldest_ms && stored.outcome != Some(Outcome::Satisfied)
        };
        Ok(newest.filter(is_open).map(|run| run.state.title.command))
    }

    /// Returns at most `count` of the last runs whose command begins like this, newest first.
    pub(crate) fn recent_runs(
        &self,
        beginning: &str,
        count: usize,
    ) -> Result<Vec<PastRun>, SiteError> {
        let Some(store) = self.paths.anchors()? else { return Ok(Vec::new()) };
        let mut runs = Vec::new();
        for run in past_runs(&store, None).map_err(SiteError::Store)?.take(RECENT_RUNS) {
            let run = run.map_err(SiteError::Store)?;
            if run.state.title.command.starts_with(beginning) {
                runs.push(run);
            }
            if runs.len() == count {
                break;
            }
        }
        Ok(runs)
    }

    /// Returns the certificates with which the servers of each node answer. That of its agent is
    /// known only with the state folder.
    pub(crate) async fn served(&self) -> Vec<(NodeName, Vec<ServedCertificate>)> {
        let of_agent = async |node| {
            let status = self.trust.as_ref()?.calls.status(node).await.ok()?;
            let expires_s = Leaf::read(&status.certificate.into()).ok()?.not_after;
            Some(ServedCertificate { server: AGENT.to_owned(), expires_s })
        };
        let of_nodes = self.loaded.spec.nodes.iter().map(async |NodeSpec { name, .. }| {
            let (others, agent) = tokio::join!(self.fleet.served(name), of_agent(name));
            (name.clone(), others.into_iter().flatten().chain(agent).collect())
        });
        join_all(of_nodes).await
    }

    /// Checks the operator's role before any node is contacted.
    pub(crate) fn require_role(&self, least: Role) -> Result<(), SessionError> {
        let OperatorCredentials { name, role, .. } = &self.operator;
        if *role >= least {
            return Ok(());
        }
        Err(SessionError::Role { name: name.clone(), role: *role, least })
    }

    /// Checks all nodes without a claim, and plans the pending steps of a procedure.
    pub(crate) async fn assess(&self, procedure: &Procedure) -> Result<Assessment, SessionError> {
        let Self { loaded, fleet, store, .. } = self;
        // Without the store of the site it is unknown how nodes were enrolled.
        let spent =
            store.as_ref().map(Store::spent_tokens).transpose().map_err(SiteError::Store)?;
        let against = roles::enrolled_with_lesser_role(&loaded.spec, &spent.unwrap_or_default());
        if !against.is_empty() {
            return Err(SessionError::Blocked(against));
        }
        let mut found =
            assess(fleet, &loaded.spec, procedure).await.map_err(SessionError::Blocked)?;
        // They would distract from a repair.
        if matches!(procedure, Procedure::BringUp | Procedure::Upgrade(_)) {
            found.plan.warnings.extend(fitness_warnings(&loaded.spec, &found.observed));
        }
        Ok(found)
    }

    /// Runs a procedure, as the only run of its state folder.
    pub(crate) async fn carry_out(
        self,
        procedure: Procedure,
        began: Instant,
        view: Box<dyn View>,
        notify: &(dyn Fn(Notice<'_>) + Sync),
    ) -> Result<Outcome, SessionError> {
        self.require_role(procedure.least_role())?;
        let mut store = self.paths.history()?;
        let (run, _lock) = lock(&self.paths.state)?;
        self.update_trust(notify).await?;
        let first = self.assess(&procedure).await?;
        let site = self.trust.as_ref().map(|trust| &trust.site);
        let backup_password = site.map(|site| site.backup_password()).transpose()?;
        let Self { loaded: Loaded { spec, sha256, .. }, fleet, interrupts: counted, .. } = self;
        notify(Notice::Planned(&spec, &first.plan));
        let spec_sha256 = sha256.to_string();
        let interrupts = counted.unwrap_or_else(interrupts);
        let request = Request {
            fleet,
            spec,
            procedure,
            spec_sha256,
            run,
            began,
            backup_password,
            interrupts,
        };
        let outcome = apply(&request, first, &mut store, view).await?;
        if outcome == Outcome::Satisfied && request.procedure.applies_specification() {
            notify(Notice::NotWatched(&watch_for_drift(&request.fleet, &request.spec).await));
        }
        Ok(outcome)
    }

    /// Sends the newest trust bundle to reachable nodes, and renews certificates that are past a
    /// third of their lifetime. The run continues if that fails.
    async fn update_trust(&self, notify: &(dyn Fn(Notice<'_>) + Sync)) -> Result<(), SiteError> {
        let Some(SiteTrust { site, calls }) = &self.trust else { return Ok(()) };
        let (bundle, signed) = site.bundle()?;
        let statuses = calls.statuses().await;
        let due = due(site, &statuses, SystemTime::now())?;
        let mut pushed = calls.push(statuses, bundle.generation, &signed.to_json()).await;
        pushed.retain(|(_, answer)| {
            matches!(answer, Ok(Pushed::Newer(_)) | Err(FleetError::Refused { .. }))
        });
        notify(Notice::NotPushed(bundle.generation, &pushed));
        let mut renewed =
            renew_all(site, calls, due, RenewalMode::WhenDue, SystemTime::now()).await;
        renewed.retain(|(_, answer)| !matches!(answer, Ok(Renewed::NotDue(_))));
        notify(Notice::Renewed(&renewed));
        Ok(())
    }
}

/// Creates a run, and takes the lock of the state folder.
pub(crate) fn lock(state: &Path) -> Result<(RunId, RunLock), LockError> {
    let run = RunId(Uuid::now_v7().to_string());
    let holder = LockHolder { pid: std::process::id(), run: run.clone(), since_ms: now_ms() };
    Ok((run, RunLock::take(state, &holder)?))
}

/// Counts Ctrl-C.
pub(crate) fn interrupts() -> watch::Receiver<u32> {
    let (presses, pressed) = watch::channel(0);
    tokio::spawn(async move {
        while tokio::signal::ctrl_c().await.is_ok() {
            presses.send_modify(|presses| *presses += 1);
        }
    });
    pressed
}
