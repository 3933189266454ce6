//! What nodes need to join: the endpoint, the configuration of the cluster, a bootstrap token.

use quorate_proto::StepId;
use quorate_proto::goal::{ClusterGoal, Kind, Offer};

use super::{ClusterSteps, ControlPlanes};

/// The steps that joining nodes wait for.
pub(crate) struct BootstrapAccess {
    /// The RBAC rules and the ConfigMap cluster-info with which a bootstrap token lets a node join.
    pub(crate) access: StepId,
    pub(crate) token: StepId,
}

impl ClusterSteps<'_> {
    /// Waits until the endpoint leads to an API server.
    pub(crate) fn await_endpoint(&mut self, after: &[StepId]) -> StepId {
        self.on_primary(ClusterGoal::EndpointReady(self.kube(self.primary)), after)
    }

    /// Uploads the configuration. kubeadm uses the endpoint for that and does not wait for it, and
    /// the check reads the API server of the primary control plane: `after` has both.
    pub(crate) fn upload_configuration(&mut self, after: &[StepId]) -> StepId {
        let mut after = after.to_vec();
        let node = &self.primary.name;
        if self.older_kubelets.contains(node) && self.prepared.contains_key(node) {
            // The kubeadm of the former minor version may not read the configuration.
            after.push(StepId::new(node, Kind::Packages));
        }
        self.on_primary(ClusterGoal::ClusterConfig(self.kube(self.primary)), &after)
    }

    /// Adds the steps that let other nodes join, after the upload of the configuration. They come
    /// early on the primary control plane, as all other nodes wait for them.
    pub(crate) fn create_bootstrap_access(&mut self, after: &[StepId]) -> BootstrapAccess {
        let on = self.kube(self.primary);
        // kubeadm publishes the server in admin.conf.
        let needed = [after, &[StepId::new(&on.node, Kind::Kubeconfigs)]].concat();
        let access = self.on_primary(ClusterGoal::JoinAccess(on.clone()), &needed);
        // `pending` sets whether certificates are needed, once it knows which nodes have to join.
        let token = ClusterGoal::BootstrapToken(Offer { on, certificates: false });
        let token = self.on_primary(token, &[std::slice::from_ref(&access), after].concat());
        BootstrapAccess { access, token }
    }

    /// Deletes the bootstrap token and the uploaded certificates after the last step that uses
    /// them.
    pub(crate) fn delete_bootstrap_token(&mut self, planes: &ControlPlanes<'_>) {
        let mut after = self.builder.using_material();
        // The phase of kubeadm that creates the access rules also creates a token.
        after.push(planes.bootstrap.access.clone());
        self.on_primary(ClusterGoal::BootstrapTokenDeleted(self.kube(self.primary)), &after);
    }
}
