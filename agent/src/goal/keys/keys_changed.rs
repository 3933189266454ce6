//! Goal: the node has the files of a stage of the rotation, and its servers have started with them.
//!
//! The files of two successive stages work together, so a failed step is repeated, not rolled back.

use std::time::Duration;

use quorate_proto::goal::{KeyChange, KeyStage};
use quorate_proto::{ActivityKind, Drift, Finding};

use super::restart;
use crate::backup;
use crate::goal::etcd::etcd_certificate;
use crate::goal::kubeadm::{certificates, encryption_config};
use crate::goal::{Work, others_serve};
use crate::host::{Host, HostError, Result};
use crate::kubeadm::keyring::{Keyring, Part, Rotation};
use crate::kubeadm::{etcd_origin, transfer};

/// client-go reads the file of its token again after a minute.
const TOKEN_CACHE: Duration = Duration::from_secs(65);

pub(in crate::goal) async fn check(host: &dyn Host, goal: &KeyChange) -> Result<Finding> {
    let keyring = Keyring::read(host).await?;
    if keyring.rotation.is_none() && goal.stage == KeyStage::Complete {
        return Ok(Finding::Satisfied);
    }
    let own = keyring.progress().filter(|own| own.id == goal.id && own.pending() >= goal.stage);
    let Some(own) = own else {
        let why = "has not reached the previous stage of the rotation: run the same command again";
        return Ok(Finding::Refused { why: why.to_owned() });
    };
    if own.pending() > goal.stage {
        return Ok(Finding::Satisfied);
    }
    let found = if own.is_reached { own.stage.meaning() } else { "interrupted" };
    let drift = Drift::new("keys", found, goal.stage.meaning());
    if !goal.stage.restarts() {
        return Ok(Finding::Drifted(vec![drift]));
    }
    // With a difference of this kind, the node has its turn before those that serve.
    let unfinished = (!own.is_reached).then(|| Drift::new("servers", "not tested yet", "serving"));
    Ok(Finding::from_drifts([drift.in_use()].into_iter().chain(unfinished)))
}

pub(in crate::goal) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &KeyChange,
) -> Result<()> {
    match check(host, goal).await? {
        Finding::Satisfied => return Ok(()),
        Finding::Refused { why } | Finding::Unknown { why } => return Err(HostError::Refused(why)),
        Finding::Drifted(_) => {}
    }
    let mut keyring = Keyring::read(host).await?;
    if goal.stage == KeyStage::Complete {
        transfer::end(host).await?;
        backup::require_another(host).await?;
        return Keyring { rotation: None, changed_s: host.clock_s().await, ..keyring }
            .write(host)
            .await;
    }
    if goal.stage.restarts() {
        let serving = || restart::serving(host, goal);
        others_serve::wait_unless_down(host, work, &goal.on, serving).await?;
        advance(&mut keyring, goal.stage, false);
        keyring.write(host).await?;
        encryption_config::refresh(host, &keyring).await?;
        if let Some(rotation) = &keyring.rotation {
            write_files(host, work, goal, rotation).await?;
        }
        Box::pin(restart::servers(host, work, goal)).await?;
    } else {
        work.progress.doing(ActivityKind::Wait, "waiting until pods have read their new tokens");
        host.pause(TOKEN_CACHE).await;
    }
    if goal.stage == KeyStage::Trusted {
        backup::require_another(host).await?;
    }
    advance(&mut keyring, goal.stage, true);
    keyring.write(host).await
}

fn advance(keyring: &mut Keyring, stage: KeyStage, is_reached: bool) {
    let Some(Rotation { progress, pairs }) = &mut keyring.rotation else { return };
    progress.stage = stage;
    progress.is_reached = is_reached;
    if stage >= KeyStage::Signing {
        keyring.signing = pairs.get(&Part::ServiceAccounts).map(|pair| pair.key.clone());
    }
}

async fn write_files(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &KeyChange,
    rotation: &Rotation,
) -> Result<()> {
    let KeyChange { on, stage, .. } = goal;
    let signs = *stage >= KeyStage::Signing;
    for (part, pair) in &rotation.pairs {
        let has_key_file = match part {
            Part::ServiceAccounts => false,
            Part::FrontProxy => true,
            Part::Etcd => goal.keeps_etcd_key || host.read(part.key_path()).await?.is_some(),
        };
        if signs && has_key_file {
            host.write(part.key_path(), pair.key.expose().as_bytes(), 0o600).await?;
        }
        let mut file = pair.trusted(*stage);
        if *part == Part::Etcd {
            file +=
                &etcd_origin::comment(&host.read(part.public_path()).await?.unwrap_or_default());
        }
        host.write(part.public_path(), file.as_bytes(), 0o644).await?;
    }
    if signs && on.is_control_plane() {
        certificates::follow_rotation(host, work, on).await?;
    }
    if signs
        && !on.cluster.is_stacked()
        && let Some(authority) = rotation.pairs.get(&Part::Etcd)
    {
        etcd_certificate::follow_rotation(host, on, authority).await?;
    }
    Ok(())
}
