//! Lists the differences between a backup and the cluster.
//!
//! Both servers list objects in the order of their keys, so one pass over both lists finds the
//! differences. An object counts as deleted only when the cluster's list has passed its key.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use quorate_proto::backup_objects::{Change, Part, Query, Wanted};
use serde_json::Value;

use super::api::{Api, Collection, Objects, text};
use super::catalogue::{Catalogue, Resource};
use super::selection::{self, Selected};
use super::{Sink, explained, export, noise, undone};
use crate::host::{HostError, Result};

/// The fields that differ without a meaning.
const BOOKKEEPING: [&str; 3] = ["apiVersion", "metadata.managedFields", "metadata.resourceVersion"];
/// The fields that follow from other changes, or from recreating an object.
const DERIVED: [&str; 6] = [
    "metadata.annotations.deployment.kubernetes.io/revision",
    "metadata.annotations.kubectl.kubernetes.io/last-applied-configuration",
    "metadata.creationTimestamp",
    "metadata.generation",
    "metadata.uid",
    "status",
];
/// The levels of a field's path, as in `metadata.labels.app`.
const DEPTH: usize = 3;
const VOLUMES: &str = "persistentvolumes";
/// The number of objects between two reports of progress.
pub(super) const REPORTED_EVERY: u64 = 10_000;

