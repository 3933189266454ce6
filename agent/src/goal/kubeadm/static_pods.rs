//! Goal: the static pods of a control plane run with the wanted version and arguments.

use std::time::Duration;

use quorate_proto::goal::KubeNode;
use quorate_proto::{ActivityKind, Drift, Finding, Version};

use super::controllers_ready::{CONTROLLERS, is_healthy};
use super::crashes::Starts;
use super::manifests::Manifest;
use super::{api_server, guard, pods, successors};
use crate::goal::etcd::member_upgrade;
use crate::goal::host::api_server_files;
use crate::goal::others_serve;
use crate::goal::repair::put_back;
use crate::goal::replacement::Replacement;
use crate::goal::{Work, wait};
use crate::host::systemd::ServiceState;
use crate::host::{Host, HostError, Process, Result};
use crate::kubeadm::manifest::StaticPod;
use crate::kubeadm::{MANIFESTS, etcd_folder, manifest, phase};

const API_SERVER: &str = "kube-apiserver";
const COMPONENTS: [&str; 3] = [API_SERVER, "kube-controller-manager", "kube-scheduler"];
const REPLACEMENT: Replacement = Replacement {
    name: "static-pods",
    component: "the control plane",
    files: &[
        "/etc/kubernetes/manifests/kube-apiserver.yaml",
        "/etc/kubernetes/manifests/kube-controller-manager.yaml",
        "/etc/kubernetes/manifests/kube-scheduler.yaml",
    ],
    mode: 0o600,
};

/// The kubelet stops the old processes within their grace period of 30 s. The new ones start in ten
/// seconds each, or in a minute on a slow machine.
const TIMEOUT: Duration = Duration::from_secs(240);

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let found = check_manifests(host, node).await?;
    if found.is_satisfied() { check_loaded_files(host, node).await } else { Ok(found) }
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    Box::pin(apply_manifests(host, work, node)).await?;
    if api_server_files::outdated(host, node).await?.is_empty() {
        return Ok(());
    }
    if !ServiceState::of(host, "kubelet").await?.active() {
        return Err(HostError::Refused(format!(
            "the API server of {} has to restart for its restored files, and no kubelet would start \
             it again: run `systemctl start kubelet` there, then the same command again",
            node.node
        )));
    }
    others_serve::wait_unless_down(host, work, node, || api_server::check(host, node)).await?;
    work.progress.doing(ActivityKind::Own, format!("restarting {API_SERVER}"));
    api_server::hand_over_clients(host, work, node).await?;
    // It may have exited by now, and have a successor with the same arguments.
    if !api_server_files::outdated(host, node).await?.is_empty() {
        api_server::kill(host, node).await?;
    }
    let what = format!("the previous API server of {} has ended", node.node);
    wait::until(|| check_loaded_files(host, node), host, work, &what, TIMEOUT).await?;
    api_server::apply(host, work, node).await
}

async fn check_loaded_files(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let drift =
        || Drift::new("files of the running kube-apiserver", "edited", "as specified").in_use();
    let is_due = !api_server_files::outdated(host, node).await?.is_empty()
        || api_server_files::are_edited(host, node).await?;
    Ok(Finding::from_drifts(is_due.then(drift)))
}

async fn check_manifests(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let mut drifts = Vec::new();
    for component in COMPONENTS {
        let path = manifest::path(component);
        // A new machine has no kubeadm yet.
        if host.read(&path).await?.is_none() {
            if let Some(why) = put_back::renamed(host, component).await? {
                return Ok(Finding::Refused { why });
            }
            drifts.push(Drift::new(path, "missing", node.cluster.image(component)));
            continue;
        }
        match Manifest::read(host, node, component).await?.check(host).await? {
            Finding::Satisfied => {}
            Finding::Drifted(found) => drifts.extend(found),
            other @ (Finding::Refused { .. } | Finding::Unknown { .. }) => return Ok(other),
        }
    }
    if drifts.is_empty() && REPLACEMENT.is_pending(host).await? {
        let what = format!("the changed manifests in {MANIFESTS}");
        drifts.push(Drift::new(what, "not tested yet", "serving").in_use());
    }
    Ok(Finding::from_drifts(drifts))
}

