//! Goal: an add-on that quorate has installed is uninstalled. One of others is left alone, and so
//! are the objects whose deletion would take data with it.

use std::time::Duration;

use quorate_proto::goal::AddonRemoval;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::present::{self, Present};
use super::record::Record;
use super::release::Release;
use super::{failed, helm, manifests};
use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubernetes::kinds::Kinds;

pub(in crate::goal) async fn check(host: &dyn Host, goal: &AddonRemoval) -> Result<Finding> {
    let Some(record) = Record::read(host, &goal.name).await? else {
        return Ok(Finding::Satisfied);
    };
    let mut drifts = vec![Drift::new(format!("add-on {}", goal.name), "installed", "uninstalled")];
    if !record.is_chart {
        let mut kinds = Kinds::new(host, &record.namespace).await?;
        let surplus = manifests::surplus(&mut kinds, &goal.name, &record, &[]).await?;
        drifts.extend(surplus.iter().map(|(id, _)| manifests::deletion(id)));
        let kept = record.objects.iter().filter(|id| manifests::KEPT.contains(&id.kind.as_str()));
        drifts.extend(kept.map(manifests::retention));
    } else if !record.is_of_others {
        let release = Release::read(host, &goal.name, &record.namespace).await?;
        drifts.extend(Box::pin(owned(host, &release)).await?.iter().map(Present::fate));
        drifts.extend(Box::pin(failed::hooks(host, &release)).await?.iter().map(Present::fate));
    }
    Ok(Finding::from_drifts(drifts.into_iter().map(Drift::in_use)))
}

pub(in crate::goal) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &AddonRemoval,
) -> Result<()> {
    let Some(record) = Record::read(host, &goal.name).await? else { return Ok(()) };
    if !record.is_chart {
        manifests::prune(host, work, &goal.name, &record, &[]).await?;
    } else if !record.is_of_others {
        Box::pin(uninstall(host, work, goal, record)).await?;
    }
    Record::delete(host, &goal.name).await
}

async fn uninstall(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &AddonRemoval,
    record: Record,
) -> Result<()> {
    let AddonRemoval { name, helm, timeout_s } = goal;
    let (release, limit) =
        (failed::settled(host, name, &record).await?, Duration::from_secs(*timeout_s));
    if release.newest().is_none() {
        return Ok(());
    }
    helm::install(host, work, helm).await?;
    // If this stops halfway and cluster.yaml is set back, the add-on has to be installed again.
    Record { is_changing: true, ..record }.write(host, name).await?;
    present::delete(host, work, &failed::hooks(host, &release).await?, limit).await?;
    let objects = owned(host, &release).await?;
    let deleted = Vec::from_iter(objects.iter().filter(|it| !it.is_kept()).map(|it| &it.id));
    release.prepare_uninstall(host, &deleted).await?;
    work.progress.doing(ActivityKind::Own, format!("helm uninstall {name}"));
    let args = vec!["uninstall".to_owned(), name.clone()];
    helm::run(host, work, helm, &release.namespace, args, limit).await
}

/// Returns the objects of a release, also those that only a failed revision has.
async fn owned(host: &dyn Host, release: &Release) -> Result<Vec<Present>> {
    let all = release.objects(host, release.live()).await?;
    let mut found = present::find(host, release, Vec::from_iter(&all), &[]).await?;
    found.retain(|it| release.owns(&it.metadata));
    Ok(found)
}
