//! Lets a cluster follow its machines to other addresses, and lists the objects that do not follow.

use std::collections::BTreeSet;
use std::net::IpAddr;

use async_trait::async_trait;
use ipnet::IpNet;
use jiff::Timestamp;
use quorate_proto::goal::Endpoint;
use quorate_proto::inquiry::{Inquiry, Item};
use quorate_proto::{Diagnostic, NodeName, Role as OperatorRole, in_one_line};
use serde::{Deserialize, Serialize};

use crate::plan::{Observed, moves};
use crate::procedure::{Move, Procedure, unfinished_restore};
use crate::run::Outcome;
use crate::spec::{ClusterSpec, Role, first_few};
use crate::workflow::{Applied, Flow, Notice, Observer, Problem, Session, Workflow, WorkflowError};

/// A request of `quorate cluster move`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveRequest {
    /// Whether etcd may be rebuilt from a minority of its members.
    pub from_survivor: bool,
}

/// What a move does.
pub struct MoveCourse {
    /// `None` if nothing has moved.
    pub(crate) first: Option<Procedure>,
    /// `SUBJECT: PREVIOUS -> NEXT` for each address that has not followed yet.
    pub(crate) changes: Vec<String>,
    /// The node from whose member etcd is rebuilt.
    pub(crate) rebuilds_from: Option<NodeName>,
}

/// An address of the cluster that differs from the one in cluster.yaml.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Change {
    subject: String,
    previous: String,
    next: String,
}

#[async_trait]
impl Workflow for MoveRequest {
    const KIND: &str = "move";
    const COMMAND: &str = moves::COMMAND;
    /// The previous addresses, which the nodes forget.
    type Progress = BTreeSet<IpAddr>;
    type Course = MoveCourse;

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Admin
    }

    fn continues(&self, _: &Self) -> bool {
        true
    }

    async fn judge(
        &self,
        session: &Session,
        previous: &mut BTreeSet<IpAddr>,
        _: &dyn Observer,
    ) -> Result<MoveCourse, WorkflowError> {
        let spec = &session.loaded.spec;
        let observed = session.observe().await;
        let applied = applied_spec(session, &observed).await?;
        let mut changes = of_nodes(spec, &observed);
        changes.extend(applied.iter().flat_map(|applied| between(applied, spec)));
        let id = Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let run = Move::Nodes { id, from_survivor: self.from_survivor };
        let first = Procedure::Move(run.clone());
        first.desired_steps(spec, &observed)?;
        let is_settled =
            changes.is_empty() && previous.is_empty() && !moves::is_under_way(spec, &observed);
        if is_settled {
            return Ok(MoveCourse { first: None, changes: Vec::new(), rebuilds_from: None });
        }
        let address = |text: &str| {
            text.parse::<IpAddr>().ok().or_else(|| Endpoint::parse(text)?.host.parse().ok())
        };
        previous.extend(changes.iter().filter_map(|change| address(&change.previous)));

        let rebuilds_from = run.rebuild(spec, &observed)?.map(|restore| restore.node);
        let line = |Change { subject, previous, next }| format!("{subject}: {previous} -> {next}");
        Ok(MoveCourse {
            first: Some(first),
            changes: changes.into_iter().map(line).collect(),
            rebuilds_from,
        })
    }

    async fn run(
        &self,
        course: MoveCourse,
        flow: &mut Flow<'_, BTreeSet<IpAddr>>,
    ) -> Result<Outcome, WorkflowError> {
        let session = flow.session;
        let spec = &session.loaded.spec;
        let Some(first) = course.first else { return Ok(Outcome::Satisfied) };
        flow.expect_runs(2);
        let outcome = flow.run(first).await?;
        if outcome != Outcome::Satisfied {
            return Ok(outcome);
        }
        // No API could grant it before.
        if !flow.holds_lease() && !flow.take_lease().await {
            return Ok(flow.interrupted());
        }
        let recorded = Box::pin(session.with_shared_defaults()).await?;
        let outcome = flow.run_in(&recorded, Procedure::Move(Move::Objects)).await;
        // These objects may be the reason why the last run has failed.
        if !flow.caller.has_interrupted() {
            for warning in Box::pin(mentions(session, &flow.progress)).await {
                flow.notify(Notice::Warning(&warning));
            }
        }
        if matches!(outcome, Ok(Outcome::Satisfied))
            && session.observe().await.is_shut_down(spec) == Some(true)
        {
            flow.notify(Notice::Result("next: run `quorate cluster resume`"));
        }
        outcome
    }
}

