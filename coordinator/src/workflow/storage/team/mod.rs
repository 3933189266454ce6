//! What the operators of a cluster share through its API: the `lease`, which orders their commands,
//! and the signed `record` of what was applied. Without the API, each works from its local copy.

mod lease;
mod planes;
mod record;

use std::collections::BTreeSet;
use std::time::SystemTime;

pub(in crate::workflow) use lease::Lease;
use planes::Planes;
use quorate_proto::team::{Change, Holder, Reading, Receipt, SharedRun, TeamState};
use quorate_proto::{Diagnostic, NodeName, in_one_line};

use crate::plan::{Observed, backup_password};
use crate::run::driver::now_ms;
use crate::spec::migrations::Edition;
use crate::spec::{ClusterSpec, Loaded};
use crate::status::Unsettled;
use crate::store::StoredRun;
use crate::workflow::{Applied, Notice, Observer, Problem, Session, WorkflowError};

/// Who is working on a cluster, and who has.
#[derive(Debug, Clone, Default)]
pub(crate) struct Activity {
    pub(crate) holder: Option<Holder>,
    /// Newest first.
    pub(crate) runs: Vec<SharedRun>,
}

impl Activity {
    /// Returns the runs that are not among these. One without an outcome gets `running` or `aborted`.
    pub(crate) fn others(mut self, own: &[StoredRun]) -> Vec<SharedRun> {
        self.runs.retain(|run| own.iter().all(|it| it.id != run.run));
        for run in &mut self.runs {
            let is_held = self.holder.as_ref().is_some_and(|it| {
                (&it.operator, &it.machine) == (&run.operator, &run.machine)
                    && it.since_ms <= run.started_ms
            });
            if is_held && run.outcome.is_none() {
                run.progress = self.holder.as_ref().and_then(|holder| holder.progress.clone());
            }
            run.outcome
                .get_or_insert_with(|| if is_held { "running" } else { "aborted" }.to_owned());
        }
        self.runs
    }
}

/// All that is known about what was applied to a cluster.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    /// The verified record, or else the local copy.
    pub(crate) applied: Option<Applied>,
    /// The newest one of a control plane; `None` before the first record.
    receipt: Option<Receipt>,
    /// What is wrong with the record.
    pub(crate) warning: Option<Diagnostic>,
    /// `None` if the API does not answer.
    pub(crate) activity: Option<Activity>,
}

impl Shared {
    /// Returns whether the control planes confirm that `applied` is the newest specification; `None`
    /// if they keep no receipts.
    pub(crate) fn is_current(&self) -> Option<bool> {
        self.applied
            .as_ref()
            .map_or_else(|| self.receipt.as_ref().map(|_| false), |it| self.confirms(it))
    }

    /// Returns whether the cluster has a record that is valid and current.
    pub(crate) fn is_believed(&self) -> bool {
        self.activity.is_some() && self.warning.is_none() && self.is_current() == Some(true)
    }

    /// Returns whether the cluster's record is invalid.
    pub(crate) fn is_rejected(&self) -> bool {
        self.warning.as_ref().is_some_and(|warning| warning.kind == REJECTED)
    }

    /// Returns the newest applied specification. With the API down, the receipts still show whether
    /// the local copy or a file is the newest.
    pub(in crate::workflow) fn newest(&self, file: &Loaded) -> Option<Applied> {
        if self.is_current() != Some(false) {
            return self.applied.clone();
        }
        let mut candidates = Edition::all().map(|edition| Applied::of(file).in_edition(edition));
        candidates.find(|applied| self.confirms(applied) == Some(true))
    }

    pub(crate) fn confirms(&self, applied: &Applied) -> Option<bool> {
        let Receipt { digest, unrecorded, .. } = self.receipt.as_ref()?;
        Some(unrecorded.is_none() && *digest == applied.digest())
    }

    /// Returns the change that the record shows as incomplete.
    pub(crate) fn unsettled(&self) -> Option<Unsettled> {
        if self.warning.as_ref().is_some_and(|warning| warning.kind == WENT_BACK) {
            return Some(Unsettled::Restore);
        }
        let is_known = self.is_current() != Some(false);
        let applied = self.applied.as_ref().filter(|applied| is_known && applied.is_outdated)?;
        Some(if applied.is_moving() { Unsettled::Password } else { Unsettled::Apply })
    }

