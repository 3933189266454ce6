//! Goal: the node has carried out a remedy once, or does not need it.
//!
//! The goal does not say that the remedy has helped: the next diagnosis does.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use quorate_proto::goal::{Action, Component, Interruption, KubeNode, Mending};
use quorate_proto::{ActivityKind, Drift, Finding};

use super::working::{self, AUTHORITY, NETWORK, NETWORK_FOLDER};
use super::{components, dns, out_of_service};
use crate::etcd_data::Member;
use crate::goal::kubeadm::node_registered;
use crate::goal::{Work, others_serve};
use crate::host::{Comparison, Host, HostError, Result};
use crate::kubeadm::{CA, KUBELET_PEM, MANIFESTS, etcd_folder, manifest, pki};
use crate::kubernetes::{SYSTEM, full_name, pods};
use crate::node::etcd_space;

/// The ID of the last request for each subject. A reboot restarts everything anyway.
const DONE: &str = "/run/quorate/mended";
/// Contains the ID while the files are back, and their component has not restarted yet.
const BEGUN: &str = "begun ";

/// A file, and the text that it gets; `None` if it is moved aside.
type Change = (String, Option<String>);

pub(in crate::goal) async fn check(host: &dyn Host, goal: &Mending) -> Result<Finding> {
    let Mending { id, on, action, .. } = goal;
    let done = host.text(&record(action)).await?;
    if done.as_ref() == Some(id) {
        return Ok(Finding::Satisfied);
    }
    if let Some(why) = would_found_a_cluster(host, on, action).await? {
        return Ok(Finding::Refused { why });
    }
    let mut drifts = match drifts(host, on, action).await {
        Err(HostError::Refused(why)) => return Ok(Finding::Refused { why }),
        drifts => drifts?,
    };
    if drifts.is_empty() && done == Some(format!("{BEGUN}{id}")) {
        drifts.push(Drift::new(action.subject(), "partly repaired", "restarted"));
    }
    if let Some(component) = action.component()
        && components::is_in_use(host, component, on).await?
    {
        if *action == Action::Restart(component) && components::is_server(component) {
            // It has recovered since the diagnosis.
            return Ok(Finding::Satisfied);
        }
        drifts = drifts.into_iter().map(Drift::in_use).collect();
    }
    Ok(Finding::from_drifts(drifts))
}

pub(in crate::goal) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &Mending) -> Result<()> {
    let Mending { id, on, action, .. } = goal;
    match check(host, goal).await? {
        Finding::Satisfied => return Ok(()),
        Finding::Refused { why } => return Err(HostError::Refused(why)),
        Finding::Drifted(_) | Finding::Unknown { .. } => {}
    }
    let serves = match action.component() {
        Some(component) => components::serves(host, component, on).await?,
        None => false,
    };
    if serves {
        others_serve::wait(host, work, on).await?;
    }
    let changes = changes(host, on, action).await?;
    if !changes.is_empty() {
        host.write(&record(action), format!("{BEGUN}{id}").as_bytes(), 0o600).await?;
    }
    for (path, text) in &changes {
        work.progress.doing(ActivityKind::Own, format!("copying {path} to /etc/quorate"));
        working::replace(host, path, text.as_deref()).await?;
    }
    act(host, work, on, action).await?;
    host.write(&record(action), id.as_bytes(), 0o600).await
}

/// Returns why an action must not start the member of the node: without its data and its seal, it
/// would initialise an empty cluster.
async fn would_found_a_cluster(
    host: &dyn Host,
    on: &KubeNode,
    action: &Action,
) -> Result<Option<String>> {
    let starts = action.interrupts().is_some_and(|it| it != Interruption::Balancer);
    let is_at_risk = starts
        && Member::of(host).await?.is_some_and(|member| !member.is_sealed)
        && !etcd_folder::has_data(host).await?
        && !components::runs(host, Component::Etcd, on).await?;
    Ok(is_at_risk.then(|| {
        format!("the etcd member of {} has no data: follow docs/runbooks/wrong-data.md", on.node)
    }))
}

fn record(action: &Action) -> String {
    format!("{DONE}-{}", action.subject())
}

async fn drifts(host: &dyn Host, on: &KubeNode, action: &Action) -> Result<Vec<Drift>> {
    let restart = |what: String| Drift::new(what, "not working", "restarted");
    let put_back = |(path, text): Change| {
        let wanted = if text.is_some() { "put back" } else { "moved aside" };
        Drift::new(
            path,
            "changed since it worked",
            format!("{wanted}, with a copy in /etc/quorate"),
        )
    };
    Ok(match action {
        Action::Restart(component) => vec![restart(component.to_string())],
        Action::PutBack(_) | Action::PutBackAuthority | Action::PutBackNetwork => {
            changes(host, on, action).await?.into_iter().map(put_back).collect()
        }
        Action::PutBackDns => dns::drifts(host).await?,
        Action::RestartNetworkPlugin
        | Action::RestartKubeProxy
        | Action::RestartPod(_)
        | Action::RestartDns => {
            selected(host, on, action).await?.iter().map(full_name).map(restart).collect()
        }
        Action::EndAlarm => Vec::from_iter(alarm(host).await?),
        Action::Release(node) => Vec::from_iter(out_of_service::to_add(host, node).await?),
        Action::Readmit(node) => Vec::from_iter(out_of_service::to_remove(host, node).await?),
        _ => return Err(HostError::Refused("this agent does not know the remedy".to_owned())),
    })
}

