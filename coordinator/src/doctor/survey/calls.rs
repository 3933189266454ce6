//! Makes the calls of a survey, in rounds whose size does not depend on that of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use quorate_proto::diagnosis::{Connection, Port, Protocol, SurveyReply, SurveyStep};
use quorate_proto::goal::{Firewall, HostGoal};
use quorate_proto::{Capability, Finding, Goal, NodeName};
use uuid::Uuid;

use super::paths::{self, Path, is_new};
use super::{MeasuredPath, Measurements, PathState};
use crate::fleet::Fleet;
use crate::plan::Observed;
use crate::spec::{ClusterSpec, NodeSpec, first_few};

/// Each path may need a second attempt, by its target.
const PATHS: usize = SurveyStep::MOST_ATTEMPTS / 2;

/// Measures the new machines; `None` if there are none.
pub async fn measure(
    fleet: &dyn Fleet,
    spec: &ClusterSpec,
    observed: &Observed,
) -> Option<Measurements> {
    let new = spec.nodes.iter().filter(|node| is_new(observed, node));
    let nodes = new.map(|node| node.name.clone()).collect();
    let mut found = Measurements { nodes, ..Measurements::default() };
    found.nodes.first()?;
    if observed.all_facts().any(|facts| facts.under_way.is_some()) {
        found.skipped.push("new machines: no survey while an operation is running".to_owned());
        return Some(found);
    }
    let reachable = spec.nodes.iter().filter(|node| observed.facts(&node.name).is_some());
    let (able, old): (Vec<_>, Vec<_>) =
        reachable.partition(|it| observed.supports(&it.name, Capability::SURVEY));
    if !old.is_empty() {
        let old = first_few(&Vec::from_iter(old.iter().map(|it| it.name.to_string())), 4);
        found.skipped.push(format!("{old}: the survey needs a newer package quorate-agent"));
    }
    for paths in paths::of(spec, observed, &able).chunks(PATHS) {
        found.round(fleet, paths).await;
    }
    if spec.firewall {
        found.excuse_firewalls(fleet, spec).await;
    }
    // Together, as members write: their disks may be the same one.
    let members = able.iter().filter(|it| spec.has_member(&it.name) && is_new(observed, it));
    let disks = found.call(fleet, members.map(|it| (&it.name, SurveyStep::Fsync)).collect()).await;
    found.fsync.extend(disks.into_iter().filter_map(|(node, it)| Some((node.clone(), it.fsync?))));
    Some(found)
}

impl Measurements {
    async fn call<'a>(
        &mut self,
        fleet: &dyn Fleet,
        steps: Vec<(&'a NodeName, SurveyStep)>,
    ) -> BTreeMap<&'a NodeName, SurveyReply> {
        let answers = join_all(steps.iter().map(|(node, step)| fleet.survey(node, step))).await;
        let mut replies = BTreeMap::new();
        for ((node, _), answer) in steps.into_iter().zip(answers) {
            match answer {
                Ok(reply) => replies.extend([(node, reply)]),
                Err(error) => {
                    self.failed_calls.extend([format!("{node}: survey: {}", error.why())]);
                }
            }
        }
        replies
    }

    async fn round(&mut self, fleet: &dyn Fleet, paths: &[Path<'_>]) {
        let (id, _) = Uuid::new_v4().as_u64_pair();
        let mut ports: BTreeMap<&NodeName, BTreeSet<Port>> = BTreeMap::new();
        let mut attempts: BTreeMap<&NodeName, Vec<(usize, Port)>> = BTreeMap::new();
        // The attempt of a node at its own port shows whether a server listens there.
        let mut own: BTreeMap<Port, usize> = BTreeMap::new();
        for (number, &Path { from, to, port, is_opened }) in paths.iter().enumerate() {
            attempts.entry(&from.name).or_default().push((number, port));
            if is_opened {
                ports.entry(&to.name).or_default().insert(port);
            } else if *own.entry(port).or_insert(PATHS + number) == PATHS + number {
                attempts.entry(&to.name).or_default().push((PATHS + number, port));
            }
        }
        let listen = ports.into_iter().map(|(it, ports)| (it, SurveyStep::Listen { id, ports }));
        let listening = self.call(fleet, listen.collect()).await;
        let send =
            attempts.into_iter().map(|(it, attempts)| (it, SurveyStep::Send { id, attempts }));
        let sent = self.call(fleet, send.collect()).await;
        let close = listening.into_keys().map(|it| (it, SurveyStep::Close { id }));
        let closed = self.call(fleet, close.collect()).await;

        let connection = |node: &NodeSpec, number: usize| {
            sent.get(&node.name)?.connections.iter().find(|it| it.0 == number).map(|it| it.1)
        };
        for (number, &Path { from, to, port, .. }) in paths.iter().enumerate() {
            let target = closed.get(&to.name);
            let local = own.get(&port).and_then(|number| connection(to, *number));
            let listens = target.is_some_and(|it| it.held.contains(&port))
                || matches!(local, Some(Connection::Open(_)));
            let has_sent_datagrams =
                port.protocol == Protocol::Udp && sent.contains_key(&from.name);
            let (state, mtu) = match connection(from, number) {
                Some(Connection::Open(mtu)) => (PathState::Open, mtu.filter(|_| listens)),
                Some(Connection::TimedOut) => (PathState::Dropped, None),
                Some(Connection::Rejected) => (PathState::Rejected, None),
                Some(Connection::Refused) if listens => (PathState::Rejected, None),
                None if target.is_some_and(|it| it.arrived.contains(&number)) => {
                    (PathState::Open, None)
                }
                None if listens && has_sent_datagrams => (PathState::Dropped, None),
                Some(Connection::Refused) | None => (PathState::Unknown, None),
            };
            let (from, to) = (from.name.clone(), to.name.clone());
            self.taken
                .extend(target.and_then(|it| it.taken.get(&port)).map(|it| (to.clone(), *it)));
            self.paths.push(MeasuredPath { from, to, port, state, mtu });
        }
    }

    /// Marks the blocked paths whose target has a firewall that still lacks rules for their sources.
    async fn excuse_firewalls(&mut self, fleet: &dyn Fleet, spec: &ClusterSpec) {
        let mut blocked: BTreeMap<NodeName, Vec<&mut MeasuredPath>> = BTreeMap::new();
        for path in self.paths.iter_mut().filter(|path| path.state.is_blocked()) {
            blocked.entry(path.to.clone()).or_default().push(path);
        }
        let checks = blocked.into_iter().map(async |(node, paths)| {
            let sources = paths.iter().filter_map(|path| spec.node(&path.from));
            let sources = sources.map(|node| node.address.to_string()).collect();
            let goal = Goal::Host(HostGoal::Firewall(Firewall { sources, ports: BTreeSet::new() }));
            if let Ok([Finding::Drifted(_)]) = fleet.check(&node, &[goal]).await.as_deref() {
                paths.into_iter().for_each(|path| path.state = PathState::AwaitsFirewall);
            }
        });
        join_all(checks).await;
    }
}
