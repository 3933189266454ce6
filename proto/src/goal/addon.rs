//! Add-ons: manifests and Helm charts that cluster.yaml names.
//!
//! Plans and logs contain goals, so a goal has only digests of all that may be secret. The rest is
//! its [`AddonContent`], which is sent with the operation.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::digest::Sha256;
use crate::secret::Secret;
use crate::version::Version;

/// An add-on is installed with these inputs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Addon {
    /// Also the name of its release in Helm.
    pub name: String,
    /// Of the release, and of objects without a namespace.
    pub namespace: String,
    pub source: AddonSource,
    /// All inputs by name, each as a short text or a digest. The cluster records them, and a plan
    /// shows their differences.
    pub values: Vec<(String, String)>,
    pub stage: AddonStage,
    /// How many seconds its pods and hooks may take.
    pub timeout_s: u64,
    /// Whether a run waits for its workloads.
    pub wait: bool,
    /// Workloads that its operator creates.
    pub operands: Vec<ObjectId>,
}

impl Addon {
    /// The input with the name and the version of a chart, such as `cilium 1.20.5`.
    pub const CHART: &str = "chart";

    /// Returns an input by its name.
    pub fn input(&self, name: &str) -> Option<&str> {
        self.values.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Returns whether the files of its chart are sent with the operation.
    pub fn has_local_chart(&self) -> bool {
        matches!(self.source, AddonSource::Chart(Chart { origin: ChartOrigin::Sent(_), .. }))
    }
}

/// When an add-on is installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AddonStage {
    /// As the network plugin, before nodes are Ready.
    Network,
    /// Also before nodes are Ready, as a cloud controller manager.
    Bootstrap,
    /// When the cluster works.
    Last,
}

/// What an add-on consists of.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AddonSource {
    /// In the order in which they are applied.
    Manifests(Vec<AddonObject>),
    Chart(Chart),
}

/// An object of a manifest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AddonObject {
    pub id: ObjectId,
    /// JSON; `None` for a Secret.
    pub content: Option<String>,
}

/// Identifies an object of any kind.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectId {
    pub api_version: String,
    pub kind: String,
    /// `None` for the namespace of the add-on, and for kinds without namespaces.
    pub namespace: Option<String>,
    pub name: String,
}

impl ObjectId {
    /// Returns the ID of an object; `None` if it lacks `apiVersion`, `kind` or `metadata.name`.
    pub fn of(object: &Value) -> Option<Self> {
        let text = |pointer| {
            Some(object.pointer(pointer)?.as_str().filter(|it| !it.is_empty())?.to_owned())
        };
        Some(Self {
            api_version: text("/apiVersion")?,
            kind: text("/kind")?,
            namespace: text("/metadata/namespace"),
            name: text("/metadata/name")?,
        })
    }

    /// Returns the items of a document that is a list, or else the document. As for kubectl, a list
    /// is whatever has `items`, and those of a typed list need no kind.
    pub fn unlisted(mut document: Value) -> Vec<Value> {
        let Some(items) = document.get_mut("items").filter(|it| it.is_array() || it.is_null())
        else {
            return vec![document];
        };
        let mut items = if let Value::Array(items) = items.take() { items } else { Vec::new() };
        let kind = document.get("kind").and_then(Value::as_str).unwrap_or_default();
        for item in items.iter_mut().filter_map(Value::as_object_mut) {
            if kind != "List" && !item.contains_key("kind") && !item.contains_key("apiVersion") {
                item.insert("kind".to_owned(), kind.trim_end_matches("List").into());
                item.extend(
                    document.get("apiVersion").map(|it| ("apiVersion".to_owned(), it.clone())),
                );
            }
        }
        items
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.namespace {
            Some(namespace) => write!(f, "{} {namespace}/{}", self.kind, self.name),
            None => write!(f, "{} {}", self.kind, self.name),
        }
    }
}

/// A chart, and the Helm that installs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Chart {
    pub helm: Helm,
    pub origin: ChartOrigin,
    /// The flag `--take-ownership` of Helm.
    pub take_ownership: bool,
}

/// Where a control plane gets a chart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum ChartOrigin {
    /// Helm fetches it. Without a repository, `chart` is a reference with `oci://`.
    Remote { chart: String, repo: Option<String>, version: String },
    /// The archive in a bundle.
    Archive { url: String, sha256: Sha256 },
    /// This folder or archive among the files of the [`AddonContent`].
    Sent(String),
}

/// A release of Helm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Helm {
    pub version: Version,
    /// By architecture, such as `amd64`.
    pub archives: BTreeMap<String, HelmArchive>,
}

impl Default for Helm {
    fn default() -> Self {
        Self { version: Version { major: 4, minor: 2, patch: 0 }, archives: BTreeMap::new() }
    }
}

/// The archive of a release of Helm for one architecture.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HelmArchive {
    pub url: String,
    /// `None` for the digest that is published beside it.
    pub sha256: Option<Sha256>,
}

impl HelmArchive {
    /// Returns the URL of the published digest.
    pub fn digest_url(&self) -> String {
        format!("{}.sha256sum", self.url)
    }

    /// Returns the digest in the text at that URL.
    pub fn published_digest(text: &str) -> Option<Sha256> {
        Sha256::try_from(text.split_whitespace().next()?.to_owned()).ok()
    }
}

/// The parts of an add-on that are in no goal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AddonContent {
    /// Files of values for Helm. Later ones override earlier ones.
    pub values: Vec<Secret>,
    /// The files of a local chart by their paths, in Base64.
    pub files: BTreeMap<String, Secret>,
    /// Secrets as JSON, by the text of their [`ObjectId`].
    pub secrets: BTreeMap<String, Secret>,
}

impl AddonContent {
    /// The key in [`Self::secrets`] of `USER:PASSWORD` for the repository of a chart.
    pub const CREDENTIALS: &str = "credentials of the repository";

    /// Returns Helm's repositories.yaml and the configuration for its registries, for a chart that has
    /// credentials. Helm's own flags would show the password in the list of processes.
    pub fn helm_logins(&self, chart: &str, repo: Option<&str>) -> Option<[Secret; 2]> {
        let login = self.secrets.get(Self::CREDENTIALS)?.expose();
        let (username, password) = login.split_once(':')?;
        let entry = |url| json!({"name": Self::REPOSITORY, "url": url, "username": username, "password": password});
        let repositories = json!({"repositories": Vec::from_iter(repo.map(entry))});
        let host = chart.strip_prefix("oci://").and_then(|it| it.split('/').next());
        let auth = |host: &str| (host.to_owned(), json!({"auth": STANDARD.encode(login)}));
        let registries = json!({"auths": Value::from_iter(host.map(auth))});
        Some([repositories, registries].map(|it| Secret::new(it.to_string())))
    }

    /// The name of the repository in that file.
    pub const REPOSITORY: &str = "quorate";
}

/// An add-on is not installed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AddonRemoval {
    pub name: String,
    pub helm: Helm,
    pub timeout_s: u64,
}

/// The workloads of an installed add-on are ready.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AddonReadiness {
    pub name: String,
    pub timeout_s: u64,
}
