//! Goal: an add-on is installed with the inputs of cluster.yaml.
//!
//! Edits of its objects stay until its inputs change, as with Helm: an autoscaler may make them.

use std::time::Duration;

use quorate_proto::goal::{Addon, AddonContent, AddonSource, AddonStage, ObjectId};
use quorate_proto::{Drift, Finding};
use serde_json::json;

use super::record::Record;
use super::{chart, manifests, plugin_edits, ready};
use crate::goal::Work;
use crate::host::{Host, HostError, Result};
use crate::kubernetes::config_maps;
use crate::kubernetes::workloads::{self, Id, Kind, NETWORK_RECORD};

pub(in crate::goal) async fn check(host: &dyn Host, addon: &Addon) -> Result<Finding> {
    let record = Record::read(host, &addon.name).await?;
    let record = record.as_ref();
    if let Some(refused) = Finding::refused(other_place(addon, record)) {
        return Ok(refused);
    }
    let what = || format!("add-on {}", addon.name);
    let mut drifts = match record {
        None => vec![Drift::new(what(), "not installed", "installed")],
        Some(it) if it.is_changing => vec![Drift::new(what(), "partly installed", "installed")],
        Some(_) => Vec::new(),
    };
    let installed = record.filter(|record| !record.inputs.is_empty());
    let changes = installed.map(|record| record.differences(addon)).unwrap_or_default();
    drifts.extend(match &addon.source {
        AddonSource::Manifests(objects) => {
            match manifests::differences(host, addon, objects, record, changes).await {
                Err(HostError::Refused(why)) => return Ok(Finding::Refused { why }),
                drifts => drifts?,
            }
        }
        AddonSource::Chart(_) => {
            [changes, Box::pin(chart::differences(host, addon, record)).await?].concat()
        }
    });
    if drifts.is_empty() && addon.stage == AddonStage::Network && !is_network(host, addon).await? {
        drifts.push(Drift::new("the network plugin", "not recorded", &addon.name));
    }
    if !drifts.is_empty() && addon.stage == AddonStage::Network {
        let mut reasons = Box::pin(plugin_edits::of_addon(host, addon)).await?;
        reasons.extend(Box::pin(second_network(host, addon, record)).await?);
        if let Some(refused) = Finding::refused(reasons) {
            return Ok(refused);
        }
    }
    let is_running = installed.is_some() || drifts.iter().any(|drift| drift.foreign);
    Ok(Finding::from_drifts(drifts.into_iter().map(|it| if is_running { it.in_use() } else { it })))
}

pub(in crate::goal) async fn apply(host: &dyn Host, work: &Work<'_>, addon: &Addon) -> Result<()> {
    let is_running = match Box::pin(check(host, addon)).await? {
        Finding::Satisfied => return Ok(()),
        Finding::Refused { why } => return Err(HostError::Refused(why)),
        finding @ (Finding::Drifted(_) | Finding::Unknown { .. }) => finding.is_in_use(),
    };
    let content = content(work, addon)?;
    // Without a record, only objects of others can be running.
    let first = || Record { is_of_others: is_running, ..empty(addon) };
    let mut record = Record::read(host, &addon.name).await?.unwrap_or_else(first);
    record.is_changing = true;
    let mut outdated = Vec::new();
    if let AddonSource::Manifests(objects) = &addon.source {
        let changes = record.differences(addon);
        outdated = Box::pin(manifests::rehearse(host, addon, objects, content, &changes)).await?;
        // If the change stops halfway, a later one has to know all that it may have created.
        let added = objects.iter().map(|it| &it.id).filter(|id| !record.objects.contains(id));
        record.objects.extend(Vec::from_iter(added.cloned()));
    }
    record.write(host, &addon.name).await?;
    let (objects, revision) = match &addon.source {
        AddonSource::Manifests(objects) => {
            for job in &outdated {
                Box::pin(job.delete(host, work)).await?;
            }
            Box::pin(manifests::apply(host, work, addon, objects, content)).await?;
            let kept = Vec::from_iter(objects.iter().map(|it| it.id.clone()));
            Box::pin(manifests::prune(host, work, &addon.name, &record, &kept)).await?;
            (kept, None)
        }
        AddonSource::Chart(source) => {
            let revision =
                Box::pin(chart::install(host, work, (addon, source), content, &mut record)).await?;
            (chart::workloads(host, addon).await?, Some(revision))
        }
    };
    let inputs = addon.values.iter().cloned().collect();
    let record = Record { inputs, objects, revision, ..empty(addon) };
    if addon.stage == AddonStage::Network {
        record_network(host, addon, &record).await?;
    }
    // Before the wait: if that fails, the former inputs have to differ from the record.
    record.write(host, &addon.name).await?;
    // The first pods of a new cluster may need nodes and add-ons that come later.
    if addon.wait && (is_running || addon.stage == AddonStage::Last) {
        ready::wait(host, work, &addon.name, Duration::from_secs(addon.timeout_s), true).await?;
    }
    Ok(())
}

