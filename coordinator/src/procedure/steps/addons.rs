//! The network plugin, CoreDNS, kube-proxy, and the add-ons of cluster.yaml.

use quorate_proto::StepId;
use quorate_proto::goal::{Addon, AddonReadiness, AddonRemoval, AddonStage, ClusterGoal};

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
        self.exempt_namespaces(std::slice::from_ref(&planes.bootstrap.access));
        let access = &Vec::from_iter(
            [planes.bootstrap.access.clone()].into_iter().chain(self.exemption.clone()),
        )[..];
        let wave_size = self.on_primary(ClusterGoal::WaveSize(self.spec.max_unavailable), access);
        let paced = [access, &[wave_size]].concat();
        let mut steps = Vec::new();
        // Also flannel is a manifest.
        if let Plugin::Manifest { manifest, .. } = &self.spec.plugin {
            steps.push(self.on_primary(ClusterGoal::Network(manifest.clone()), &paced));
        }
        // They may need each other to become ready, so none waits for the pods of an earlier one.
        for addon in self.spec.addons.goals().filter(|it| it.stage != AddonStage::Last) {
            steps.push(self.install_addon(addon, &[access, &steps].concat()));
        }
        let after = [&paced[..], &self.upgraded(planes), after].concat();
        let mut kube = self.kube(self.primary);
        kube.cluster.custom.kube_proxy_ping_s = self.ping_timeout_s();
        steps.push(self.on_primary(ClusterGoal::Addons(kube), &after));
        steps
    }

    /// Returns how long kube-proxy waits for the answer to a ping. After a false alarm it lists all
    /// Services again, and in a large cluster that load could cause the next one.
    fn ping_timeout_s(&self) -> Option<u64> {
        let least_s = match self.spec.kubernetes_nodes().count() {
            ..=100 => 0,
            101..=1_000 => 5,
            _ => 15,
        };
        Some(self.spec.custom.failover_ms?.div_ceil(1_000).max(least_s))
    }

    /// Adds the add-ons that need a working cluster, each after those before it are ready. Then
    /// uninstalls those for which cluster.yaml asks that, the last one first.
    pub(crate) fn complete_addons(&mut self, verified: &StepId) {
        let addons = &self.spec.addons;
        let (last, early): (Vec<&Addon>, Vec<&Addon>) =
            addons.goals().partition(|it| it.stage == AddonStage::Last);
        let mut after = vec![verified.clone()];
        for addon in early.into_iter().chain(last) {
            if addon.stage == AddonStage::Last {
                after.push(self.install_addon(addon, &after));
            }
            if addon.wait {
                let ready = AddonReadiness { name: addon.name.clone(), timeout_s: addon.timeout_s };
                after.push(self.on_primary(ClusterGoal::AddonReady(ready), &after));
            }
        }
        for (name, timeout_s) in addons.uninstalled.iter().rev().cloned() {
            let removal = AddonRemoval { name, helm: addons.helm.clone(), timeout_s };
            after.push(self.on_primary(ClusterGoal::AddonRemoved(removal), &after));
        }
    }

    fn install_addon(&mut self, addon: &Addon, after: &[StepId]) -> StepId {
        self.on_primary(ClusterGoal::AddonInstalled(Box::new(addon.clone())), after)
    }
}
