//! Goal: the API server of the next version has read all objects of the newest backup.
//! `backup::rehearsal` starts it in a unit of its own.

use quorate_proto::goal::Rehearsal;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::backed_up;
use crate::backup::rehearsal::{self, Order};
use crate::goal::Work;
use crate::goal::host::api_server_files;
use crate::goal::runtime::images;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::render;

pub(super) async fn check(host: &dyn Host, goal: &Rehearsal) -> Result<Finding> {
    let found = match rehearsal::problems(host, &goal.id).await? {
        Some(problems) if problems.is_empty() => return Ok(Finding::Satisfied),
        Some(_) => "failed",
        None => "not run",
    };
    Ok(Finding::Drifted(vec![Drift::new("rehearsal with the newest backup", found, "passed")]))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &Rehearsal) -> Result<()> {
    if check(host, goal).await?.is_satisfied() {
        return Ok(());
    }
    backed_up::install_restic(host, work).await?;
    images::apply(host, work, &goal.images).await?;
    if !goal.files.files.is_empty() {
        api_server_files::apply(host, work, &goal.files).await?;
    }
    let order = Order {
        id: goal.id.clone(),
        plan: goal.plan.clone(),
        image: goal.image.clone(),
        manifest: render::file(host, &goal.on, "kube-apiserver.yaml").await?,
    };
    work.progress.doing(ActivityKind::Own, "starting a temporary control plane");
    backed_up::run_command(host, work, "rehearse", &order).await?;
    let problems = rehearsal::problems(host, &goal.id).await?.unwrap_or_default();
    if problems.is_empty() {
        return Ok(());
    }
    Err(HostError::Refused(format!(
        "{}. Correct that in the running cluster or in cluster.yaml, and run `quorate backup now`",
        problems.join("; ")
    )))
}
