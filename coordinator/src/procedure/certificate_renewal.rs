//! Renews the certificates of Kubernetes and etcd on a running cluster.
//!
//! API servers and etcd read their new certificates themselves. Only the controller manager and the
//! scheduler restart, on one control plane after the other. Kubelets renew their own certificates;
//! their requests for serving certificates are approved.

use quorate_proto::goal::{ClusterGoal, Kind, KubeadmGoal};
use quorate_proto::{Facts, Goal, Role as OperatorRole, StepId};

use super::etcd_certificate::certify_for_external_etcd;
use super::steps::kubelets;
use super::{Steps, Title};
use crate::plan::{
    Blocked, ClusterState, DesiredSteps, Observed, StepsBuilder, VERSIONS, check_immutable,
    runs_control_plane,
};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// The renewal of all certificates that expire early.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Renewal {
    /// Certificates that expire before this time are renewed, in seconds since 1970. `None`: within
    /// 120 days, as by `quorate apply`.
    pub before_s: Option<i64>,
}

impl Steps for Renewal {
    fn title(&self, cluster: &str) -> Title {
        let (option, idle) = match self.before_s {
            Some(_) => {
                ("", format!("certificates of cluster {cluster} were renewed within the last day"))
            }
            None => (
                " --expiring",
                format!("no certificate of cluster {cluster} expires within 120 days"),
            ),
        };
        Title {
            command: format!("quorate certs renew{option}"),
            purpose: Some("to renew certificates".to_owned()),
            done: format!("certificates of cluster {cluster} renewed"),
            idle,
            ..Title::default()
        }
    }

    fn least_role(&self) -> OperatorRole {
        OperatorRole::Operator
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        let state = ClusterState::of_existing(spec, observed)?;
        // The certificates contain settings that cannot change, such as the service subnet.
        check_immutable(spec, observed, &VERSIONS)?;
        let mut builder = StepsBuilder::new(spec, &state).renewing(self.before_s);
        // `quorate apply` adds new nodes.
        let has = |node: &NodeSpec, joined: fn(&Facts) -> bool| {
            observed.facts(&node.name).is_none_or(joined)
        };
        let members = spec.with_role(Role::Etcd);
        for node in members.filter(|node| has(node, |facts| facts.kubernetes.etcd_data)) {
            certify_for_external_etcd(&mut builder, &state, node, &[]);
        }
        let planes = spec.with_role(Role::ControlPlane);
        for node in planes.filter(|node| has(node, runs_control_plane)) {
            let kube = builder.kube(node, state.entry(&node.name));
            let certified = certify_for_external_etcd(&mut builder, &state, node, &[]);
            let mut before: Vec<_> = certified.into_iter().collect();
            for phase in [
                KubeadmGoal::Certificates,
                KubeadmGoal::Kubeconfigs,
                // Only if it has expired.
                KubeadmGoal::KubeletCertificate,
                KubeadmGoal::ApiServerReady,
                KubeadmGoal::AdminKubeconfig,
            ] {
                let step = builder.add(&node.name, Goal::Kubeadm(phase, kube.clone()), &before);
                before.push(step);
            }
        }
        let kubelets = kubelets::requesting(spec);
        if !kubelets.is_empty() {
            let primary = &state.primary(spec)?.name;
            let serving = StepId::new(primary, Kind::ApiServerReady);
            let requests = Goal::Cluster(ClusterGoal::KubeletRequests(kubelets));
            builder.add(primary, requests, &[serving]);
        }
        Ok(builder.finish())
    }
}