    /// Returns whether applying a specification would send a node to the repository of an unfinished
    /// rotation, which it would create or try to open with the previous password.
    pub(in crate::workflow) fn is_ahead_of_rotation(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> bool {
        let repository =
            |spec: &ClusterSpec| spec.backups.as_ref().map(|backups| backups.repository.clone());
        let is_moving = self.unsettled() == Some(Unsettled::Password);
        let applied =
            self.applied.as_ref().filter(|_| is_moving).and_then(|applied| applied.load().ok());
        let (Some(applied), Some(wanted)) = (applied, repository(spec)) else { return false };
        repository(&applied.spec).as_ref() != Some(&wanted)
            && backup_password::in_use(observed).any(|(_, record)| record.repository != wanted)
    }

    /// Ignores the note of an unrecorded apply: it is that of the run that is about to record one.
    pub(in crate::workflow) fn expect_own_apply(&mut self) {
        self.receipt.iter_mut().for_each(|receipt| receipt.unrecorded = None);
    }

    /// Decides between the record and the local copy.
    fn of(
        local: Option<Applied>,
        states: &[TeamState],
        verify: impl Fn(&TeamState) -> Verified,
    ) -> Self {
        let receipts = || states.iter().filter_map(|it| it.receipt.as_ref());
        let newest = receipts().max_by_key(|it| (it.serial, it.unrecorded.is_some()));
        let mut shared = Self { applied: local, receipt: newest.cloned(), ..Self::default() };
        if let Some(state) = states.iter().find(|it| it.unavailable.is_none()) {
            let (holder, runs) = (state.holder.clone(), state.runs.clone());
            shared.activity = Some(Activity { holder, runs });
            shared.warning = shared.take(verify(state));
        }
        if let Some(operator) = shared.receipt.as_ref().and_then(|it| it.unrecorded.as_ref()) {
            let message = format!("{operator} has applied a specification that is not recorded");
            shared.warning = Some(Diagnostic::new("unrecorded-apply", message).hint(RECORD_AGAIN));
        }
        shared
    }

    /// Uses a record unless it is invalid or outdated, and returns why not.
    fn take(&mut self, record: Verified) -> Option<Diagnostic> {
        let record = match record {
            Ok(record) => record,
            Err(why) => {
                let rejected = "the cluster's record of the applied specification is rejected";
                let rejected = Diagnostic::new(REJECTED, format!("{rejected}: {why}"));
                return Some(rejected.hint(RECORD_AGAIN));
            }
        };
        let found = record.as_ref().map(|it| it.stamp().clone()).unwrap_or_default();
        let local = self.applied.as_ref().map(Applied::stamp);
        // A cluster of the same name may have been created since this copy was written.
        let newer_copy = local.filter(|it| it.serial > found.serial && it.at_s >= found.at_s);
        let newer_copy = newer_copy.filter(|_| record.is_some()).map(|it| it.generation);
        let newer_receipt = self.receipt.as_ref().filter(|it| it.serial > found.serial);
        if let Some(generation) = newer_receipt.map(|it| it.generation).or(newer_copy) {
            let message = format!(
                "the cluster's record has gone back from generation {generation} to {}, as after a \
                 restore",
                found.generation
            );
            return Some(Diagnostic::new(WENT_BACK, message).hint(RECORD_AGAIN));
        }
        if let Some(record) = record.filter(|_| local != Some(&found)) {
            // The coordinator may have ended between the record and its receipts.
            if self.receipt.as_ref().is_none_or(|it| it.serial < found.serial) {
                self.receipt = Some(record.receipt());
            }
            self.applied = Some(record.after(self.applied.as_ref()));
        }
        None
    }
}

const REJECTED: &str = "record-rejected";
const WENT_BACK: &str = "record-went-back";
const RECORD_AGAIN: &str = "check that cluster.yaml is the newest one, then run `quorate apply`";

/// The record of a cluster, if it has one, or why that is not believed.
type Verified = Result<Option<Applied>, String>;

impl Session {
    /// Reads the lease and the runs; `None` if the agents are too old to share them.
    pub(crate) async fn activity(&self) -> Result<Option<Activity>, String> {
        let state = Planes::of(self, None).read_any().await;
        let state = state.map(Some).or_else(|why| why.map_or(Ok(None), Err))?;
        Ok(state.map(|it| Activity { holder: it.holder, runs: it.runs }))
    }

    /// Reads the record and the local copy. With `observed`, unreachable nodes are not called again.
    pub(crate) async fn shared(&self, observed: Option<&Observed>) -> Shared {
        self.verified(&Planes::of(self, observed).read_all(Reading::All).await)
    }

    /// Reads from the control planes whose API servers have just answered. Each of the others would
    /// cost another timeout.
    pub(in crate::workflow) async fn of_serving_planes(
        &self,
        observed: &Observed,
        reading: Reading,
    ) -> Shared {
        self.verified(&Planes::of(self, None).serving(observed).read_all(reading).await)
    }

    /// Returns what the holder of the Lease is doing, unless it is of this state directory, whose
    /// lock shows whether that process still lives.
    pub(in crate::workflow) fn other_holder(&self, holder: &Holder) -> Option<String> {
        (holder.id != lease::lock_id(&self.paths.state)).then(|| lease::doing(holder))
    }

