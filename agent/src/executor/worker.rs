//! Executes the operations of this node, one at a time, and rejects those of older terms.
//!
//! Goals implement how they are checked and applied, and [`Operation`] distributes events. An
//! operation continues when its callers disconnect.

mod checks;

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _, stream};
use quorate_proto::audit::{AuditEvent, By, FrontEndChange};
use quorate_proto::failover::Deed;
use quorate_proto::wire::OperationRequest;
use quorate_proto::{
    Activity, ActivityKind, Event, Facts, Failure, Finding, Goal, JoinMaterial, NodeName,
    OperationId, Redactor, Refusal, RepositoryFile, Secret, Sha256, Term, UnderWay, Vitals,
    in_one_line,
};
use tokio::sync::{Mutex, mpsc};
use tracing::Instrument as _;
use uuid::Uuid;

use crate::executor::audit::{self, Audit, AuditError};
use crate::executor::failure;
use crate::executor::ledger::{Begun, Content, Ledger, LedgerError};
use crate::executor::operation::Operation;
use crate::goal::{Ensure, Work};
use crate::host::progress::Progress;
use crate::host::{Host, HostError, shared};
use crate::kubeadm::ADMIN_CONF;
use crate::kubernetes::operator_access;
use crate::node::facts;
use crate::socket::caller::Caller;

/// Limit of repeated waits for a goal that Kubernetes satisfies. It may be unsatisfied again right
/// after the wait: while one DNS pod is on a dead machine, every second query fails.
const MAX_WAITS: u32 = 10;
/// Wait before a unit is followed again after systemd or the journal did not answer.
const FOLLOW_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The operator in the audit log for operations that the node starts. No person can have this name.
pub(super) const ITSELF: &str = "the node itself";

/// Returns the implementation of a goal.
pub type Goals = fn(&Goal) -> &dyn Ensure;

