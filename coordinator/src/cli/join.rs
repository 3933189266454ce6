//! `quorate serve --join`: joins the workers of a specification when they have enrolled.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_proto::NodeName;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::{CliError, Exit, load};
use crate::driver::LockError;
use crate::procedure::{Join, Procedure};
use crate::run::Outcome;
use crate::session::{Paths, Session, SessionError};
use crate::spec::Role;
use crate::ui::{self, Output};

const PAUSE: Duration = Duration::from_secs(2);
/// After an attempt that has not succeeded.
const RETRY: Duration = Duration::from_secs(30);
/// A machine may install updates and reboot before its agent starts, its clock may not be
/// synchronised yet, and the cluster may still be coming up.
const PATIENCE: Duration = Duration::from_mins(30);
const FAILURES: u32 = 3;

/// The cluster that workers join.
pub(super) struct Joins<'a> {
    pub(super) file: &'a Path,
    pub(super) paths: Paths,
    pub(super) interrupts: watch::Receiver<u32>,
}

struct Waiting {
    since: Instant,
    tried: Option<Instant>,
    /// Runs that have failed. A blocked plan is none.
    failures: u32,
}

type Workers = BTreeMap<NodeName, Waiting>;

impl Joins<'_> {
    /// Joins enrolled nodes until the channel is closed and none waits, or until Ctrl-C.
    pub(super) async fn run(&self, mut enrolled: UnboundedReceiver<NodeName>) -> Exit {
        let mut waiting = Workers::new();
        let mut exit = Exit::Success;
        while *self.interrupts.borrow() == 0 {
            let first = if waiting.is_empty() { enrolled.recv().await } else { None };
            for node in first.into_iter().chain(std::iter::from_fn(|| enrolled.try_recv().ok())) {
                waiting.insert(node, Waiting { since: Instant::now(), tried: None, failures: 0 });
            }
            if waiting.is_empty() {
                break;
            }
            sleep(PAUSE).await;
            if waiting.values().any(Waiting::is_due)
                && let Err(error) = Box::pin(self.attempt(&mut waiting)).await
            {
                ui::print_error(&error.text());
                waiting.values_mut().for_each(|it| it.tried = Some(Instant::now()));
            }
            let is_over = |_: &NodeName, it: &mut Waiting| {
                it.failures >= FAILURES || it.since.elapsed() > PATIENCE
            };
            for (node, _) in waiting.extract_if(.., is_over) {
                let error = CliError::message(Exit::Failed, format!("{node} has not joined"));
                ui::print_error(&error.hint("run `quorate apply`").text());
                exit = Exit::Failed;
            }
        }
        exit
    }

    /// Reads the specification again, and joins waiting workers whose agent answers.
    async fn attempt(&self, waiting: &mut Workers) -> Result<(), CliError> {
        let session = Session::open(load(self.file)?, self.paths.clone())?;
        let spec = &session.loaded.spec;
        let is_worker =
            |name: &NodeName| spec.node(name).is_some_and(|it| it.main_role() == Role::Worker);
        for (name, _) in waiting.extract_if(.., |name, _| !is_worker(name)) {
            ui::print(&format!(
                "{name} is no worker in cluster.yaml, and waits for `quorate apply`\n"
            ));
        }
        let answers = join_all(waiting.keys().map(|node| session.fleet.describe(node, None))).await;
        let reachable = waiting.iter().zip(answers).filter(|(_, facts)| facts.is_ok());
        let workers = next(reachable.map(|(worker, _)| worker).collect());
        if workers.is_empty() {
            return Ok(());
        }
        let procedure = Procedure::Join(Join { workers: workers.clone() });
        let session = session.interrupted_by(self.interrupts.clone());
        let result =
            session.carry_out(procedure, Instant::now(), Output::Plain.view(false), &|_| {});
        let has_failed = match result.await {
            Ok(Outcome::Satisfied) => {
                waiting.retain(|node, _| !workers.contains(node));
                return Ok(());
            }
            // Another run is active.
            Err(SessionError::Lock(LockError::Held(_))) => return Ok(()),
            Ok(outcome) => matches!(outcome, Outcome::Failed { .. }),
            Err(error) => {
                ui::print_error(&CliError::from(error).text());
                false
            }
        };
        for (_, worker) in waiting.iter_mut().filter(|(node, _)| workers.contains(*node)) {
            worker.tried = Some(Instant::now());
            worker.failures += u32::from(has_failed);
        }
        Ok(())
    }
}

impl Waiting {
    fn is_due(&self) -> bool {
        self.tried.is_none_or(|tried| tried.elapsed() >= RETRY)
    }
}

/// Returns all workers that were not tried yet, or else the one that has waited longest. So a
/// machine that is refused does not block the others.
fn next(mut workers: Vec<(&NodeName, &Waiting)>) -> BTreeSet<NodeName> {
    workers.retain(|(_, worker)| worker.is_due());
    workers.sort_by_key(|(_, worker)| worker.tried);
    let new = workers.iter().filter(|(_, worker)| worker.tried.is_none()).count();
    workers.into_iter().take(new.max(1)).map(|(node, _)| node.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_are_retried_one_at_a_time() {
        let now = Instant::now();
        let next = |tried_ago_s: &[Option<u64>]| {
            let worker = |(at, ago_s): (usize, &Option<u64>)| {
                let tried = ago_s.map(|seconds| now - Duration::from_secs(seconds));
                let name = NodeName::try_from(format!("w{at}").as_str()).unwrap();
                (name, Waiting { since: now, tried, failures: 0 })
            };
            let workers: Workers = tried_ago_s.iter().enumerate().map(worker).collect();
            Vec::from_iter(next(workers.iter().collect()).iter().map(NodeName::to_string))
        };
        assert_eq!(next(&[None, Some(40), None]), ["w0", "w2"]);
        assert_eq!(next(&[Some(1), Some(40), Some(50)]), ["w2"]);
        assert_eq!(next(&[Some(1)]), [""; 0]);
    }
}
