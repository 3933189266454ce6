//! Makes a backup, stops the applications, and powers off one kind of node after the other.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::goal::ApplicationStop;
use quorate_proto::{NodeName, Role as OperatorRole};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{ResumeRequest, certificates, clock_ms, listed, missing, repeated, require_known};
use crate::plan::Absence;
use crate::plan::{AbsenceCause, Observed};
use crate::procedure::{BackUp, Procedure, Shutdown, ShutdownStage};
use crate::run::Outcome;
use crate::spec::{ClusterSpec, Role};
use crate::workflow::{Flow, Journal, Notice, Observer, Problem, Session, Workflow, WorkflowError};

/// Each kind of node powers off before those that it uses.
const ORDER: [Role; 4] = [Role::Worker, Role::ControlPlane, Role::Etcd, Role::LoadBalancer];
/// systemd gives processes 90 s, twice.
const POWER_OFF: Duration = Duration::from_mins(4);
/// The defaults of `--for` and `--timeout`, which a repeated command need not name.
const PAUSE_S: u64 = 14 * 86_400;
const TIMEOUT_S: u64 = 600;

/// A request to shut the cluster down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShutdownRequest {
    /// How long all certificates have to stay valid, in seconds.
    pub(crate) pause_s: u64,
    pub(crate) backup: bool,
    /// The nodes that may be unreachable.
    pub(crate) without: BTreeSet<NodeName>,
    pub(crate) stop: ApplicationStop,
}

/// What machines that are off cannot report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// The start of the first attempt, by the clock of a control plane.
    since_ms: Option<u64>,
    /// Whether the applications have stopped.
    has_stopped: bool,
    /// The nodes whose turn to power off has come. Only these count as off if they are unreachable.
    ordered: BTreeSet<NodeName>,
}

/// What a [`ShutdownRequest`] would do.
#[derive(Debug, Default)]
pub(crate) struct Course {
    pub(crate) backup: Option<Procedure>,
    pub(crate) stop: Option<Procedure>,
    /// The running machines, in the groups in which they power off.
    pub(crate) groups: Vec<BTreeSet<NodeName>>,
    /// A sentence about the certificate that expires first.
    pub(crate) deadline: Option<String>,
}

