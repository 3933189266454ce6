//! Goal: the member of this node has returned the free space in its database. It answers no request
//! meanwhile, so the others have to.

use std::time::Duration;

use quorate_proto::goal::Defragmentation;
use quorate_proto::{ActivityKind, Drift, EtcdDatabase, Finding};

use crate::goal::{Work, wait};
use crate::host::{Command, Host, HostError, Result, Upkeep};
use crate::kubeadm::etcd_folder;
use crate::node::etcd_space;

/// The ID of the last request. Sizes do not show its end, since a busy member soon has free pages
/// again.
const ANSWERED: &str = "/run/quorate/etcd-defragmented";
/// Elections take seconds.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn check(host: &dyn Host, request: &Defragmentation) -> Result<Finding> {
    if host.text(ANSWERED).await?.as_ref() == Some(&request.id) {
        return Ok(Finding::Satisfied);
    }
    let (_, own) = etcd_space::own(host).await?;
    let found = format!("{} MiB, {} MiB in use", own.bytes >> 20, own.used_bytes >> 20);
    let compacted = if request.compact.is_some() { "compacted and " } else { "" };
    let drift = Drift::new("the database of etcd", found, format!("{compacted}defragmented"));
    // A full etcd accepts no write that this could interrupt, and a lost member can only be removed
    // after the alarm.
    let is_stuck = own.is_full() && etcd_space::of_api_server(host).await.is_err();
    Ok(Finding::Drifted(vec![if is_stuck { drift } else { drift.in_use() }]))
}

pub(super) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    request: &Defragmentation,
) -> Result<()> {
    if check(host, request).await?.is_satisfied() {
        return Ok(());
    }
    let what = "all etcd members answer, and have a leader";
    wait::until(|| answering(host), host, work, what, TIMEOUT).await?;
    let (url, before) = etcd_space::own(host).await?;
    if let Some(revision) = request.compact {
        work.progress.doing(ActivityKind::Own, format!("compacting up to revision {revision}"));
        host.maintain_etcd(url, Upkeep::Compact { revision }).await?;
    }
    check_disk(host, &etcd_space::own(host).await?.1).await?;
    work.progress.doing(ActivityKind::Own, format!("defragmenting {} MiB", before.bytes >> 20));
    host.maintain_etcd(url, Upkeep::Defragment).await?;
    wait::until(|| answering(host), host, work, what, TIMEOUT).await?;
    host.write(ANSWERED, request.id.as_bytes(), 0o600).await
}

/// Returns whether the voters work. Their health does not show that during an alarm.
async fn answering(host: &dyn Host) -> Result<Finding> {
    let (_, own) = etcd_space::own(host).await?;
    if own.is_full() && own.has_leader {
        return Ok(Finding::Satisfied);
    }
    let voters = etcd_space::of_api_server(host).await?.into_iter();
    let alone = voters.filter(|(_, database)| !database.has_leader);
    Ok(Finding::from_drifts(alone.map(|(url, _)| Drift::new(url, "no leader", "a leader"))))
}

/// Requires space for the copy that etcd writes beside its database: it exits if the disk is full.
async fn check_disk(host: &dyn Host, database: &EtcdDatabase) -> Result<()> {
    let data = etcd_folder::member(host).await?;
    let df = Command::new("df", &["--output=avail", "--block-size=1M", "--", &data]);
    let printed = host.output_of(&df).await?;
    let free = printed.split_whitespace().last().unwrap_or("none");
    let needed_mib = database.used_bytes.div_ceil(1 << 20);
    if free.parse().is_ok_and(|free_mib: u64| free_mib >= needed_mib) {
        return Ok(());
    }
    Err(HostError::Refused(format!(
        "a defragmentation needs {needed_mib} MiB of free space in {data}, and there are \
         {free}: free space there, then run the same command again"
    )))
}
