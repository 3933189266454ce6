//! Joins new workers for `quorate serve --join`. Of other nodes it changes only the firewalls, so
//! further edits of cluster.yaml wait for `quorate apply`.

use std::collections::BTreeSet;

use quorate_proto::goal::{ClusterGoal, HostGoal, Offer};
use quorate_proto::{Goal, NodeName, Role as OperatorRole, StepId};

use super::steps::prepare::{firewall, may_have_firewall, prepare};
use super::steps::{additions, admission, kubelets, workers};
use super::{Steps, Title};
use crate::plan::{
    Blocked, ClusterState, DesiredSteps, Observed, StepsBuilder, check_immutable, check_machines,
    check_versions,
};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// Workers to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Join {
    pub workers: BTreeSet<NodeName>,
}

impl Steps for Join {
    fn title(&self, cluster: &str) -> Title {
        let names = Vec::from_iter(self.workers.iter().map(NodeName::as_str)).join(", ");
        let done = format!("{names} joined cluster {cluster}");
        let (command, purpose) = ("quorate apply".to_owned(), Some(format!("to join {names}")));
        Title { command, purpose, idle: done.clone(), done, ..Title::default() }
    }

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Operator
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        let is_new = |node: &&NodeSpec| self.workers.contains(&node.name);
        // Other new machines may be unsuitable, and must not block these.
        let mut spec = spec.clone();
        spec.nodes.retain(|node| {
            let is_bare = observed.facts(&node.name).is_some() && !observed.has_joined(&node.name);
            is_new(&node) || !(is_bare && node.has_kubelet())
        });
        let spec = &spec;
        check_machines(spec, observed)?;
        let state = ClusterState::of_existing(spec, observed)?;
        check_immutable(spec, observed, &[])?;
        check_versions(spec, observed)?;
        let primary = state.primary(spec)?;
        let mut builder = StepsBuilder::new(spec, &state);
        let workers: Vec<&NodeSpec> = spec.with_role(Role::Worker).filter(is_new).collect();

        let others = spec.nodes.iter().filter(|it| !is_new(it) && observed.has_joined(&it.name));
        let others = others.filter(|it| may_have_firewall(observed, it));
        let firewalls: Vec<StepId> =
            others.filter_map(|it| firewall(&mut builder, spec, observed, it)).collect();
        admission::admit(&mut builder, &primary.name, observed, workers.iter().copied());
        let on = builder.kube(primary, state.entry(&primary.name));
        let offer = Offer { on: on.clone(), certificates: false };
        let token =
            builder.add(&primary.name, Goal::Cluster(ClusterGoal::BootstrapToken(offer)), &[]);
        let mut joined = Vec::new();
        for node in &workers {
            let prepared = prepare(&mut builder, spec, observed, node).all;
            let start = [&prepared[..], &firewalls, std::slice::from_ref(&token)].concat();
            joined.push(workers::join(
                &mut builder,
                spec,
                observed,
                node,
                &start,
                vec![token.clone()],
            ));
            if spec.time_sync {
                builder.add(&node.name, Goal::Host(HostGoal::TimeSync), &prepared);
            }
        }
        let deleted = Goal::Cluster(ClusterGoal::BootstrapTokenDeleted(on));
        builder.add(&primary.name, deleted, &builder.using_material());

        let ready = Goal::Cluster(ClusterGoal::NodesReady(self.workers.clone()));
        let ready = builder.add(&primary.name, ready, &joined);
        let mut requesting = kubelets::requesting(spec);
        requesting.retain(|it| self.workers.contains(&it.node));
        joined.extend(kubelets::record(&mut builder, observed, &primary.name, &requesting, &[]));
        for kubelet in requesting {
            let serving = Goal::Cluster(ClusterGoal::KubeletServing(kubelet));
            builder.add(&primary.name, serving, &joined);
        }
        workers::label_nodes(&mut builder, spec, observed, &workers, &ready);
        for node in &workers {
            additions::harden(&mut builder, spec, observed, node, &ready);
        }
        Ok(builder.finish())
    }
}
