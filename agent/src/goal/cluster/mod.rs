//! Goals about the cluster as a whole. Goals about a single control plane are in `kubeadm`, and
//! those about a machine in `host`.

pub(super) mod addons;
mod bootstrap_token;
mod bootstrap_token_deleted;
mod config;
mod dns;
mod dns_spread;
mod endpoint;
mod evict;
mod evictions;
mod failover_rights;
pub(super) mod gates;
mod join_access;
mod join_rights;
pub(super) mod kubelet_requests;
mod kubelet_serving;
pub(super) mod namespaces_exempt;
mod network;
mod node_admission;
mod node_drained;
mod node_labels;
mod node_removed;
mod node_returned;
pub(super) mod node_scheduling;
mod nodes_ready;
mod pod_network;
mod recorded_kubelets;
mod removal_recorded;
mod removed_apis;
mod rollout;
mod secrets_encrypted;
pub(super) mod system_pods;
#[cfg(test)]
pub(super) mod tests;
pub(super) mod volumes;
mod wave_size;

use quorate_proto::goal::ClusterGoal;

use super::addon::{installed, ready, removed};
use super::keys::retired_authorities;
use super::modules;
use super::moves::proxy_redirected;
use super::shutdown::{applications_released, applications_stopped, storage_gates, storage_ready};

modules!(ClusterGoal {
    ClusterGoal::ClusterConfig(node) => config(node),
    ClusterGoal::JoinAccess(node) => join_access(node),
    ClusterGoal::Addons(node) => addons(node),
    ClusterGoal::BootstrapToken(offer) => bootstrap_token(offer),
    ClusterGoal::BootstrapTokenDeleted(node) => bootstrap_token_deleted(node),
    ClusterGoal::Network(manifest) => network(manifest),
    ClusterGoal::AddonInstalled(addon) => installed(addon),
    ClusterGoal::AddonReady(addon) => ready(addon),
    ClusterGoal::AddonRemoved(addon) => removed(addon),
    ClusterGoal::NodesReady(nodes) => nodes_ready(nodes),
    ClusterGoal::SystemPodsReady => system_pods(),
    ClusterGoal::EndpointReady(node) => endpoint(node),
    ClusterGoal::ProxyRedirected(node) => proxy_redirected(node),
    ClusterGoal::ClusterDns(node) => dns(node),
    ClusterGoal::PodNetwork(goal) => pod_network(goal),
    ClusterGoal::DnsSpread => dns_spread(),
    ClusterGoal::NodeRemoved(removal) => node_removed(removal),
    ClusterGoal::RemovalRecorded(record) => removal_recorded(record),
    ClusterGoal::RetiredAuthoritiesRemoved => retired_authorities(),
    ClusterGoal::SecretsEncrypted(key) => secrets_encrypted(*key),
    ClusterGoal::NodeScheduling(goal) => node_scheduling(goal),
    ClusterGoal::NodeDrained(drain) => node_drained(drain),
    ClusterGoal::NodeReturned(node) => node_returned(node),
    ClusterGoal::NodeLabels(nodes) => node_labels(nodes),
    ClusterGoal::RemovedApisUnused(version) => removed_apis(*version),
    ClusterGoal::KubeletRequests(kubelets) => kubelet_requests(kubelets),
    ClusterGoal::KubeletsRecorded(kubelets) => recorded_kubelets(kubelets),
    ClusterGoal::KubeletServing(kubelet) => kubelet_serving(kubelet),
    ClusterGoal::GatesOpen(goal) => gates(goal),
    ClusterGoal::WaveSize(workers) => wave_size(*workers),
    ClusterGoal::ApplicationsStopped(goal) => applications_stopped(goal),
    ClusterGoal::StorageReady => storage_ready(),
    ClusterGoal::StorageGatesOpen(goal) => storage_gates(goal),
    ClusterGoal::ApplicationsReleased => applications_released(),
    ClusterGoal::NamespacesExempt(names) => namespaces_exempt(names),
    ClusterGoal::FailoverRights(is_wanted) => failover_rights(*is_wanted),
    ClusterGoal::NodesBarred(nodes) => node_admission((nodes, true)),
    ClusterGoal::NodesAdmitted(nodes) => node_admission((nodes, false)),
});