async fn act(host: &dyn Host, work: &Work<'_>, on: &KubeNode, action: &Action) -> Result<()> {
    if let Some(component) = action.component() {
        if components::is_pod(component, on) && matches!(action, Action::PutBack(_)) {
            let path = manifest::path(component.id());
            if host.read(&path).await?.is_none() {
                // Another goal writes it.
                return Ok(());
            }
            // The kubelet ends a pod when a copy of its manifest disappears.
            host.recreate(&path).await?;
        }
        return components::restart(host, work, component, on).await;
    }
    if let Action::Release(node) | Action::Readmit(node) = action {
        return out_of_service::set(host, node, matches!(action, Action::Release(_))).await;
    }
    if *action == Action::PutBackDns {
        return dns::put_back(host, work).await;
    }
    if *action == Action::EndAlarm {
        return host.end_corrupt_alarm(etcd_space::own(host).await?.0).await;
    }
    if *action != Action::PutBackNetwork {
        for pod in selected(host, on, action).await? {
            node_registered::restart(host, work, &pod).await?;
        }
    }
    Ok(())
}

/// Returns the files that an action changes.
async fn changes(host: &dyn Host, on: &KubeNode, action: &Action) -> Result<Vec<Change>> {
    let changed = async |name| match working::read(host, name).await? {
        Some(record) => record.changed(host).await,
        None => Ok(Vec::new()),
    };
    if let Action::PutBack(component) = action {
        let mut changes = changed(component.id()).await?;
        if *component == Component::Etcd && !etcd_folder::has_data(host).await? {
            changes.clear();
        }
        if components::is_pod(*component, on) {
            changes.extend(unusable_manifests(host, *component, changes.is_empty()).await?);
        }
        return Ok(changes);
    }
    if *action == Action::PutBackAuthority {
        // A machine that has joined another cluster has a certificate of that one too.
        let own = host.read(KUBELET_PEM).await?.unwrap_or_default();
        let mut changes = changed(AUTHORITY).await?;
        changes.retain(|(path, ca)| {
            path == CA && ca.as_ref().is_some_and(|ca| pki::is_issued_by(&own, ca.as_bytes()))
        });
        return Ok(changes);
    }
    if *action == Action::PutBackNetwork { new_networks(host).await } else { Ok(Vec::new()) }
}

/// Returns the further files that define a static pod and, if there is nothing to put back, its own
/// one if that is no pod.
async fn unusable_manifests(
    host: &dyn Host,
    component: Component,
    includes_own: bool,
) -> Result<Vec<Change>> {
    let (own, mut found) = (manifest::path(component.id()), Vec::new());
    for name in host.list(MANIFESTS).await?.iter().filter(|name| !name.starts_with('.')) {
        let path = format!("{MANIFESTS}/{name}");
        // The kubelet skips folders.
        let Ok(Some(content)) = host.read(&path).await else { continue };
        let is_unusable = if path == own {
            includes_own && manifest::StaticPod::parse(&content).is_none()
        } else {
            manifest::name(&manifest::yaml(&content)) == component.id()
        };
        found.extend(is_unusable.then_some((path, None)));
    }
    Ok(found)
}

/// Returns the network configurations that have appeared, and hide a recorded one.
async fn new_networks(host: &dyn Host) -> Result<Vec<Change>> {
    let Some(record) = working::read(host, NETWORK).await? else { return Ok(Vec::new()) };
    let names = host.list(NETWORK_FOLDER).await?.into_iter();
    let is_read = |name: &String| {
        name.rsplit_once('.').is_some_and(|(_, it)| ["conf", "conflist", "json"].contains(&it))
    };
    let paths = Vec::from_iter(names.filter(is_read).map(|it| format!("{NETWORK_FOLDER}/{it}")));
    let before = paths.iter().position(|path| record.files.contains_key(path)).unwrap_or(0);
    Ok(paths.into_iter().take(before).map(|path| (path, None)).collect())
}

/// Returns the pods of this node that an action restarts. None is that of a tenant.
async fn selected(host: &dyn Host, on: &KubeNode, action: &Action) -> Result<Vec<Pod>> {
    let mut all = node_registered::own_pods(host, &on.node).await?;
    all.retain(|pod| {
        let namespace = pod.namespace().unwrap_or_default();
        let app = pod.labels().get("k8s-app").filter(|_| namespace == SYSTEM).map(String::as_str);
        if let Action::RestartPod(name) = action {
            return namespace.starts_with("kube-") && full_name(pod) == *name;
        }
        (*action == Action::RestartNetworkPlugin && pods::is_network_plugin(pod))
            || (*action == Action::RestartKubeProxy && app == Some("kube-proxy"))
            || (*action == Action::RestartDns && app == Some("kube-dns"))
    });
    Ok(all)
}

/// Returns the difference if etcd has the alarm CORRUPT.
///
/// # Errors
/// If the members that answer have different data.
async fn alarm(host: &dyn Host) -> Result<Option<Drift>> {
    const CORRUPT: &str = "CORRUPT";
    if !etcd_space::own(host).await?.1.alarms.iter().any(|it| it == CORRUPT) {
        return Ok(None);
    }
    if let Some(diverged) = host.etcd_divergence(Comparison::Hashes).await?.first() {
        return Err(HostError::Refused(format!(
            "the members of etcd have different data ({}): follow docs/runbooks/wrong-data.md",
            diverged.evidence
        )));
    }
    Ok(Some(Drift::new("the alarm of etcd", CORRUPT, "none")))
}
