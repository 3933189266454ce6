//! Translates the files of other tools to a specification, and lists what has no translation.

mod inventory;
mod kubeadm;
mod kubespray;
mod node_files;
mod nodes;
mod oidc;
mod order;
mod source;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_proto::goal::Endpoint;
use quorate_proto::{ClusterSettings, Diagnose, Diagnostic, Version};
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};

use self::nodes::Nodes;
use self::source::Source;
use super::adopted::{self, Existing};
use super::template::{self, NetworkPlugin};
use crate::spec::model::releases;
use crate::spec::parser::companion::{LARGEST, ReadError};
use crate::spec::parser::yaml::ansible::Size;
use crate::spec::parser::yaml::{self, FlowMap, Malformed};
use crate::spec::{Machines, Problem, Problems, Role, Severity};

/// The order of fields in the text. Others follow by name.
const ORDER: [&str; 15] = [
    "apiVersion",
    "kind",
    "metadata",
    "name",
    "address",
    "roles",
    "kubernetes",
    "endpoint",
    "apiPort",
    "loadBalancer",
    "network",
    "etcd",
    "packages",
    "ssh",
    "nodes",
];
/// The release of etcd for a cluster whose files name only the members.
const ETCD: &str = "v3.6.14";

/// The files to import, and what they do not say.
#[derive(Debug, Clone, Default)]
pub(crate) struct Import {
    /// Configurations of kubeadm, or an inventory of Kubespray or its folder.
    pub(crate) files: Vec<PathBuf>,
    /// `HOST` or `HOST:PORT`, instead of that in the files.
    pub(crate) endpoint: Option<String>,
    /// Instead of that in the files.
    pub(crate) version: Option<Version>,
    /// The external etcd of a configuration of kubeadm exists, and quorate does not manage it.
    pub(crate) existing_etcd: bool,
    /// Further machines, by role.
    pub(crate) machines: Vec<(Role, Vec<Machines>)>,
}

/// The result of an import.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Imported {
    /// The text of cluster.yaml, which may be incomplete.
    pub(crate) text: String,
    /// The names of settings that the text does not have, the most important first. Their values
    /// may be secret.
    pub(crate) not_carried_over: Vec<String>,
    /// Choices that the files do not determine.
    pub(crate) assumed: Vec<String>,
    /// What `spec check` reports for the text.
    pub(crate) problems: Vec<Problem>,
    pub(crate) valid: bool,
}

/// Why files cannot be imported.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub(crate) enum ImportError {
    Unreadable(String),
    Invalid { place: String, message: String, hint: &'static str },
}

impl Diagnose for ImportError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Unreadable(why) => Diagnostic::new("import-unreadable", why).hint(
                "name a configuration of kubeadm, or an inventory of Kubespray or its directory",
            ),
            Self::Invalid { place, message, hint } => {
                Diagnostic::new("import-invalid", format!("{place}: {message}"))
                    .hint(hint.to_string())
            }
        }
    }
}

/// A fault of the input whose place is not known yet.
#[derive(Debug)]
struct Invalid {
    message: String,
    hint: &'static str,
}

impl Invalid {
    fn new(message: impl Into<String>, hint: &'static str) -> Self {
        Self { message: message.into(), hint }
    }

    fn at(self, path: &Path, line: Option<usize>) -> ImportError {
        let line = line.map(|line| format!(":{line}")).unwrap_or_default();
        let Self { message, hint } = self;
        ImportError::Invalid { place: format!("{}{line}", path.display()), message, hint }
    }
}

impl From<ReadError> for ImportError {
    fn from(error: ReadError) -> Self {
        Self::Unreadable(error.to_string())
    }
}

/// A cluster in the terms of kubeadm, with the parts of cluster.yaml that kubeadm has no terms for.
#[derive(Debug, Default)]
struct Draft {
    /// The fields of a ClusterConfiguration.
    cluster: Value,
    kubelet: Value,
    kube_proxy: Value,
    has_no_kube_proxy: bool,
    /// Merged over the `spec` that follows from the above.
    spec: Value,
    nodes: Nodes,
    not_carried_over: Vec<String>,
    assumed: Vec<String>,
}