/// Sends the differences that a query selects, and the resources that could not be compared.
pub(super) async fn list(saved: &Api, live: &Api, query: &Query, sink: Sink<'_>) -> Result<()> {
    sink.progress("comparing the objects")?;
    let (before, now) = (Catalogue::of(saved).await?, Catalogue::of(live).await?);
    let added = now.resources.iter().filter(|resource| before.get(&resource.name).is_none());
    let resources = Vec::from_iter(before.resources.iter().chain(added));
    let mut selected = selection::resolve(query, &resources)?;
    if let Some((namespace, resource)) = query.namespace.as_deref().zip(before.get("namespaces")) {
        require_namespace([saved, live], resource, namespace).await?;
    }
    let accounts = if query.wanted.is_of_rollback() {
        // The comparison reports bindings that cannot be listed.
        Box::pin(undone::controller_accounts(live, &now)).await.unwrap_or_default()
    } else {
        BTreeSet::new()
    };
    let mut comparison = Comparison { query, before: &before, accounts, sink, compared: 0 };
    if query.targets.is_empty() {
        let mut gaps = before.gaps.clone();
        gaps.extend(now.gaps.clone());
        gaps.iter().try_for_each(|(group, gap)| sink.unread(group, gap.why()))?;
        if let Some(resource) = before.get(VOLUMES).filter(|_| query.namespace.is_some()) {
            selected.push(Selected { resource, namespace: None, name: None, is_explicit: false });
        }
    }
    let shows_all = query.wanted == Wanted::AllChanges;
    selected.retain(|one| shows_all || one.is_explicit || !noise::is_transient(one.resource));
    if query.wanted.is_of_rollback() {
        selected.sort_by_key(|one| export::rank(one.resource));
    }
    let mut missing = Vec::new();
    for one in selected {
        match (comparison.of_resource(one, [(saved, &before), (live, &now)]).await, one.name) {
            (Ok(false), Some(name)) => missing.push(format!("{} {name:?}", one.resource.name)),
            (Ok(_), _) => {}
            (Err(error), _) => sink.unread(&one.resource.name, &explained(&error))?,
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    Err(HostError::Refused(format!(
        "neither the backup nor the cluster has {}: check the name and --namespace, or select an \
         earlier backup with --snapshot",
        missing.join(", ")
    )))
}

/// Rejects a mistyped namespace, which would otherwise seem to have no differences.
async fn require_namespace(servers: [&Api; 2], namespaces: &Resource, name: &str) -> Result<()> {
    for server in servers {
        // The comparison reports a server that fails.
        if !matches!(server.find(namespaces.collection(), None, name).await, Ok(None)) {
            return Ok(());
        }
    }
    Err(HostError::Refused(format!(
        "neither the backup nor the cluster has a namespace {name:?}: check its name, or select an \
         earlier backup with --snapshot"
    )))
}

struct Comparison<'a> {
    query: &'a Query,
    before: &'a Catalogue,
    /// The ServiceAccounts of controllers, which a rollback does not save.
    accounts: BTreeSet<String>,
    sink: Sink<'a>,
    compared: u64,
}

impl Comparison<'_> {
    /// Returns whether either server has a selected object. `servers` has the older state first.
    async fn of_resource(
        &mut self,
        selected: Selected<'_>,
        servers: [(&Api, &Catalogue); 2],
    ) -> Result<bool> {
        let [(saved, before), (live, now)] = servers;
        // In a rollback, the two servers have different versions on purpose.
        let may_lack = self.query.wanted.is_of_rollback() || selected.resource.is_custom;
        let [older, newer] = if matches!(self.query.wanted, Wanted::Discarded(_)) {
            ["the cluster", "the data from before the restore"]
        } else {
            ["the backup", "the cluster"]
        };
        let mut old = Side::open(older, saved, before, selected, may_lack).await?;
        let mut new = Side::open(newer, live, now, selected, may_lack).await?;
        let has_objects = old.head.is_some() || new.head.is_some();
        let mut has_other_version = false;
        loop {
            let order = match (&old.head, &new.head) {
                (None, None) => break,
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some((old, _)), Some((new, _))) => old.cmp(new),
            };
            let then = old.head.as_ref().filter(|_| order.is_le()).map(|(_, object)| object);
            let now = new.head.as_ref().filter(|_| order.is_ge()).map(|(_, object)| object);
            match then.zip(now) {
                Some((then, now)) if then.get("apiVersion") != now.get("apiVersion") => {
                    has_other_version |= !is_untouched(then, now);
                }
                Some(_) | None => self.report(selected, then, now)?,
            }
            if order.is_le() {
                old.advance().await?;
            }
            if order.is_ge() {
                new.advance().await?;
            }
        }
        if has_other_version {
            let why = "changed objects are not listed, because the cluster no longer serves the backup's version";
            return Err(HostError::Refused(why.to_owned()));
        }
        Ok(has_objects)
    }

    fn report(
        &mut self,
        selected: Selected<'_>,
        then: Option<&Value>,
        now: Option<&Value>,
    ) -> Result<()> {
        self.compared += 1;
        if self.compared.is_multiple_of(REPORTED_EVERY) {
            self.sink.progress(format!("compared {} objects", self.compared))?;
        }
        if let Wanted::Discarded(after) = self.query.wanted
            && now.is_none_or(|object| !is_written_after(object, after))
        {
            return Ok(());
        }
        let (change, object, fields) = match (then, now) {
            (Some(then), None) => (Change::Deleted, then, Vec::new()),
            (None, Some(now)) => (Change::Created, now, Vec::new()),
            (Some(then), Some(now)) if !is_untouched(then, now) => {
                (Change::Changed, now, self.changed_fields("", DEPTH, then, now))
            }
            (Some(_), Some(_)) | (None, None) => return Ok(()),
        };
        let is_shown = then.into_iter().chain(now).any(|object| self.shows(selected, object));
        if !is_shown || (change == Change::Changed && fields.is_empty()) {
            return Ok(());
        }
        let name = selected.resource.name_of(object);
        self.sink.send(&Part::Changed { change, object: name, fields })?;
        if self.query.wanted.is_of_rollback() && change != Change::Deleted {
            undone::send(selected.resource, object, self.before, &self.accounts, self.sink)?;
        }
        Ok(())
    }

    fn shows(&self, selected: Selected<'_>, object: &Value) -> bool {
        let Selected { resource, name, is_explicit, .. } = selected;
        if let Some(namespace) = &self.query.namespace
            && resource.name == VOLUMES
            && !is_explicit
        {
            return text(object, "/spec/claimRef/namespace") == namespace;
        }
        self.query.wanted == Wanted::AllChanges
            || name.is_some()
            || !noise::is_generated(resource, object)
    }

    /// Returns the paths of the fields below `path` that differ.
    fn changed_fields(&self, path: &str, depth: usize, then: &Value, now: &Value) -> Vec<String> {
        let is_hidden = self.query.wanted != Wanted::AllChanges && DERIVED.contains(&path);
        if then == now || is_hidden || BOOKKEEPING.contains(&path) {
            return Vec::new();
        }
        let has_fields = |value: &Value| value.is_object() || value.is_null();
        let keys = [then, now].into_iter().filter_map(Value::as_object).flat_map(|map| map.keys());
        let keys = BTreeSet::from_iter(keys);
        if depth == 0 || keys.is_empty() || !has_fields(then) || !has_fields(now) {
            return vec![path.to_owned()];
        }
        let below = keys.into_iter().flat_map(|key| {
            let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
            let [then, now] = [then, now].map(|value| value.get(key).unwrap_or(&Value::Null));
            self.changed_fields(&path, depth - 1, then, now)
        });
        below.collect()
    }
}

