//! A state folder with a simulated cluster, and a caller that is killed at a chosen event.

use std::fs::{self, File};
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime};

use futures_util::FutureExt as _;
use quorate::drill::DrillReport;
use quorate::run::{Outcome, RunEvent, RunState, Stamped, View};
use quorate::site::Site;
use quorate::spec;
use quorate::workflow::{
    self, Caller, Journal, Notice, Observer, Paths, Session, Workflow, WorkflowError,
};
use quorate_tests::lab::edit;
use tempfile::TempDir;

use super::fleet::SimFleet;
use crate::plan::running;

const SPEC: &str = "apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 192.0.2.10}
  network: {plugin: flannel}
  backup: none
  nodes:
  - {name: lb-1, address: 192.0.2.10, roles: [load-balancer]}
  - {name: 'cp-[1-3]', address: '192.0.2.[11-13]', roles: [control-plane]}
  - {name: 'worker-[1-2]', address: '192.0.2.[21-22]', roles: [worker]}
";

pub(super) struct Bench {
    folder: TempDir,
    pub fleet: Arc<SimFleet>,
}

impl Bench {
    pub(super) fn running() -> Self {
        Self::of(SPEC)
    }

    /// Returns a cluster with backups, whose Secrets are not encrypted.
    pub(super) fn unencrypted() -> Self {
        Self::of(&SPEC.replace("backup: none", "encryption: none"))
    }

    fn of(text: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        Site::create(&folder.path().join("state"), SystemTime::now()).unwrap();
        let file = folder.path().join("cluster.yaml");
        fs::write(&file, text).unwrap();
        let (world, _) = running(spec::load(&file).unwrap().spec);
        Self { folder, fleet: Arc::new(SimFleet::of(world)) }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Edits cluster.yaml. New nodes get machines.
    pub(super) fn edited(self, edits: &[(&str, &str)]) -> Self {
        edit(&self.path("cluster.yaml"), edits);
        self.fleet.nodes().world.specify(self.session().loaded.spec);
        self
    }

    pub(super) fn session(&self) -> Session {
        let loaded = spec::load(&self.path("cluster.yaml")).unwrap();
        let paths = Paths { state: self.path("state"), credentials: None };
        Session::over(loaded, paths, self.fleet.clone()).unwrap()
    }

    pub(super) fn sent(&self, part: &str) -> Vec<String> {
        self.fleet.nodes().sent(part)
    }

    /// Returns a caller that is killed at the start or the end of a run: at the first start for 1,
    /// at the first end for 2, and so on. It is never killed for 0.
    pub(super) fn process(&self, killed_at: usize) -> Process {
        let seen = Seen { killed_at, lock: Some(self.path("state/apply.lock")), ..Seen::default() };
        Process { seen: Arc::new(Mutex::new(seen)), fleet: self.fleet.clone() }
    }

    pub(super) async fn run(&self, request: &impl Workflow) -> Result<Outcome, WorkflowError> {
        self.run_by(&self.process(0), request).await.unwrap()
    }

    /// Returns `None` if the process was killed.
    pub(super) async fn run_by<W: Workflow>(
        &self,
        process: &Process,
        request: &W,
    ) -> Option<Result<Outcome, WorkflowError>> {
        if W::KIND == "hand-over" {
            process.seen.lock().unwrap().lock =
                Some(self.path("state/workflows/hand-over/apply.lock"));
        }
        let session = self.session();
        process.live(Box::pin(workflow::run(request, &session, Caller::new(process)))).await
    }
}

/// Kills a workflow at each start and end of its runs, and lets a new process continue it.
/// `check` gets each finished cluster. Returns the number of runs without a kill.
pub(super) async fn kill_everywhere<W: Workflow>(
    prepare: impl Fn() -> (Bench, W),
    check: impl Fn(&Bench, &Seen),
) -> usize {
    let mut killed_at = 0;
    loop {
        killed_at += 1;
        let (bench, request) = prepare();
        let mut process = bench.process(killed_at);
        let mut outcome = bench.run_by(&process, &request).await;
        let was_killed = outcome.is_none();
        if was_killed {
            process = bench.process(0);
            outcome = bench.run_by(&process, &request).await;
        }
        assert!(matches!(outcome, Some(Ok(Outcome::Satisfied))), "{killed_at}: {outcome:?}");
        assert_eq!(bench.fleet.nodes().world.violations, [""; 0], "killed at {killed_at}");
        let stored = Journal::read(&bench.path("state"), W::KIND).unwrap().requests;
        assert!(matches!(&stored[..], [one] if one.complete), "{killed_at}: {stored:?}");
        check(&bench, &process.seen.lock().unwrap());
        if !was_killed {
            return killed_at / 2;
        }
    }
}

/// The observer of a workflow, and the person who uncordons nodes.
#[derive(Clone)]
pub(super) struct Process {
    pub seen: Arc<Mutex<Seen>>,
    fleet: Arc<SimFleet>,
}

#[derive(Default)]
pub(super) struct Seen {
    pub report: Option<DrillReport>,
    /// Whether no person uncordons nodes.
    pub is_unattended: bool,
    /// The file for whose lock `rival` waits from the start of the first run.
    pub lock: Option<PathBuf>,
    rival: Option<JoinHandle<File>>,
    killed_at: usize,
    moments: usize,
}

struct Killed;

impl Process {
    /// Awaits work with this observer; `None` if it was killed. A service needs it to be `Send`.
    pub(super) async fn live<T>(&self, work: impl Future<Output = T> + Send) -> Option<T> {
        let work = tokio::time::timeout(Duration::from_mins(20), work);
        let ended = match AssertUnwindSafe(work).catch_unwind().await {
            Err(panic) if !panic.is::<Killed>() => resume_unwind(panic),
            ended => ended.ok().map(Result::unwrap),
        };
        if let Some(rival) = self.seen.lock().unwrap().rival.take() {
            rival.join().unwrap().unlock().unwrap();
        }
        ended
    }
}

impl Observer for Process {
    fn view(&self) -> Box<dyn View> {
        Box::new(self.clone())
    }

    fn notify(&self, notice: Notice<'_>) {
        let mut seen = self.seen.lock().unwrap();
        if let Notice::Drilled(report) = notice {
            seen.report = Some(report.clone());
        } else if let Notice::Error(_) | Notice::Unhealthy(_) | Notice::InvalidSpec(_) = notice {
            panic!("{notice:?}");
        } else if matches!(notice, Notice::Note(text) if text.contains("kubectl uncordon")) {
            let handed_over = &mut self.fleet.nodes().handed_over;
            handed_over.values_mut().for_each(|cordoned| *cordoned = seen.is_unattended);
        }
    }
}

impl View for Process {
    #[expect(clippy::disallowed_methods, reason = "`live` unlocks the file")]
    fn show(&mut self, _: &RunState, stamped: &Stamped) {
        let mut seen = self.seen.lock().unwrap();
        if let Some(path) = seen.lock.take() {
            let file = File::open(path).unwrap();
            seen.rival = Some(thread::spawn(|| file.lock().map(|()| file).unwrap()));
        }
        assert!(!seen.rival.as_ref().is_some_and(JoinHandle::is_finished), "the lock was free");
        if matches!(stamped.event, RunEvent::Started(_) | RunEvent::Finished { .. }) {
            seen.moments += 1;
            if seen.moments == seen.killed_at {
                drop(seen);
                // No code of the workflow runs after this, as after a signal.
                resume_unwind(Box::new(Killed));
            }
        }
    }
}
