//! Changes the manifest of a static pod, and keeps the edits of administrators.
//!
//! A comment in the manifest names a copy of what kubeadm rendered for it, the base of the next
//! merge. So a manifest that is rolled back or restored has its base again.

use quorate_proto::goal::KubeNode;
use quorate_proto::{ActivityKind, Drift, Finding, Sha256};
use serde_json::{Value, json};

use super::pods;
use crate::backup::{restore, servers};
use crate::goal::merge::{self, Merged, Owner};
use crate::goal::patched::Patched;
use crate::goal::repair::working;
use crate::goal::{Work, difference};
use crate::host::{Host, HostError, Result};
use crate::kubeadm::manifest::{self, StaticPod, VOLUME};
use crate::kubeadm::{etcd_folder, render};

const BASES: &str = "/etc/kubernetes/rendered/";
const COMMENT: &str = "# quorate keeps edits of this file, which it finds by comparing it with ";
/// Arguments of etcd that only matter to a member without data.
const FIRST_START: [&str; 2] = ["initial-cluster", "initial-cluster-state"];
/// Arguments that kubeadm derives from fields of cluster.yaml.
const DERIVED: [&str; 6] = [
    "advertise-address",
    "cluster-cidr",
    "cluster-name",
    "etcd-servers",
    "secure-port",
    "service-cluster-ip-range",
];

/// Returns the path of the base for a manifest without the comment.
fn first_base(component: &str) -> String {
    format!("{BASES}{component}.yaml")
}

/// Returns the base of the manifest with this text.
async fn base_of(host: &dyn Host, component: &str, text: &str) -> Result<Option<String>> {
    let name = text.lines().find_map(|line| line.strip_prefix(COMMENT)?.strip_prefix(BASES));
    match name.filter(|name| !name.contains('/')) {
        Some(name) => host.text(&format!("{BASES}{}", name.trim())).await,
        None => host.text(&first_base(component)).await,
    }
}

/// Gives the manifests that match the specification a base if they have none, without a change.
pub(in crate::goal) async fn record_bases(host: &dyn Host, node: &KubeNode) -> Result<()> {
    let is_stacked = node.cluster.is_stacked();
    for component in manifest::COMPONENTS.into_iter().filter(|it| is_stacked || *it != "etcd") {
        let Some(text) = host.text(&manifest::path(component)).await? else { continue };
        if base_of(host, component, &text).await?.is_some() {
            continue;
        }
        let Manifest { found, rendered, .. } =
            Manifest::of(host, node, component, Some(text)).await?;
        if found.is_some_and(|(_, merged)| !merged.is_changed()) {
            host.write(&first_base(component), rendered.as_bytes(), 0o600).await?;
        }
    }
    Ok(())
}

/// The manifest of a component on the node, and what it has to become.
pub(in crate::goal) struct Manifest<'a> {
    component: &'a str,
    rendered: String,
    /// `None` if kubeadm or an earlier release has written the manifest.
    base: Option<String>,
    /// The present text, and its merge; `None` if the file is missing.
    found: Option<(String, Merged)>,
}

impl<'a> Manifest<'a> {
    pub(in crate::goal) async fn read(
        host: &dyn Host,
        node: &KubeNode,
        component: &'a str,
    ) -> Result<Self> {
        Self::of(host, node, component, host.text(&manifest::path(component)).await?).await
    }

    /// Reads the manifest of etcd or, if it is missing, that of the member which this one replaces.
    /// Returns `None` if there is neither, or the previous one has a conflict.
    pub(in crate::goal) async fn of_member(
        host: &dyn Host,
        node: &KubeNode,
    ) -> Result<Option<Self>> {
        if host.read(&manifest::path("etcd")).await?.is_some() {
            return Self::read(host, node, "etcd").await.map(Some);
        }
        let previous = host.text(etcd_folder::PREVIOUS_MANIFEST).await?;
        let previous = Self::of(host, node, "etcd", previous).await?;
        Ok((previous.found.is_some() && previous.objections().is_empty()).then_some(previous))
    }

