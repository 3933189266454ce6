//! Goal: a control plane has the files of its API server, such as an audit policy.
//!
//! Files of former specifications stay, because the former manifest may be restored.

use quorate_proto::goal::ApiServerFiles;
use quorate_proto::{ActivityKind, Finding};

use crate::goal::{Work, own_file};
use crate::host::{Host, Result};

pub(super) async fn check(host: &dyn Host, goal: &ApiServerFiles) -> Result<Finding> {
    let folder = goal.folder();
    let mut drifts = Vec::new();
    for file in &goal.files {
        let path = format!("{folder}/{}", file.name);
        drifts.extend(own_file::drift(host, &path, &file.content, "as specified").await?);
    }
    Ok(Finding::from_drifts(drifts))
}

pub(in crate::goal) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &ApiServerFiles,
) -> Result<()> {
    let folder = goal.folder();
    work.progress.doing(ActivityKind::Own, format!("writing files to {folder}"));
    for file in &goal.files {
        own_file::put(host, &format!("{folder}/{}", file.name), &file.content).await?;
    }
    Ok(())
}
