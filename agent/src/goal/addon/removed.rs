//! Goal: an add-on that quorate has installed is uninstalled. One of others is left alone.

use std::time::Duration;

use quorate_proto::goal::AddonRemoval;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::chart::Release;
use super::record::Record;
use super::{helm, manifests};
use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubernetes::kinds::Kinds;

pub(in crate::goal) async fn check(host: &dyn Host, goal: &AddonRemoval) -> Result<Finding> {
    let Some(record) = Record::read(host, &goal.name).await? else {
        return Ok(Finding::Satisfied);
    };
    let mut drifts = vec![Drift::new(format!("add-on {}", goal.name), "installed", "uninstalled")];
    if record.is_chart {
        drifts.extend(record.objects.iter().map(manifests::deletion));
    } else {
        let mut kinds = Kinds::new(host, &record.namespace).await?;
        let surplus = manifests::surplus(&mut kinds, &goal.name, &record, &[]).await?;
        drifts.extend(surplus.iter().map(|(id, _)| manifests::deletion(id)));
    }
    Ok(Finding::from_drifts(drifts.into_iter().map(Drift::in_use)))
}

pub(in crate::goal) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &AddonRemoval,
) -> Result<()> {
    let AddonRemoval { name, helm, timeout_s } = goal;
    let Some(record) = Record::read(host, name).await? else { return Ok(()) };
    if !record.is_chart {
        manifests::prune(host, work, name, &record, &[]).await?;
    } else if !record.is_of_others && Release::read(host, name, &record.namespace).await?.is_some()
    {
        helm::install(host, work, helm).await?;
        work.progress.doing(ActivityKind::Own, format!("helm uninstall {name}"));
        let (args, limit) =
            (vec!["uninstall".to_owned(), name.clone()], Duration::from_secs(*timeout_s));
        helm::run(host, work, helm, &record.namespace, args, limit).await?;
    }
    Record::delete(host, name).await
}
