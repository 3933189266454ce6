//! Goal: CoreDNS and kube-proxy are installed as specified. `SystemPodsReady` checks their pods.
//!
//! kubeadm installs them. It would replace whole objects, so later changes are merged with the
//! edits of administrators, and a ConfigMap records what kubeadm rendered last.
//!
//! In a cluster without kube-proxy an existing one is left alone: Services need it until the
//! network plugin has taken over.

mod dns;
mod object;
mod pings;

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use jiff::Timestamp;
use quorate_proto::goal::{KubeNode, Patch};
use quorate_proto::{ActivityKind, Drift, Finding, Version, stored};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::object::Object;
use super::rollout::{self, Pace};
use crate::goal::Work;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::{phase, render};
use crate::kubernetes::workloads::Id;
use crate::kubernetes::{config_maps, title};

const RENDERED: &str = "rendered.json";

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let mut drifts = Vec::new();
    for id in specified(host, node).await? {
        if is_new(host, &id).await? {
            drifts.push(Drift::missing_object(&format!("{:?}", id.kind), &id.name));
            continue;
        }
        let addon = Addon::read(host, node, &id).await?;
        if let Some(refused) = Finding::refused(addon.conflicts()) {
            return Ok(refused);
        }
        let found = addon.drifts(&id);
        if found.is_empty() {
            drifts.extend(rollout::check(host, &id, written(host, &id).await?).await?);
        }
        drifts.extend(found);
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    for id in specified(host, node).await? {
        if is_new(host, &id).await? {
            if id == Id::kube_proxy() && node.cluster.custom.kube_proxy_ping_s.is_some() {
                // The pods of kubeadm's DaemonSet would all have to restart for the variables.
                Addon::read(host, node, &id).await?.write(host, work, &id).await?;
            } else {
                phase::init(host, work, node, &format!("addon {}", id.name)).await?;
            }
        }
        let pace = pace(node);
        let mut addon = Addon::read(host, node, &id).await?;
        if addon.conflicts().is_empty() && addon.changes("DaemonSet ") {
            rollout::prepare(host, work, &id, pace).await?;
            // That may have changed the DaemonSet.
            addon = Addon::read(host, node, &id).await?;
        } else if addon.changed().next().is_some() {
            rollout::require_admission(host, &id).await?;
        }
        addon.write(host, work, &id).await?;
        rollout::apply(host, work, &id, written(host, &id).await?, pace).await?;
    }
    Ok(())
}

fn pace(node: &KubeNode) -> Pace {
    let has_strategy = |patch: &Patch| {
        patch.target == Patch::KUBE_PROXY && patch.content.contains("updateStrategy")
    };
    if node.cluster.custom.patches.iter().any(has_strategy) {
        Pace::OfWorkload
    } else {
        Pace::OfCluster
    }
}

/// Gives the add-ons that match the specification a record if they have none, without a change.
pub(in crate::goal) async fn record_bases(host: &dyn Host, node: &KubeNode) -> Result<()> {
    for id in specified(host, node).await? {
        if config_maps::get(host, &record(&id)).await?.is_none() {
            let addon = Addon::read(host, node, &id).await?;
            if addon.drifts(&id).is_empty() {
                addon.record(host, &id).await?;
            }
        }
    }
    Ok(())
}

/// Returns the workloads of the add-ons. kubeadm's phase and its ConfigMap have the same name.
async fn specified(host: &dyn Host, node: &KubeNode) -> Result<Vec<Id>> {
    let kube_proxy = (!node.cluster.without_kube_proxy).then(Id::kube_proxy);
    let labels = Id::coredns().get(host).await?.and_then(|dns| dns.metadata.labels);
    // Helm or an operator has installed it.
    let is_of_others = labels.is_some_and(|it| it.contains_key("app.kubernetes.io/managed-by"));
    let has_dns = !is_of_others && !node.cluster.custom.dns.image.disabled;
    Ok(kube_proxy.into_iter().chain(has_dns.then(Id::coredns)).collect())
}

