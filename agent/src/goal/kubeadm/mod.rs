//! Goals of kubeadm's phases on one node, in the order of a bring-up. Goals about the cluster as a
//! whole are in `cluster`.

pub(in crate::goal) mod admin_kubeconfig;
pub(in crate::goal) mod api_server;
mod ca_rotation;
pub(in crate::goal) mod certificates;
mod cipher;
mod controllers;
pub(in crate::goal) mod controllers_ready;
pub(in crate::goal) mod crashes;
pub(in crate::goal) mod encryption_config;
pub(in crate::goal) mod guard;
mod kubeconfigs;
pub(in crate::goal) mod kubelet_certificate;
mod kubelet_client_used;
mod kubelet_credentials;
mod kubelet_edits;
mod kubelet_handover;
mod kubelet_pings;
mod kubelet_started;
mod kubelet_state;
mod leadership;
pub(in crate::goal) mod manifests;
mod marked;
mod next_authority;
mod next_authority_sealed;
pub(in crate::goal) mod node_registered;
pub(in crate::goal) mod pods;
pub(crate) mod renewal;
mod static_pods;
pub(in crate::goal) mod successors;
pub(in crate::goal) mod transfer;
mod trusted_authorities;
mod unmanaged_etcd;

use quorate_proto::goal::{KubeNode, KubeadmGoal};

use super::modules;
use super::moves::kubelet_moved;

modules!((KubeadmGoal, &KubeNode) {
    (KubeadmGoal::NextAuthority, node) => next_authority(node),
    (KubeadmGoal::NextAuthoritySealed, _) => next_authority_sealed(),
    (KubeadmGoal::Certificates, node) => certificates(node),
    (KubeadmGoal::Kubeconfigs, node) => kubeconfigs(node),
    (KubeadmGoal::EncryptionConfig, node) => encryption_config(node),
    (KubeadmGoal::KubeletStarted, node) => kubelet_started(node),
    (KubeadmGoal::StaticPods, node) => static_pods(node),
    (KubeadmGoal::ApiServerReady, node) => api_server(node),
    (KubeadmGoal::KubeletCertificate, node) => kubelet_certificate(node),
    (KubeadmGoal::ControlPlaneMarked, node) => marked(node),
    (KubeadmGoal::AdminKubeconfig, _) => admin_kubeconfig(),
    (KubeadmGoal::ControllersReady, node) => controllers_ready(node),
    (KubeadmGoal::KubeletClientUsed, node) => kubelet_client_used(node),
    (KubeadmGoal::TrustedAuthorities, node) => trusted_authorities(node),
    (KubeadmGoal::NodeRegistered, node) => node_registered(node),
    (KubeadmGoal::KubeletMoved, node) => kubelet_moved(node),
});
