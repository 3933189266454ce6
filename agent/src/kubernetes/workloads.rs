//! DaemonSets and Deployments, and which of them quorate has installed.

use std::fmt;

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
use k8s_openapi::api::core::v1::PodTemplateSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::{ListParams, ObjectMeta, Patch};
use serde_json::Value;

use super::watch::Watched;
use super::{SYSTEM, all, by_quorate, config_maps, list, namespaced, pods};
use crate::host::{Host, Result};

/// The ConfigMap with the name of the network's manifest, its digest, and its workloads.
pub(crate) const NETWORK_RECORD: &str = "quorate-network";
/// The annotation of a DaemonSet that has `OnDelete` only while quorate replaces its pods.
pub(crate) const HELD: &str = "quorate.dev/rolling-out";
/// The Deployment that creates Calico's DaemonSet.
pub(crate) const CALICO_OPERATOR: &str = "tigera-operator";
/// Parts of the names of DaemonSets that only add to the configuration of a network plugin.
const CHAINED: [&str; 9] = [
    "consul",
    "dynamic-networks",
    "istio",
    "kuma",
    "linkerd",
    "multus",
    "spiderpool",
    "sriov",
    "whereabouts",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    DaemonSet,
    Deployment,
}

/// Identifies a workload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Id {
    pub kind: Kind,
    pub namespace: String,
    pub name: String,
}

impl Id {
    pub(crate) fn coredns() -> Self {
        Self { kind: Kind::Deployment, namespace: SYSTEM.to_owned(), name: "coredns".to_owned() }
    }

    pub(crate) fn kube_proxy() -> Self {
        Self { kind: Kind::DaemonSet, namespace: SYSTEM.to_owned(), name: "kube-proxy".to_owned() }
    }

    pub(crate) fn calico_node() -> Self {
        let namespace = "calico-system".to_owned();
        Self { kind: Kind::DaemonSet, namespace, name: "calico-node".to_owned() }
    }

    /// Returns its path in the API, as the record of the network has it.
    pub(crate) fn path(&self) -> String {
        let Self { kind, namespace, name } = self;
        format!("/apis/apps/v1/namespaces/{namespace}/{kind:?}s/{name}").to_lowercase()
    }

    fn of_path(path: &str) -> Option<Self> {
        let [.., namespace, plural, name] = Vec::from_iter(path.split('/'))[..] else {
            return None;
        };
        let kind = if plural == "daemonsets" { Kind::DaemonSet } else { Kind::Deployment };
        Some(Self { kind, namespace: namespace.to_owned(), name: name.to_owned() })
    }

    /// Returns the workload; `None` if it does not exist.
    pub(crate) async fn get(&self, host: &dyn Host) -> Result<Option<Workload>> {
        let Self { kind, namespace, name } = self;
        Ok(match kind {
            Kind::DaemonSet => {
                namespaced::<DaemonSet>(host, namespace).await?.get_opt(name).await?.map(Into::into)
            }
            Kind::Deployment => namespaced::<Deployment>(host, namespace)
                .await?
                .get_opt(name)
                .await?
                .map(Into::into),
        })
    }

    /// Applies a merge patch (RFC 7386).
    pub(crate) async fn patch(&self, host: &dyn Host, patch: Value) -> Result<()> {
        let (Self { kind, namespace, name }, options) = (self, &by_quorate());
        let patch = &Patch::Merge(patch);
        if *kind == Kind::DaemonSet {
            namespaced::<DaemonSet>(host, namespace).await?.patch(name, options, patch).await?;
        } else {
            namespaced::<Deployment>(host, namespace).await?.patch(name, options, patch).await?;
        }
        Ok(())
    }

    pub(crate) fn watched(&self) -> Watched {
        let watched = match self.kind {
            Kind::DaemonSet => Watched::named::<DaemonSet>(&self.name),
            Kind::Deployment => Watched::named::<Deployment>(&self.name),
        };
        watched.within(&self.namespace)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {} in {}", self.kind, self.name, self.namespace)
    }
}

