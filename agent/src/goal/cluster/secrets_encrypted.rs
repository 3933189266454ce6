//! Goal: all Secrets are encrypted with a key.
//!
//! An empty patch makes the API server write a Secret again if it is stored with another key, and
//! only then. So no field of it changes, and a repeated run writes only those that are left. A
//! ConfigMap records the end: what etcd contains is not visible in the API.

mod history;

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, Patch};
use kube::core::PartialObjectMeta;
use quorate_proto::{ActivityKind, Drift, EtcdDatabase, Finding, in_one_line};
use serde_json::json;

use self::history::History;
use crate::goal::Work;
use crate::host::{Host, HostError, Result, Upkeep};
use crate::kubeadm::keyring::Keyring;
use crate::kubernetes::{all, by_quorate, config_maps, list, namespaced};
use crate::node::etcd_space;

const RECORD: &str = "quorate-encryption";
/// Secrets of one page, and most writes between two looks at etcd. The API server reads their data
/// also for a list of names.
const PAGE: u8 = 50;
/// The limit of a request to etcd, and so of a Secret.
const LARGEST: u64 = 3 << 19;
/// One in so many parts of the quota is left to the other writers of the cluster.
const RESERVE: u64 = 20;
/// etcd reports its size as of its last commit, and commits every 100 ms.
const COMMIT: Duration = Duration::from_millis(200);
/// Pages that a compaction has freed are reused after further commits, on all members.
const RELEASE: Duration = Duration::from_secs(1);
/// A compaction first copies the values that share a page with a former revision: up to so many.
/// The file of etcd can grow by that much.
const NEIGHBOURS: u64 = 3;

pub(super) async fn check(host: &dyn Host, key: u16) -> Result<Finding> {
    let found = config_maps::value(host, RECORD, "key").await?;
    let wanted = Keyring::read(host).await?.settled_key_name(key);
    let found = found.as_deref().map_or("none", |it| if it.is_empty() { "begun" } else { it });
    let drift = || Drift::new("encryption of Secrets", found, &wanted);
    Ok(Finding::from_drifts((found != wanted).then(drift)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, key: u16) -> Result<()> {
    // From now on some Secrets have another key than before.
    config_maps::record(host, RECORD, json!({"key": ""})).await?;
    // All names come first, because a compaction would end the list.
    let named = |PartialObjectMeta::<Secret> { metadata, .. }| {
        Some((metadata.namespace?, metadata.name?, metadata.resource_version))
    };
    let secrets = list(all(host).await?, ListParams::default().limit(PAGE.into()), named).await?;
    let revisions = secrets.iter().filter_map(|(.., version)| version.as_ref()?.parse().ok());
    let mut history = History::new(revisions);
    let (mut fitting, mut uncompacted) = (0, 0);
    for (done, (namespace, name, version)) in secrets.iter().enumerate() {
        while fitting == 0 {
            let doing = format!("writing Secrets: {done} of {}", secrets.len());
            work.progress.doing(ActivityKind::Wait, doing);
            let room = Room::read(host).await?;
            fitting = room.fitting(uncompacted);
            if fitting == 0 {
                if std::mem::take(&mut uncompacted) == 0 {
                    return Err(room.exhausted());
                }
                compact(host, work, room, &mut history).await?;
            }
        }
        fitting -= 1;
        let written = rewrite(host, namespace, name).await?;
        if let Some(secret) = written.filter(|it| it.metadata.resource_version != *version) {
            let values = secret.data.iter().flatten().map(|(_, value)| value.0.len());
            let bytes = values.sum::<usize>() + json!(secret.metadata).to_string().len();
            uncompacted += u64::try_from(bytes).unwrap_or(LARGEST);
        }
    }
    let name = Keyring::read(host).await?.settled_key_name(key);
    config_maps::record(host, RECORD, json!({"key": name})).await
}

/// Frees former revisions, which the API server would do only after five minutes.
async fn compact(
    host: &dyn Host,
    work: &Work<'_>,
    mut room: Room,
    history: &mut History,
) -> Result<()> {
    work.progress.doing(ActivityKind::Wait, "compacting etcd");
    let last = room.database.revision;
    let is_gone = |revision| history::is_gone(host, revision);
    while let Some(revision) = history.advance(room.fitting(0), last, is_gone).await? {
        if room.bytes() == 0 {
            return Err(room.exhausted());
        }
        host.maintain_etcd(&room.url, Upkeep::Compact { revision }).await?;
        let former_bytes = std::mem::replace(&mut room, Room::read(host).await?).bytes();
        if room.bytes() < former_bytes {
            host.pause(RELEASE).await;
        }
    }
    host.pause(RELEASE).await;
    Ok(())
}

/// Returns the Secret as it is stored afterwards; `None` if it was deleted.
async fn rewrite(host: &dyn Host, namespace: &str, name: &str) -> Result<Option<Secret>> {
    let api = namespaced(host, namespace).await?;
    let error = match api.patch(name, &by_quorate(), &Patch::Merge(json!({}))).await {
        Ok(secret) => return Ok(Some(secret)),
        Err(kube::Error::Api(status)) if status.is_not_found() => return Ok(None),
        Err(error) => HostError::from(error),
    };
    let why = format!("Secret {namespace}/{name} was not written: {}", in_one_line(&error));
    let is_final = matches!(error, HostError::Refused(_));
    Err(if is_final { HostError::Refused(why) } else { HostError::NotYet(why) })
}

/// The member of etcd whose file is closest to its quota. Free pages do not count, since a large
/// value needs adjacent ones.
struct Room {
    url: String,
    database: EtcdDatabase,
    quota: u64,
}

impl Room {
    async fn read(host: &dyn Host) -> Result<Self> {
        host.pause(COMMIT).await;
        let mut members = Vec::new();
        for (url, database) in etcd_space::of_api_server(host).await? {
            let quota = match etcd_space::quota(host, &database).await? {
                Some(quota) => quota,
                None => etcd_space::quota_by_metrics(host, &url).await?,
            };
            members.push(Self { url, database, quota });
        }
        let fullest = members.into_iter().min_by_key(Self::bytes);
        fullest.ok_or_else(|| HostError::unreachable("etcd", "it lists no voter"))
    }

    fn bytes(&self) -> u64 {
        (self.quota - self.quota / RESERVE).saturating_sub(self.database.bytes)
    }

    /// Returns how many Secrets can be written, so that all former revisions can still be compacted.
    fn fitting(&self, uncompacted: u64) -> u8 {
        let bytes = self.bytes().saturating_sub(uncompacted * NEIGHBOURS);
        u8::try_from(bytes / (LARGEST * (1 + NEIGHBOURS))).unwrap_or(PAGE).min(PAGE)
    }

    fn exhausted(&self) -> HostError {
        let Self { url, database, quota } = self;
        let [size, used, quota] = [database.bytes, database.used_bytes, *quota].map(|it| it >> 20);
        HostError::Refused(format!(
            "etcd at {url} has no room to write further Secrets: its database has {size} of \
             {quota} MiB, with {used} MiB in use. All Secrets can be read. Run `quorate etcd \
             defrag`, or raise quota-backend-bytes in spec.kubeadm.extraArgs.etcd"
        ))
    }
}