async fn is_new(host: &dyn Host, id: &Id) -> Result<bool> {
    Ok(config_maps::get(host, &id.name).await?.is_none() && id.get(host).await?.is_none())
}

async fn written(host: &dyn Host, id: &Id) -> Result<Option<Timestamp>> {
    // CoreDNS reloads its configuration.
    if *id == Id::coredns() {
        return Ok(None);
    }
    Ok(config_maps::get(host, &id.name).await?.and_then(|map| rollout::written(&map.metadata)))
}

/// What kubeadm has rendered for an add-on.
#[derive(PartialEq, Serialize, Deserialize)]
struct Rendered {
    kubernetes: Version,
    /// By kind and name.
    objects: BTreeMap<String, Value>,
}

struct Addon {
    /// `None` if kubeadm or an earlier release has written the objects last.
    former: Option<Rendered>,
    wanted: Rendered,
    objects: Vec<Object>,
}

impl Addon {
    async fn read(host: &dyn Host, node: &KubeNode, id: &Id) -> Result<Self> {
        let former = config_maps::value(host, &record(id), RENDERED).await?;
        let name = format!("ConfigMap {}", record(id));
        let former = former.map(|json| stored::read::<Rendered>(&name, json.as_bytes()));
        let former = former.transpose().map_err(|error| HostError::of_format(&error))?;
        let mut rendered = render::addon(host, node, &id.name).await?;
        // The new pods of the workload need the other objects.
        rendered.sort_by_key(|it| title(it).starts_with(&format!("{:?}", id.kind)));
        let reads = Vec::from_iter(rendered.into_iter().map(|rendered| {
            let base = former.as_ref().and_then(|former| former.objects.get(&title(&rendered)));
            Object::read(host, &node.cluster, base, rendered)
        }));
        let objects = try_join_all(reads).await?;
        let wanted = objects.iter().map(|it| (it.title.clone(), it.wanted.clone())).collect();
        let wanted = Rendered { kubernetes: node.cluster.version, objects: wanted };
        Ok(Self { former, wanted, objects })
    }

    fn conflicts(&self) -> Vec<String> {
        self.objects.iter().flat_map(Object::conflicts).collect()
    }

    fn drifts(&self, id: &Id) -> Vec<Drift> {
        let drifts: Vec<Drift> = self.objects.iter().flat_map(Object::drifts).collect();
        let outdated = self.former.as_ref().filter(|it| drifts.is_empty() && **it != self.wanted);
        let Some(former) = outdated else { return drifts };
        if former.kubernetes == self.wanted.kubernetes {
            return vec![Drift::new(format!("ConfigMap {}", record(id)), "outdated", "current")];
        }
        // The installed kubeadm does not know the CoreDNS of the next version.
        let [found, wanted] = [former, &self.wanted].map(|it| format!("that of {}", it.kubernetes));
        vec![Drift::new(&id.name, found, wanted).in_use()]
    }

    fn changed(&self) -> impl Iterator<Item = &Object> {
        self.objects.iter().filter(|object| !object.drifts().is_empty())
    }

    fn changes(&self, kind: &str) -> bool {
        self.changed().any(|object| object.title.starts_with(kind))
    }

    async fn write(self, host: &dyn Host, work: &Work<'_>, id: &Id) -> Result<()> {
        if let Some(why) = self.conflicts().into_iter().next() {
            return Err(HostError::Refused(why));
        }
        for object in Vec::from_iter(self.changed()) {
            work.progress.doing(ActivityKind::Own, format!("writing {}", object.title));
            object.write(host).await?;
        }
        self.record(host, id).await
    }

    async fn record(&self, host: &dyn Host, id: &Id) -> Result<()> {
        let rendered = stored::document(&self.wanted).to_string();
        config_maps::record(host, &record(id), json!({RENDERED: rendered})).await
    }
}

fn record(id: &Id) -> String {
    format!("quorate-{}", id.name)
}