fn empty(addon: &Addon) -> Record {
    Record {
        namespace: addon.namespace.clone(),
        is_chart: matches!(addon.source, AddonSource::Chart(_)),
        inputs: [].into(),
        objects: Vec::new(),
        operands: addon.operands.clone(),
        revision: None,
        is_of_others: false,
        is_changing: false,
        is_rolling_back: false,
    }
}

fn content<'a>(work: &Work<'a>, addon: &Addon) -> Result<&'a AddonContent> {
    work.material.and_then(|material| material.addons.get(&addon.name)).ok_or_else(|| {
        HostError::Refused(format!("the operation lacks the files of add-on {}", addon.name))
    })
}

/// Returns why the add-on would be installed a second time beside its former objects.
fn other_place(addon: &Addon, record: Option<&Record>) -> Option<String> {
    let place = |it: &Record| {
        format!("{} in {}", if it.is_chart { "a chart" } else { "manifests" }, it.namespace)
    };
    let (found, wanted) = (place(record?), place(&empty(addon)));
    (found != wanted).then(|| {
        format!(
            "add-on {} is installed as {found}, and cluster.yaml has {wanted}: set that back, or \
             first apply it with `uninstall: true`",
            addon.name
        )
    })
}

async fn is_network(host: &dyn Host, addon: &Addon) -> Result<bool> {
    Ok(config_maps::value(host, NETWORK_RECORD, "addon").await?.as_ref() == Some(&addon.name))
}

/// Returns why the add-on must not become the network of a running cluster: pods of different
/// networks do not reach each other.
async fn second_network(
    host: &dyn Host,
    addon: &Addon,
    record: Option<&Record>,
) -> Result<Option<String>> {
    let mut own = record.map(|record| record.objects.clone()).unwrap_or_default();
    own.extend_from_slice(&addon.operands);
    match &addon.source {
        AddonSource::Manifests(objects) => own.extend(objects.iter().map(|it| it.id.clone())),
        AddonSource::Chart(_) => own.extend(chart::workloads(host, addon).await?),
    }
    let own = Vec::from_iter(own.iter().filter_map(|id| workload(id, &addon.namespace)));
    let former = workloads::other_network(host, &own).await?;
    Ok(former.map(|former| {
        format!(
            "{former} belongs to the network of the cluster: it would run side by side with \
             {}. Set the former plugin in spec.network.plugin, or `none` if others have installed \
             it; to change the network, delete \
             that DaemonSet first, which interrupts all pods",
            addon.name
        )
    }))
}

/// Makes the add-on's workloads those of the network, which every procedure checks.
async fn record_network(host: &dyn Host, addon: &Addon, record: &Record) -> Result<()> {
    let all = record.objects.iter().chain(&record.operands);
    let all = Vec::from_iter(all.filter_map(|id| workload(id, &addon.namespace)));
    let mut namespaces = Vec::from_iter(all.iter().map(|it| it.namespace.as_str()));
    namespaces.sort_unstable();
    namespaces.dedup();
    let data = json!({
        "name": addon.name,
        "addon": addon.name,
        // No manifest has this digest, so the goal of a manifest looks for a second network.
        "sha256": "add-on",
        "namespaces": namespaces.join(","),
        "workloads": Vec::from_iter(all.iter().map(Id::path)).join(","),
    });
    config_maps::record(host, NETWORK_RECORD, data).await
}

/// Returns an object as a DaemonSet or a Deployment, if it is one.
pub(super) fn workload(id: &ObjectId, namespace: &str) -> Option<Id> {
    let kind = match (id.api_version.as_str(), id.kind.as_str()) {
        ("apps/v1", "DaemonSet") => Kind::DaemonSet,
        ("apps/v1", "Deployment") => Kind::Deployment,
        _ => return None,
    };
    let namespace = id.namespace.as_deref().unwrap_or(namespace).to_owned();
    Some(Id { kind, namespace, name: id.name.clone() })
}
