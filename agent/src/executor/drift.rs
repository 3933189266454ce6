//! `quorate-agent check-drift`: checks the goals that were last applied to the node, and records
//! the result, and the pending updates of the operating system. Changes nothing else.
//!
//! It is a process of its own, which has a low priority and returns its memory afterwards.

use std::time::Duration;

use quorate_proto::{Drift, DriftRecord, Finding, Goal, Redactor, in_one_line};
use tokio::sync::mpsc;

use crate::executor::ledger::{Ledger, LedgerError};
use crate::goal::{self, Work};
use crate::host::progress::Progress;
use crate::host::{Host, Result, stored, systemd, within};
use crate::node::drift::{RECORD, WATCHED, record, watched};

/// Locked by the process that checks.
pub const LOCK: &str = "/var/lib/quorate-executor/drift.lock";
/// A check that takes longer has no result, which is not drift.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// Most characters of a line in the record.
const LINE: usize = 300;

async fn set_record(host: &dyn Host, drifted: Vec<String>) -> Result<DriftRecord> {
    let record = DriftRecord { at_s: host.clock_s().await, drifted };
    stored::write(host, RECORD, &record).await?;
    Ok(record)
}

/// Stores the goals to check from now on, which a run has just found satisfied. Records are written
/// instead: they are no reason for a run, so one without other steps has left them.
pub async fn watch(host: &dyn Host, goals: &[Goal]) -> Result<()> {
    let (records, goals): (Vec<Goal>, Vec<Goal>) = goals.iter().cloned().partition(Goal::is_record);
    let text = serde_json::to_vec(&goals).unwrap_or_default();
    if host.read(WATCHED).await?.is_none_or(|former| former != text) {
        host.write(WATCHED, &text, 0o600).await?;
    }
    if record(host).await?.is_some_and(|record| !record.drifted.is_empty()) {
        set_record(host, Vec::new()).await?;
    }
    if let Err(error) = Box::pin(goal::record_bases(host, &goals)).await {
        tracing::warn!("the next run records what kubeadm renders: {}", in_one_line(&error));
    }
    if let Err(error) = Box::pin(goal::protect_images(host, &goals)).await {
        tracing::warn!("the next run pins the imported images: {}", in_one_line(&error));
    }
    // One needs the API, whose failure must cost neither the goals nor the other records.
    let progress = Progress::new(mpsc::unbounded_channel().0);
    let work = Work { progress: &progress, material: None };
    let mut result = Ok(());
    for record in &records {
        result = result.and(goal::of(record).apply(host, &work).await);
    }
    result
}

/// Replaces a watched goal by the one with the same ID that an operation applies. Its run may end
/// before it has changed all nodes.
pub async fn replace(host: &dyn Host, applied: &Goal) -> Result<()> {
    let (mut goals, id) = (watched(host).await?, applied.id());
    let Some(former) = goals.iter_mut().find(|it| it.id() == id && *it != applied) else {
        return Ok(());
    };
    applied.clone_into(former);
    host.write(WATCHED, &serde_json::to_vec(&goals).unwrap_or_default(), 0o600).await
}

/// Starts a check in a unit of its own, unless there are no goals.
///
/// # Errors
/// Also if the former check is still running.
pub async fn start(host: &dyn Host) -> Result<()> {
    if host.read(WATCHED).await?.is_none() {
        return Ok(());
    }
    let options = [
        "--collect",
        "--unit=quorate-drift",
        "--description=quorate: check for drift",
        "--nice=19",
        "--property=CPUWeight=10",
        "--property=IOSchedulingClass=idle",
        "--property=RuntimeMaxSec=600",
        "--property=ProtectSystem=yes",
        "--property=NoNewPrivileges=yes",
        "--property=LimitCORE=0",
    ];
    host.output_of(&systemd::transient(options, "quorate-agent", ["check-drift"])).await.map(drop)
}

/// Checks the goals one at a time. Returns `None` if there are none, or a run changes the node.
pub async fn check(
    host: &dyn Host,
    state_folder: &str,
) -> Result<Option<DriftRecord>, LedgerError> {
    let goals = match watched(host).await {
        Ok(goals) => goals,
        Err(error) => {
            // The former record would go on saying that there is no drift.
            set_record(host, vec![Redactor::default().text(&in_one_line(&error))]).await?;
            return Err(error.into());
        }
    };
    let before = Ledger::load(host, state_folder).await?;
    if goals.is_empty() || before.content.under_way.is_some() {
        return Ok(None);
    }
    let mut drifted = Vec::new();
    for goal in &goals {
        let found = match within(host, CHECK_TIMEOUT, goal::of(goal).check(host)).await {
            Some(Ok(Finding::Drifted(drifts))) => {
                let each = drifts.into_iter().map(Drift::without_secrets);
                let each = each.map(|drift| format!("{}: {}", drift.what, drift.found));
                each.collect::<Vec<_>>().join("; ")
            }
            Some(Ok(Finding::Refused { why })) => why,
            Some(Ok(Finding::Satisfied | Finding::Unknown { .. }) | Err(_)) | None => continue,
        };
        let line = Redactor::default().text(&format!("{}: {found}", goal.id()));
        drifted.push(line.chars().take(LINE).collect());
    }
    if Ledger::load(host, state_folder).await? != before {
        return Ok(None);
    }
    let record = set_record(host, drifted).await?;
    if let Err(error) = goal::list_updates(host).await {
        tracing::warn!("cannot list the updates of the operating system: {}", in_one_line(&error));
    }
    Ok(Some(record))
}

