//! Goal: a service is active, now and after a reboot.

use quorate_proto::goal::Service;
use quorate_proto::{ActivityKind, Finding};

use crate::goal::Work;
use crate::host::systemd::ServiceState;
use crate::host::{Host, HostError, Result};

pub(super) async fn check(host: &dyn Host, service: &Service) -> Result<Finding> {
    let state = ServiceState::of(host, &service.unit).await?;
    Ok(Finding::refused(state.masked()).unwrap_or_else(|| Finding::from_drifts(state.drifts())))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, service: &Service) -> Result<()> {
    let unit = &service.unit;
    work.progress.doing(ActivityKind::Own, format!("starting {unit}"));
    let state = ServiceState::of(host, unit).await?;
    if !state.installed() {
        return Err(HostError::Refused(format!(
            "the service {unit} does not exist on this node: install its package"
        )));
    }
    state.enable_and_start(host).await
}