impl Import {
    /// Reads the files, and writes the specification.
    pub(crate) fn run(&self) -> Result<Imported, ImportError> {
        let mut draft = self.read()?;
        self.add_machines(&mut draft);
        oidc::from_flags(&mut draft);
        let document = self.document(&mut draft);
        node_files::list(&document, &mut draft);
        draft.assumed.extend(crate::spec::migrations::turned_off(&document));
        let Draft { mut not_carried_over, assumed, .. } = draft;
        order::sort(&mut not_carried_over);
        // It serialises to plain YAML.
        let text = yaml::text(&Ordered(&document)).unwrap_or_default();
        if let Some(path) = self.files.first().filter(|_| text.len() > LARGEST) {
            return Err(too_large().at(path, None));
        }
        let (valid, mut problems) = match crate::spec::parse(&text, "cluster.yaml", Path::new("")) {
            Ok(loaded) => (true, loaded.warnings),
            Err(Problems(problems)) => (false, problems),
        };
        problems.iter_mut().for_each(name_option);
        Ok(Imported { text, not_carried_over, assumed, problems, valid })
    }

    fn read(&self) -> Result<Draft, ImportError> {
        let (mut of_kubeadm, mut spent) = (Vec::new(), Size::default());
        for path in &self.files {
            match source::read(path, &mut spent)? {
                Source::Kubeadm(documents) => of_kubeadm.extend(documents),
                Source::Inventory(found) if self.files.len() == 1 => {
                    return kubespray::draft(found, &mut spent);
                }
                Source::Inventory(found) => {
                    let hint = "import an inventory alone: group_vars and host_vars beside it are read too";
                    let error = Invalid::new("not a configuration of kubeadm", hint);
                    return Err(error.at(&found.path, None));
                }
            }
        }
        Ok(kubeadm::draft(of_kubeadm, self.existing_etcd))
    }

    fn add_machines(&self, draft: &mut Draft) {
        let all = self.machines.iter().flat_map(|(role, list)| list.iter().map(|it| (*role, it)));
        let named =
            Vec::from_iter(all.clone().filter_map(|(_, it)| Some(it.name.as_ref()?.as_str())));
        draft.nodes.reserve(&named);
        for (role, Machines { name, addresses }) in all {
            for address in addresses.iter().map(ToString::to_string) {
                let completed = name.is_none().then(|| draft.nodes.complete(&address, role));
                match completed.flatten() {
                    Some(name) => draft.assume(format!(
                        "{name} is {address}; write {name}=ADDRESS to choose another machine"
                    )),
                    None => {
                        draft.nodes.add_machine(
                            name.as_ref().map(|it| it.as_str()),
                            &address,
                            role,
                        );
                    }
                }
            }
        }
    }

    /// Returns the release that the files name, or the nearest one.
    fn version(&self, draft: &mut Draft) -> Version {
        let written = take(&mut draft.cluster, "/kubernetesVersion");
        let text = written.as_str().map(str::to_owned);
        let text =
            text.or_else(|| written.as_number().map(ToString::to_string)).unwrap_or_default();
        if let Some(version) = self.version.or_else(|| text.parse().ok()) {
            return version;
        }
        // Such as stable-1.33, v1.33 or v1.33.1+vendor.2.
        let number =
            text.split(|it: char| !it.is_ascii_digit() && it != '.').find(|it| !it.is_empty());
        let number = number.unwrap_or_default();
        let of_minor = || {
            let first: Version = format!("{}.0", number.trim_end_matches('.')).parse().ok()?;
            Some(if first.supported() { releases::default_release(first.minor) } else { first })
        };
        let version = number.parse().ok().or_else(of_minor).unwrap_or_else(|| {
            match draft.spec.pointer("/network/plugin").and_then(Value::as_str) {
                Some("calico") => NetworkPlugin::Calico.newest_kubernetes(),
                Some("cilium") => NetworkPlugin::Cilium.newest_kubernetes(),
                _ => NetworkPlugin::Flannel.newest_kubernetes(),
            }
        });
        let said =
            if text.is_empty() { "name no release".to_owned() } else { format!("say {text}") };
        draft.assume(format!(
            "Kubernetes {version}: the files {said}; --kubernetes-version selects another"
        ));
        version
    }