/// How the pods of a workload are replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Strategy {
    /// By the administrator: a DaemonSet with `OnDelete`, or a paused Deployment.
    Manual,
    /// A DaemonSet has Kubernetes' default of one pod at a time, so quorate may choose the pace.
    Default,
    /// The same, while quorate keeps the controller from replacing pods.
    Held,
    /// A DaemonSet deletes so many pods at a time, and creates their successors afterwards.
    MaxUnavailable(usize),
    /// In a way that only its controller can follow: with a surge, or by ReplicaSets.
    OfController,
}

/// What DaemonSets and Deployments have in common.
#[derive(Debug)]
pub(crate) struct Workload {
    pub kind: Kind,
    pub metadata: ObjectMeta,
    pub selector: LabelSelector,
    pub template: PodTemplateSpec,
    pub strategy: Strategy,
    pub min_ready_s: u32,
    /// Whether the numbers of pods belong to the current specification.
    pub is_observed: bool,
    pub desired: usize,
    pub updated: usize,
    pub ready: usize,
    /// Those that have been ready for `min_ready_s`.
    pub available: usize,
    /// The pods of a Deployment that have an earlier template.
    pub former: usize,
    /// Whether a Deployment has exceeded its progress deadline.
    pub is_overdue: bool,
}

/// Returns whether a workload has the annotation [`HELD`].
pub(crate) fn has_hold(workload: &ObjectMeta) -> bool {
    workload.annotations.as_ref().is_some_and(|annotations| annotations.contains_key(HELD))
}

/// The API omits a number that is zero.
fn count(number: impl Into<Option<i32>>) -> usize {
    number.into().and_then(|number| number.try_into().ok()).unwrap_or(0)
}

impl From<DaemonSet> for Workload {
    fn from(DaemonSet { metadata, spec, status }: DaemonSet) -> Self {
        let (spec, status) = (spec.unwrap_or_default(), status.unwrap_or_default());
        let desired = count(status.desired_number_scheduled);
        let update = spec.update_strategy.unwrap_or_default();
        let given = update.rolling_update.and_then(|rolling| rolling.max_unavailable);
        let is_default = matches!(given, None | Some(IntOrString::Int(1)));
        let most = match given {
            Some(IntOrString::Int(most)) => count(most),
            Some(IntOrString::String(percent)) => {
                (count(percent.trim_end_matches('%').parse().ok()) * desired).div_ceil(100)
            }
            None => 1,
        };
        let strategy = match (update.type_.as_deref(), most) {
            (Some("OnDelete"), _) if has_hold(&metadata) => Strategy::Held,
            (Some("OnDelete"), _) => Strategy::Manual,
            _ if is_default => Strategy::Default,
            (_, 0) => Strategy::OfController,
            (_, most) => Strategy::MaxUnavailable(most),
        };
        Self {
            kind: Kind::DaemonSet,
            is_observed: status.observed_generation >= metadata.generation,
            metadata,
            selector: spec.selector,
            template: spec.template,
            strategy,
            min_ready_s: spec.min_ready_seconds.map_or(0, i32::unsigned_abs),
            desired,
            updated: count(status.updated_number_scheduled),
            ready: count(status.number_ready),
            available: count(status.number_available),
            former: 0,
            is_overdue: false,
        }
    }
}

impl From<Deployment> for Workload {
    fn from(Deployment { metadata, spec, status }: Deployment) -> Self {
        let (spec, status) = (spec.unwrap_or_default(), status.unwrap_or_default());
        let is_paused = spec.paused == Some(true);
        Self {
            kind: Kind::Deployment,
            is_observed: status.observed_generation >= metadata.generation,
            metadata,
            selector: spec.selector,
            template: spec.template,
            strategy: if is_paused { Strategy::Manual } else { Strategy::OfController },
            min_ready_s: spec.min_ready_seconds.map_or(0, i32::unsigned_abs),
            desired: count(spec.replicas.unwrap_or(1)),
            updated: count(status.updated_replicas),
            ready: count(status.ready_replicas),
            available: count(status.available_replicas),
            former: count(status.replicas).saturating_sub(count(status.updated_replicas)),
            is_overdue: status
                .conditions
                .iter()
                .flatten()
                .any(|it| it.reason.as_deref() == Some("ProgressDeadlineExceeded")),
        }
    }
}

