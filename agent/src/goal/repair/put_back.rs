//! Selects the files that a remedy changes: only those that the failure of a component names.

use quorate_proto::diagnosis::Cause;
use quorate_proto::goal::{Component, KubeNode};

use super::components::{self, Condition};
use super::working::{self, AUTHORITY, CONTAINERD_CONFIG};
use crate::host::{Host, HostError, Result};
use crate::kubeadm::manifest::{self, StaticPod};
use crate::kubeadm::{CA, KUBELET_CONFIG, KUBELET_PEM, MANIFESTS, etcd_folder, pki};
use crate::kubernetes::SYSTEM;
use crate::node::observe;

/// The change of one file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) path: String,
    /// `None` if the file is moved aside.
    pub(super) text: Option<String>,
    /// Whether the present file is itself shown to be wrong, so that it never returns.
    pub(super) is_invalid: bool,
}

impl Change {
    pub(super) fn moved_aside(path: String) -> Self {
        Self { path, text: None, is_invalid: true }
    }
}

/// Returns the files of a component to put back; none if it serves with usable ones.
pub(super) async fn of_component(
    host: &dyn Host,
    component: Component,
    node: &KubeNode,
) -> Result<Vec<Change>> {
    let mut changes = Vec::new();
    for (path, text) in changed(host, component.id()).await? {
        let is_invalid = is_unusable(&path, host.text(&path).await?.as_deref());
        changes.push(Change { path, text, is_invalid });
    }
    if component == Component::Etcd && !has_same_data(host, &changes).await? {
        changes.clear();
    }
    if changes.is_empty() && components::is_pod(component, node) {
        // Another goal writes the manifest again.
        let path = manifest::path(component.id());
        let is_no_pod =
            host.read(&path).await?.is_some_and(|text| StaticPod::parse(&text).is_none());
        return Ok(Vec::from_iter(is_no_pod.then(|| Change::moved_aside(path))));
    }
    if changes.iter().any(|change| change.is_invalid) {
        changes.retain(|change| change.is_invalid);
        return Ok(changes);
    }
    if changes.is_empty()
        || components::condition(host, component, node).await? == Condition::Serving
    {
        return Ok(Vec::new());
    }
    match failure(host, component, node).await {
        Some((cause, line)) => named_by(host, cause, &line, changes).await,
        None => Ok(changes),
    }
}

/// Returns the cause with which a component has exited, and its line in the log.
pub(in crate::goal) async fn failure(
    host: &dyn Host,
    component: Component,
    node: &KubeNode,
) -> Option<(Cause, String)> {
    let log = observe::log_of(host, component.id(), components::is_pod(component, node)).await;
    // Without a log, the change is a trial.
    let fatal = |line: String| {
        Some((Cause::in_log_of(component.id(), &line).filter(|cause| cause.is_fatal())?, line))
    };
    log.unwrap_or_default().into_iter().rev().find_map(fatal)
}

/// Keeps the files that a line of the log is about.
async fn named_by(
    host: &dyn Host,
    cause: Cause,
    line: &str,
    changes: Vec<Change>,
) -> Result<Vec<Change>> {
    let setting = rejected_setting(line);
    let mut named = Vec::new();
    for change in &changes {
        let text = host.text(&change.path).await?.unwrap_or_default();
        let is_named = match setting {
            Some(setting) => {
                text.split(is_between_names).any(|name| is_same_setting(name, setting))
            }
            None => cause == Cause::ConfigInvalid && line.contains(&change.path),
        };
        named.extend(is_named.then(|| Change { is_invalid: true, ..change.clone() }));
    }
    // A flag that none of the files has comes from elsewhere, such as a drop-in.
    Ok(if named.is_empty() && setting.is_none() { changes } else { named })
}

/// Returns the flag or the feature gate that a line rejects.
fn rejected_setting(line: &str) -> Option<&str> {
    let before = ["unknown flag: ", "flag provided but not defined: ", " feature gate: "];
    let (_, rest) = before.iter().find_map(|text| line.split_once(text))?;
    rest.split(is_between_names).next().filter(|name| !name.is_empty())
}

fn is_between_names(letter: char) -> bool {
    !letter.is_ascii_alphanumeric() && !"-_".contains(letter)
}

/// etcd reports a flag with one dash.
fn is_same_setting(name: &str, rejected: &str) -> bool {
    name.trim_start_matches('-') == rejected.trim_start_matches('-')
}