    fn document(&self, draft: &mut Draft) -> Value {
        let version = self.version(draft);
        let endpoint = self.endpoint(draft);
        let kube_proxy = take(&mut draft.kube_proxy, "");
        let kube_proxy = if kube_proxy.is_null() { json!({}) } else { kube_proxy };
        let settings = ClusterSettings {
            kubeadm: draft.cluster.take(),
            kubelet: draft.kubelet.take(),
            kube_proxy: if draft.has_no_kube_proxy { Value::Null } else { kube_proxy },
            node: None,
        };
        let existing = Existing { settings, endpoint, api_port: 6443, nodes: Vec::new() };
        let (mut document, inexpressible) = adopted::document(&existing);
        draft.not_carried_over.extend(inexpressible);
        if draft.spec.pointer("/network/plugin").is_none() {
            if draft.has_no_kube_proxy {
                draft.assume(
                    "no network plugin: choose one that replaces kube-proxy, such as cilium",
                );
            } else {
                draft.assume("the network plugin flannel: the files name none");
                draft.set("/network/plugin", "flannel".into());
            }
        }
        if draft.spec.pointer("/network/plugin").is_some_and(|plugin| plugin == "flannel") {
            draft.set("/network/networkPolicy", "none".into());
        }
        if draft.spec.get("encryption").is_some() {
            take(&mut document, "/spec/encryption");
        }
        if draft.nodes.with_role(Role::Etcd).next().is_some() {
            draft.assume(format!("etcd {ETCD}, which quorate installs with its own certificates"));
            let url = format!(
                "https://github.com/etcd-io/etcd/releases/download/{ETCD}/etcd-{ETCD}-linux-amd64.tar.gz"
            );
            if !take(&mut document, "/spec/etcd/local").is_null() {
                draft.not_carried_over.push("etcd.local.dataDir".to_owned());
            }
            draft.set("/etcd/external", json!({"version": ETCD, "archive": {"url": url}}));
        }
        draft.set("/kubernetes/version", version.to_string().into());
        draft.set("/packages/upstream", true.into());
        let nodes = std::mem::take(&mut draft.nodes).finish(&mut draft.assumed);
        draft.set("/nodes", nodes);
        // A new cluster has the default backups.
        take(&mut document, "/spec/backup");
        merge(&mut document, json!({"spec": draft.spec.take()}));
        document
    }

    /// Without an endpoint, kubeadm uses the API server of the first control plane.
    fn endpoint(&self, draft: &mut Draft) -> Endpoint {
        let written = take(&mut draft.cluster, "/controlPlaneEndpoint");
        let port = draft.api_port();
        let written = written.as_str().filter(|it| !it.is_empty());
        let written = written.map(|text| template::endpoint(text, port));
        let [balancer, plane] = [Role::LoadBalancer, Role::ControlPlane].map(|role| {
            let node = draft.nodes.with_role(role).next().filter(|it| !it.address.is_empty())?;
            Some(Endpoint { host: node.first_address().to_owned(), port })
        });
        // The name of the load balancers on each node ends with them.
        let ends_local = (self.endpoint.is_some() || balancer.is_some())
            && !take(&mut draft.spec, "/loadBalancer").is_null();
        let written = written.filter(|_| !ends_local);
        let is_shared = draft
            .nodes
            .with_role(Role::LoadBalancer)
            .any(|node| node.roles.contains(&Role::ControlPlane));
        let default_port = if is_shared { draft.balancer_port() } else { port };
        let port = written.as_ref().map_or(default_port, |endpoint| endpoint.port);
        let balancer = balancer.map(|endpoint| Endpoint { port, ..endpoint });
        let given = self.endpoint.as_ref().map(|text| template::endpoint(text, port));
        let is_unserved = balancer.is_none() && self.endpoint.is_none() && written.is_some();
        let found = given.or(written).or(balancer).or(plane);
        let found = found.unwrap_or(Endpoint { host: String::new(), port });
        if draft.spec.get("loadBalancer").is_some() {
            draft.assume(format!(
                "a load balancer on each node, at {found}; --endpoint selects an external one"
            ));
        } else if is_unserved
            && draft.nodes.all.iter().all(|node| node.first_address() != found.host)
        {
            draft.assume(format!(
                "{found} leads to your own load balancer; with --load-balancers, quorate installs one"
            ));
        }
        found
    }
}

