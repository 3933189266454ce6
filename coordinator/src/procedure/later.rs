//! Predicts the stages that follow a plan, and lists the changes that cannot be taken back.
//!
//! A later stage is planned like any other, from the facts that the nodes will report by then.

use std::collections::BTreeMap;

use quorate_proto::goal::{Kind, encryption_path};
use quorate_proto::{CertificateFacts, Drift, Finding};

use super::{BackUp, Defrag, Procedure};
use crate::plan::{
    ClusterState, Findings, LaterKind, LaterStage, Observed, Plan, Step, pending, stop_each_once,
};
use crate::spec::{ClusterSpec, Role};

const API_SERVER: &str = "kube-apiserver";

impl Procedure {
    /// Adds the later stages and the irreversible changes to a plan. `purges` is whether the command
    /// ends by removing the previous values of Secrets from etcd.
    pub(crate) fn foresee(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
        purges: bool,
        plan: &mut Plan,
    ) {
        plan.irreversible = irreversible(spec, observed, plan);
        if *self.plain() != Self::BringUp {
            return;
        }
        let mut later = Vec::from_iter(repeated_drains(plan));
        later.extend(self.later_rounds(spec, observed, plan));
        // A run with blocked steps ends before the purge.
        if purges && spec.manages_etcd() && plan.blocked.is_empty() {
            later.extend(purge(spec, observed));
            plan.irreversible.push(
                "etcd discards all earlier revisions, which have the previous values of Secrets"
                    .to_owned(),
            );
        }
        plan.later = later;
    }

    /// Returns the rounds that the same run needs after this plan, because API servers get some
    /// settings only when all nodes are prepared for them.
    pub(crate) fn later_rounds(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
        plan: &Plan,
    ) -> Vec<LaterStage> {
        let mut stages = Vec::new();
        if *self.plain() != Self::BringUp || plan.steps.is_empty() {
            return stages;
        }
        let Ok(mut state) = ClusterState::of(spec, observed) else { return stages };
        let signs = spec.custom.security.verifies_kubelets
            && !state.verifies_kubelets
            && has(plan, Kind::KubeletServing);
        if !signs && (spec.encryption.is_none() || state.encryption.is_used) {
            return stages;
        }
        let mut observed = observed.clone();
        // API servers first learn a key, and then write with it.
        for _round in 0..2 {
            complete_round(spec, &state, signs, &mut observed);
            let Ok(next) = ClusterState::of(spec, &observed) else { break };
            let has_other_keys = next.encryption.keys != state.encryption.keys;
            if has_other_keys || next.verifies_kubelets != state.verifies_kubelets {
                let mut goals = vec![Kind::StaticPods, Kind::ClusterConfig];
                goals.extend(has_other_keys.then_some(Kind::EncryptionConfig));
                stages.push(self.predict(LaterKind::ApiServers, &goals, spec, &observed));
            }
            if next.encryption.is_used && !state.encryption.is_used {
                let goals = [Kind::SecretsEncrypted];
                stages.push(self.predict(LaterKind::Secrets, &goals, spec, &observed));
            }
            state = next;
        }
        stages
    }

    /// Plans this procedure for a cluster that satisfies all its goals except these.
    fn predict(
        &self,
        kind: LaterKind,
        goals: &[Kind],
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> LaterStage {
        let finding = |step: &Step| {
            let goal = step.goal.kind();
            if !goals.contains(&goal) {
                return Finding::Satisfied;
            }
            let drift = Drift::new(goal.as_str(), "outdated", "current");
            let interrupts = matches!(goal, Kind::StaticPods | Kind::EtcdDefragmented);
            Finding::Drifted(vec![if interrupts { drift.in_use() } else { drift }])
        };
        let plan = self.desired_steps(spec, observed).and_then(|desired| {
            let findings: Findings =
                desired.steps.iter().map(|step| (step.id.clone(), finding(step))).collect();
            pending(&desired, &findings, observed)
        });
        // The steps before the stage may repair the fault that blocks it now.
        let plan = plan.ok();
        LaterStage {
            kind,
            steps: plan.as_ref().map(|plan| plan.steps.len()),
            restarts: plan.as_ref().map(Plan::restarts).unwrap_or_default(),
        }
    }
}

fn has(plan: &Plan, kind: Kind) -> bool {
    plan.steps.iter().any(|pending| pending.step.goal.kind() == kind)
}

/// Changes the facts as a round with this state does. With `signs`, kubelets get signed certificates.
fn complete_round(spec: &ClusterSpec, state: &ClusterState, signs: bool, observed: &mut Observed) {
    let keys = &state.encryption.keys;
    for node in &spec.nodes {
        let Some(Ok(observation)) = observed.nodes.get_mut(&node.name) else { continue };
        observation.facts.under_way = None;
        let kubernetes = &mut observation.facts.kubernetes;
        if signs {
            let path = CertificateFacts::KUBELET_SERVER.to_owned();
            kubernetes.certificates.push(CertificateFacts { path, expires_s: i64::MAX });
        }
        if node.roles.contains(&Role::ControlPlane) {
            kubernetes.kubelet_conf = true;
            kubernetes.in_force.encryption = (!keys.is_empty()).then(|| encryption_path(keys));
            if !kubernetes.static_pods.iter().any(|pod| pod == API_SERVER) {
                kubernetes.static_pods.push(API_SERVER.to_owned());
            }
        }
    }
}

/// Returns the steps that run twice, because a control plane's API server and its kubelet restart
/// in different rounds.
fn repeated_drains(plan: &Plan) -> Option<LaterStage> {
    if !has(plan, Kind::NodeDrained) || !has(plan, Kind::BackendDrained) {
        return None;
    }
    let mut first = plan.clone();
    let second = stop_each_once(&mut first);
    let repeated = (first.steps.len() + second).saturating_sub(plan.steps.len());
    (repeated > 0).then(|| LaterStage {
        kind: LaterKind::Backends,
        steps: Some(repeated),
        restarts: BTreeMap::new(),
    })
}

fn purge(spec: &ClusterSpec, observed: &Observed) -> Vec<LaterStage> {
    let defrag = Procedure::Defrag(Defrag::of_all_history(String::new(), observed));
    let mut stages =
        vec![defrag.predict(LaterKind::Defragmentation, &[Kind::EtcdDefragmented], spec, observed)];
    if spec.backups.is_some() {
        let backup = Procedure::BackUp(BackUp::now(observed));
        stages.push(backup.predict(LaterKind::Backup, &[Kind::BackupMade], spec, observed));
    }
    stages
}

fn irreversible(spec: &ClusterSpec, observed: &Observed, plan: &Plan) -> Vec<String> {
    let mut changes = Vec::new();
    if !has(plan, Kind::StaticPods) {
        return changes;
    }
    let servers = observed.all_facts().map(|facts| &facts.kubernetes.in_force);
    let servers = Vec::from_iter(servers.filter(|used| used.version.is_some()));
    if spec.encryption.is_some() && servers.iter().any(|used| used.encryption.is_none()) {
        changes.push(
            "Secrets are encrypted, and `encryption` cannot be removed from cluster.yaml afterwards"
                .to_owned(),
        );
    }
    let mut versions = servers.iter().filter_map(|used| used.version);
    if versions.any(|version| version.minor < spec.version.minor) {
        changes.push(format!(
            "Kubernetes is upgraded to {}, and only a restore brings the previous minor version back",
            spec.version
        ));
    }
    changes
}