/// Returns whether a file that its component needs is missing, or not in its format.
fn is_unusable(path: &str, text: Option<&str>) -> bool {
    let Some(text) = text else { return path.starts_with(MANIFESTS) || path == KUBELET_CONFIG };
    (path.starts_with(MANIFESTS) && StaticPod::parse(text.as_bytes()).is_none())
        || (path == KUBELET_CONFIG && !manifest::yaml(text.as_bytes()).is_object())
        || (path == CONTAINERD_CONFIG && text.parse::<toml_edit::DocumentMut>().is_err())
}

/// Returns whether the recorded manifest of etcd would start the member with its present data.
async fn has_same_data(host: &dyn Host, changes: &[Change]) -> Result<bool> {
    let used = etcd_folder::path(host).await?;
    let recorded = changes.iter().filter_map(|change| change.text.as_deref());
    let mut directories = recorded.filter_map(|text| etcd_folder::of_manifest(text.as_bytes()));
    Ok(directories.all(|directory| directory == used) && etcd_folder::has_data(host).await?)
}

/// Returns the certificate authority to put back.
pub(super) async fn of_authority(host: &dyn Host) -> Result<Vec<Change>> {
    // A machine that has joined another cluster has a certificate of that one too.
    let own = host.read(KUBELET_PEM).await?.unwrap_or_default();
    let mut changed = changed(host, AUTHORITY).await?;
    changed.retain(|(path, authority)| {
        path == CA && authority.as_ref().is_some_and(|pem| pki::is_issued_by(&own, pem.as_bytes()))
    });
    Ok(changed.into_iter().map(|(path, text)| Change { path, text, is_invalid: true }).collect())
}

async fn changed(host: &dyn Host, name: &str) -> Result<Vec<(String, Option<String>)>> {
    match working::read(host, name).await? {
        Some(record) => record.changed(host).await,
        None => Ok(Vec::new()),
    }
}

/// Returns the further files that define a static pod.
pub(super) async fn copies(host: &dyn Host, component: Component) -> Result<Vec<String>> {
    let own = manifest::path(component.id());
    let mut copies = Vec::new();
    for name in host.list(MANIFESTS).await?.iter().filter(|name| !name.starts_with('.')) {
        let path = format!("{MANIFESTS}/{name}");
        // The kubelet skips folders.
        let Ok(Some(content)) = host.read(&path).await else { continue };
        let pod = manifest::yaml(&content);
        let is_system = pod.pointer("/metadata/namespace").is_some_and(|name| name == SYSTEM);
        if path != own && is_system && manifest::name(&pod) == component.id() {
            copies.push(path);
        }
    }
    Ok(copies)
}

/// Returns the same as changes.
///
/// # Errors
/// `Refused` if the pod would have no manifest without them.
pub(super) async fn of_copies(host: &dyn Host, component: Component) -> Result<Vec<Change>> {
    if manifest::read(host, component.id()).await?.is_none()
        && let Some(why) = renamed(host, component.id()).await?
    {
        return Err(HostError::Refused(why));
    }
    Ok(copies(host, component).await?.into_iter().map(Change::moved_aside).collect())
}

/// Returns why a missing manifest must not be written: the pod runs from another file, which would
/// then count as a copy.
pub(in crate::goal) async fn renamed(host: &dyn Host, name: &str) -> Result<Option<String>> {
    let Some(component) = Component::of(name) else { return Ok(None) };
    let copies = copies(host, component).await?;
    Ok((!copies.is_empty()).then(|| {
        let (copies, own) = (copies.join(" and "), manifest::path(name));
        format!("{name} is defined only by {copies}: rename the right file to {own}")
    }))
}

#[cfg(test)]
mod tests {
    use super::rejected_setting;

    #[test]
    fn rejected_setting_is_found_in_each_log() {
        for (line, setting) in [
            (r#"err="failed to parse kubelet flag: unknown flag: --no-such""#, Some("--no-such")),
            ("stderr F flag provided but not defined: -no-such", Some("-no-such")),
            (r#"err="failed to set feature gates: unrecognized feature gate: No""#, Some("No")),
            ("failed to load TOML: /etc/containerd/config.toml", None),
        ] {
            assert_eq!(rejected_setting(line), setting, "{line}");
        }
    }
}