/// Returns whether an object was not written since the backup.
fn is_untouched(then: &Value, now: &Value) -> bool {
    let is_equal = |pointer| text(then, pointer) == text(now, pointer);
    is_equal("/metadata/uid") && is_equal("/metadata/resourceVersion")
}

/// Returns whether an object was written after a revision of etcd.
fn is_written_after(object: &Value, revision: u64) -> bool {
    text(object, "/metadata/resourceVersion").parse::<u64>().is_ok_and(|own| own > revision)
}

/// The position in the list of one server.
struct Side<'a> {
    place: &'static str,
    /// `None` if the server lacks the resource, so it has no objects.
    objects: Option<Objects<'a>>,
    /// The current object with its key; `None` at the end of the list.
    head: Option<(String, Value)>,
}

impl<'a> Side<'a> {
    async fn open(
        place: &'static str,
        api: &'a Api,
        catalogue: &'a Catalogue,
        selected: Selected<'a>,
        may_lack: bool,
    ) -> Result<Self> {
        let Selected { resource, namespace, name, .. } = selected;
        let gap =
            [&resource.name, &resource.group].into_iter().find_map(|name| catalogue.gaps.get(name));
        let objects = match (catalogue.get(&resource.name), gap) {
            (Some(own), _) => Some(api.list(in_common_version(own, resource), namespace, name)),
            (None, None) if may_lack => None,
            (None, None) => {
                return Err(HostError::Refused(format!("{place} does not have this API")));
            }
            (None, Some(gap)) => {
                return Err(HostError::Refused(format!("in {place}, {}", gap.why())));
            }
        };
        let mut side = Self { place, objects, head: None };
        side.advance().await?;
        Ok(side)
    }

    async fn advance(&mut self) -> Result<()> {
        let Some(objects) = &mut self.objects else { return Ok(()) };
        let failed =
            |why: &str| HostError::Refused(format!("listing them in {} failed: {why}", self.place));
        let next = objects.next().await.map_err(|error| failed(&explained(&error)))?;
        let next = next.map(|object| {
            let key = format!(
                "{}/{}",
                text(&object, "/metadata/namespace"),
                text(&object, "/metadata/name")
            );
            (key, object)
        });
        if let Some(((previous, _), (key, _))) = self.head.as_ref().zip(next.as_ref())
            && key <= previous
        {
            return Err(failed("the list is not sorted"));
        }
        self.head = next;
        Ok(())
    }
}

/// Returns the objects of `own` in the best version of `other`, if it serves that.
fn in_common_version<'a>(own: &'a Resource, other: &'a Resource) -> Collection<'a> {
    let wanted = other.collection();
    if own.api_versions.iter().any(|served| served == wanted.api_version) {
        wanted
    } else {
        own.collection()
    }
}