#[async_trait]
impl Workflow for ShutdownRequest {
    const KIND: &str = "shutdown";
    const COMMAND: &str = "quorate cluster shutdown";
    type Progress = Progress;
    type Course = Course;

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Admin
    }

    fn continues(&self, _: &Self) -> bool {
        true
    }

    /// Without its progress, the machines that are off would block the rest.
    fn continued_within(&self) -> Duration {
        Duration::MAX
    }

    async fn judge(
        &self,
        session: &Session,
        progress: &mut Progress,
        observer: &dyn Observer,
    ) -> Result<Course, WorkflowError> {
        let spec = &session.loaded.spec;
        require_known(&self.without, spec)?;
        let observed = session.observe().await;
        let is_shut_down = session.is_shut_down(&observed);
        // An administrator may have uncordoned a node since, so that applications run again.
        let runs_again =
            progress.has_stopped && observed.cluster_nodes().iter().any(|node| !node.unschedulable);
        if !is_shut_down || runs_again {
            *progress = Progress::default();
        }
        let mut course = Course { groups: groups(spec, &observed), ..Course::default() };
        // A complete shutdown leaves no progress.
        if is_shut_down && course.groups.is_empty() && progress.since_ms.is_none() {
            return Ok(course);
        }
        self.require_reachable(&observed, &progress.ordered)?;
        if !progress.ordered.is_empty() && !missing(&observed, &self.without).is_empty() {
            return Ok(course);
        }
        let pause = Duration::from_secs(self.pause_s);
        course.deadline = certificates::outlast(pause, session, &observed, observer).await?;
        let since_ms = *progress.since_ms.get_or_insert_with(|| clock_ms(spec, &observed));
        course.stop =
            Some(self.procedure(ShutdownStage::Stop { since_ms, stop: self.stop.clone() }));
        course.backup = (self.backup && spec.backups.is_some() && !progress.has_stopped)
            .then(|| Procedure::BackUp(BackUp::now(&observed)));
        // An agent that is too old has to be known before the first application stops.
        let all = self
            .procedure(ShutdownStage::PowerOff(course.groups.iter().flatten().cloned().collect()));
        let running = session.with_nodes(|node| observed.facts(&node.name).is_some())?;
        Box::pin(running.assess(&all)).await?;
        for procedure in course.backup.iter().chain(&course.stop) {
            Box::pin(session.assess(procedure)).await?;
        }
        Ok(course)
    }

    async fn run(
        &self,
        Course { backup, stop, groups, deadline }: Course,
        flow: &mut Flow<'_, Progress>,
    ) -> Result<Outcome, WorkflowError> {
        let session = flow.session;
        let cluster = &session.loaded.spec.name;
        Journal::end_all(session.state(), ResumeRequest::KIND, cluster)?;
        flow.expect_runs(backup.iter().chain(&stop).count() + groups.len());
        if let Some(backup) = backup {
            let outcome = flow.run(backup).await?;
            if outcome != Outcome::Satisfied {
                let note = "no application has stopped; `quorate cluster shutdown --no-backup` makes no backup";
                flow.notify(Notice::Note(note));
                return Ok(outcome);
            }
            // At the end of the command, the nodes are off.
            flow.copy_new_backups().await;
        }
        if let Some(stop) = stop {
            let outcome = flow.run(stop).await?;
            if outcome != Outcome::Satisfied {
                let note = "no machine is off; `quorate cluster resume` takes the shutdown back";
                flow.notify(Notice::Note(note));
                return Ok(outcome);
            }
            flow.progress.has_stopped = true;
            flow.save()?;
        }
        session.note_shutdown(true)?;
        let mut running = BTreeSet::from_iter(groups.iter().flatten());
        for group in &groups {
            let session = session.with_nodes(|node| running.contains(&node.name))?;
            // The run would take a node that has become unreachable meanwhile as off.
            let observed = session.with_nodes(|node| group.contains(&node.name))?.observe().await;
            self.require_reachable(&observed, &flow.progress.ordered)?;
            flow.progress.ordered.extend(group.iter().cloned());
            flow.save()?;
            let outcome = Box::pin(power_off(flow, &session, group, self.command())).await?;
            if outcome != Outcome::Satisfied {
                return Ok(outcome);
            }
            running.retain(|node| !group.contains(*node));
        }
        flow.notify(Notice::Result(&format!(
            "cluster {cluster} is shut down. Switch on all its machines, then run `quorate cluster \
             resume`.{}",
            deadline.map(|deadline| format!(" {deadline}")).unwrap_or_default()
        )));
        Ok(Outcome::Satisfied)
    }
}

impl ShutdownRequest {
    fn command(&self) -> String {
        let unless_default =
            |seconds: u64, default: u64| (seconds != default).then(|| written(seconds));
        [
            Self::COMMAND,
            &repeated("--for", unless_default(self.pause_s, PAUSE_S)),
            &repeated("--without", &self.without),
            &repeated("--storage-namespace", &self.stop.storage_namespaces),
            &repeated("--timeout", unless_default(self.stop.timeout_s, TIMEOUT_S)),
            if self.stop.is_forced { " --continue-after-timeout" } else { "" },
            if self.backup { "" } else { " --no-backup" },
        ]
        .concat()
    }

    fn procedure(&self, stage: ShutdownStage) -> Procedure {
        Procedure::Shutdown(Shutdown { command: self.command(), stage })
    }

    /// A machine without its agent would keep running, and so would its pods.
    fn require_reachable(
        &self,
        observed: &Observed,
        ordered: &BTreeSet<NodeName>,
    ) -> Result<(), Problem> {
        let mut missing = missing(observed, &self.without);
        missing.retain(|node| !ordered.contains(*node));
        let Some(first) = missing.first() else { return Ok(()) };
        let why = format!("{first}: {}", observed.why_unreachable(first).unwrap_or_default());
        let hint = format!(
            "start the agents or, if you switch these machines off yourself, add{}",
            repeated("--without", missing.iter().take(6))
        );
        let problem = Problem::blocked(format!("quorate cannot power off {}", listed(missing)));
        Err(problem.because(why).hint(hint))
    }
}

