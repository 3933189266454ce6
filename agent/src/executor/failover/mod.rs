//! Takes a dead machine out of service within seconds. Each control plane probes all machines, and
//! shares its results through the API. If a majority agrees, the first of them acts.
//!
//! The loops of a watch do not wait for each other, because requests to the API hang while etcd
//! elects a leader.

mod api;
mod api_server;
mod decision;
mod orders;
mod pods;
mod sights;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use quorate_proto::failover::Deed;
use quorate_proto::goal::{Addition, ApplicationStop, Failover, ServerMove};
use quorate_proto::in_one_line;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::watch;

use self::decision::{Order, REPORT_INTERVAL_MS, View};
use self::orders::{Actor, Course};
use self::sights::{ROUND_MS, Sight};
use super::worker::Worker;
use crate::backup::restore;
use crate::host::{Host, Result, within};
use crate::kubeadm::{ADMIN_CONF, additions};
use crate::node::failover as record;

const ROUND: Duration = Duration::from_millis(ROUND_MS);
const SETTINGS_INTERVAL: Duration = Duration::from_secs(2);
/// Each unanswered probe has a descriptor, of which the executor may have 1,024.
const MOST_PROBES: usize = 512;
/// After a change, control planes report in each round for so long.
const HASTE_MS: u64 = 6_000;
/// etcd loses a write that it has sent to a dead leader, and the API server would wait for 7 s.
const SHORT_PATIENCE: Duration = Duration::from_secs(1);
/// After some attempts, the cause is more likely a slow disk.
const SHORT_ATTEMPTS: u32 = 3;
const PATIENCE: Duration = Duration::from_secs(10);
/// While all machines answer, a control plane only looks for marks of the others.
const IDLE_MS: u64 = 10_000;
const SIMULTANEOUS_ORDERS: usize = 8;
/// How often a machine is looked at that has been out of service for long.
const SETTLED_MS: u64 = 60_000;

/// Runs for as long as the executor does.
pub(super) async fn watch(worker: Arc<Worker>) {
    let host = &**worker.host();
    let (deeds, done) = mpsc::unbounded_channel();
    tokio::join!(follow_settings(host, &deeds).boxed(), publish_deeds(&worker, done).boxed());
}

/// Returns the settings of a watch; `None` if this node has none, or its machines are off or being moved.
async fn settings(host: &dyn Host) -> Result<Option<Failover>> {
    let settings: Option<Failover> = additions::read(host, Addition::Failover.as_str()).await?;
    let is_active = settings.is_some()
        && host.read(ADMIN_CONF).await?.is_some()
        && !additions::read::<bool>(host, ApplicationStop::NOTE).await?
        && !additions::read::<bool>(host, ServerMove::NOTE).await?
        && restore::record(host).await?.is_none();
    Ok(settings.filter(|_| is_active))
}

async fn follow_settings(host: &dyn Host, deeds: &UnboundedSender<Deed>) {
    loop {
        let current = settings(host).await.ok().flatten();
        let changed = async {
            while settings(host).await.ok().flatten() == current {
                host.pause(SETTINGS_INTERVAL).await;
            }
        };
        record::set_silent(host, BTreeSet::new()).await;
        let Some(current) = &current else {
            changed.await;
            continue;
        };
        tracing::info!(delay_ms = current.delay_ms, "watching the machines of the cluster");
        tokio::select! {
            () = changed => {}
            () = Watch::new(host, current, deeds).run().boxed() => {}
        }
    }
}

/// Records each action after it was taken: a full disk must not keep a dead machine in service.
async fn publish_deeds(worker: &Worker, mut done: UnboundedReceiver<Deed>) {
    let host = &**worker.host();
    while let Some(deed) = done.recv().await {
        tracing::warn!("{}: {}", deed.node, deed.text);
        record::count(host, deed.action).await;
        worker.note_failover(deed.clone()).await;
        if let Some(Err(error)) =
            within(host, PATIENCE, orders::announce(host, &deed).boxed()).await
        {
            tracing::warn!("cannot create an Event of {}: {}", deed.node, in_one_line(&error));
        }
    }
}