/// Returns the specification of the last apply, if this machine or the cluster has recorded it.
async fn applied_spec(
    session: &Session,
    observed: &Observed,
) -> Result<Option<ClusterSpec>, WorkflowError> {
    let cluster = &session.loaded.spec.name;
    let local = Applied::read(session.state(), cluster);
    // The cluster's own record may be unreachable, and every request for it would time out.
    let is_asked = !matches!(local, Ok(Some(_))) && observed.node_list().is_ok();
    let shared = if is_asked { Box::pin(session.shared(None)).await.applied } else { None };
    let loaded = match shared.map_or(local, |shared| Ok(Some(shared))) {
        Ok(None) => return Ok(None),
        Ok(Some(applied)) => match applied.load() {
            Err(Problem { cause: Some(damage), .. }) => Err(damage),
            // A record of a later release is intact.
            other => Ok(other?),
        },
        Err(error) => Err(in_one_line(&error)),
    };
    let unknown = |why| {
        Problem::blocked("cannot read the previous addresses from the applied specification")
            .unchanged()
            .because(why)
            .hint(format!(
                "restore applied/{cluster}.json in the state directory from a copy, or delete it \
                 to move only the addresses that the nodes report"
            ))
    };
    Ok(Some(loaded.map_err(unknown)?.spec))
}

/// Returns the addresses in the files of the nodes that differ from the specification.
fn of_nodes(spec: &ClusterSpec, observed: &Observed) -> BTreeSet<Change> {
    let mut changes = BTreeSet::new();
    for node in &spec.nodes {
        let Some(facts) = observed.facts(&node.name) else { continue };
        for previous in moves::previous(node, facts) {
            let next = node.addresses().find(|next| next.is_ipv4() == previous.is_ipv4());
            changes.extend(change(node.name.as_str(), Some(previous), next));
        }
        let used = &facts.kubernetes.in_force;
        changes.extend(change(ENDPOINT, used.endpoint.as_ref(), Some(&spec.endpoint)));
        changes.extend(change(
            VIRTUAL_IP,
            used.virtual_ip.as_ref(),
            spec.virtual_ip().map(|ip| ip.address),
        ));
    }
    changes
}

const ENDPOINT: &str = "endpoint";
const VIRTUAL_IP: &str = "virtual IP address";

/// Returns the addresses that differ between two specifications. Only these show that a load
/// balancer has moved.
fn between(applied: &ClusterSpec, spec: &ClusterSpec) -> impl Iterator<Item = Change> {
    let nodes = applied.nodes.iter().map(|node| {
        change(
            node.name.as_str(),
            Some(node.address),
            spec.node(&node.name).map(|node| node.address),
        )
    });
    let [previous, next] = [applied, spec].map(|spec| spec.virtual_ip().map(|ip| ip.address));
    nodes
        .chain([
            change(ENDPOINT, Some(&applied.endpoint), Some(&spec.endpoint)),
            change(VIRTUAL_IP, previous, next),
        ])
        .flatten()
}

fn change(
    subject: &str,
    previous: Option<impl ToString>,
    next: Option<impl ToString>,
) -> Option<Change> {
    let (previous, next) = (previous?.to_string(), next?.to_string());
    (previous != next).then(|| Change { subject: subject.to_owned(), previous, next })
}

