//! Watches objects, so that a wait reads them again only after a change.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{BoxStream, SelectAll};
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::core::PartialObjectMeta;
use kube::runtime::watcher::{Config, watcher};
use kube::{Api, Resource};

use crate::host::{ApiServer, Host, within};

/// A check also depends on time and on objects that are not watched, and a watch may stall.
const RESYNC: Duration = Duration::from_secs(5);

/// The objects that a wait depends on.
pub(crate) struct Watched {
    at: ApiServer,
    resource: ApiResource,
    namespace: Option<String>,
    selection: ListParams,
}

impl Watched {
    pub(crate) fn all<K: Resource<DynamicType = ()>>(selection: ListParams) -> Self {
        let resource = ApiResource::erase::<K>(&());
        Self { at: ApiServer::Own, resource, namespace: None, selection }
    }

    pub(crate) fn named<K: Resource<DynamicType = ()>>(name: &str) -> Self {
        Self::all::<K>(ListParams::default().fields(&format!("metadata.name={name}")))
    }

    pub(crate) fn within(self, namespace: &str) -> Self {
        Self { namespace: Some(namespace.to_owned()), ..self }
    }

    pub(crate) fn at(self, at: &ApiServer) -> Self {
        Self { at: at.clone(), ..self }
    }
}

/// The events of watches. An item is false if its watch has failed.
#[derive(Default)]
pub(crate) struct Changes(SelectAll<BoxStream<'static, bool>>);

impl Changes {
    /// Watches the metadata of objects, whose version changes with their status too.
    pub(crate) async fn of(host: &dyn Host, watched: Vec<Watched>) -> Self {
        let mut changes = Self::default();
        for Watched { at, resource, namespace, selection } in watched {
            // The check of the wait reports the same error.
            let Ok(client) = host.client(&at).await else { return Self::default() };
            let api: Api<PartialObjectMeta<DynamicObject>> = match namespace {
                Some(namespace) => Api::namespaced_with(client, &namespace, &resource),
                None => Api::all_with(client, &resource),
            };
            let ListParams { label_selector, field_selector, .. } = selection;
            let config = Config { label_selector, field_selector, ..Config::default() };
            changes.0.push(watcher(api, config).map(|event| event.is_ok()).boxed());
        }
        changes
    }

    /// Waits for a change, and for those that follow it within `interval`. Without a working
    /// watch, it only waits for the interval.
    pub(crate) async fn next(&mut self, host: &dyn Host, interval: Duration) {
        match within(host, RESYNC, self.0.next()).await {
            Some(Some(true)) => {
                let further = async {
                    while self.0.next().await == Some(true) {}
                    std::future::pending::<()>().await;
                };
                within(host, interval, further).await;
            }
            Some(_) => host.pause(interval).await,
            None => {}
        }
    }
}
