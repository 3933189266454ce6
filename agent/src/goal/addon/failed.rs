//! Undoes the revisions of a release that quorate has begun, and that have failed.
//!
//! Helm compares a change with the last deployed revision, so all that a failed one has added looks
//! like an edit of others, and stays. After a failed installation it would run the hooks of an
//! upgrade.

use std::time::Duration;

use quorate_proto::goal::{Addon, Helm};
use quorate_proto::{ActivityKind, Sha256};

use super::helm;
use super::present::{self, Present};
use super::record::Record;
use super::release::{Release, Rendered, Revision};
use crate::goal::Work;
use crate::host::{Host, HostError, Result};

/// Returns the digest by which a revision shows its inputs.
pub(super) fn digest(addon: &Addon) -> String {
    let digest = Sha256::of(format!("{:?}", addon.values).as_bytes());
    String::from_iter(digest.as_str().chars().take(32))
}

/// Returns the failed revisions. There are none if one is of others: it may have run for months.
fn own(release: &Release) -> &[Revision] {
    if release.failed().iter().all(|it| it.is_own) { release.failed() } else { &[] }
}

/// Returns whether a failed revision has other inputs, so that a repetition would not complete it.
fn differs(release: &Release, addon: &Addon) -> bool {
    let inputs = Some(digest(addon));
    own(release).iter().any(|it| it.inputs != inputs)
}

/// Returns the objects that the hooks of failed revisions have left. Helm does not track them, and
/// some hooks cannot run again beside them.
pub(super) async fn hooks(host: &dyn Host, release: &Release) -> Result<Vec<Present>> {
    let Some(first) = own(release).first() else { return Ok(Vec::new()) };
    let mut all = Vec::new();
    for revision in own(release) {
        all.extend(release.stored(host, revision).await?.hooks()?);
    }
    let mut lasting = match release.base() {
        Some(base) => release.stored(host, base).await?.hooks()?,
        None => Vec::new(),
    };
    lasting.retain(|it| !["Job", "Pod"].contains(&it.id.kind.as_str()));
    let mut found = present::find(host, release, Vec::from_iter(&all), &lasting).await?;
    found.retain(|it| {
        let is_new = it.metadata.creation_timestamp >= first.created;
        is_new && it.annotation("helm.sh/hook").is_some() && !it.is_kept()
    });
    Ok(found)
}

/// Returns the objects that [`undo`] deletes itself: those of hooks, and of a failed installation.
pub(super) async fn remains(
    host: &dyn Host,
    release: &Release,
    addon: &Addon,
) -> Result<Vec<Present>> {
    let mut found = hooks(host, release).await?;
    let Some(first) = own(release).first().filter(|_| release.base().is_none()) else {
        return Ok(found);
    };
    let all = release.objects(host, own(release)).await?;
    if differs(release, addon) {
        let mut created = present::find(host, release, Vec::from_iter(&all), &[]).await?;
        // An older object was taken over, and may be in use.
        created.retain(|it| {
            let is_new = it.metadata.creation_timestamp >= first.created;
            is_new && release.owns(&it.metadata) && !it.is_kept()
        });
        found.extend(created);
    }
    // Volumes stay, and their data may need a password that the chart has generated.
    if all.iter().any(|it| ["PersistentVolumeClaim", "StatefulSet"].contains(&it.id.kind.as_str()))
    {
        found.retain(|it| it.id.kind != "Secret");
    }
    Ok(found)
}

/// Returns the release without what an interrupted rollback or uninstallation has added.
pub(super) async fn settled(host: &dyn Host, name: &str, record: &Record) -> Result<Release> {
    let release = Release::read(host, name, &record.namespace).await?;
    let is_rollback = |it: &&Revision| record.is_rolling_back && !it.is_own;
    let rollback = release.failed().last().filter(is_rollback);
    release.forget_after(host, rollback.map_or(u32::MAX, |it| it.number.saturating_sub(1))).await?;
    release.again(host).await
}

/// Returns to the last deployed revision, or to none. `all` are the objects of live revisions.
pub(super) async fn undo(
    host: &dyn Host,
    work: &Work<'_>,
    (addon, helm): (&Addon, &Helm),
    record: &mut Record,
    (release, all): (&Release, &[Rendered]),
) -> Result<()> {
    let timeout = Duration::from_secs(addon.timeout_s);
    present::delete(host, work, &remains(host, release, addon).await?, timeout).await?;
    let Some(first) = own(release).first() else { return Ok(()) };
    let Some(base) = release.base() else {
        return release.forget_after(host, first.number.saturating_sub(1)).await;
    };
    if !differs(release, addon) {
        return Ok(());
    }
    record.is_rolling_back = true;
    record.write(host, &addon.name).await?;
    // A rollback compares with the newest revision only, so each has to become the newest.
    for failed in own(release).iter().rev() {
        release.again(host).await?.forget_after(host, failed.number).await?;
        present::protect(host, release, all).await?;
        let (name, number) = (addon.name.as_str(), base.number.to_string());
        work.progress.doing(ActivityKind::Own, format!("helm rollback {name} {number}"));
        let args =
            ["rollback", name, &number, "--no-hooks", "--server-side=false", "--history-max=0"];
        let args = Vec::from(args.map(str::to_owned));
        match helm::run(host, work, helm, &addon.namespace, args, timeout).await {
            // Some fields cannot return, such as the size of a claim. Helm has undone the others.
            Err(HostError::Failed { .. }) => {
                work.progress.output("the rollback is incomplete; continuing with the upgrade");
                release.again(host).await?.forget_after(host, failed.number).await?;
                break;
            }
            ran => ran?,
        }
    }
    if record.revision == Some(base.number) {
        record.revision = release.again(host).await?.base().map(|it| it.number);
    }
    record.is_rolling_back = false;
    record.write(host, &addon.name).await
}
