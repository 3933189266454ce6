//! Lists the steps of `quorate apply`, for new and existing clusters. `list` reads from top to
//! bottom.

use std::collections::BTreeSet;

use quorate_proto::NodeName;
use quorate_proto::goal::Evictions;

use super::steps::ClusterSteps;
use super::{Procedure, Steps, Title, encryption, key_rotation};
use crate::plan::{Blocked, DesiredSteps, Observed, Plan};
use crate::spec::{ClusterSpec, NodeSpec, first_few};

/// Creates the cluster, or updates it to match its specification.
pub(super) struct BringUp {
    pub(super) evictions: Evictions,
}

impl BringUp {
    /// The bring-up of a command without options for evictions.
    pub(super) const DEFAULT: Self = Self { evictions: Evictions::DEFAULT };
}

impl Steps for BringUp {
    fn title(&self, cluster: &str) -> Title {
        let done = format!("cluster {cluster} matches its specification");
        let command = "quorate apply".to_owned();
        Title { command, idle: done.clone(), done, ..Title::default() }
    }

    fn least_role(&self) -> quorate_proto::Role {
        quorate_proto::Role::Operator
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        Ok(self.list(ClusterSteps::checked(spec, observed, &[])?))
    }
}

impl Procedure {
    /// Returns the changes of a bring-up in a few words, because its command does not name them.
    pub(crate) fn change(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
        plan: &Plan,
    ) -> Option<String> {
        if *self.plain() != Self::BringUp {
            return None;
        }
        if !spec.nodes.iter().any(|node| observed.has_joined(&node.name)) {
            return Some("to create the cluster".to_owned());
        }
        let is_new = |node: &&NodeSpec| {
            node.has_kubelet()
                && observed.is_reachable(&node.name)
                && !observed.has_joined(&node.name)
        };
        let new = spec.nodes.iter().filter(is_new).map(|node| node.name.to_string());
        let new = Vec::from_iter(new);
        if !new.is_empty() {
            return Some(format!("to join {}", first_few(&new, 3)));
        }
        let steps = plan.steps.iter().map(|pending| &pending.step);
        let changes = steps.filter(|step| !step.transient && !step.goal.is_awaited());
        let mut seen = BTreeSet::new();
        let texts = changes.map(|step| step.goal.doing()).filter(|text| seen.insert(text.clone()));
        let texts = Vec::from_iter(texts);
        Some(if texts.is_empty() { "no changes".to_owned() } else { first_few(&texts, 3) })
    }
}

impl BringUp {
    /// Lists only the steps that can block a plan before any check.
    pub(super) fn outline(
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> Result<DesiredSteps, Blocked> {
        let mut steps = ClusterSteps::checked(spec, observed, &[])?;
        steps.leave_out_current_workers();
        Ok(Self::DEFAULT.list(steps))
    }

    /// Lists the steps of all nodes but these workers.
    pub(super) fn without(
        spec: &ClusterSpec,
        observed: &Observed,
        workers: &BTreeSet<NodeName>,
    ) -> Result<DesiredSteps, Blocked> {
        let mut steps = ClusterSteps::checked(spec, observed, &[])?;
        steps.leave_out(workers);
        Ok(Self::DEFAULT.list(steps))
    }

    pub(super) fn list(&self, mut steps: ClusterSteps<'_>) -> DesiredSteps {
        steps.request_authorities();
        steps.prepare_all_machines();
        let balancers = steps.configure_load_balancers();
        let etcd = steps.start_external_etcd(&[]);
        let planes = steps.start_control_planes(&balancers, etcd, &[]);
        let network = steps.install_addons(&planes, &[]);
        let workers = steps.start_kubelets(&planes, self.evictions, &[]);
        steps.delete_bootstrap_token(&planes);
        encryption::rewrite_secrets(&mut steps, &planes);
        key_rotation::remove_retired(&mut steps, &planes);
        let verified = steps.verify_cluster(&balancers, &planes, &workers, &network);
        steps.finish(&planes, verified)
    }
}