async fn apply_manifests(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    guard::refuse_foreign_data(host, node, work.material).await?;
    refuse_version(host, node).await?;
    // Without a member of etcd on this node, no API server has served yet, so no change can be
    // tested.
    let awaits_etcd = node.cluster.is_stacked() && !etcd_folder::has_data(host).await?
        // An administrator may have moved the data.
        && !api_server::check(host, node).await.is_ok_and(|it| it.is_satisfied());
    let is_first = awaits_etcd || manifest::read(host, API_SERVER).await?.is_none();
    if is_first {
        // After a reset, the replaced files belong to the former cluster.
        REPLACEMENT.discard(host).await?;
    }
    for component in COMPONENTS {
        Manifest::put_back(host, node, component).await?;
    }
    let files = host.list(MANIFESTS).await?;
    if !files.iter().any(|file| COMPONENTS.contains(&manifest::component(file))) {
        // `kubeadm join` would write the same, but needs a token and an API server.
        phase::init(host, work, node, "control-plane all").await?;
    }
    let found = check_manifests(host, node).await?;
    if let Some(why) = found.refusals().next() {
        return Err(HostError::Refused(why.to_owned()));
    }
    if is_first || !(found.is_in_use() || REPLACEMENT.is_pending(host).await?) {
        return write(host, work, node).await;
    }
    let includes_member = is_minor_upgrade(host, node).await?
        && member_upgrade::prepare(host, work, node, REPLACEMENT.is_pending(host).await?).await?;
    others_serve::wait_unless_down(host, work, node, || api_server::check(host, node)).await?;
    let before = Starts::before_change(host, &node.node, &COMPONENTS, &REPLACEMENT).await?;
    let change = async {
        write(host, work, node).await?;
        if includes_member {
            return Box::pin(wait_with_member(host, work, node, &before)).await;
        }
        wait(host, work, node, &before).await
    };
    let undo = async { wait(host, work, node, &starts(host, node).await?).await };
    REPLACEMENT.apply(host, work, change, undo).await
}

async fn write(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    for component in COMPONENTS {
        Manifest::read(host, node, component).await?.write(host, work).await?;
    }
    Ok(())
}

/// Refuses a version to which the running components cannot change.
async fn refuse_version(host: &dyn Host, node: &KubeNode) -> Result<()> {
    let wanted = node.cluster.version;
    // An older minor version must not start on the data of this one, also in a rollback.
    let may_change = |found: Version| {
        found.can_change_to(wanted, 1)
            || (node.cluster.custom.downgrade.is_some() && found.minor == wanted.minor)
    };
    for component in COMPONENTS {
        let Some(pod) = manifest::read(host, component).await? else { continue };
        let found = pod.tag();
        if !found.parse::<Version>().is_ok_and(may_change) {
            return Err(HostError::Refused(format!(
                "{} runs {component} {found}, which changes to a newer patch version or the next minor \
                 version, and not to {wanted}",
                node.node
            )));
        }
    }
    Ok(())
}

/// Returns whether the API server has last served with an older minor version.
async fn is_minor_upgrade(host: &dyn Host, node: &KubeNode) -> Result<bool> {
    let path = manifest::path(API_SERVER);
    let tested = if REPLACEMENT.is_pending(host).await? {
        REPLACEMENT.former(host, &path).await?
    } else {
        host.read(&path).await?
    };
    let version = tested.and_then(|text| StaticPod::parse(&text)?.tag().parse::<Version>().ok());
    Ok(version.is_some_and(|version| version.minor < node.cluster.version.minor))
}

async fn starts(host: &dyn Host, node: &KubeNode) -> Result<Starts> {
    Starts::count(host, &node.node, &COMPONENTS).await
}

/// Kills the API server of the former manifest once the kubelet is stopping it.
///
/// It no longer listens, but waits for its watches until the kubelet kills it after 30 s. By
/// then the controller manager and the scheduler, which use only this API server, would lose
/// their leases.
async fn end_former_api_server(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
    before: &Starts,
) -> Result<()> {
    let what = format!("the former API server of {} accepts no more requests", node.node);
    wait::until(|| closed(host, node, before), host, work, &what, TIMEOUT).await?;
    let former = former_api_servers(host, node, before).await?;
    if !former.is_empty() {
        api_server::await_clients(host, work, node, &former).await;
    }
    for process in former {
        host.kill(API_SERVER, &process.arguments).await?;
    }
    Ok(())
}

