//! The objects of a release that exist, and which of them may be deleted.

use std::collections::BTreeSet;
use std::time::Duration;

use kube::api::{DeleteParams, ObjectMeta, Patch};
use quorate_proto::goal::ObjectId;
use quorate_proto::{ActivityKind, Drift, Finding};
use serde_json::{Value, json};

use super::manifests::{self, KEPT};
use super::release::{POLICY, Release, Rendered};
use crate::goal::{Work, wait};
use crate::host::{Host, Result};
use crate::kubernetes::kinds::{Kinds, Located};
use crate::kubernetes::{by_quorate, unless_gone};

/// The annotation of an object whose [`POLICY`] is there only while quorate runs Helm.
const PROTECTED: &str = "quorate.dev/protected";

pub(super) struct Present {
    pub id: ObjectId,
    pub metadata: ObjectMeta,
    at: Located,
}

impl Present {
    pub(super) fn annotation(&self, name: &str) -> Option<&str> {
        self.metadata.annotations.as_ref()?.get(name).map(String::as_str)
    }

    pub(super) fn is_kept(&self) -> bool {
        KEPT.contains(&self.id.kind.as_str()) || self.annotation(POLICY) == Some("keep")
    }

    /// Returns what happens to it when its chart no longer has it.
    pub(super) fn fate(&self) -> Drift {
        if self.is_kept() { manifests::retention(&self.id) } else { manifests::deletion(&self.id) }
    }

    async fn annotate(&self, annotations: Value) -> Result<()> {
        let patch = Patch::Merge(json!({"metadata": {"annotations": annotations}}));
        unless_gone(self.at.api.patch(&self.id.name, &by_quorate(), &patch).await)
    }
}

/// Returns those of some objects that exist, each once, except the ones that `staying` has.
pub(super) async fn find(
    host: &dyn Host,
    release: &Release,
    objects: Vec<&Rendered>,
    staying: &[Rendered],
) -> Result<Vec<Present>> {
    let mut kinds = Kinds::new(host, &release.namespace).await?;
    let (mut seen, mut found) = (BTreeSet::new(), Vec::new());
    for Rendered { id, .. } in objects {
        if staying.iter().any(|it| it.id == *id) {
            continue;
        }
        // The same object may have another apiVersion now, or a namespace that it had by default.
        for other in staying {
            if other.id.kind == id.kind && other.id.name == id.name {
                seen.extend(kinds.locate(&other.id).await?.map(|at| at.identity));
            }
        }
        if let Some(at) = kinds.locate(id).await?
            && seen.insert(at.identity.clone())
            && let Some(object) = at.api.get_metadata_opt(&id.name).await?
        {
            found.push(Present { id: id.clone(), metadata: object.metadata, at });
        }
    }
    Ok(found)
}

async fn with_data(host: &dyn Host, release: &Release, all: &[Rendered]) -> Result<Vec<Present>> {
    let kept = Vec::from_iter(all.iter().filter(|it| KEPT.contains(&it.id.kind.as_str())));
    find(host, release, kept, &[]).await
}

/// Keeps an upgrade and a rollback from deleting the objects whose deletion takes data with it.
pub(super) async fn protect(host: &dyn Host, release: &Release, all: &[Rendered]) -> Result<()> {
    for object in with_data(host, release, all).await? {
        if object.annotation(POLICY) != Some("keep") {
            object.annotate(json!({POLICY: "keep", PROTECTED: "true"})).await?;
        }
    }
    Ok(())
}

/// Removes the annotations of [`protect`], except a policy that the chart has `now`.
pub(super) async fn unprotect(
    host: &dyn Host,
    release: &Release,
    all: &[Rendered],
    now: &[Rendered],
) -> Result<()> {
    for object in with_data(host, release, all).await? {
        if object.annotation(PROTECTED).is_some() {
            let policy = now.iter().any(|it| it.id == object.id && it.has_policy).then_some("keep");
            object.annotate(json!({POLICY: policy, PROTECTED: null})).await?;
        }
    }
    Ok(())
}

/// Deletes objects from the last one on, each before the next: a finalizer needs its controller.
pub(super) async fn delete(
    host: &dyn Host,
    work: &Work<'_>,
    objects: &[Present],
    timeout: Duration,
) -> Result<()> {
    for Present { id, metadata, at } in objects.iter().rev() {
        work.progress.doing(ActivityKind::Own, format!("deleting {id}"));
        unless_gone(at.api.delete(&id.name, &DeleteParams::background()).await)?;
        let is_gone = async || {
            let found = at.api.get_metadata_opt(&id.name).await?;
            let found = found.filter(|it| it.metadata.uid == metadata.uid);
            Ok(Finding::from_drifts(found.map(|_| manifests::deletion(id))))
        };
        wait::until(is_gone, host, work, &format!("{id} is deleted"), timeout).await?;
    }
    Ok(())
}