#[cfg(test)]
mod tests {
    use quorate_proto::goal::{ConfigFile, EtcdGoal, HostGoal, Sysctls};
    use quorate_proto::{OperationId, Term};

    use super::*;
    use crate::executor::ledger::{Begun, Content};
    use crate::host::fake::FakeHost;

    const STATE: &str = "/state";
    /// A new machine has swap.
    const GOALS: [Goal; 1] = [Goal::Host(HostGoal::SwapOff)];

    #[tokio::test]
    async fn drift_is_recorded_until_the_next_run() {
        let host = FakeHost::bare();
        assert_eq!(check(&host, STATE).await.unwrap(), None);
        watch(&host, &GOALS).await.unwrap();
        let before = host.changes();
        check(&host, STATE).await.unwrap();
        let records = [RECORD, "/var/lib/quorate-executor/updates.json"];
        assert_eq!(host.history()[before..], records.map(|it| format!("writing {it}")));
        assert_eq!(record(&host).await.unwrap().unwrap().drifted.len(), 1);
        watch(&host, &GOALS).await.unwrap();
        assert_eq!(record(&host).await.unwrap().unwrap().drifted, [""; 0]);
    }

    #[tokio::test]
    async fn same_goals_are_not_written_again() {
        let host = FakeHost::bare();
        watch(&host, &GOALS).await.unwrap();
        watch(&host, &GOALS).await.unwrap();
        assert_eq!(host.changes(), 1);
    }

    #[tokio::test]
    async fn digest_stands_for_the_watched_goals() {
        let host = FakeHost::bare();
        let is_unchanged = async |goals: &[Goal]| {
            let goal = Goal::Host(HostGoal::Unchanged(Goal::digest(goals)));
            goal::of(&goal).check(&host).await.unwrap().is_satisfied()
        };
        watch(&host, &GOALS).await.unwrap();
        let reported = crate::node::facts::kubernetes(&host).await.unwrap().watched;
        assert_eq!(reported, Some(Goal::digest(&GOALS)));
        assert!(!is_unchanged(&GOALS).await, "the node has swap");

        let progress = Progress::new(mpsc::unbounded_channel().0);
        let work = Work { progress: &progress, material: None };
        goal::of(&GOALS[0]).apply(&host, &work).await.unwrap();
        assert!(is_unchanged(&GOALS).await);
        assert!(!is_unchanged(&[]).await, "it watches other goals");
    }

    #[tokio::test]
    async fn record_is_written_and_not_watched() {
        let host = FakeHost::bare();
        let file = ConfigFile { name: "cluster.yaml".to_owned(), content: "# edited\n".to_owned() };
        watch(&host, &[Goal::Etcd(EtcdGoal::SpecCopied(file))]).await.unwrap();
        assert_eq!(host.state().text(crate::backup::SPEC), "# edited\n");
        assert_eq!(watched(&host).await.unwrap(), []);
    }

    #[tokio::test]
    async fn applied_goal_replaces_the_watched_one() {
        let host = FakeHost::bare();
        let forwarding = |value: &str| {
            let values = [("net.ipv4.ip_forward".to_owned(), value.to_owned())].into();
            Goal::Host(HostGoal::Sysctls(Sysctls { values }))
        };
        watch(&host, &[forwarding("0")]).await.unwrap();
        for applied in GOALS.into_iter().chain([forwarding("1")]) {
            replace(&host, &applied).await.unwrap();
        }
        assert_eq!(watched(&host).await.unwrap(), [forwarding("1")]);
    }

    #[tokio::test]
    async fn nothing_is_checked_during_an_operation() {
        let host = FakeHost::bare();
        watch(&host, &GOALS).await.unwrap();
        let (operation, [goal]) = (OperationId("1".to_owned()), GOALS);
        let under_way = Some(Begun { operation, term: Term::default(), goal, since_ms: 0 });
        let mut ledger = Ledger::load(&host, STATE).await.unwrap();
        ledger.put(&host, Content { under_way, ..Content::default() }).await.unwrap();
        assert_eq!(check(&host, STATE).await.unwrap(), None);
    }
}
