//! Drives a machine (`run::machine`): makes its calls, stores and shows its events, and passes on
//! the time and Ctrl-C. It makes no decisions.
//!
//! `observe` checks nodes for `plan`, `status` and `verify`, `settled` does so until Kubernetes is
//! stable, `calls` makes the calls of a run, `record` stores all events in order, `past` reads
//! them, `lock` prevents parallel runs.

mod calls;
pub(crate) mod empty_dirs;
mod lock;
mod material;
mod observe;
mod past;
mod record;
mod settled;
mod stalls;
#[cfg(test)]
mod tests;
mod waits;
mod watched;

use std::sync::Arc;
use std::time::Duration;

pub use empty_dirs::Discarded;
pub(crate) use lock::ActiveCommand;
pub use lock::{LockError, LockHolder, RunLock};
pub use observe::{assess, check, now_ms, survey};
pub(crate) use observe::{confirmed, last_survey};
pub use past::past_runs;
use quorate_proto::goal::NodeFiles;
use quorate_proto::{Diagnostic, OperationId, RunId, Secret, Term};
pub(crate) use settled::SETTLING;
pub use settled::settled;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;
pub(crate) use watched::watch_for_drift;

use self::calls::{Calls, DrainGuard};
pub(crate) use self::record::Record;
use self::stalls::{Diagnose, Stalls};
use crate::fleet::Fleet;
use crate::plan::Observed;
use crate::procedure::{Procedure, Title};
use crate::random::NoRandom;
pub use crate::run::machine::{Assessment, Checks, Survey};
use crate::run::machine::{Effect, Input, Machine, Predecessor, RunEnd, Target, next_term};
use crate::run::{Outcome, RunEvent, RunStarted, View};
use crate::spec::{ClusterSpec, Role};
use crate::store::{Store, StoreError, StoredRun};

/// The most events in one transaction, so that the display is updated even while nodes report
/// without a pause.
const BURST: usize = 256;
/// The interval at which elapsed times are updated.
const TICK: Duration = Duration::from_secs(1);

/// The inputs of a run.
pub struct Request {
    pub fleet: Arc<dyn Fleet>,
    pub spec: ClusterSpec,
    pub procedure: Procedure,
    /// The digest of the specification, for the record.
    pub spec_sha256: String,
    pub run: RunId,
    /// When the command was started: all times of the run count from there.
    pub began: Instant,
    /// The password of the site's backups; `None` without the state folder.
    pub backup_password: Option<Secret>,
    /// The data that its drains may delete.
    pub discarded: Discarded,
    /// How often Ctrl-C was pressed.
    pub interrupts: watch::Receiver<u32>,
}