    /// Writes a missing manifest with the edits that it had before a restore. A conflict must not
    /// hold up the restore: then it stays missing.
    pub(super) async fn put_back(
        host: &dyn Host,
        node: &KubeNode,
        component: &'a str,
    ) -> Result<()> {
        let Some(record) = restore::record(host).await? else { return Ok(()) };
        let former = servers::manifest(host, Some(&record.restore), component).await?;
        let former = Self::of(host, node, component, former).await?;
        if let Some((_, merged)) = &former.found
            && former.objections().is_empty()
            && host.read(&manifest::path(component)).await?.is_none()
        {
            former.store(host, &manifest::to_yaml(&merged.value)?).await?;
        }
        Ok(())
    }

    async fn of(
        host: &dyn Host,
        node: &KubeNode,
        component: &'a str,
        text: Option<String>,
    ) -> Result<Self> {
        let rendered = render::file(host, node, &format!("{component}.yaml")).await?;
        let Some(text) = text else {
            return Ok(Self { component, rendered, base: None, found: None });
        };
        let base = base_of(host, component, &text).await?;
        let [former, found, wanted] = [base.as_ref().unwrap_or(&rendered), &text, &rendered]
            .map(|it| manifest::yaml(it.as_bytes()));
        let patched = specified(node, component, &wanted);
        let owners =
            Owners { node, component, patched, has_base: base.is_some(), pods: [&found, &wanted] };
        let merged = merge::three_way(&former, &found, &wanted, &|path| owners.of(path));
        Ok(Self { component, rendered, base, found: Some((text, merged)) })
    }

    /// Returns all that [`Self::write`] would change or, if that is nothing, the differences of the
    /// component's process from its manifest.
    pub(in crate::goal) async fn check(&self, host: &dyn Host) -> Result<Finding> {
        let path = manifest::path(self.component);
        if let Some(refused) = Finding::refused(self.objections()) {
            return Ok(refused);
        }
        let Some((text, merged)) = &self.found else {
            return Ok(Finding::from_drifts([Drift::new(path, "missing", "present")]));
        };
        if merged.is_changed() {
            // Both in one layout, so that only the changed fields differ.
            let found = manifest::to_yaml(&manifest::yaml(text.as_bytes()))?;
            difference::note(&path, &found, &manifest::to_yaml(&merged.value)?);
            return Ok(Finding::from_drifts(merged.drifts(&path).map(Drift::in_use)));
        }
        let args = StaticPod::parse(text.as_bytes()).unwrap_or_default().args;
        let mut drifts = pods::process_drifts(host, self.component, &args, &FIRST_START).await?;
        // cluster.yaml has taken over an edit. Its removal from there has to take effect too.
        if self.base.as_ref().is_some_and(|base| *base != self.rendered) {
            drifts.push(Drift::new(format!("comment in {path}"), "outdated", "current"));
        }
        Ok(Finding::from_drifts(drifts))
    }

    /// Writes the manifest. Its pod restarts only if a field changes.
    pub(in crate::goal) async fn write(&self, host: &dyn Host, work: &Work<'_>) -> Result<()> {
        let is_same = self.found.as_ref().is_some_and(|(_, merged)| !merged.is_changed());
        let pod = self.text(work)?;
        if is_same && self.base.as_ref() == Some(&self.rendered) {
            return Ok(());
        }
        self.store(host, &pod).await
    }

    /// Writes the manifest of etcd, with which the member cannot start without its data.
    pub(in crate::goal) async fn write_sealed(
        &self,
        host: &dyn Host,
        work: &Work<'_>,
        node: &KubeNode,
    ) -> Result<()> {
        self.store(host, &manifest::sealed(&self.text(work)?, &node.node, node.address)).await
    }

    /// Returns the pod as it has to become, without the comment.
    pub(in crate::goal) fn text(&self, work: &Work<'_>) -> Result<String> {
        if let Some(why) = self.objections().into_iter().next() {
            return Err(HostError::Refused(why));
        }
        Ok(match &self.found {
            Some((_, merged)) if merged.is_changed() => {
                let path = manifest::path(self.component);
                work.progress.doing(ActivityKind::Kubeadm, format!("writing {path}"));
                let is_edited = merged.value != manifest::yaml(self.rendered.as_bytes());
                if is_edited { manifest::to_yaml(&merged.value)? } else { self.rendered.clone() }
            }
            Some((text, _)) => {
                text.split_inclusive('\n').filter(|it| !it.starts_with(COMMENT)).collect()
            }
            None => self.rendered.clone(),
        })
    }

