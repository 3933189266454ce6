//! Translates the files of other tools to a specification, and lists what has no translation.

mod inventory;
mod kubeadm;
mod kubespray;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use quorate_proto::goal::Endpoint;
use quorate_proto::{ClusterSettings, Diagnose, Diagnostic, Version};
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};

use self::inventory::Inventory;
use super::adopted::{self, Existing};
use super::template;
use crate::spec::parser::companion::{self, ReadError};
use crate::spec::parser::yaml::{self, FlowMap};
use crate::spec::{Machines, Problems, Role, SUGGESTED_VERSION};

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
    /// The names of settings that the text does not have. Their values may be secret.
    pub(crate) not_carried_over: Vec<String>,
    /// Choices that the files do not determine.
    pub(crate) assumed: Vec<String>,
    /// What `spec check` reports for the text.
    pub(crate) problems: Vec<crate::spec::Problem>,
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
                "name a configuration of kubeadm, or an inventory of Kubespray or its folder",
            ),
            Self::Invalid { place, message, hint } => {
                Diagnostic::new("import-invalid", format!("{place}: {message}"))
                    .hint(hint.to_string())
            }
        }
    }
}

impl ImportError {
    fn invalid(path: &Path, line: Option<usize>, message: &str, hint: &'static str) -> Self {
        let line = line.map(|line| format!(":{line}")).unwrap_or_default();
        Self::Invalid { place: format!("{}{line}", path.display()), message: message.into(), hint }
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
    nodes: Vec<Value>,
    not_carried_over: Vec<String>,
    assumed: Vec<String>,
}

impl Import {
    /// Reads the files, and writes the specification.
    pub(crate) fn run(&self) -> Result<Imported, ImportError> {
        let mut draft = self.read()?;
        for (role, list) in &self.machines {
            let all = list.iter().flat_map(|it| it.addresses.iter().map(|ip| (&it.name, ip)));
            for (name, address) in all {
                draft.add_node(name.as_ref().map(|it| it.as_str()), &address.to_string(), *role);
            }
        }
        let document = self.document(&mut draft);
        let Draft { mut not_carried_over, assumed, .. } = draft;
        not_carried_over.sort();
        not_carried_over.dedup();
        // It serialises to plain YAML.
        let text = yaml::text(&Ordered(&document)).unwrap_or_default();
        let (valid, problems) = match crate::spec::parse(&text, "cluster.yaml", Path::new("")) {
            Ok(loaded) => (true, loaded.warnings),
            Err(Problems(problems)) => (false, problems),
        };
        Ok(Imported { text, not_carried_over, assumed, problems, valid })
    }

    fn read(&self) -> Result<Draft, ImportError> {
        let mut of_kubeadm = Vec::new();
        for path in &self.files {
            let path = &inventory::file_in(path);
            let text = companion::read(path, companion::LARGEST)?;
            let inventory = if inventory::is_ini(&text) {
                Inventory::of_ini(path, &text)?
            } else {
                let documents = documents(path, &text)?;
                if documents.iter().any(kubeadm::is_configuration) {
                    of_kubeadm.extend(documents);
                    continue;
                }
                Inventory::of_yaml(&documents)
            };
            if self.files.len() > 1 {
                let hint =
                    "import an inventory alone: group_vars and host_vars beside it are read too";
                return Err(ImportError::invalid(
                    path,
                    None,
                    "not a configuration of kubeadm",
                    hint,
                ));
            }
            return kubespray::draft(path, inventory);
        }
        Ok(kubeadm::draft(of_kubeadm, self.existing_etcd))
    }

