//! The network plugin, CoreDNS and kube-proxy.

use quorate_proto::StepId;
use quorate_proto::goal::ClusterGoal;

use super::{ClusterSteps, ControlPlanes};
use crate::spec::Plugin;

impl ClusterSteps<'_> {
    /// Adds the network plugin and the addons, and returns the steps that the checks of pods wait
    /// for. kube-proxy also waits for `after`, and may not be newer than an API server.
    pub(crate) fn install_addons(
        &mut self,
        planes: &ControlPlanes<'_>,
        after: &[StepId],
    ) -> Vec<StepId> {
        let access = std::slice::from_ref(&planes.bootstrap.access);
        let mut steps = Vec::new();
        // Also flannel is a manifest.
        if let Plugin::Manifest { manifest, .. } = &self.spec.plugin {
            steps.push(self.on_primary(ClusterGoal::Network(manifest.clone()), access));
        }
        let after = [access, &self.upgraded(planes), after].concat();
        steps.push(self.on_primary(ClusterGoal::Addons(self.kube(self.primary)), &after));
        steps
    }
}
