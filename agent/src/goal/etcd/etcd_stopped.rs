//! Goal: etcd and the API server of this node have ended for a restore. Nothing is deleted: their
//! data and manifests are moved to a folder.
//!
//! All nodes stop together, so this is no interruption for which the others would have to serve.
//! While any API server runs, clients could read former data.

use std::time::Duration;

use quorate_proto::{Drift, Finding, Restore, RestoreRecord, RestoreStage};

use super::{SERVICE, first_start};
use crate::backup;
use crate::backup::restore::{self, make_folder, rename};
use crate::goal::replacement::Replacement;
use crate::goal::{Work, wait};
use crate::host::systemd::{ServiceState, systemctl};
use crate::host::{Command, Host, Process, Result};
use crate::kubeadm::manifest::StaticPod;
use crate::kubeadm::{etcd_folder, manifest};

const KUBELET: &str = "kubelet";
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn check(host: &dyn Host, restore: &Restore) -> Result<Finding> {
    let found = match restore::stage(host, restore).await? {
        Some(RestoreStage::Stopped | RestoreStage::Restored) => return Ok(Finding::Satisfied),
        Some(RestoreStage::Stopping) => "ending",
        None => "in use",
    };
    let drift = Drift::new("etcd and the API server", found, "stopped");
    let restarts_kubelet = ServiceState::of(host, KUBELET).await?.active_or_starting();
    let kubelet = restarts_kubelet.then(|| Drift::of_service("kubelet", "active", "restarted"));
    Ok(Finding::from_drifts([drift].into_iter().chain(kubelet)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, restore: &Restore) -> Result<()> {
    if check(host, restore).await?.is_satisfied() {
        return Ok(());
    }
    // The manifest that names the folder is about to move.
    etcd_folder::record(host, &etcd_folder::read(host).await?).await?;
    let record = |stage| RestoreRecord { restore: restore.clone(), stage, backup: None };
    restore::set_record(host, &record(RestoreStage::Stopping)).await?;
    backup::outdate(host).await?;
    first_start::end(host).await?;
    let former = restore::former(host, restore).await?;
    for component in manifest::COMPONENTS {
        keep(host, &manifest::path(component), &format!("{former}/{component}.yaml")).await?;
    }
    if ServiceState::of(host, SERVICE).await?.in_use() {
        let disable = Command::new("systemctl", &["disable", "--now", "--", "etcd.service"]);
        host.output_of(&disable.within(TIMEOUT)).await?;
    }
    // After a restart without an API server, the kubelet ends no pods.
    if ServiceState::of(host, KUBELET).await?.active_or_starting() {
        systemctl(host, "stop", KUBELET).await?;
    }
    let what = "etcd and the API server have ended";
    wait::until(
        async || ended(host, &former, &manifest::COMPONENTS).await,
        host,
        work,
        what,
        TIMEOUT,
    )
    .await?;
    prefer_tested(host, &former).await?;
    keep(host, &etcd_folder::member(host).await?, &format!("{former}/member")).await?;
    let kubelet = ServiceState::of(host, KUBELET).await?;
    if kubelet.installed() {
        kubelet.enable_and_start(host).await?;
    }
    restore::set_record(host, &record(RestoreStage::Stopped)).await
}

/// Keeps the manifests with which the control plane last served, if their change was interrupted:
/// the new ones may be why it is down.
async fn prefer_tested(host: &dyn Host, former: &str) -> Result<()> {
    for component in manifest::COMPONENTS {
        let name = if component == SERVICE { SERVICE } else { "static-pods" };
        let change = Replacement { name, component, files: &[], mode: 0o600 };
        let path = format!("{former}/{component}.yaml");
        if change.is_pending(host).await?
            && let Some(tested) = change.former(host, &manifest::path(component)).await?
            && let Some(untested) = host.read(&path).await?
        {
            // A newer version may have written data that the former one does not read.
            let image = |text: &[u8]| StaticPod::parse(text).map(|pod| pod.image);
            if image(&tested) == image(&untested) {
                host.write(&path, &tested, change.mode).await?;
            }
        }
    }
    Ok(())
}

/// Moves a file or folder to the folder of former data, if it exists. An empty one would keep
/// kubeadm from using a new machine.
async fn keep(host: &dyn Host, path: &str, former: &str) -> Result<()> {
    if host.read(path).await.is_ok_and(|file| file.is_none()) && host.list(path).await?.is_empty() {
        return Ok(());
    }
    let (folder, _) = former.rsplit_once('/').unwrap_or_default();
    make_folder(host, folder).await?;
    rename(host, path, former).await
}

/// Kills the components that still run with the manifests in a folder. etcd has its writes on the
/// disk before it confirms them.
pub(in crate::goal) async fn ended(
    host: &dyn Host,
    former: &str,
    components: &[&str],
) -> Result<Finding> {
    let mut drifts = Vec::new();
    for component in components.iter().copied() {
        let identity = identifying_argument(component);
        let manifest = host.read(&format!("{former}/{component}.yaml")).await?;
        let Some(pod) = manifest.and_then(|it| StaticPod::parse(&it)) else { continue };
        let processes = host.processes(component).await?.into_iter();
        let is_it = |it: &Process| {
            manifest::process_args(it).get(identity).map(String::as_str) == pod.arg(identity)
                || manifest::has_args(it, &pod.args)
        };
        for process in processes.filter(is_it) {
            host.kill(component, &process.arguments).await?;
            drifts.push(Drift::new(format!("process {component}"), "running", "ended"));
        }
    }
    Ok(Finding::from_drifts(drifts))
}

/// Returns an argument whose value the same program in the pod of an application does not share.
fn identifying_argument(component: &str) -> &'static str {
    match component {
        "etcd" => "initial-advertise-peer-urls",
        "kube-apiserver" => "advertise-address",
        _ => "kubeconfig",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn only_the_members_etcd_is_killed() {
        const PEER: &str = "--initial-advertise-peer-urls";
        for (address, running, is_killed) in [
            ("10.0.0.1", ["--name=previous", "10.0.0.1"], true),
            ("10.0.0.1", ["--name=cp-1", "10.244.0.5"], false),
            ("$(IP)", ["--name=cp-1", "10.0.0.1"], true),
            ("$(IP)", ["--name=application", "10.244.0.5"], false),
        ] {
            let host = FakeHost::bare();
            let command = format!("[etcd, --name=cp-1, '{PEER}=https://{address}:2380']");
            let manifest = format!("spec: {{containers: [{{command: {command}}}]}}");
            host.state().put("/previous/etcd.yaml", &manifest);
            let [name, own_address] = running;
            let arguments = vec![name.to_owned(), format!("{PEER}=https://{own_address}:2380")];
            host.state().in_pods.push(("etcd".to_owned(), arguments));
            let finding = ended(&host, "/previous", &["etcd"]).await.unwrap();
            assert_eq!(!finding.is_satisfied(), is_killed, "{address}: {running:?}");
        }
    }
}
