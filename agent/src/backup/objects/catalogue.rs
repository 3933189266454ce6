//! Discovers the resources of an API server.

use std::collections::BTreeMap;

use quorate_proto::backup_objects::ObjectName;
use serde_json::Value;

use super::api::{Api, Collection, items, text};
use super::explained;
use crate::host::Result;

pub(super) const DEFINITIONS: Collection<'static> = Collection {
    api_version: "apiextensions.k8s.io/v1",
    plural: "customresourcedefinitions",
    kind: "CustomResourceDefinition",
};
const API_SERVICES: Collection<'static> = Collection {
    api_version: "apiregistration.k8s.io/v1",
    plural: "apiservices",
    kind: "APIService",
};
/// The end of the names of aggregated APIs that store no objects.
const METRICS: &str = "metrics.k8s.io";

/// A resource whose objects are stored in etcd.
#[derive(Debug, Clone)]
pub(super) struct Resource {
    /// The plural and the group, such as `deployments.apps`.
    pub(super) name: String,
    pub(super) group: String,
    pub(super) plural: String,
    pub(super) kind: String,
    /// The served versions with their group. The first one is the best for reading.
    pub(super) api_versions: Vec<String>,
    /// The singular and the short names.
    pub(super) aliases: Vec<String>,
    pub(super) categories: Vec<String>,
    pub(super) is_namespaced: bool,
    pub(super) is_custom: bool,
}

impl Resource {
    /// Returns its objects in the best version.
    pub(super) fn collection(&self) -> Collection<'_> {
        let api_version = self.api_versions.first().map_or("", String::as_str);
        Collection { api_version, plural: &self.plural, kind: &self.kind }
    }

    /// Returns the name of one of its objects.
    pub(super) fn name_of(&self, object: &Value) -> ObjectName {
        let mut name = ObjectName::default();
        name.group.clone_from(&self.group);
        name.kind.clone_from(&self.kind);
        name.namespace = self.is_namespaced.then(|| text(object, "/metadata/namespace").to_owned());
        text(object, "/metadata/name").clone_into(&mut name.name);
        name
    }

    /// `names` is an entry of the discovery, or `spec.names` of a definition.
    fn new(group: &str, plural: &str, names: &Value, is_namespaced: bool) -> Self {
        let texts =
            |pointer| items(names, pointer).iter().filter_map(Value::as_str).map(str::to_owned);
        let singular =
            ["/singular", "/singularName"].map(|pointer| text(names, pointer).to_owned());
        Self {
            name: if group.is_empty() { plural.to_owned() } else { format!("{plural}.{group}") },
            group: group.to_owned(),
            plural: plural.to_owned(),
            kind: text(names, "/kind").to_owned(),
            api_versions: Vec::new(),
            aliases: texts("/shortNames").chain(singular).filter(|name| !name.is_empty()).collect(),
            categories: texts("/categories").collect(),
            is_namespaced,
            is_custom: false,
        }
    }
}

/// Why the resources of an API group are unknown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Gap {
    /// Another server has them, and stores them elsewhere.
    Aggregated,
    Failed(String),
}

impl Gap {
    pub(super) fn why(&self) -> &str {
        match self {
            Self::Aggregated => "an aggregated API server stores these objects",
            Self::Failed(why) => why,
        }
    }
}

/// The resources of an API server.
#[derive(Debug, Default)]
pub(super) struct Catalogue {
    /// In kubectl's order of precedence: the core group first, and custom resources last.
    pub(super) resources: Vec<Resource>,
    /// By the name of the group, or of a custom resource.
    pub(super) gaps: BTreeMap<String, Gap>,
}

impl Catalogue {
    /// Reads the discovery and the definitions of custom resources.
    pub(super) async fn of(api: &Api) -> Result<Self> {
        let mut catalogue = Self::default();
        let mut services = api.list(API_SERVICES, None, None);
        while let Some(service) = services.next().await? {
            if !text(&service, "/spec/service/name").is_empty() {
                catalogue.gaps.insert(text(&service, "/spec/group").to_owned(), Gap::Aggregated);
            }
        }
        catalogue.add_discovered("", "v1", &api.document("/api/v1").await?);
        for group in items(&api.document("/apis").await?, "/groups") {
            catalogue.discover(api, group).await;
        }
        let mut definitions = api.list(DEFINITIONS, None, None);
        while let Some(definition) = definitions.next().await? {
            catalogue.add_defined(&definition);
        }
        catalogue.gaps.retain(|group, gap| *gap != Gap::Aggregated || !group.ends_with(METRICS));
        Ok(catalogue)
    }

    pub(super) fn get(&self, name: &str) -> Option<&Resource> {
        self.resources.iter().find(|resource| resource.name == name)
    }

    async fn discover(&mut self, api: &Api, group: &Value) {
        let name = text(group, "/name");
        if self.gaps.contains_key(name) {
            return;
        }
        // The server lists the preferred version first.
        for version in items(group, "/versions") {
            let api_version = text(version, "/groupVersion");
            match api.document(&format!("/apis/{api_version}")).await {
                Ok(listed) => self.add_discovered(name, api_version, &listed),
                Err(error) => {
                    self.gaps.insert(name.to_owned(), Gap::Failed(explained(&error)));
                }
            }
        }
    }

    fn add_discovered(&mut self, group: &str, api_version: &str, listed: &Value) {
        // Reviews, subresources and componentstatuses are computed, and cannot be watched.
        let is_stored = |entry: &&Value| items(entry, "/verbs").contains(&"watch".into());
        for entry in items(listed, "/resources").iter().filter(is_stored) {
            let is_namespaced = entry.get("namespaced") == Some(&Value::Bool(true));
            let mut new = Resource::new(group, text(entry, "/name"), entry, is_namespaced);
            match self.resources.iter_mut().find(|known| known.name == new.name) {
                Some(known) => known.api_versions.push(api_version.to_owned()),
                None => {
                    new.api_versions.push(api_version.to_owned());
                    self.resources.push(new);
                }
            }
        }
    }

    fn add_defined(&mut self, definition: &Value) {
        let Some(names) = definition.pointer("/spec/names") else { return };
        let group = text(definition, "/spec/group");
        let is_namespaced = text(definition, "/spec/scope") == "Namespaced";
        let mut resource = Resource::new(group, text(names, "/plural"), names, is_namespaced);
        let is_set = |version: &Value, flag| version.get(flag) == Some(&Value::Bool(true));
        let mut versions = Vec::from_iter(items(definition, "/spec/versions"));
        versions.retain(|version| is_set(version, "served"));
        // The stored version needs no conversion webhook, which the temporary server cannot reach.
        versions.sort_by_key(|version| !is_set(version, "storage"));
        resource.api_versions =
            versions.iter().map(|version| format!("{group}/{}", text(version, "/name"))).collect();
        resource.is_custom = true;
        self.resources.retain(|discovered| discovered.name != resource.name);
        if versions.is_empty() {
            self.gaps
                .insert(resource.name, Gap::Failed("its definition serves no version".to_owned()));
        } else {
            self.resources.push(resource);
        }
    }
}