/// Returns the workloads of the network's manifest that quorate has applied last.
pub(crate) async fn of_network(host: &dyn Host) -> Result<Vec<Id>> {
    let paths = config_maps::value(host, NETWORK_RECORD, "workloads").await?;
    Ok(paths.iter().flat_map(|paths| paths.split(',')).filter_map(Id::of_path).collect())
}

/// Returns a DaemonSet of the cluster's network that exists and is not among these workloads.
pub(crate) async fn other_network(host: &dyn Host, own: &[Id]) -> Result<Option<Id>> {
    for former in of_network(host).await? {
        if former.kind == Kind::DaemonSet
            && !own.contains(&former)
            && former.get(host).await?.is_some()
        {
            return Ok(Some(former));
        }
    }
    let plugins = list(all::<DaemonSet>(host).await?, ListParams::default(), plugin).await?;
    let operates_calico = own.iter().any(|it| it.name == CALICO_OPERATOR);
    let is_own = |it: &Id| own.contains(it) || (operates_calico && it.namespace == "calico-system");
    // Plugins that run together already are chained, or are being migrated.
    Ok(plugins.first().filter(|_| !plugins.iter().any(is_own)).cloned())
}

/// Returns the ID of a DaemonSet if its pods are a network plugin, whoever has installed it.
fn plugin(set: DaemonSet) -> Option<Id> {
    let Workload { kind, metadata, template, desired, .. } = set.into();
    let (name, pod) = (metadata.name?, template.spec?);
    let runs = desired > 0 && metadata.deletion_timestamp.is_none();
    // Weave Net mounts all of /etc.
    let configures = pods::writes_network_configuration(&pod) || name == "weave-net";
    let is_plugin = runs && configures && !CHAINED.iter().any(|it| name.contains(it));
    is_plugin.then_some(Id { kind, namespace: metadata.namespace?, name })
}

/// Returns the workloads that quorate installs. Only these decide a run.
pub(crate) async fn own(host: &dyn Host) -> Result<Vec<Id>> {
    Ok([of_network(host).await?, vec![Id::kube_proxy(), Id::coredns()]].concat())
}

/// Returns a line for each workload of others in kube-system that lacks ready pods.
pub(crate) async fn troubled(host: &dyn Host) -> Result<Vec<String>> {
    Ok(lacking_pods(host).await?.into_iter().map(|(_, line)| line).collect())
}

/// Returns the names of the Deployments among them.
pub(crate) async fn troubled_deployments(host: &dyn Host) -> Result<Vec<String>> {
    let ids = lacking_pods(host).await?.into_iter().map(|(id, _)| id);
    Ok(ids.filter(|id| id.kind == Kind::Deployment).map(|id| id.name).collect())
}

async fn lacking_pods(host: &dyn Host) -> Result<Vec<(Id, String)>> {
    let lacking = |Workload { kind, metadata, desired, ready, .. }| {
        let name = metadata.name.filter(|_| ready < desired)?;
        let line = format!("{kind:?} {name}: {ready} of {desired} ready");
        Some((Id { kind, namespace: SYSTEM.to_owned(), name }, line))
    };
    let (sets, deployments) = (namespaced(host, SYSTEM).await?, namespaced(host, SYSTEM).await?);
    let every = ListParams::default;
    let mut found = list(sets, every(), |it: DaemonSet| lacking(it.into())).await?;
    found.extend(list(deployments, every(), |it: Deployment| lacking(it.into())).await?);
    let own = if found.is_empty() { Vec::new() } else { own(host).await? };
    Ok(found.into_iter().filter(|(id, _)| !own.contains(id)).collect())
}