    fn verified(&self, states: &[TeamState]) -> Shared {
        // The record replaces a damaged copy, and a viewer may have no state directory.
        let local = self.local_copy();
        let verify = |state: &TeamState| {
            let Some(text) = &state.record else { return Ok(None) };
            let confirms = |applied: &Applied| {
                let mut receipts = states.iter().filter_map(|it| it.receipt.as_ref());
                receipts.any(|it| {
                    (it.serial, &it.digest) == (applied.stamp().serial, &applied.digest())
                })
            };
            let policy = self.policy_of_records(state.bundle.as_deref())?;
            record::open(text, &self.loaded.spec.name, &policy, confirms, SystemTime::now())
                .map(Some)
        };
        Shared::of(local, states, verify)
    }

    /// Makes the record the local copy, if it is current. Returns whether that has changed.
    pub(crate) fn follow(&self, shared: &Shared) -> Result<bool, WorkflowError> {
        let (state, cluster) = (&self.paths.state, &self.loaded.spec.name);
        let current = shared.applied.as_ref().filter(|_| shared.is_current() == Some(true));
        let local = Applied::read(state, cluster).ok().flatten();
        let Some(applied) = current.filter(|it| local.as_ref() != Some(*it)) else {
            return Ok(false);
        };
        applied.write(state, cluster)?;
        Ok(true)
    }

    /// Signs the local copy, and makes it the record. `before` is what was known before it changed.
    /// Unless `is_complete`, only a change of the current specification is recorded.
    pub(in crate::workflow) async fn publish(
        &self,
        before: &Shared,
        is_complete: bool,
        observed: &Observed,
        observer: &dyn Observer,
    ) {
        if !is_complete && before.is_current() != Some(true) {
            return;
        }
        if let Err(error) = self.try_to_publish(before, is_complete, observed).await {
            let message = "the cluster has no record of this change, so other operators and the \
                           quorate daemon do not follow it";
            let warning = Diagnostic::new("not-recorded", message).because(in_one_line(&error));
            observer.notify(Notice::Warning(&warning.hint("run `quorate apply` afterwards")));
        }
    }

    async fn try_to_publish(
        &self,
        before: &Shared,
        is_complete: bool,
        observed: &Observed,
    ) -> Result<(), WorkflowError> {
        let (state, cluster) = (&self.paths.state, &self.loaded.spec.name);
        let Some(mut applied) = Applied::read(state, cluster)? else { return Ok(()) };
        applied.number_after(before.receipt.as_ref(), is_complete, now_ms() / 1_000);
        let text = record::seal(&applied, cluster, self.credentials()).map_err(Problem::failed)?;
        let planes = Planes::of(self, Some(observed));
        match planes.change(&Change::Record(text)).await {
            Ok(_) => {}
            Err(None) => return Ok(()),
            Err(Some(why)) => return Err(Problem::failed(why).into()),
        }
        planes.confirm(applied.receipt(), is_complete).await;
        Ok(applied.write(state, cluster)?)
    }

    /// Returns the settings that a record has changed, as far as this state directory can tell.
    pub(crate) fn changes_of(&self, record: &Applied) -> Vec<String> {
        record.changes_since(self.local_copy().as_ref())
    }

    /// Returns the nodes that were removed, and are not specified again.
    pub(in crate::workflow) async fn removed_nodes(&self) -> BTreeSet<NodeName> {
        let known = [self.shared(None).await.applied, self.local_copy()];
        let removed = known.iter().flatten().flat_map(Applied::removed_nodes);
        removed.filter(|node| self.loaded.spec.node(node).is_none()).collect()
    }

    fn local_copy(&self) -> Option<Applied> {
        Applied::read(&self.paths.state, &self.loaded.spec.name).ok().flatten()
    }

    /// Signs a record with the credentials of this session, after its own signer was denied.
    pub(crate) async fn sign_again(
        &self,
        record: &Shared,
        observer: &dyn Observer,
    ) -> Result<(), WorkflowError> {
        self.follow(record)?;
        self.publish(record, false, &self.observe().await, observer).await;
        Ok(())
    }

    /// Confirms the record again, after the nodes have got the goals of its specification.
    pub(in crate::workflow) async fn confirm(&self, shared: &Shared) {
        if let Some(receipt) = shared.receipt.clone().filter(|it| it.unrecorded.is_none()) {
            Planes::of(self, None).confirm(receipt, true).await;
        }
    }
}

/// Returns `USER@HOST` of this process.
pub(in crate::workflow) fn machine() -> String {
    let variable = |name| std::env::var(name).ok();
    let host = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    let parts =
        [variable("SUDO_USER").or_else(|| variable("USER")), host.or_else(|| variable("HOSTNAME"))];
    Vec::from_iter(parts.iter().flatten().map(|it| quorate_proto::plain(it.trim()))).join("@")
}

/// Returns such as "alice (alice@laptop)". All copies of a site sign as `coordinator`.
pub(crate) fn who(operator: &str, machine: &str) -> String {
    if machine.is_empty() { operator.to_owned() } else { format!("{operator} ({machine})") }
}
