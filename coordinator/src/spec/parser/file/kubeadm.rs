//! The structure of the fields of `spec.kubeadm` that have fields themselves.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

/// Patches that kubeadm applies to what it generates.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Patches {
    /// A directory of files named as for kubeadm, such as kube-apiserver0+merge.yaml, relative to this
    /// file.
    pub directory: Option<String>,
    /// Further patches, which are applied after those of the directory.
    pub inline: Vec<InlinePatch>,
}

/// A patch in cluster.yaml itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct InlinePatch {
    /// etcd, kube-apiserver, kube-controller-manager, kube-scheduler, kubeletconfiguration,
    /// corednsdeployment or kubeproxydaemonset.
    #[schemars(required)]
    pub target: Option<String>,
    /// strategic, merge or json. Default: strategic.
    #[serde(rename = "type")]
    pub kind: Option<String>,
    /// A part of the object or, for json, a list of operations.
    #[schemars(required)]
    pub patch: Option<Value>,
}

/// Files and directories of a control plane that its static pods mount.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ExtraVolumes {
    /// Of kube-apiserver.
    pub api_server: Vec<ExtraVolume>,
    /// Of kube-controller-manager.
    pub controller_manager: Vec<ExtraVolume>,
    /// Of kube-scheduler.
    pub scheduler: Vec<ExtraVolume>,
}

/// A volume of the type hostPath.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ExtraVolume {
    /// Of the volume. It replaces one of kubeadm with the same name.
    #[schemars(required)]
    pub name: Option<String>,
    /// The path on the node.
    #[schemars(required)]
    pub host_path: Option<String>,
    /// The path in the pod.
    #[schemars(required)]
    pub mount_path: Option<String>,
    /// Default: false.
    pub read_only: Option<bool>,
    /// Such as File or DirectoryOrCreate. Default: the path is not checked.
    pub path_type: Option<String>,
}

/// Variables in the environment of the static pods, from v1.31 on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ExtraEnvs {
    /// Of kube-apiserver.
    pub api_server: Vec<ExtraEnv>,
    /// Of kube-controller-manager.
    pub controller_manager: Vec<ExtraEnv>,
    /// Of kube-scheduler.
    pub scheduler: Vec<ExtraEnv>,
    /// Of a stacked etcd.
    pub etcd: Vec<ExtraEnv>,
}

/// A variable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("x-hints" = {"valueFrom": "add such a variable with spec.kubeadm.patches"}))]
pub struct ExtraEnv {
    /// Such as GOMEMLIMIT.
    #[schemars(required)]
    pub name: Option<String>,
    /// Default: empty.
    pub value: Option<String>,
}

/// A static pod of each control plane, such as kube-vip.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StaticPod {
    /// Path of its manifest, relative to this file.
    pub file: Option<String>,
    /// The manifest itself, instead of a file.
    pub manifest: Option<Value>,
    /// Of its file in /etc/kubernetes/manifests, without .yaml. Default: the name of the pod.
    pub name: Option<String>,
}

/// CoreDNS.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Dns {
    /// Where its image comes from. Default: spec.kubeadm.imageRepository.
    pub image_repository: Option<String>,
    /// Default: that of kubeadm, which changes with upgrades.
    pub image_tag: Option<String>,
    /// Default: 2, or what an autoscaler sets.
    #[schemars(range(min = 1))]
    pub replicas: Option<u16>,
    pub resources: Resources,
    /// quorate neither installs nor checks it. Default: false.
    pub disabled: Option<bool>,
}

/// The resources of a container. They are merged over those of kubeadm.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Resources {
    /// Such as {cpu: 100m, memory: 70Mi}.
    pub requests: BTreeMap<String, String>,
    /// Such as {memory: 170Mi}.
    pub limits: BTreeMap<String, String>,
}