/// Returns whether no API server of a former manifest accepts requests.
async fn closed(host: &dyn Host, node: &KubeNode, before: &Starts) -> Result<Finding> {
    let is_ready = api_server::check(host, node).await?.is_satisfied();
    let former = if is_ready { former_api_servers(host, node, before).await? } else { Vec::new() };
    let open = former.iter().map(|_| Drift::new("kube-apiserver", "listening", "ending"));
    Ok(Finding::from_drifts(open))
}

/// Returns the processes of API servers that run by a former manifest: with other arguments, or
/// since before the change.
async fn former_api_servers(
    host: &dyn Host,
    node: &KubeNode,
    before: &Starts,
) -> Result<Vec<Process>> {
    let wanted = manifest::read(host, API_SERVER).await?.unwrap_or_default().args;
    let is_changed = REPLACEMENT.is_changed(host, &manifest::path(API_SERVER)).await?;
    let mut found = api_server::processes(host, node).await?;
    found.retain(|process| {
        let is_former = is_changed && before.is_former(process);
        is_former || !manifest::has_args(process, &wanted)
    });
    Ok(found)
}

/// Waits until the pods run with their manifests and are ready.
///
/// # Errors
/// If one of them crashes.
async fn wait(host: &dyn Host, work: &Work<'_>, node: &KubeNode, before: &Starts) -> Result<()> {
    end_former_api_server(host, work, node, before).await?;
    if successors::former_have_ended(host, work, node, &REPLACEMENT, before).await? {
        successors::start(host, work, node, &REPLACEMENT, before).await?;
    }
    await_serving(host, work, node, before).await
}

/// Does the same, and upgrades the etcd member while no API server runs.
async fn wait_with_member(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
    before: &Starts,
) -> Result<()> {
    end_former_api_server(host, work, node, before).await?;
    let start = async {
        if before.is_of_change() {
            successors::start(host, work, node, &REPLACEMENT, before).await?;
        }
        Ok(())
    };
    member_upgrade::apply(host, work, node, start).await?;
    // An API server exits after 20 s without etcd, which says nothing about its manifest.
    await_serving(host, work, node, &starts(host, node).await?.since_change_of(before)).await
}

async fn await_serving(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
    before: &Starts,
) -> Result<()> {
    let what = format!("the static pods of {} are ready with their manifests", node.node);
    wait::until(|| serving(host, node, before), host, work, &what, TIMEOUT).await
}

async fn serving(host: &dyn Host, node: &KubeNode, before: &Starts) -> Result<Finding> {
    if let Some(why) = starts(host, node).await?.crash_since(before, host).await? {
        return Ok(Finding::Refused { why });
    }
    for found in [running(host).await?, api_server::check(host, node).await?] {
        if !found.is_satisfied() {
            return Ok(found);
        }
    }
    controllers_serve(host, node, before).await
}

/// Returns whether the controller manager and the scheduler of changed manifests serve.
async fn controllers_serve(host: &dyn Host, node: &KubeNode, before: &Starts) -> Result<Finding> {
    let mut drifts = Vec::new();
    for (component, port) in CONTROLLERS {
        if !REPLACEMENT.is_changed(host, &manifest::path(component)).await? {
            continue;
        }
        let found = if before.are_former(&host.processes(component).await?) {
            "outdated"
        } else if !is_healthy(host, node, component, port).await? {
            "not healthy"
        } else {
            continue;
        };
        drifts.push(Drift::new(component, found, "healthy"));
    }
    Ok(Finding::from_drifts(drifts))
}

/// Returns whether the process of each component has the arguments of its manifest.
async fn running(host: &dyn Host) -> Result<Finding> {
    let mut drifts = Vec::new();
    for component in COMPONENTS {
        let wanted = manifest::read(host, component).await?.unwrap_or_default();
        if host.processes(component).await?.is_empty() {
            drifts.push(Drift::new(format!("process {component}"), "none", "running"));
        }
        drifts.extend(pods::process_drifts(host, component, &wanted.args, &[]).await?);
    }
    Ok(Finding::from_drifts(drifts))
}
