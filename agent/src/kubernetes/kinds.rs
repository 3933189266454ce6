//! Finds objects of any kind, by the discovery of the API server.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{APIGroup, APIResource};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ObjectMeta, PostParams};
use kube::{Api, Client};
use quorate_proto::goal::ObjectId;

use crate::host::{ApiServer, Host, HostError, Result};

/// The kinds of the API server. It is asked once for each group and version.
pub(crate) struct Kinds {
    client: Client,
    /// That of objects without one.
    namespace: String,
    known: BTreeMap<String, Vec<APIResource>>,
}

/// The place of an object in the API.
pub(crate) struct Located {
    pub api: Api<DynamicObject>,
    /// `None` for a kind without namespaces.
    pub namespace: Option<String>,
    /// The same for all versions of its kind.
    pub identity: String,
}

impl Kinds {
    pub(crate) async fn new(host: &dyn Host, namespace: &str) -> Result<Self> {
        let client = host.client(&ApiServer::Own).await?;
        Ok(Self { client, namespace: namespace.to_owned(), known: BTreeMap::new() })
    }

    /// Returns `None` if the API server does not have the kind.
    pub(crate) async fn locate(&mut self, id: &ObjectId) -> Result<Option<Located>> {
        let (group, version) = id.api_version.split_once('/').unwrap_or(("", &id.api_version));
        let namespace = id.namespace.clone().unwrap_or_else(|| self.namespace.clone());
        // These characters would change the path of a request.
        if [group, version, &namespace, &id.name].iter().any(|it| it.contains(['/', '?', '#', '%']))
        {
            return Err(HostError::Refused(format!("{id} is not a valid name of an object")));
        }
        if !self.known.contains_key(&id.api_version) {
            let listed = if group.is_empty() {
                self.client.list_core_api_resources(version).await
            } else {
                self.client.list_api_group_resources(&id.api_version).await
            };
            let resources = match listed {
                Err(kube::Error::Api(status)) if status.code == 404 => Vec::new(),
                Err(kube::Error::Api(status)) if status.code == 503 && !group.is_empty() => {
                    return Err(HostError::NotYet(format!("{} is unavailable", id.api_version)));
                }
                listed => listed?.resources,
            };
            self.known.insert(id.api_version.clone(), resources);
        }
        let mut resources = self.known.get(&id.api_version).into_iter().flatten();
        let found = resources.find(|it| it.kind == id.kind && !it.name.contains('/'));
        let Some(APIResource { name: plural, namespaced, .. }) = found else { return Ok(None) };
        let kind = GroupVersionKind::gvk(group, version, &id.kind);
        let resource = ApiResource::from_gvk_with_plural(&kind, plural);
        let namespace = namespaced.then_some(namespace);
        let api = match &namespace {
            Some(namespace) => Api::namespaced_with(self.client.clone(), namespace, &resource),
            None => Api::all_with(self.client.clone(), &resource),
        };
        let identity = format!("{group} {plural} {namespace:?} {}", id.name);
        Ok(Some(Located { api, namespace, identity }))
    }

    /// Creates the namespace of objects without one, unless it exists.
    pub(crate) async fn create_namespace(&self) -> Result<()> {
        let all: Api<Namespace> = Api::all(self.client.clone());
        if all.get_metadata_opt(&self.namespace).await?.is_none() {
            let metadata = ObjectMeta { name: Some(self.namespace.clone()), ..Default::default() };
            all.create(&PostParams::default(), &Namespace { metadata, ..Default::default() })
                .await?;
        }
        Ok(())
    }
}

/// Returns the resource that `kubectl get` means by a name such as `sts` or `volumes.longhorn.io`,
/// and whether it has namespaces.
pub(crate) async fn named(client: &Client, name: &str) -> Result<Option<(ApiResource, bool)>> {
    let (name, group) = name.split_once('.').map_or((name, None), |(it, group)| (it, Some(group)));
    let find = |resources: Vec<APIResource>, group: &str, version: &str| {
        let found = resources.into_iter().filter(|it| !it.name.contains('/')).find(|it| {
            let mut names = [&it.name, &it.kind].into_iter().chain(it.short_names.iter().flatten());
            names.any(|it| it.eq_ignore_ascii_case(name))
        })?;
        let kind = GroupVersionKind::gvk(group, version, &found.kind);
        Some((ApiResource::from_gvk_with_plural(&kind, &found.name), found.namespaced))
    };
    if group.is_none()
        && let Some(found) = find(client.list_core_api_resources("v1").await?.resources, "", "v1")
    {
        return Ok(Some(found));
    }
    let groups = client.list_api_groups().await?.groups;
    // kubectl also takes a version before the group, as in deployments.v1.apps.
    let is_named = |found: &&APIGroup| {
        let with_version = |name: &str| {
            found.versions.iter().any(|it| name == format!("{}.{}", it.version, found.name))
        };
        group.is_none_or(|name| found.name == name || with_version(name))
    };
    for it in groups.iter().filter(is_named) {
        for version in it.preferred_version.iter().chain(&it.versions) {
            let listed = match client.list_api_group_resources(&version.group_version).await {
                // An aggregated API that is down must not hide the resources after it.
                Err(_) if group.is_none() => continue,
                listed => listed?,
            };
            if let Some(found) = find(listed.resources, &it.name, &version.version) {
                return Ok(Some(found));
            }
        }
    }
    Ok(None)
}