/// Why the worker cannot start.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error("cannot ask systemd for running units of a previous agent")]
    Units(#[source] HostError),
    /// Another operation beside them could damage a cluster.
    #[error(
        "{} still runs, but the ledger contains no operation for it; wait until it has \
         ended, or stop it with `systemctl stop`", .0.join(", ")
    )]
    UnknownUnits(Vec<String>),
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error(transparent)]
    Audit(#[from] AuditError),
    #[error(transparent)]
    Host(#[from] HostError),
}

/// Executes the operations of this node.
pub struct Worker {
    host: Arc<dyn Host>,
    goals: Goals,
    state: Mutex<State>,
}

struct State {
    ledger: Ledger,
    audit: Audit,
    /// The running operation, or the last one, whose end is returned if it is requested again.
    latest: Option<Arc<Operation>>,
    /// The uptime at the last claim or operation of a coordinator.
    commanded_ms: Option<u64>,
}

impl State {
    fn running(&self) -> Option<&Arc<Operation>> {
        self.latest.as_ref().filter(|operation| !operation.has_ended())
    }

    /// Returns the ledger with this term. A term counts as soon as it is received, also in a
    /// request that is then rejected as busy: two runs must not control the node at the same time.
    fn admit(&self, term: &Term) -> Result<Content, Refusal> {
        let Content { term: newest, under_way, last } = self.ledger.content.clone();
        if !term.obeyed_after(&newest) {
            return Err(Refusal::Superseded { term: newest });
        }
        let last = last.filter(|_| *term == newest);
        Ok(Content { term: term.clone(), under_way, last })
    }
}

impl Worker {
    /// Reads the ledger of this folder, and follows the units of a previous agent.
    pub async fn open(
        host: Arc<dyn Host>,
        goals: Goals,
        state_folder: &str,
    ) -> Result<Arc<Self>, OpenError> {
        let mut ledger = Ledger::load(&*host, state_folder).await?;
        let units = host.units_under_way().await.map_err(OpenError::Units)?;
        let mut audit = Audit::open(&*host, state_folder).await;
        let content = ledger.content.clone();
        let boot = host.machine().await.map(|machine| machine.boot_id).unwrap_or_default();
        let started = AuditEvent::AgentStarted {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            boot,
            operation: content.under_way.as_ref().map(|begun| begun.operation.clone()),
            goes_on: content.under_way.is_some() && !units.is_empty(),
        };
        audit.note(&*host, started).await;
        let left = match (content.under_way, units.is_empty()) {
            (None, true) => None,
            (None, false) => return Err(OpenError::UnknownUnits(units)),
            (Some(begun), true) => {
                tracing::info!(operation = %begun.operation, goal = %begun.goal.id(), "operation ended with the previous agent");
                ledger.put(&*host, Content { under_way: None, ..ledger.content.clone() }).await?;
                None
            }
            (Some(begun), false) => {
                // Its secrets were only in the memory of the previous agent, so the redactor finds
                // them by their shape only.
                Some(Arc::new(Operation::new(begun, Redactor::default())))
            }
        };
        let state = Mutex::new(State { ledger, audit, latest: left.clone(), commanded_ms: None });
        let worker = Arc::new(Self { host, goals, state });
        if let Some(operation) = left {
            tracing::info!(operation = %operation.begun.operation, "operation continues");
            let span = operation.span();
            tokio::spawn(Arc::clone(&worker).resume(operation).instrument(span));
        }
        Ok(worker)
    }

    /// Rejects operations of older terms from now on, so the facts that are read next are complete.
    ///
    /// Ends a wait of an earlier run: it changes nothing, but would block this run.
    pub async fn claim(&self, caller: &Caller, term: &Term) -> Result<(), RequestError> {
        let abandoned = {
            let mut state = self.state.lock().await;
            state.commanded_ms = Some(self.host.uptime_ms());
            let claimed = self.accept_term(&mut state, caller, term).await;
            let request = || format!("a claim of term {term}");
            self.record_refusal(&mut state, caller, request, claimed).await?;
            let wait = |operation: &&Arc<Operation>| {
                operation.begun.goal.is_awaited() && operation.begun.term.run != term.run
            };
            state.running().filter(wait).cloned()
        };
        if let Some(operation) = abandoned {
            operation.cancel();
            operation.wait().await;
        }
        Ok(())
    }

    /// Returns the facts of the node, with this name.
    pub async fn describe(&self, node: &NodeName) -> Result<Facts, HostError> {
        shared::among(Box::pin(self.facts(node))).await
    }

    async fn facts(&self, node: &NodeName) -> Result<Facts, HostError> {
        let (term, under_way, audit) = {
            let state = self.state.lock().await;
            let under_way = state.running().map(|operation| operation.begun.facts());
            (state.ledger.content.term.clone(), under_way, state.audit.head().cloned())
        };
        let host = &*self.host;
        let deadline = facts::Deadline::start(host);
        let mut kubernetes = facts::kubernetes(host).await?;
        let silent = kubernetes.out_of_service.clone();
        let of_nodes = Box::pin(async {
            let Some(nodes) = facts::nodes(host).await else { return Default::default() };
            let (vitals, victims) = facts::of_lost_nodes(host, &nodes, &silent, deadline).await;
            (Some(nodes), vitals, victims)
        });
        // A run reads the facts often, and has checks of its own.
        let vitals = async { if under_way.is_none() { facts::vitals(host).await } else { None } };
        // These may wait for unreachable machines.
        let (etcd, (nodes, Vitals { tainted, not_ready_s, .. }, victims), vitals, troubled) = tokio::join!(
            Box::pin(facts::etcd_in_detail(host, &mut kubernetes, deadline)),
            of_nodes,
            vitals,
            facts::troubled_workloads(host)
        );
        kubernetes.troubled_workloads = troubled.unwrap_or_default();
        kubernetes.vitals = vitals.map(|vitals| Vitals { tainted, not_ready_s, ..vitals });
        kubernetes.victims = victims;
        Ok(Facts {
            node: node.clone(),
            agent_version: env!("CARGO_PKG_VERSION").to_owned(),
            // Last, so the clock is read right before the reply is sent.
            machine: host.machine().await?,
            term,
            under_way,
            kubernetes,
            etcd,
            nodes,
            audit,
        })
    }

    /// Returns a kubeconfig with all rights; `None` if this node has none. Only the site's owner gets the
    /// node's own. `chain_pem` has the caller's verified certificate.
    pub async fn kubeconfig(
        &self,
        caller: &Caller,
        chain_pem: &str,
    ) -> Result<Option<Secret>, RequestError> {
        let Some(kubeconfig) = self.host.text(ADMIN_CONF).await?.map(Secret::new) else {
            return Ok(None);
        };
        let event = AuditEvent::KubeconfigRead { by: caller.into() };
        self.state.lock().await.audit.record(&*self.host, event).await?;
        if caller.operator.as_str() == quorate_trust::OperatorName::OF_SITE {
            return Ok(Some(kubeconfig));
        }
        let granted = operator_access::grant(&*self.host, &kubeconfig, &caller.operator, chain_pem);
        Ok(Some(Box::pin(granted).await?))
    }

    /// Returns the files in this node's own repository of backups.
    pub async fn repository_files(
        &self,
        caller: &Caller,
    ) -> Result<Vec<RepositoryFile>, RequestError> {
        let files = crate::backup::fetch::files(&*self.host).await?;
        let audit = &mut self.state.lock().await.audit;
        audit.record(&*self.host, AuditEvent::RepositoryRead { by: caller.into() }).await?;
        Ok(files)
    }

    /// Carries out a step of the transfer of a fetched copy, and records the first one.
    pub(super) async fn write_repository(
        &self,
        caller: &Caller,
        transfer: &quorate_proto::Transfer,
    ) -> Result<Vec<RepositoryFile>, RequestError> {
        if transfer.part.is_none() {
            let repository = format!("{:.2000}", transfer.repository);
            let event = AuditEvent::RepositoryWritten { by: caller.into(), repository };
            self.state.lock().await.audit.record(&*self.host, event).await?;
        }
        Ok(crate::backup::reception::receive(&*self.host, transfer).await?)
    }

    /// Records a query for objects of a backup, and returns the parts of its answer.
    pub(super) async fn read_backup(
        &self,
        caller: &Caller,
        query: &quorate_proto::backup_objects::Query,
    ) -> Result<crate::backup::objects::Portions, RequestError> {
        // Coordinators reject an audit log with very long lines.
        let event = AuditEvent::BackupRead {
            by: caller.into(),
            query: format!("{:.2000}", query.to_string()),
        };
        self.state.lock().await.audit.record(&*self.host, event).await?;
        Ok(crate::backup::objects::start(&*self.host, query).await?)
    }

    /// Returns the machine, for calls that only read it.
    pub fn host(&self) -> &Arc<dyn Host> {
        &self.host
    }

    /// Returns the running operation.
    pub async fn under_way(&self) -> Option<UnderWay> {
        self.state.lock().await.running().map(|operation| operation.begun.facts())
    }

    /// Returns the lines of the audit log after this number, in several parts.
    pub async fn audit(
        &self,
        after: u64,
    ) -> impl Stream<Item = Result<Vec<String>, HostError>> + use<> {
        let folder = self.state.lock().await.audit.folder().to_owned();
        let place = (Arc::clone(&self.host), folder, None);
        let segments = stream::try_unfold(place, move |(host, folder, mut place)| async move {
            let lines = Audit::lines(&*host, &folder, after, &mut place).await?;
            Ok::<_, HostError>(lines.map(|lines| (lines, (host, folder, place))))
        });
        let parcels = |lines| stream::iter(audit::parcels(lines).into_iter().map(Ok));
        segments.map_ok(parcels).try_flatten().boxed()
    }

    /// Records a rejected request in the audit log.
    pub async fn refused(&self, caller: &Caller, asked: &str, why: &str) {
        let why = audit::text(&Redactor::default(), why);
        let refused =
            AuditEvent::RequestRejected { by: caller.into(), asked: asked.to_owned(), why };
        self.state.lock().await.audit.note(&*self.host, refused).await;
    }

    /// Records an action of the failover in the audit log.
    pub(super) async fn note_failover(&self, deed: Deed) {
        self.state.lock().await.audit.note(&*self.host, AuditEvent::Failover(deed)).await;
    }

    /// Records a new trust bundle or certificate in the audit log, before it is used.
    ///
    /// # Errors
    /// If it cannot be recorded. Then it must not be used.
    pub async fn record(&self, caller: &Caller, change: FrontEndChange) -> Result<(), AuditError> {
        let event = AuditEvent::FrontEndChanged { by: caller.into(), change };
        self.state.lock().await.audit.record(&*self.host, event).await
    }

    /// Checks goals, also during an operation. Returns their findings in the same order.
    pub async fn check(&self, goals: &[Goal]) -> Vec<Finding> {
        let redactor = {
            let latest = &self.state.lock().await.latest;
            latest.as_ref().map(|latest| latest.redactor.clone()).unwrap_or_default()
        };
        let findings = checks::all(&*self.host, self.goals, goals).await;
        findings.into_iter().map(|finding| redactor.finding(finding)).collect()
    }

    /// Starts an operation, or attaches to it. The stream ends with `Event::Ended`.
    pub async fn ensure(
        self: &Arc<Self>,
        caller: &Caller,
        order: OperationRequest,
    ) -> Result<impl Stream<Item = Event> + Send + use<>, RequestError> {
        let mut state = self.state.lock().await;
        state.commanded_ms = Some(self.host.uptime_ms());
        let (operation, goal) = (order.operation.clone(), order.goal.id());
        let accepted = self.accept(&mut state, caller, order).await;
        let request = || format!("operation {operation}, {goal}");
        let (operation, attached) =
            self.record_refusal(&mut state, caller, request, accepted).await?;
        Ok(operation.follow(attached))
    }

    /// Applies a goal by the node's own decision, and returns whether it is satisfied afterwards;
    /// `None` if another operation is running.
    pub(super) async fn ensure_own(
        self: &Arc<Self>,
        goal: Goal,
    ) -> Result<Option<bool>, RequestError> {
        let operation = {
            let mut state = self.state.lock().await;
            if state.running().is_some() {
                return Ok(None);
            }
            // It is no run, so the next operation of the newest run is accepted as before.
            let Content { term, last, .. } = state.ledger.content.clone();
            let operation = OperationId(Uuid::now_v7().to_string());
            let order = OperationRequest { operation, term, goal, material: None };
            let by = By { operator: ITSELF.to_owned(), address: "localhost".to_owned() };
            self.start(&mut state, by, order, last).await?
        };
        let end = operation.follow(true).fold(None, async |_, event| Some(event)).await;
        Ok(Some(matches!(end, Some(Event::Ended { finding: Finding::Satisfied, .. }))))
    }

    /// Returns the seconds since a coordinator has last claimed the node or sent an operation.
    pub(super) async fn quiet_s(&self) -> Option<u64> {
        let commanded_ms = self.state.lock().await.commanded_ms?;
        Some(self.host.uptime_ms().saturating_sub(commanded_ms) / 1_000)
    }

    /// Returns the operation, and whether it was started before.
    async fn accept(
        self: &Arc<Self>,
        state: &mut State,
        caller: &Caller,
        order: OperationRequest,
    ) -> Result<(Arc<Operation>, bool), RequestError> {
        if let Some(latest) = state.latest.clone() {
            let same = latest.begun.operation == order.operation;
            if same || !latest.has_ended() {
                self.accept_term(state, caller, &order.term).await?;
                return Ok((attachable(latest, &order)?, true));
            }
        }
        let Content { last, .. } = state.admit(&order.term)?;
        // The IDs of a run are in chronological order. The last operation may start again, after
        // a restart of the agent that ended it.
        if let Some(last) = last.filter(|last| order.operation < *last) {
            let why = format!("operation {} is older than {last}", order.operation);
            return Err(Refusal::Denied(why).into());
        }
        let last = Some(order.operation.clone());
        Ok((self.start(state, caller.into(), order, last).await?, false))
    }

    /// Records a newer term.
    ///
    /// # Errors
    /// If the term is older than the newest.
    async fn accept_term(
        &self,
        state: &mut State,
        caller: &Caller,
        term: &Term,
    ) -> Result<(), RequestError> {
        let content = state.admit(term)?;
        if content == state.ledger.content {
            return Ok(());
        }
        let claimed = AuditEvent::NodeClaimed { by: caller.into(), term: term.clone() };
        state.audit.record(&*self.host, claimed).await?;
        Ok(state.ledger.put(&*self.host, content).await?)
    }

    /// Records an error in the audit log.
    async fn record_refusal<T>(
        &self,
        state: &mut State,
        caller: &Caller,
        request: impl FnOnce() -> String,
        result: Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        // If the log cannot be written, this cannot be recorded either.
        if let Err(error) = &result
            && !matches!(error, RequestError::Audit(_))
        {
            let clean = |text: &str| audit::text(&Redactor::default(), text);
            let (asked, why) = (clean(&request()), clean(&in_one_line(error)));
            state
                .audit
                .note(&*self.host, AuditEvent::RequestRejected { by: caller.into(), asked, why })
                .await;
        }
        result
    }

    /// Starts an operation after the audit log and the ledger contain it.
    async fn start(
        self: &Arc<Self>,
        state: &mut State,
        by: By,
        order: OperationRequest,
        last: Option<OperationId>,
    ) -> Result<Arc<Operation>, RequestError> {
        let since_ms = self.host.clock_ms().await;
        let OperationRequest { operation, term, goal, material } = order;
        let attempt = AuditEvent::OperationAccepted {
            by,
            operation: operation.clone(),
            term: term.clone(),
            goal: goal.id(),
            // Plain data always serialises.
            order: Sha256::of(&serde_json::to_vec(&(&operation, &term, &goal)).unwrap_or_default()),
        };
        state.audit.record(&*self.host, attempt).await?;
        let begun = Begun { operation, term: term.clone(), goal, since_ms };
        let content = Content { term, under_way: Some(begun.clone()), last };
        state.ledger.put(&*self.host, content).await?;
        state
            .audit
            .note(&*self.host, AuditEvent::OperationStarted { operation: begun.operation.clone() })
            .await;
        let (id, goal, run) = (&begun.operation, begun.goal.id(), &begun.term.run);
        tracing::info!(operation = %id, %goal, %run, "operation started");
        let redactor = material.as_ref().map(Redactor::of).unwrap_or_default();
        let operation = Arc::new(Operation::new(begun, redactor));
        state.latest = Some(Arc::clone(&operation));
        tokio::spawn(
            Arc::clone(self).execute(Arc::clone(&operation), material).instrument(operation.span()),
        );
        Ok(operation)
    }

    /// Executes an operation to its end, also if all callers disconnect.
    async fn execute(self: Arc<Self>, operation: Arc<Operation>, material: Option<JoinMaterial>) {
        let work = self.work(&operation, material.as_ref());
        let (finding, failure) = if operation.begun.goal.is_awaited() {
            // A wait starts no unit, so it can be dropped at any point.
            tokio::select! {
                biased;
                () = operation.cancelled() => {
                    let why = "a newer run has claimed the node, which ended the wait".to_owned();
                    let failure = Failure { causes: vec![why.clone()], ..Failure::default() };
                    (Finding::Unknown { why }, Some(failure))
                }
                result = work => result,
            }
        } else {
            work.await
        };
        self.conclude(&operation, finding, failure).await;
    }

    /// Checks a goal, and applies it if it is not satisfied. A goal of one run is always applied,
    /// because another run may have satisfied it.
    async fn work(
        &self,
        operation: &Operation,
        material: Option<&JoinMaterial>,
    ) -> (Finding, Option<Failure>) {
        let goal = &operation.begun.goal;
        if goal.is_awaited() {
            // Kubernetes may take long to answer, and there is no progress to report yet.
            let (kind, text) = (ActivityKind::Wait, String::new());
            operation.send(&Event::Activity(Activity::new(kind, text)));
        }
        let mut finding = self.check_one(goal).await;
        let mut failure = None;
        let mut rounds = if goal.is_awaited() { MAX_WAITS } else { 1 };
        let mut due = !finding.is_satisfied() || goal.is_of_one_run();
        if !due {
            tracing::debug!("not applying: the goal is satisfied");
        }
        while due {
            log_reason(&operation.redactor.finding(finding.without_secrets()));
            let (events, received) = mpsc::unbounded_channel();
            let progress = Progress::hiding(operation.redactor.clone(), events);
            let apply = async {
                let work = Work { progress: &progress, material };
                (self.goals)(goal).apply(&*self.host, &work).await
            };
            failure = self.forward_events(operation, received, apply).await;
            if failure.is_some() {
                self.wait_for_units(operation).await;
            }
            finding = self.check_one(goal).await;
            rounds -= 1;
            due = rounds > 0 && failure.is_none() && !finding.is_satisfied();
        }
        (finding, failure)
    }

    /// Completes an operation of a previous agent. Only its running units have survived, so the
    /// goal may be partly applied.
    async fn resume(self: Arc<Self>, operation: Arc<Operation>) {
        let failure = self.wait_for_units(&operation).await;
        let finding = self.check_one(&operation.begun.goal).await;
        let incomplete = matches!(finding, Finding::Drifted(_));
        let failure = failure.or_else(|| incomplete.then(failure::of_restart));
        self.conclude(&operation, finding, failure).await;
    }

    /// Waits until no unit of an operation runs, because the next operation must not run beside it.
    async fn wait_for_units(&self, operation: &Operation) -> Option<Failure> {
        let (events, received) = mpsc::unbounded_channel();
        let progress = Progress::hiding(operation.redactor.clone(), events);
        let follow = async {
            let mut outcome = Ok(());
            loop {
                let units = self.host.units_under_way().await?;
                if units.is_empty() {
                    return outcome;
                }
                for unit in units {
                    outcome = self.host.follow_unit(&unit, &progress).await;
                }
                if outcome.is_err() {
                    self.host.pause(FOLLOW_RETRY_INTERVAL).await;
                }
            }
        };
        self.forward_events(operation, received, follow).await
    }

    /// Runs work to its end, and forwards its events. Its units may still run after a failure.
    async fn forward_events(
        &self,
        operation: &Operation,
        mut events: mpsc::UnboundedReceiver<Event>,
        work: impl Future<Output = Result<(), HostError>> + Send,
    ) -> Option<Failure> {
        let outcome = {
            let mut work = pin!(AssertUnwindSafe(work).catch_unwind());
            loop {
                tokio::select! {
                    biased;
                    Some(event) = events.recv() => operation.send(&event),
                    outcome = &mut work => break outcome,
                }
            }
        };
        while let Ok(event) = events.try_recv() {
            operation.send(&event);
        }
        match outcome {
            Ok(Ok(())) => None,
            Ok(Err(error)) => {
                let activity = operation.activity().map(|activity| activity.kind);
                Some(failure::of_goal(&*self.host, &operation.begun.goal, activity, &error).await)
            }
            Err(panic) => Some(failure::of_panic(&*panic)),
        }
    }

    /// Clears the ledger, then sends the end, since the next operation may follow immediately.
    async fn conclude(&self, operation: &Operation, finding: Finding, failure: Option<Failure>) {
        let finding = operation.redactor.finding(finding);
        let failure = failure.map(|failure| operation.redactor.failure(failure));
        let mut state = self.state.lock().await;
        let content = Content { under_way: None, ..state.ledger.content.clone() };
        if let Err(error) = state.ledger.put(&*self.host, content).await {
            tracing::error!("{}", in_one_line(&error));
        }
        let causes = failure.as_ref().map(|failure| failure.causes.join(": ")).unwrap_or_default();
        let ended = AuditEvent::OperationEnded {
            operation: operation.begun.operation.clone(),
            holds: finding.is_satisfied(),
            why: audit::text(&operation.redactor, &causes),
        };
        state.audit.note(&*self.host, ended).await;
        tracing::info!(operation = %operation.begun.operation, holds = finding.is_satisfied(), causes, "operation ended");
        operation.end(finding, failure);
    }

    async fn check_one(&self, goal: &Goal) -> Finding {
        checks::one(&*self.host, self.goals, goal).await
    }
}

/// Returns the latest operation if the request has its ID.
fn attachable(latest: Arc<Operation>, order: &OperationRequest) -> Result<Arc<Operation>, Refusal> {
    let Begun { operation, goal, .. } = &latest.begun;
    if *operation != order.operation {
        return Err(Refusal::Busy { operation: operation.clone(), goal: goal.id() });
    }
    if goal.id() != order.goal.id() {
        let (old, new) = (goal.id(), order.goal.id());
        let why = format!("operation {operation} is for {old}: {new} needs an ID of its own");
        return Err(Refusal::Invalid(why));
    }
    Ok(latest)
}

/// Logs why a goal is applied. `Progress` logs each action that its `apply` then decides on.
fn log_reason(finding: &Finding) {
    match finding {
        Finding::Satisfied => tracing::debug!("applying: the goal belongs to one run"),
        // The values may quote a file.
        Finding::Drifted(drifts) => drifts.iter().for_each(|drift| {
            tracing::debug!(what = drift.what, in_use = drift.in_use, "applying: it differs");
        }),
        Finding::Unknown { why } | Finding::Refused { why } => {
            tracing::debug!(why, "applying: the check has found no differences to list");
        }
    }
}

#[cfg(test)]
mod tests;