/// The watch of one control plane, for as long as its settings stay the same.
struct Watch<'a> {
    host: &'a dyn Host,
    view: Mutex<View>,
    /// The UID of this node's Node, once it is listed as a control plane.
    own_uid: Mutex<Option<String>>,
    orders: watch::Sender<BTreeMap<String, Order>>,
    deeds: &'a UnboundedSender<Deed>,
}

fn locked<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<'a> Watch<'a> {
    fn new(host: &'a dyn Host, settings: &Failover, deeds: &'a UnboundedSender<Deed>) -> Self {
        Self {
            host,
            view: Mutex::new(View::new(settings.node.to_string(), settings.delay_ms)),
            own_uid: Mutex::default(),
            orders: watch::Sender::default(),
            deeds,
        }
    }

    fn view(&self) -> MutexGuard<'_, View> {
        locked(&self.view)
    }

    async fn run(self) {
        let mut loops = FuturesUnordered::from_iter([
            self.list_machines().boxed(),
            self.probe().boxed(),
            self.report().boxed(),
            self.act().boxed(),
        ]);
        loops.next().await;
    }

    async fn list_machines(&self) {
        loop {
            let listed = async { api::machines(&api::client(self.host).await?).await }.await;
            let pause = listed.map_or(SETTINGS_INTERVAL, |all| {
                // A Node has some kilobytes, so a large cluster is listed less often.
                let pause =
                    Duration::from_millis(100) * u32::try_from(all.len()).unwrap_or(u32::MAX);
                let mut view = self.view();
                let (own, others): (Vec<_>, Vec<_>) =
                    all.into_iter().partition(|(node, ..)| *node == view.own);
                let own = own.into_iter().find(|(.., machine)| machine.is_control_plane);
                *locked(&self.own_uid) = own.map(|(_, uid, _)| uid);
                view.sights
                    .follow(others.into_iter().map(|(node, _, machine)| (node, machine)).collect());
                pause.max(Duration::from_secs(10))
            });
            self.host.pause(pause).await;
        }
    }

    async fn probe(&self) {
        let mut probes = FuturesUnordered::new();
        loop {
            let due = self.view().sights.next_round(MOST_PROBES.saturating_sub(probes.len()));
            for (node, target) in due {
                probes.push(self.host.knock(target).map(move |echo| (node, target, echo)));
            }
            // It reads all answers that have arrived before it looks at the time.
            let answers = async {
                while let Some((node, target, echo)) = probes.next().await {
                    self.view().sights.heard(&node, target, echo);
                }
                std::future::pending::<()>().await;
            };
            within(self.host, ROUND, answers).await;
        }
    }

    /// Exchanges reports in each round after a change, and then less often.
    async fn report(&self) {
        let (mut previous, mut hastes_until_ms, mut due_ms, mut slow) =
            (Default::default(), 0, 0, 0);
        let mut has_warned = false;
        loop {
            self.host.pause(ROUND / 2).await;
            let now_ms = self.host.uptime_ms();
            let (missing, marked) = {
                let view = self.view();
                (
                    Vec::from_iter(
                        view.sights.missing().map(|(node, sight)| (node.clone(), sight)),
                    ),
                    view.marked.clone(),
                )
            };
            let is_concerned = !missing.is_empty() || !marked.is_empty();
            let state = (missing, marked);
            if state != previous {
                (previous, hastes_until_ms) = (state, now_ms + HASTE_MS);
            }
            let is_hasty = now_ms < hastes_until_ms;
            if !is_hasty && now_ms < due_ms {
                continue;
            }
            let patience = if slow < SHORT_ATTEMPTS { SHORT_PATIENCE } else { PATIENCE };
            // The reports right after a change also take back the previous votes.
            let exchanged =
                within(self.host, patience, self.exchange(is_concerned || is_hasty).boxed()).await;
            let took = Duration::from_millis(self.host.uptime_ms().saturating_sub(now_ms));
            slow = if took < SHORT_PATIENCE { 0 } else { slow.saturating_add(1) };
            let is_idle = !is_concerned && matches!(exchanged, Some(Ok(())));
            due_ms = now_ms + if is_idle { IDLE_MS } else { REPORT_INTERVAL_MS };
            match exchanged {
                // Other checks report an API server that is down. Here it matters only for a vote.
                Some(Err(error)) if is_concerned && !has_warned => {
                    tracing::warn!(
                        "the failover cannot report a missing machine: {}",
                        in_one_line(&error)
                    );
                    has_warned = true;
                }
                Some(Ok(())) => has_warned = false,
                Some(Err(_)) | None => {}
            }
            let silent = self.view().out_of_service();
            record::set_silent(self.host, silent).await;
            self.host.pause(ROUND / 2).await;
        }
    }

    async fn exchange(&self, has_news: bool) -> Result<()> {
        let client = api::client(self.host).await?;
        let began_ms = self.host.uptime_ms();
        let board = api::board(&client).await?;
        let (own, report) = {
            let mut view = self.view();
            view.read(board.reports, began_ms);
            let marks = board.marks.into_iter();
            view.marked = marks.map(|(node, mark)| (node, mark.refuted_ms.is_none())).collect();
            (view.own.clone(), view.report())
        };
        let Some(uid) = locked(&self.own_uid).clone().filter(|_| has_news) else { return Ok(()) };
        // Without this write, etcd may have no quorum, and the cache may be of any age.
        api::publish(self.host, &client, (&own, &uid), &report).await?;
        let mut view = self.view();
        view.exchange_ms = self.host.uptime_ms().saturating_sub(began_ms);
        self.orders.send_replace(view.orders(began_ms));
        Ok(())
    }

    /// Carries out the orders of each exchange, without letting one machine delay another.
    async fn act(&self) {
        let (mut changes, mut running) = (self.orders.subscribe(), FuturesUnordered::new());
        let (mut waiting, mut busy, mut failed) =
            (Vec::<(String, Order)>::new(), BTreeSet::<String>::new(), BTreeSet::<String>::new());
        // The uptimes until which machines that are out of service are left alone.
        let mut settled: BTreeMap<String, u64> = BTreeMap::new();
        loop {
            tokio::select! {
                _ = changes.changed() => {
                    let (orders, now_ms) = (changes.borrow_and_update().clone(), self.host.uptime_ms());
                    settled.retain(|node, until_ms| orders.get(node) == Some(&Order::TakeOut) && now_ms < *until_ms);
                    failed.retain(|node| orders.contains_key(node));
                    // Those that still wait keep their turn.
                    let first = BTreeSet::from_iter(waiting.drain(..).map(|(node, _)| node));
                    waiting.extend(orders.into_iter().filter(|(node, _)| !busy.contains(node) && !settled.contains_key(node)));
                    waiting.sort_by_key(|(node, _)| first.contains(node));
                }
                Some((node, outcome)) = running.next() => {
                    busy.remove(&node);
                    match outcome {
                        Ok(Course::Settled) => drop(settled.insert(node, self.host.uptime_ms() + SETTLED_MS)),
                        Err(error) if failed.insert(node.clone()) => {
                            tracing::warn!("the failover of {node} will be tried again: {}", in_one_line(&error));
                        }
                        Ok(Course::Continues) | Err(_) => {}
                    }
                }
            }
            while running.len() < SIMULTANEOUS_ORDERS
                && let Some((node, order)) = waiting.pop()
            {
                busy.insert(node.clone());
                running.push(self.carry_out(node, order).boxed());
            }
        }
    }

    async fn carry_out(&self, node: String, order: Order) -> (String, Result<Course>) {
        let (missing, lacks_workers, may_lack_leader) = {
            let sights = &self.view().sights;
            let may_lack_leader = sights.peers().any(|(_, sight)| sight != Sight::Answers);
            (
                sights.missing().map(|(node, _)| node.clone()).collect(),
                sights.lacks_workers(),
                may_lack_leader,
            )
        };
        let outcome = async {
            let client = api::client(self.host).await?;
            Actor {
                host: self.host,
                client,
                missing,
                lacks_workers,
                may_lack_leader,
                deeds: self.deeds,
            }
            .carry_out(&node, order)
            .await
        };
        let outcome = outcome.await;
        (node, outcome)
    }
}
