//! Starts the API server of the specified version with the newest backup, beside the cluster.

use quorate_proto::goal::{EtcdGoal, Rehearsal};
use quorate_proto::{Goal, Role, Version};

use super::back_up::plan;
use super::steps::prepare;
use super::{BackupDrill, Steps, Title};
use crate::plan::{Blocked, ClusterState, DesiredSteps, Observed, StepsBuilder};
use crate::spec::ClusterSpec;

/// The rehearsal of an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rehearse {
    pub(crate) id: String,
    pub(crate) to: Version,
    /// It chooses the node, as for a drill.
    pub(crate) drill: BackupDrill,
}

impl Steps for Rehearse {
    fn title(&self, cluster: &str) -> Title {
        let to = self.to;
        let done = format!(
            "an API server {to} has read all objects in the newest backup of cluster {cluster}"
        );
        Title {
            command: format!("quorate upgrade --rehearse --to {to}"),
            purpose: Some(format!("to rehearse the upgrade to {to}")),
            idle: done.clone(),
            done,
            ..Title::default()
        }
    }

    fn least_role(&self) -> Role {
        Role::Operator
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        let state = ClusterState::of_existing(spec, observed)?;
        let Some(backups) = &spec.backups else { return Err(Blocked::NoBackups) };
        let node = spec.node(&self.drill.node).ok_or(Blocked::NoBackup { id: None })?;
        let (mut builder, facts) = (StepsBuilder::new(spec, &state), observed.facts(&node.name));
        facts.map(|facts| spec.check_etcd_archive(facts)).transpose()?;
        let sources = spec.sources(facts);
        let programs = sources.etcd.cloned().map(EtcdGoal::EtcdInstalled);
        let programs = programs.map(|goal| builder.add(&node.name, Goal::Etcd(goal), &[]));

        let mut on = builder.kube(node, state.entry(&node.name));
        on.cluster.version = facts.and_then(|it| it.kubernetes.in_force.version).unwrap_or(self.to);
        let repository = spec.kubeadm.image_repository.as_deref().unwrap_or("registry.k8s.io");
        let image = format!("{repository}/kube-apiserver:{}", self.to);
        let mut images = prepare::images(spec, node, sources.images);
        images.release.version = on.cluster.version;
        images.names.extend([image.clone()]);
        let mut goal =
            Rehearsal::new(self.id.clone(), on, plan(spec, backups, node), image, images);
        goal.files = spec.api_server_files().cloned().unwrap_or_default();
        builder.add(
            &node.name,
            Goal::Etcd(EtcdGoal::Rehearsed(Box::new(goal))),
            programs.as_slice(),
        );
        Ok(builder.finish())
    }
}