impl Session {
    /// Returns the session with which a cluster resumes: this one, which has the applied
    /// specification, or that of cluster.yaml if a move has only reached the nodes. The rest of that
    /// move may need the applications, such as a webhook.
    ///
    /// # Errors
    /// If cluster.yaml has addresses that the nodes have not followed.
    pub(crate) async fn after_move(&self, file: &Self) -> Result<Self, WorkflowError> {
        let spec = &file.loaded.spec;
        let has_moved =
            |change: &Change| ![ENDPOINT, VIRTUAL_IP].contains(&change.subject.as_str());
        let Some(Change { subject, previous, next }) =
            between(&self.loaded.spec, spec).find(has_moved)
        else {
            return Ok(self.reopened()?);
        };
        let observed = file.observe().await;
        if moves::is_under_way(spec, &observed)
            && of_nodes(spec, &observed).is_empty()
            && unfinished_restore(&observed).is_none()
        {
            return Box::pin(file.without_new_defaults()).await;
        }
        let message = format!(
            "{subject} has the address {next} in cluster.yaml, but {previous} in the cluster"
        );
        let hint = format!(
            "run `{}` first or, if the machines have kept their addresses, set these back in cluster.yaml",
            moves::COMMAND
        );
        Err(Problem::blocked(message).unchanged().hint(hint).into())
    }
}

/// Returns the networks of these addresses that the nodes have left, and otherwise the addresses
/// alone. The previous prefix length is unknown, so it is the usual one.
fn left_networks(spec: &ClusterSpec, previous: &BTreeSet<IpAddr>) -> Vec<IpNet> {
    let nodes = spec.nodes.iter().flat_map(crate::spec::NodeSpec::addresses);
    let present = Vec::from_iter(nodes.chain(spec.virtual_ip().map(|ip| ip.address)));
    let is_left = |network: &IpNet| !present.iter().any(|address| network.contains(address));
    let left = previous.iter().map(|address| {
        let around = IpNet::new(*address, if address.is_ipv4() { 24 } else { 64 }).ok();
        around
            .map(|network| network.trunc())
            .filter(is_left)
            .unwrap_or_else(|| IpNet::from(*address))
    });
    Vec::from_iter(BTreeSet::from_iter(left))
}

/// Returns the warnings about objects that still mention a previous address.
async fn mentions(session: &Session, previous: &BTreeSet<IpAddr>) -> Vec<Diagnostic> {
    let spec = &session.loaded.spec;
    let networks = left_networks(spec, previous);
    let Some(plane) = spec.with_role(Role::ControlPlane).next().filter(|_| !networks.is_empty())
    else {
        return Vec::new();
    };
    let (mut found, mut unread) = (Vec::new(), Vec::new());
    match session.fleet.inquire(&plane.name, Inquiry::Mentions(networks)).await {
        Err(error) => unread.push(format!("all objects ({})", error.why())),
        Ok(items) => {
            for item in items {
                if let Item::Mention(object, address) = item {
                    found.push(format!("{object} has {address}"));
                } else if let Item::Unread(resource) = item {
                    unread.push(resource);
                }
            }
        }
    }
    let mut warnings = Vec::new();
    if !found.is_empty() {
        let warning = Diagnostic::new(
            "previous-addresses",
            "these objects mention an address of the previous network, and quorate does not change them",
        );
        let warning = found.into_iter().fold(warning, Diagnostic::because);
        warnings.push(
            warning.hint("correct those whose servers have moved too, and volumes as in docs/tasks/move.md; Secrets were not searched"),
        );
    }
    if !unread.is_empty() {
        let message = format!(
            "it is unknown whether these mention a previous address: {}",
            first_few(&unread, 6)
        );
        warnings.push(
            Diagnostic::new("objects-unread", message)
                .hint("search them with `kubectl get --output yaml`"),
        );
    }
    warnings
}