/// Why a run stopped. Operations that are running on nodes are not affected.
#[derive(Debug, thiserror::Error)]
pub enum DriveError {
    #[error("cannot record the run")]
    Store(#[from] StoreError),
    #[error("cannot create a bootstrap token")]
    Random(#[from] NoRandom),
}

/// Carries out a procedure as far as possible, starting from an assessment.
///
/// `verdict` is awaited if a step fails, and `diagnose` is called while the run only waits. A
/// complete run also returns its last facts.
pub(crate) async fn apply(
    request: &Request,
    title: Title,
    first: Assessment,
    store: &mut Store,
    view: Box<dyn View>,
    verdict: impl Future<Output = Option<Diagnostic>> + Send,
    diagnose: Diagnose<'_>,
) -> Result<(Outcome, Option<Observed>), DriveError> {
    let ours = store.newest_term()?;
    let term = next_term(ours, &first.observed, &request.run);
    let predecessor = past::predecessor(store, &first.observed);
    let started_ms = now_ms();
    let stored = StoredRun {
        id: request.run.clone(),
        term: term.number,
        spec_sha256: request.spec_sha256.clone(),
        started_ms,
        ended_ms: None,
        outcome: None,
    };
    store.begin_run(&stored)?;
    let mut record = Record::new(request.run.clone(), request.began, store, view);
    record.push(RunEvent::Started(RunStarted {
        run: request.run.clone(),
        term: term.number,
        cluster: request.spec.name.clone(),
        nodes: request.spec.nodes.iter().map(|node| node.name.clone()).collect(),
        title,
        started_ms,
    }));
    record.flush()?;
    let result =
        carry_out(request, predecessor, term, first, &mut record, Stalls::new(diagnose)).await;
    let (end, observed) = result.inspect_err(|_| record.close())?;
    let diagnostics = if let RunEnd::Blocked(blocked) = &end {
        blocked.diagnostics()
    } else if let RunEnd::Failed { .. } = end {
        record.flush()?;
        let mut interrupts = request.interrupts.clone();
        interrupts.mark_unchanged();
        tokio::select! {
            verdict = Box::pin(verdict) => Vec::from_iter(verdict),
            () = pressed(&mut interrupts) => Vec::new(),
        }
    } else {
        Vec::new()
    };
    if !diagnostics.is_empty() {
        record.push(RunEvent::Diagnosed { diagnostics });
    }
    let outcome = end.outcome();
    record.finish(&outcome, now_ms())?;
    Ok((outcome, observed))
}

async fn carry_out(
    request: &Request,
    predecessor: Predecessor,
    term: Term,
    first: Assessment,
    record: &mut Record<'_>,
    mut stalls: Stalls<'_>,
) -> Result<(RunEnd, Option<Observed>), DriveError> {
    let Request { fleet, spec, procedure, began, .. } = request;
    let control_planes = spec.with_role(Role::ControlPlane).map(|node| node.name.clone());
    let mut material = material::mint(request.backup_password.clone())?;
    material.registry_credentials.clone_from(&spec.registries.credentials);
    material.addons = spec.addons.contents();
    let files = spec.custom.upkeep.files.iter();
    material.addons.extend(files.map(|it| (NodeFiles::MATERIAL.to_owned(), it.contents.clone())));
    // The fleet lacks a node that is being removed, so only the check before the run covers it.
    let guarded =
        spec.nodes.iter().filter(|_| !request.discarded.all).map(|node| node.name.clone());
    let drains = DrainGuard { nodes: guarded.collect(), discarded: request.discarded.clone() };
    let mut calls = Calls::new(Arc::clone(fleet), material, control_planes.collect(), drains);
    let target = Target { spec: spec.clone(), planner: Box::new(procedure.clone()) };
    let elapsed_ms = || u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    let new_operation = &mut || OperationId(Uuid::now_v7().to_string());
    let (mut machine, effects) =
        Machine::start(predecessor, Arc::new(target), term, first, elapsed_ms());
    perform(effects, &mut calls, record);
    let mut interrupts = request.interrupts.clone();
    let mut next_tick = Instant::now() + TICK;
    loop {
        // Events that are already available are stored together, with one wait for the disk.
        if !calls.is_waiting() || record.waiting() >= BURST {
            record.flush()?;
            calls.send_queued();
        }
        if let Some(end) = machine.end() {
            return Ok((end.clone(), machine.into_observed()));
        }
        let alarm = machine.wake_at().map(|at_ms| *began + Duration::from_millis(at_ms));
        let wake = alarm.map_or(next_tick, |alarm| alarm.min(next_tick));
        let input = tokio::select! {
            biased;
            () = pressed(&mut interrupts) => Input::Interrupted,
            input = calls.next() => input,
            text = stalls.verdict() => {
                record.push(RunEvent::Note { node: None, text });
                Input::TimePassed
            }
            () = sleep_until(wake) => Input::TimePassed,
        };
        if next_tick <= Instant::now() {
            next_tick = Instant::now() + TICK;
            record.tick();
            stalls.tick(record.state());
        }
        perform(machine.handle(elapsed_ms(), input, new_operation), &mut calls, record);
    }
}

/// Waits for Ctrl-C; forever if it cannot be detected.
async fn pressed(interrupts: &mut watch::Receiver<u32>) {
    if interrupts.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
}

fn perform(effects: Vec<Effect>, calls: &mut Calls, record: &mut Record<'_>) {
    for effect in effects {
        match effect {
            Effect::Record(event) => record.push(event),
            Effect::Describe { call, node, claim } => calls.describe(call, node, claim),
            Effect::Check { call, node, goals } => calls.check(call, node, &goals),
            Effect::Send { call, order } => calls.queue(call, *order),
            Effect::HangUp { call } => calls.hang_up(call),
        }
    }
}
