//! Goal: all Secrets are encrypted with a key.
//!
//! An empty patch makes the API server write a Secret again if it is stored with another key, and
//! only then. So no field of it changes, and a repeated run writes only those that are left. A
//! ConfigMap records the end: what etcd contains is not visible in the API.

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, Patch};
use kube::core::PartialObjectMeta;
use quorate_proto::{ActivityKind, Drift, Finding, in_one_line};
use serde_json::json;

use crate::goal::Work;
use crate::host::{Host, HostError, Result, Upkeep};
use crate::kubernetes::{all, by_quorate, config_maps, list, namespaced, unless_gone};
use crate::node::etcd_space;

const RECORD: &str = "quorate-encryption";
/// Secrets of one page, and most writes between two looks at etcd. The API server reads their data
/// also for a list of names.
const PAGE: u32 = 50;
/// The limit of a request to etcd, and so of a Secret.
const LARGEST: u64 = 3 << 19;
/// One in so many parts of the quota is left to the other writers of the cluster.
const RESERVE: u64 = 20;
/// etcd reports its size as of its last commit, and commits every 100 ms.
const COMMIT: Duration = Duration::from_millis(200);
/// How often a compaction is tried: freed pages count only after the readers of them have ended.
const COMPACTIONS: u32 = 5;

pub(super) async fn check(host: &dyn Host, key: u16) -> Result<Finding> {
    let found = config_maps::value(host, RECORD, "key").await?;
    let wanted = format!("key-{key}");
    let found = found.as_deref().map_or("none", |it| if it.is_empty() { "begun" } else { it });
    let drift = || Drift::new("encryption of Secrets", found, &wanted);
    Ok(Finding::from_drifts((found != wanted).then(drift)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, key: u16) -> Result<()> {
    // From now on some Secrets have another key than before.
    config_maps::record(host, RECORD, json!({"key": ""})).await?;
    // All names come first, because a compaction would end the list.
    let named = |it: PartialObjectMeta<Secret>| it.metadata.namespace.zip(it.metadata.name);
    let secrets = list(all(host).await?, ListParams::default().limit(PAGE), named).await?;
    let mut fitting = 0;
    for (done, (namespace, name)) in secrets.iter().enumerate() {
        if fitting == 0 {
            let doing = format!("writing Secrets: {done} of {}", secrets.len());
            work.progress.doing(ActivityKind::Wait, doing);
            fitting = make_room(host, work).await?;
        }
        fitting -= 1;
        let api = namespaced::<PartialObjectMeta<Secret>>(host, namespace).await?;
        let written = unless_gone(api.patch(name, &by_quorate(), &Patch::Merge(json!({}))).await);
        written.map_err(|error| {
            let why = format!("Secret {namespace}/{name} was not written: {}", in_one_line(&error));
            let is_final = matches!(error, HostError::Refused(_));
            if is_final { HostError::Refused(why) } else { HostError::NotYet(why) }
        })?;
    }
    config_maps::record(host, RECORD, json!({"key": format!("key-{key}")})).await
}

/// Returns how many Secrets fit into each member of etcd, at least one. Each write leaves a former
/// revision, which the API server would compact only after five minutes.
async fn make_room(host: &dyn Host, work: &Work<'_>) -> Result<u64> {
    let mut compactions = 0;
    loop {
        host.pause(COMMIT * (1 << compactions)).await;
        let (mut fitting, mut full) = (u64::from(PAGE), None);
        for (url, database) in etcd_space::of_api_server(host).await? {
            let quota = match etcd_space::quota(host, &database).await? {
                Some(quota) => quota,
                None => etcd_space::quota_by_metrics(host, &url).await?,
            };
            let reserve = quota / RESERVE;
            // The quota limits the file, which grows if its free pages are too scattered.
            let taken = database.bytes.max(database.used_bytes + reserve) + reserve;
            let room = quota.saturating_sub(taken) / LARGEST;
            fitting = fitting.min(room);
            if room == 0 {
                full = Some((url, database, quota));
            }
        }
        let Some((url, database, quota)) = full else { return Ok(fitting) };
        if compactions == COMPACTIONS {
            let [size, used, quota] =
                [database.bytes, database.used_bytes, quota].map(|it| it >> 20);
            return Err(HostError::Refused(format!(
                "etcd at {url} has no room to write further Secrets: its database has {size} of \
                 {quota} MiB, with {used} MiB in use. All Secrets can be read. Run `quorate etcd \
                 defrag`, or raise quota-backend-bytes in spec.kubeadm.extraArgs.etcd"
            )));
        }
        compactions += 1;
        work.progress.doing(ActivityKind::Own, "compacting etcd");
        host.maintain_etcd(&url, Upkeep::Compact { revision: database.revision }).await?;
    }
}
