//! Joins a node in place of another one, by the steps of `quorate apply`.
//!
//! The removal of the other node is a run of its own: see `remove`.

use quorate_proto::goal::Evictions;
use quorate_proto::{EtcdMember, NodeName, Role};

use super::bring_up::BringUp;
use super::{Steps, Title};
use crate::plan::{Blocked, ClusterState, DesiredSteps, Observed, etcd_view, static_pods, votes};
use crate::spec::{ClusterSpec, NodeSpec, Role as SpecRole};

/// The join of a replacement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replacement {
    pub old: NodeName,
    pub new: NodeName,
    /// For the command that continues after an interruption.
    pub evictions: Evictions,
    /// Whether the other node has been removed.
    pub is_last: bool,
}

impl Replacement {
    /// Returns whether the new node joins before the other one is removed, because that one still
    /// serves.
    ///
    /// # Errors
    /// If that is unknown, etcd accepts neither change, or a static pod would be lost.
    pub fn joins_first(&self, spec: &ClusterSpec, observed: &Observed) -> Result<bool, Blocked> {
        let Self { old, new, .. } = self;
        let etcd = spec
            .manages_etcd()
            .then(|| etcd_view(observed).ok_or(Blocked::EtcdUnreachable))
            .transpose()?;
        if etcd.as_ref().is_some_and(|etcd| etcd.leader.is_none()) {
            // Every member counts as unhealthy then.
            return Err(Blocked::NoLeader);
        }
        let nodes = observed.node_list()?;
        let serves = if spec.has_member(old) {
            votes(old, observed)
        } else {
            answers(observed, old) || nodes.is_ready(old)
        };
        if let Some(leaving) = observed.facts(old) {
            static_pods::check_kept(leaving, spec, observed)?;
        }
        let node = spec.node(new);
        let joins = |member: &&EtcdMember| {
            member.is_joining() && node.is_some_and(|node| member.is_of(new, node.address))
        };
        match etcd.iter().flat_map(|etcd| &etcd.members).find(joins) {
            Some(_) if !serves => {
                Err(Blocked::ReplacementJoining { node: old.clone(), new: new.clone() })
            }
            _ => Ok(serves),
        }
    }

    /// Returns whether the new node has joined completely, although other steps of the run failed.
    pub fn has_joined(&self, spec: &ClusterSpec, observed: &Observed) -> bool {
        let Self { new, .. } = self;
        let is_plane =
            spec.node(new).is_some_and(|node| node.roles.contains(&SpecRole::ControlPlane));
        let has_kubelet = spec.node(new).is_some_and(NodeSpec::has_kubelet);
        (!has_kubelet || observed.node_list().is_ok_and(|nodes| nodes.is_ready(new)))
            && (!is_plane || answers(observed, new))
            && (!spec.has_member(new) || votes(new, observed))
    }
}

/// Returns whether the API server of a node answers.
fn answers(observed: &Observed, node: &NodeName) -> bool {
    observed.facts(node).is_some_and(|facts| facts.nodes.is_some())
}

impl Steps for Replacement {
    fn title(&self, cluster: &str) -> Title {
        let Self { old, new, evictions, is_last } = self;
        let done = if *is_last {
            format!("node {old} of cluster {cluster} replaced by {new}")
        } else {
            format!("node {new} has joined cluster {cluster}")
        };
        Title {
            command: evictions.added_to(&format!("quorate node replace {old} {new}")),
            subject: Some(new.clone()),
            purpose: Some(format!("to replace {old} by {new}")),
            idle: done.clone(),
            done,
            next: is_last.then(|| {
                format!(
                    "remove {old} from cluster.yaml, or the next `quorate apply` joins it again"
                )
            }),
            ..Title::default()
        }
    }

    fn least_role(&self) -> Role {
        Role::Admin
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        ClusterState::of_existing(spec, observed)?;
        BringUp { evictions: self.evictions }.steps(spec, observed)
    }
}