    async fn store(&self, host: &dyn Host, pod: &str) -> Result<()> {
        let path = manifest::path(self.component);
        let digest = Sha256::of(self.rendered.as_bytes());
        let base = format!("{BASES}{}-{:.12}.yaml", self.component, digest.as_str());
        host.write(&base, self.rendered.as_bytes(), 0o600).await?;
        let present = host.read(&path).await?.map(|text| manifest::yaml(&text));
        if present != Some(manifest::yaml(pod.as_bytes())) {
            working::forget(host, self.component).await?;
        }
        host.write(&path, format!("{COMMENT}{base}\n{pod}").as_bytes(), 0o600).await
    }

    fn objections(&self) -> Vec<String> {
        let path = manifest::path(self.component);
        match &self.found {
            Some((text, _)) if StaticPod::parse(text.as_bytes()).is_none() => vec![format!(
                "{path} is not a pod in YAML: correct it, or move it out of its directory, so that \
                 quorate writes it again"
            )],
            Some((_, merged)) => merged.conflicts(&path).collect(),
            None => Vec::new(),
        }
    }
}

/// Returns the fields that patches, `extraEnvs` and `extraVolumes` set.
fn specified(node: &KubeNode, component: &str, rendered: &Value) -> Patched {
    let custom = &node.cluster.custom;
    let mut patched = Patched::of(custom, component, rendered);
    let mut add = |path: &[&str]| {
        patched.add(path.iter().map(|name| (*name).to_owned()).collect(), &json!(true));
    };
    for variable in custom.extra_envs.get(component).into_iter().flatten() {
        add(&["spec", "containers", component, "env", &variable.name]);
    }
    for volume in custom.extra_volumes.get(component).into_iter().flatten() {
        add(&["spec", "volumes", &volume.name]);
        add(&["spec", "containers", component, "volumeMounts", &volume.mount_path]);
    }
    patched
}

struct Owners<'a> {
    patched: Patched,
    node: &'a KubeNode,
    component: &'a str,
    has_base: bool,
    /// The present pod and the rendered one.
    pods: [&'a Value; 2],
}

impl Owners<'_> {
    /// Without a base, an edit looks like a former setting or version. Then quorate owns all fields
    /// that these determine, and all others stay.
    fn of(&self, path: &[String]) -> Owner {
        let owner = self.without_patches(path);
        if owner == Owner::Shared && self.patched.has(path) { Owner::Quorate } else { owner }
    }

    fn without_patches(&self, path: &[String]) -> Owner {
        let is_own = match Vec::from_iter(path.iter().map(String::as_str))[..] {
            ["spec", "volumes", volume, ..] => volume.starts_with(VOLUME),
            ["spec", "containers", container, ref field @ ..] if container == self.component => {
                match *field {
                    ["command", flag] => return self.of_flag(flag.trim_start_matches('-')),
                    ["image"] => !self.has_base || self.component != "etcd",
                    ["volumeMounts", folder, ..] => self.mounts_own_volume(folder),
                    [_, "httpGet", "host" | "port"] | ["ports", "probe-port", ..] => !self.has_base,
                    _ => false,
                }
            }
            _ => false,
        };
        if is_own { Owner::Quorate } else { Owner::Shared }
    }

    fn of_flag(&self, flag: &str) -> Owner {
        let args = &self.node.cluster.extra_args;
        let specified = match self.component {
            // With another folder, a member would start with stale data or none.
            "etcd" if flag == "data-dir" || FIRST_START.contains(&flag) => return Owner::Other,
            "etcd" => &args.etcd,
            "kube-apiserver" => &args.api_server,
            "kube-scheduler" => &args.scheduler,
            _ => &args.controller_manager,
        };
        let is_own = !self.has_base || specified.get(flag).is_some() || DERIVED.contains(&flag);
        if is_own { Owner::Quorate } else { Owner::Shared }
    }

    fn mounts_own_volume(&self, folder: &str) -> bool {
        let containers = self.pods.into_iter().filter_map(manifest::container);
        let mut mounts = containers.filter_map(|it| it["volumeMounts"].as_array()).flatten();
        mounts.any(|it| {
            it["mountPath"] == folder
                && it["name"].as_str().is_some_and(|it| it.starts_with(VOLUME))
        })
    }
}
