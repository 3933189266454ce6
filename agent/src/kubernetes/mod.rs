//! The objects of the cluster, through `kube`. A read returns all that it asked for or an error:
//! `None` and an empty list always mean that the API server has said so.

pub(crate) mod barred;
pub(crate) mod baseline;
pub(crate) mod budgets;
pub(crate) mod config_maps;
pub(crate) mod events;
pub(crate) mod gates;
pub(crate) mod kinds;
pub(crate) mod network_policies;
pub(crate) mod nodes;
pub(crate) mod operator_access;
pub(crate) mod pods;
pub(crate) mod probe;
pub(crate) mod probe_service;
pub(crate) mod removals;
pub(crate) mod servers;
pub(crate) mod signing_requests;
pub(crate) mod team;
pub(crate) mod trial;
pub(crate) mod volumes;
pub(crate) mod watch;
pub(crate) mod workloads;

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams, PatchParams};
use kube::{Api, Resource, ResourceExt as _};
use quorate_proto::Drift;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::host::{ApiServer, Host, HostError, Result};

pub(crate) const SYSTEM: &str = "kube-system";
/// The field manager of all that quorate writes.
pub(crate) const MANAGER: &str = "quorate";
/// Objects of one request.
const PAGE: u32 = 250;

/// Returns the objects of a kind in the whole cluster, at the API server of this node.
pub(crate) async fn all<K: Resource<DynamicType = ()>>(host: &dyn Host) -> Result<Api<K>> {
    Ok(Api::all(host.client(&ApiServer::Own).await?))
}

/// Returns the objects of a kind in one namespace.
pub(crate) async fn namespaced<K>(host: &dyn Host, namespace: &str) -> Result<Api<K>>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    Ok(Api::namespaced(host.client(&ApiServer::Own).await?, namespace))
}

/// Returns the objects with the kind and the namespace of one from a manifest. Unlike typed
/// objects, they keep the fields of newer versions of Kubernetes.
pub(crate) async fn like(host: &dyn Host, object: &DynamicObject) -> Result<Api<DynamicObject>> {
    let kind = object.types.as_ref().and_then(|types| GroupVersionKind::try_from(types).ok());
    let untyped = || HostError::Refused(format!("{} has no apiVersion or kind", full_name(object)));
    let resource = ApiResource::from_gvk(&kind.ok_or_else(untyped)?);
    let client = host.client(&ApiServer::Own).await?;
    Ok(match &object.metadata.namespace {
        Some(namespace) => Api::namespaced_with(client, namespace, &resource),
        None => Api::all_with(client, &resource),
    })
}

/// Returns the options of a patch by quorate.
pub(crate) fn by_quorate() -> PatchParams {
    PatchParams::apply(MANAGER)
}

/// Returns `NAMESPACE/NAME`.
pub(crate) fn full_name(object: &impl Resource) -> String {
    format!("{}/{}", object.namespace().unwrap_or_default(), object.name_any())
}

/// Returns `KIND NAME`.
pub(crate) fn title(object: &DynamicObject) -> String {
    format!("{} {}", kind(object), object.name_any())
}

/// Returns the difference of an object that the cluster lacks.
pub(crate) fn missing(object: &DynamicObject) -> Drift {
    Drift::missing_object(kind(object), &object.name_any())
}

fn kind(object: &DynamicObject) -> &str {
    object.types.as_ref().map_or("object", |types| &types.kind)
}

/// Returns what `keep` makes of each object of a list. Only one page of them is in memory.
pub(crate) async fn list<K: Clone + Debug + DeserializeOwned, T>(
    api: Api<K>,
    selection: ListParams,
    mut keep: impl FnMut(K) -> Option<T>,
) -> Result<Vec<T>> {
    let (mut pages, mut kept) = (Pages::of(api, selection), Vec::new());
    while let Some(page) = pages.next().await? {
        kept.extend(page.into_iter().filter_map(&mut keep));
    }
    Ok(kept)
}

/// A list, for callers that may stop before its end.
pub(crate) struct Pages<K> {
    api: Api<K>,
    next: Option<ListParams>,
}

impl<K: Clone + Debug + DeserializeOwned> Pages<K> {
    pub(crate) fn of(api: Api<K>, mut selection: ListParams) -> Self {
        // With any limit, kube omits the version 0, which asks for the API server's cache.
        if selection.resource_version.as_deref() != Some("0") {
            selection.limit.get_or_insert(PAGE);
        }
        Self { api, next: Some(selection) }
    }

    /// Returns the next page; `None` after the last one.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<K>>> {
        let Some(selection) = &self.next else { return Ok(None) };
        let page = self.api.list(selection).await?;
        let token = page.metadata.continue_.filter(|token| !token.is_empty());
        self.next = token.map(|token| selection.clone().continue_token(&token));
        Ok(Some(page.items))
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.next.is_none()
    }
}

/// Accepts that the object of a change was deleted meanwhile.
pub(crate) fn unless_gone<T>(changed: kube::Result<T>) -> Result<()> {
    match changed {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        changed => Ok(changed.map(drop)?),
    }
}

/// Returns the string at a JSON pointer; empty if there is none, as in the types of Kubernetes.
pub(crate) fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}