/// Returns a duration as the value of a flag, in the largest unit that is exact.
fn written(seconds: u64) -> String {
    let mut units = [(86_400, 'd'), (3_600, 'h'), (60, 'm')].into_iter();
    let exact = units.find(|(length, _)| seconds > 0 && seconds.is_multiple_of(*length));
    let (length, unit) = exact.unwrap_or((1, 's'));
    format!("{}{unit}", seconds / length)
}

fn groups(spec: &ClusterSpec, observed: &Observed) -> Vec<BTreeSet<NodeName>> {
    let group = |role| {
        let nodes = spec.nodes.iter().filter(|node| node.main_role() == role);
        let running = nodes.filter(|node| observed.facts(&node.name).is_some());
        BTreeSet::from_iter(running.map(|node| node.name.clone()))
    };
    ORDER.into_iter().map(group).filter(|group| !group.is_empty()).collect()
}

/// Powers machines off through their agents, and waits until they have left the network.
pub(crate) async fn power_off<P: Default + Serialize + Send + Sync>(
    flow: &mut Flow<'_, P>,
    session: &Session,
    nodes: &BTreeSet<NodeName>,
    command: String,
) -> Result<Outcome, WorkflowError> {
    let stage = ShutdownStage::PowerOff(nodes.clone());
    let outcome = flow.run_in(session, Procedure::Shutdown(Shutdown { command, stage })).await?;
    if outcome != Outcome::Satisfied {
        return Ok(outcome);
    }
    flow.doing(&format!("waiting for the power-off of {}", listed(nodes)));
    let waited = flow.caller.unless_interrupted(Box::pin(await_off(session, nodes))).await;
    waited.map_or_else(|| Ok(flow.interrupted()), |off| off.map(|()| Outcome::Satisfied))
}

/// Returns whether a machine that was told to power off has done so.
///
/// Its agent stops early, and it refuses connections until the end. A tunnel or a jump host may
/// refuse them permanently, so there the longest time of a power-off has to suffice.
fn is_off(absence: &Absence, is_direct: bool, is_late: bool) -> bool {
    let may_be_relayed = absence.cause == AbsenceCause::BehindJumpHost
        || (absence.cause == AbsenceCause::AgentStopped && !is_direct);
    absence.is_silence() || (is_late && may_be_relayed)
}

async fn await_off(session: &Session, nodes: &BTreeSet<NodeName>) -> Result<(), WorkflowError> {
    let began = Instant::now();
    loop {
        let observed = session.with_nodes(|node| nodes.contains(&node.name))?.observe().await;
        let is_late = began.elapsed() > POWER_OFF;
        let has_left = |node: &NodeName| {
            let is_direct = session
                .loaded
                .spec
                .node(node)
                .is_some_and(|node| node.agent().ip() == node.address);
            observed.absence(node).is_some_and(|absence| is_off(absence, is_direct, is_late))
        };
        let running = Vec::from_iter(nodes.iter().filter(|node| !has_left(node)));
        if running.is_empty() {
            return Ok(());
        }
        if is_late {
            let hint = "`systemd-inhibit --list` and `journalctl --boot` there show what prevents it; then \
                        run the same command again";
            let problem = Problem::failed(format!("{} did not power off", listed(running)));
            return Err(problem.hint(hint).into());
        }
        sleep(Duration::from_secs(1)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_command_keeps_its_flags() {
        let stop = ApplicationStop { timeout_s: 90, ..ApplicationStop::default() };
        let request =
            ShutdownRequest { pause_s: 2 * 86_400, backup: false, without: BTreeSet::new(), stop };
        assert_eq!(
            request.command(),
            "quorate cluster shutdown --for 2d --timeout 90s --no-backup"
        );
    }

    #[test]
    fn only_silence_ends_the_wait_in_time() {
        use AbsenceCause::{AgentStopped, BehindJumpHost, JumpHost, Silent, Unknown, Untrusted};
        // In time, late and reached directly, and late behind a tunnel.
        for (cause, expected) in [
            (Silent, [true, true, true]),
            (AgentStopped, [false, false, true]),
            (BehindJumpHost, [false, true, true]),
            (JumpHost, [false; 3]),
            (Untrusted, [false; 3]),
            (Unknown, [false; 3]),
        ] {
            let found = [(true, false), (true, true), (false, true)]
                .map(|(is_direct, is_late)| is_off(&cause.with("why"), is_direct, is_late));
            assert_eq!(found, expected, "{cause:?}");
        }
    }
}
