//! The implementation of all goals: a folder for each family, with a module for each goal.

mod addon;
mod archive;
mod balancer;
pub(crate) mod check_limits;
mod cluster;
mod difference;
mod download;
mod etcd;
mod hopeless;
mod host;
mod immutable;
mod inquiry;
mod keys;
mod kubeadm;
mod merge;
mod moves;
mod objects;
mod others_serve;
mod own_file;
mod patched;
mod pending_restart;
mod repair;
mod replacement;
mod runtime;
mod shutdown;
#[cfg(test)]
mod tests;
mod wait;

use async_trait::async_trait;
use quorate_proto::deviation::{Change, Subject};
use quorate_proto::goal::{ClusterGoal, KubeadmGoal, RuntimeGoal};
use quorate_proto::{Drift, Finding, Goal};

pub(crate) use self::addon::evidence::evidence as addon_evidence;
pub(crate) use self::addon::preview::preview as preview_chart;
pub(crate) use self::cluster::kubelet_requests::approve_renewals;
pub(crate) use self::host::agent::package as agent_package;
pub(crate) use self::host::updated::list_if_due as list_updates;
pub(crate) use self::inquiry::answer;
pub(crate) use self::kubeadm::renewal::OwnCertificates;
pub(crate) use self::repair::{annotate_released, keep_records};
pub use crate::host::work::Work;
use crate::host::{Host, HostError, Result};

/// Checks and applies goals on this node.
#[async_trait]
pub trait Ensure: Send + Sync {
    /// Returns all differences from the goal without changing anything.
    async fn check(&self, host: &dyn Host) -> Result<Finding>;

    /// Brings the node towards the goal. It can be repeated after an interruption at any point.
    async fn apply(&self, host: &dyn Host, work: &Work<'_>) -> Result<()>;
}

/// Returns the implementation of a goal.
pub fn of(goal: &Goal) -> &dyn Ensure {
    goal
}

/// Records what kubeadm renders for goals that a run has found satisfied. In a cluster that kubeadm
/// or an earlier release has built, only this tells later edits from settings.
pub(crate) async fn record_bases(host: &dyn Host, goals: &[Goal]) -> Result<()> {
    for goal in goals {
        if let Goal::Kubeadm(KubeadmGoal::StaticPods, node) = goal {
            kubeadm::manifests::record_bases(host, node).await?;
        } else if let Goal::Cluster(ClusterGoal::Addons(node)) = goal {
            cluster::addons::record_bases(host, node).await?;
        }
    }
    Ok(())
}

/// Protects the images that an earlier release, an interrupted step or a person has imported.
pub(crate) async fn protect_images(host: &dyn Host, goals: &[Goal]) -> Result<()> {
    for goal in goals {
        if let Goal::Runtime(RuntimeGoal::Images(images)) = goal {
            runtime::images::protect(host, images).await?;
        }
    }
    Ok(())
}

#[async_trait]
impl Ensure for Goal {
    async fn check(&self, host: &dyn Host) -> Result<Finding> {
        match check(host, self).await {
            // kubeadm grants them when it first writes to the cluster, which `apply` does.
            Err(HostError::NoRights) => {
                let what = "the administrator's rights in the cluster";
                let drift = Drift::new(what, "not granted yet", "granted");
                Ok(Finding::Drifted(vec![drift.about(Subject::AdminRights, Change::Missing)]))
            }
            finding => finding,
        }
    }

    async fn apply(&self, host: &dyn Host, work: &Work<'_>) -> Result<()> {
        apply(host, work, self).await
    }
}

/// Defines `check` and `apply` for several goals: both call the function of the same name in the
/// goal's own module.
macro_rules! modules {
    ($goals:ty { $($goal:pat => $module:ident($($data:expr),*),)+ }) => {
        pub(super) async fn check(
            host: &dyn crate::host::Host,
            goal: &$goals,
        ) -> crate::host::Result<quorate_proto::Finding> {
            match goal { $($goal => Box::pin($module::check(host, $($data),*)).await,)+ }
        }

        pub(super) async fn apply(
            host: &dyn crate::host::Host,
            work: &crate::goal::Work<'_>,
            goal: &$goals,
        ) -> crate::host::Result<()> {
            match goal { $($goal => Box::pin($module::apply(host, work, $($data),*)).await,)+ }
        }
    };
}
use modules;

modules!(Goal {
    Goal::Host(goal) => host(goal),
    Goal::Runtime(goal) => runtime(goal),
    Goal::Balancer(goal) => balancer(goal),
    Goal::Etcd(goal) => etcd(goal),
    Goal::Kubeadm(goal, node) => kubeadm(&(*goal, node)),
    Goal::Cluster(goal) => cluster(goal),
});