    fn document(&self, draft: &mut Draft) -> Value {
        let written = take(&mut draft.cluster, "/kubernetesVersion");
        let version = self.version.or_else(|| written.as_str()?.parse().ok());
        let version = version.map_or_else(
            || {
                draft.assume(format!("Kubernetes {SUGGESTED_VERSION}: the files name no release"));
                SUGGESTED_VERSION.to_owned()
            },
            |version| version.to_string(),
        );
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
        if draft.nodes.iter().any(|node| has_role(node, Role::Etcd)) {
            draft.assume(format!("etcd {ETCD}, which quorate installs with its own certificates"));
            let url = format!(
                "https://github.com/etcd-io/etcd/releases/download/{ETCD}/etcd-{ETCD}-linux-amd64.tar.gz"
            );
            if !take(&mut document, "/spec/etcd/local").is_null() {
                draft.not_carried_over.push("the folder of etcd".to_owned());
            }
            draft.set("/etcd/external", json!({"version": ETCD, "archive": {"url": url}}));
        }
        draft.set("/kubernetes/version", version.into());
        draft.set("/packages/upstream", true.into());
        let nodes = std::mem::take(&mut draft.nodes);
        draft.set("/nodes", nodes.into());
        // A new cluster has the default backups.
        take(&mut document, "/spec/backup");
        merge(&mut document, json!({"spec": draft.spec.take()}));
        document
    }

    /// Without an endpoint, kubeadm uses the API server of the first control plane.
    fn endpoint(&self, draft: &mut Draft) -> Endpoint {
        let written = take(&mut draft.cluster, "/controlPlaneEndpoint");
        let port = draft.spec.get("apiPort").and_then(|it| u16::try_from(it.as_u64()?).ok());
        let port = port.unwrap_or(6443);
        let written = written.as_str().filter(|it| !it.is_empty());
        let written = written.map(|text| template::endpoint(text, port));
        let address_of = |role| {
            let node = draft.nodes.iter().find(|node| has_role(node, role))?;
            Some(Endpoint { host: node["address"].as_str()?.split(',').next()?.to_owned(), port })
        };
        let balancer = address_of(Role::LoadBalancer);
        // The name of the load balancers on each node ends with them.
        let ends_local = (self.endpoint.is_some() || balancer.is_some())
            && !take(&mut draft.spec, "/loadBalancer").is_null();
        let written = written.filter(|_| !ends_local);
        let port = written.as_ref().map_or(port, |endpoint| endpoint.port);
        let given = self.endpoint.as_ref().map(|text| template::endpoint(text, port));
        let found = given.or(written).or(balancer).or_else(|| address_of(Role::ControlPlane));
        found.unwrap_or(Endpoint { host: String::new(), port })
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

    /// Adds a node and returns it. A machine that is listed already gets the name and the role.
    fn add_node(&mut self, name: Option<&str>, address: &str, role: Role) -> Option<&mut Value> {
        let is_it = |node: &Value| {
            (!address.is_empty() && node["address"] == address)
                || name.is_some_and(|it| node["name"] == it)
        };
        let at = self.nodes.iter().position(is_it).unwrap_or_else(|| {
            let prefix = match role {
                Role::ControlPlane => "cp",
                Role::LoadBalancer => "lb",
                Role::Etcd | Role::Worker => role.as_str(),
            };
            let first = self.nodes.iter().filter(|node| has_role(node, role)).count() + 1;
            let mut names = (first..usize::MAX).map(|number| format!("{prefix}-{number}"));
            let free = names.find(|name| self.nodes.iter().all(|node| node["name"] != *name));
            self.nodes.push(json!({"name": free, "roles": []}));
            self.nodes.len() - 1
        });
        let node = self.nodes.get_mut(at)?;
        put(node, "/name", name.into());
        put(node, "/address", Some(address).filter(|it| !it.is_empty()).into());
        if role == Role::Worker && has_role(node, Role::ControlPlane) {
            put(node, "/taints", json!([]));
        } else if !has_role(node, role) {
            node.get_mut("roles")?.as_array_mut()?.push(role.as_str().into());
        }
        Some(node)
    }
}

fn has_role(node: &Value, role: Role) -> bool {
    node["roles"].as_array().into_iter().flatten().any(|it| it == role.as_str())
}

fn documents(path: &Path, text: &str) -> Result<Vec<Value>, ImportError> {
    yaml::documents(text).map_err(|yaml::Malformed { message, hint, span }| {
        let line = text.get(..span.start).map(|before| before.matches('\n').count() + 1);
        ImportError::invalid(path, line, &message, hint.unwrap_or("correct the YAML"))
    })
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
