//! Prints the objects of a backup in an order and a form in which `kubectl apply` can create them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::Sha256;
use quorate_proto::backup_objects::{Part, Query};
use serde_json::Value;

use super::api::{Api, Collection, is_terminating, items, text};
use super::catalogue::{Catalogue, DEFINITIONS, Gap, Resource};
use super::changes::REPORTED_EVERY;
use super::cleaning::{clean, remove, set};
use super::notes::Note;
use super::selection::{self, Selected};
use super::volumes::{CLAIMS, Fate, VOLUMES};
use super::{Sink, addresses, explained, noise};
use crate::host::{HostError, Result};

/// The resources that others depend on. Policies and claims precede the workloads, which would
/// otherwise start unprotected, or create empty claims.
const FIRST: [&str; 16] = [
    "customresourcedefinitions.apiextensions.k8s.io",
    "namespaces",
    "priorityclasses.scheduling.k8s.io",
    "storageclasses.storage.k8s.io",
    "serviceaccounts",
    "clusterroles.rbac.authorization.k8s.io",
    "clusterrolebindings.rbac.authorization.k8s.io",
    "roles.rbac.authorization.k8s.io",
    "rolebindings.rbac.authorization.k8s.io",
    "secrets",
    "configmaps",
    "networkpolicies.networking.k8s.io",
    "persistentvolumes",
    "persistentvolumeclaims",
    "limitranges",
    "services",
];
/// The resources that make the API server reject other objects until their controllers work.
const LAST: [&str; 3] = [
    "resourcequotas",
    "mutatingwebhookconfigurations.admissionregistration.k8s.io",
    "validatingwebhookconfigurations.admissionregistration.k8s.io",
];
const JOBS: &str = "jobs.batch";
const NAMESPACES: Collection<'static> =
    Collection { api_version: "v1", plural: "namespaces", kind: "Namespace" };

/// Rejects a query that has to know which objects exist. `why` says why the cluster's API is down.
pub(super) fn require_no_comparison(query: &Query, why: &str) -> Result<()> {
    let are_named = query.targets.iter().all(|target| target.name.is_some());
    if !query.only_missing || (are_named && !query.targets.is_empty()) {
        return Ok(());
    }
    Err(HostError::Refused(format!(
        "it is unknown which objects exist, because the cluster's API does not answer ({why}); name \
         each object, or add --include-existing to print all"
    )))
}

/// Sends the objects that a query selects. `live` is `None` while the cluster's API is down.
///
/// # Errors
/// Also if the backup lacks an object or the namespace that the query names.
pub(super) async fn print(
    saved: &Api,
    live: Option<&Api>,
    query: &Query,
    sink: Sink<'_>,
) -> Result<()> {
    sink.progress("reading the objects")?;
    let catalogue = Catalogue::of(saved).await?;
    let mut selected = selection::resolve(query, &Vec::from_iter(&catalogue.resources))?;
    selected.sort_by_key(|one| rank(one.resource));
    if let Some(namespace) = selected.iter().find_map(|one| one.namespace)
        && saved.find(NAMESPACES, None, namespace).await?.is_none()
    {
        return Err(HostError::Refused(format!("namespace {namespace:?} not found in the backup")));
    }
    if query.targets.iter().any(|target| target.resource.eq_ignore_ascii_case("all")) {
        sink.note("all".to_owned(), Note::Category)?;
    }
    let mut export = Export {
        saved,
        live,
        query,
        sink,
        volumes: BTreeSet::new(),
        read: 0,
        existing: BTreeMap::new(),
        lacks_dependency: false,
    };
    let mut missing = Vec::new();
    for one in selected {
        if export.lacks_dependency && !FIRST.contains(&one.resource.name.as_str()) {
            let why = "they are left out, because they would start without a claim, a policy or another \
                       object that they need";
            return sink.unread("the workloads and the remaining resources", why);
        }
        match (export.resource(one).await, one.name) {
            (Ok(0), Some(name)) => missing.push(format!("{} {name:?}", one.resource.name)),
            (Ok(_), _) => {}
            (Err(error), _) => {
                export.lacks_dependency |= FIRST.contains(&one.resource.name.as_str());
                sink.unread(&one.resource.name, &explained(&error))?;
            }
        }
    }
    if !missing.is_empty() {
        let within = query.namespace.as_ref().filter(|_| !query.targets.is_empty());
        let within =
            within.map(|namespace| format!(" with --namespace {namespace}")).unwrap_or_default();
        return Err(HostError::Refused(format!(
            "{} not found in the backup{within}",
            missing.join(", ")
        )));
    }
    for (group, gap) in catalogue.gaps.iter().filter(|_| query.targets.is_empty()) {
        match gap {
            Gap::Aggregated => sink.note(group.clone(), Note::Aggregated)?,
            Gap::Failed(why) => sink.unread(group, why)?,
        }
    }
    Ok(())
}