impl Draft {
    /// Sets a field of `spec`, unless the value is null.
    fn set(&mut self, pointer: &str, value: Value) {
        put(&mut self.spec, pointer, value);
    }

    fn assume(&mut self, choice: impl Into<String>) {
        self.assumed.push(choice.into());
    }

    fn api_port(&self) -> u16 {
        let port = self.spec.get("apiPort").and_then(|it| u16::try_from(it.as_u64()?).ok());
        port.unwrap_or(6443)
    }

    /// Returns a port for a load balancer on the machine of an API server.
    fn balancer_port(&self) -> u16 {
        if self.api_port() == 8443 { 6443 } else { 8443 }
    }
}

/// Names the option of the import that corrects an error.
fn name_option(problem: &mut Problem) {
    let option = match problem.path.as_str() {
        _ if problem.severity != Severity::Error => return,
        "spec.endpoint.host" => "--endpoint HOST",
        "spec.kubernetes.version" => "--kubernetes-version VERSION",
        "spec.nodes" if problem.hint.contains("control-plane") => "--control-planes ADDRESSES",
        path if path.ends_with("].address") && problem.message.ends_with("is missing") => {
            "NAME=ADDRESS in --control-planes or --workers"
        }
        _ => return,
    };
    problem.hint = format!("import again with {option}, or {}", problem.hint);
}

fn too_large() -> Invalid {
    let message = format!("cluster.yaml would exceed its limit of {} MiB", LARGEST >> 20);
    Invalid::new(message, "shorten the labels, taints and other values that many hosts share")
}

fn malformed(path: &Path, text: &str, error: Malformed) -> ImportError {
    let Malformed { message, hint, span } = error;
    let line = text.get(..span.start).map(|before| before.matches('\n').count() + 1);
    Invalid::new(message, hint.unwrap_or("correct the YAML")).at(path, line)
}

/// Returns the entries of a directory, without hidden ones and the backups of editors.
fn names_in(directory: &Path) -> Result<BTreeSet<String>, ReadError> {
    let name =
        |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    let names = fs::read_dir(directory).and_then(|entries| entries.map(name).collect());
    let mut names: BTreeSet<String> =
        names.map_err(|source| ReadError::Io { path: directory.display().to_string(), source })?;
    names.retain(|name| !name.starts_with('.') && !name.ends_with('~'));
    Ok(names)
}

/// Removes a field and returns it; null if it is missing.
fn take(document: &mut Value, pointer: &str) -> Value {
    let Some((parent, name)) = pointer.rsplit_once('/') else { return document.take() };
    let parent = document.pointer_mut(parent).and_then(Value::as_object_mut);
    parent.and_then(|fields| fields.remove(name)).unwrap_or_default()
}

/// Merges a value into the field at a pointer, unless it is null.
fn put(document: &mut Value, pointer: &str, value: Value) {
    if !value.is_null() {
        let names = pointer.rsplit('/').filter(|name| !name.is_empty());
        merge(document, names.fold(value, |value, name| json!({name: value})));
    }
}

/// Merges mappings key by key, and replaces other values.
fn merge(base: &mut Value, over: Value) {
    match (base, over) {
        (Value::Object(base), Value::Object(over)) => {
            for (name, value) in over {
                merge(base.entry(name).or_insert(Value::Null), value);
            }
        }
        (base, over) => *base = over,
    }
}

/// A value that serialises with its fields in [`ORDER`], and each item of a list on one line.
struct Ordered<'a>(&'a Value);

impl Serialize for Ordered<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let sorted = |fields: &'_ Map<String, Value>| {
            let mut names = Vec::from_iter(fields.keys().cloned());
            names.sort_by_key(|name| ORDER.iter().position(|it| it == name).unwrap_or(ORDER.len()));
            names
        };
        match self.0 {
            Value::Object(fields) => serializer.collect_map(
                sorted(fields)
                    .into_iter()
                    .filter_map(|name| fields.get_key_value(&name))
                    .map(|(name, it)| (name, Self(it))),
            ),
            Value::Array(items) if items.iter().all(Value::is_object) => {
                serializer.collect_seq(items.iter().map(|item| FlowMap(Self(item))))
            }
            other @ (Value::Null
            | Value::Bool(_)
            | Value::Number(_)
            | Value::String(_)
            | Value::Array(_)) => other.serialize(serializer),
        }
    }
}