/// Custom resources follow the built-in ones, so that an operator finds its Secrets and claims.
pub(super) fn rank(resource: &Resource) -> (usize, bool) {
    let name = resource.name.as_str();
    let after_first = FIRST.len() + usize::from(LAST.contains(&name));
    (FIRST.iter().position(|first| *first == name).unwrap_or(after_first), resource.is_custom)
}

/// An object in the cluster.
struct Existing {
    /// The digest of the cleaned object.
    digest: Sha256,
    is_terminating: bool,
}

struct Export<'a> {
    saved: &'a Api,
    live: Option<&'a Api>,
    query: &'a Query,
    sink: Sink<'a>,
    /// The volumes that were handled. A query can select one both by itself and by its claim.
    volumes: BTreeSet<String>,
    read: u64,
    /// The cluster's objects of the present resource, by their names.
    existing: BTreeMap<String, Existing>,
    /// Whether objects that workloads depend on could not be printed.
    lacks_dependency: bool,
}

impl Export<'_> {
    /// Prints the selected objects of a resource, and returns how many the backup has.
    async fn resource(&mut self, selected: Selected<'_>) -> Result<u64> {
        let Selected { resource, namespace, name, is_explicit } = selected;
        let mut objects = self.saved.list(resource.collection(), namespace, name);
        let mut count = 0;
        while let Some(object) = objects.next().await? {
            if noise::is_transient(resource) && !is_explicit {
                self.sink.note(resource.name.clone(), Note::Transient)?;
                break;
            }
            if count == 0 && resource.is_custom {
                self.check_definition(resource).await?;
            }
            if count == 0 {
                self.existing.clear();
                if let Err(error) = Box::pin(self.read_existing(selected)).await {
                    if self.leaves_out_existing(selected) {
                        return Err(error);
                    }
                    self.sink.note(resource.name.clone(), Note::NotCompared)?;
                }
            }
            count += 1;
            self.read += 1;
            if self.read.is_multiple_of(REPORTED_EVERY) {
                self.sink.progress(format!("read {} objects", self.read))?;
            }
            Box::pin(self.object(selected, object)).await?;
        }
        Ok(count)
    }

    fn leaves_out_existing(&self, selected: Selected<'_>) -> bool {
        // --namespace selects the Namespace object by its name, but does not ask to revert it.
        self.query.only_missing && !(selected.is_explicit && selected.name.is_some())
    }

    /// Notes the selected objects that exist in the cluster, which an apply would revert.
    async fn read_existing(&mut self, selected: Selected<'_>) -> Result<()> {
        let Selected { resource, namespace, name, .. } = selected;
        let is_left_out = [VOLUMES.plural, CLAIMS.plural, JOBS].contains(&resource.name.as_str());
        let Some(live) = self.live.filter(|_| !is_left_out) else { return Ok(()) };
        if resource.is_custom && live.find(DEFINITIONS, None, &resource.name).await?.is_none() {
            return Ok(());
        }
        let mut objects = live.list(resource.collection(), namespace, name);
        while let Some(mut object) = objects.next().await? {
            let is_terminating = is_terminating(&object);
            clean(&resource.name, &mut object);
            let found = Existing { digest: digest(&object), is_terminating };
            self.existing.insert(self.describe(resource, &object), found);
        }
        Ok(())
    }

    async fn check_definition(&self, resource: &Resource) -> Result<()> {
        if let Some(live) = self.live
            && live.find(DEFINITIONS, None, &resource.name).await?.is_none()
        {
            self.sink.note(resource.name.clone(), Note::DefinitionMissing)?;
        }
        Ok(())
    }

    async fn object(&mut self, selected: Selected<'_>, mut object: Value) -> Result<()> {
        let resource = selected.resource;
        let (about, sink) = (self.describe(resource, &object), self.sink);
        let note = |note| sink.note(about.clone(), note);
        if let Some(reason) = reason_to_omit(resource, &object) {
            if selected.name.is_none() {
                return note(reason);
            }
            if reason == Note::Terminating {
                note(reason)?;
            }
        }
        if resource.name == VOLUMES.plural {
            return self.volume(object).await.map(drop);
        }
        if let Some(found) =
            self.existing.get(&about).filter(|_| self.leaves_out_existing(selected))
        {
            if found.is_terminating {
                self.lacks_dependency |= FIRST.contains(&resource.name.as_str());
                return note(Note::StillTerminating);
            }
            clean(&resource.name, &mut object);
            return note(if found.digest == digest(&object) { Note::Same } else { Note::Differs });
        }
        match self.obstacle(resource, &object).await? {
            // The other objects of the namespace are printed, and are of no use without it.
            Some(obstacle) if resource.name == "namespaces" => note(obstacle)?,
            Some(obstacle) if resource.name == CLAIMS.plural => {
                return note(Box::pin(self.existing_claim(obstacle, object)).await?);
            }
            Some(obstacle) => return note(obstacle),
            None => {}
        }
        if resource.name == CLAIMS.plural {
            self.volume_of_claim(&mut object).await?;
        }
        let addresses = addresses::of(&object).join(", ");
        let notes = clean(&resource.name, &mut object);
        let note = |note| {
            let has_address = [Note::AddressRequested, Note::AddressLost].contains(&note);
            sink.note(
                if has_address { format!("{about} ({addresses})") } else { about.clone() },
                note,
            )
        };
        match self.existing.get(&about) {
            Some(found) if found.digest != digest(&object) => note(Note::Reverts)?,
            // Applying it changes nothing, so its owner and its token stay.
            Some(_) => {}
            None => notes.into_iter().try_for_each(note)?,
        }
        sink.send(&Part::object(&object))
    }

    /// Handles the volume of a claim that the cluster has, and returns the remark about the claim.
    async fn existing_claim(&mut self, obstacle: Note, mut claim: Value) -> Result<Note> {
        if obstacle == Note::StillTerminating {
            self.lacks_dependency = true;
        } else if obstacle == Note::Exists {
            // A claim that was created again stays Pending until its volume forgets the previous one.
            self.volume_of_claim(&mut claim).await?;
        } else if let Some(volume) =
            self.saved.find(VOLUMES, None, text(&claim, "/spec/volumeName")).await?
            && !Fate::of(&volume, self.live).await?.keeps_data()
        {
            // Deleting the claim would lose its present data, and bring no other back.
            return Ok(Note::PreviousVolumeLost);
        }
        Ok(obstacle)
    }

    /// Returns why applying an object would harm its counterpart in the cluster, or fail.
    async fn obstacle(&self, resource: &Resource, saved: &Value) -> Result<Option<Note>> {
        let is_checked = ["namespaces", CLAIMS.plural, JOBS].contains(&resource.name.as_str());
        let Some(live) = self.live.filter(|_| is_checked) else { return Ok(None) };
        let name = resource.name_of(saved);
        let found = live.find(resource.collection(), name.namespace.as_deref(), &name.name).await?;
        let Some(found) = found else { return Ok(None) };
        let volume = text(saved, "/spec/volumeName");
        Ok(if is_terminating(&found) {
            Some(Note::StillTerminating)
        } else if !volume.is_empty() && volume != text(&found, "/spec/volumeName") {
            Some(Note::OtherVolume)
        } else {
            // The spec of a bound claim is immutable, and suspending a Job would delete its pods.
            resource.is_namespaced.then_some(Note::Exists)
        })
    }

    /// Prints the volume of a claim, or lets the claim request a new one.
    async fn volume_of_claim(&mut self, claim: &mut Value) -> Result<()> {
        let name = text(claim, "/spec/volumeName");
        if name.is_empty() {
            return Ok(());
        }
        let Some(volume) = self.saved.find(VOLUMES, None, name).await? else { return Ok(()) };
        let class = text(&volume, "/spec/storageClassName").to_owned();
        if !self.volume(volume).await? {
            remove(claim, "/spec/volumeName");
        } else if claim.pointer("/spec/storageClassName").is_none() {
            // The claim would get the default class, and no longer match its volume.
            set(claim, "/spec/storageClassName", class.into());
        }
        Ok(())
    }

    /// Prints a volume if that is safe, and returns whether its claim can bind it.
    async fn volume(&mut self, saved: Value) -> Result<bool> {
        let name = text(&saved, "/metadata/name").to_owned();
        let fate = Fate::of(&saved, self.live).await?;
        let keeps_data = fate.keeps_data();
        let about = format!("persistentvolume/{name}");
        if self.volumes.insert(name) {
            let (volume, notes) = fate.prepare(saved);
            notes.into_iter().try_for_each(|note| self.sink.note(about.clone(), note))?;
            volume.iter().try_for_each(|volume| self.sink.send(&Part::object(volume)))?;
        }
        Ok(keeps_data)
    }

    /// Names an object, with its namespace if the query has several.
    fn describe(&self, resource: &Resource, object: &Value) -> String {
        let name = resource.name_of(object);
        match name.namespace.as_ref().filter(|_| self.query.namespace.is_none()) {
            Some(namespace) => format!("{name} in {namespace}"),
            None => name.to_string(),
        }
    }
}

fn digest(object: &Value) -> Sha256 {
    Sha256::of(object.to_string().as_bytes())
}

/// Returns why an object is printed only if the query names it.
pub(super) fn reason_to_omit(resource: &Resource, object: &Value) -> Option<Note> {
    let ends_job = |condition: &Value| {
        let ends = ["Complete", "Failed", "SuccessCriteriaMet", "FailureTarget"];
        ends.contains(&text(condition, "/type")) && text(condition, "/status") == "True"
    };
    let has_finished = match resource.name.as_str() {
        JOBS => items(object, "/status/conditions").iter().any(ends_job),
        "pods" => ["Succeeded", "Failed"].contains(&text(object, "/status/phase")),
        _ => false,
    };
    if noise::is_generated(resource, object) {
        Some(Note::Generated)
    } else if is_terminating(object) {
        Some(Note::Terminating)
    } else {
        has_finished.then_some(Note::Finished)
    }
}
