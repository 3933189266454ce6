//! Applies the objects of a manifest, by server-side apply: those of add-ons and of the network.

use std::time::Duration;

use futures_util::future::try_join_all;
use kube::ResourceExt as _;
use kube::api::{DynamicObject, Patch};
use quorate_proto::goal::ObjectId;
use quorate_proto::{ActivityKind, Drift, Finding};

use super::{Work, immutable, wait};
use crate::host::{Host, HostError, Result};
use crate::kubernetes::by_quorate;
use crate::kubernetes::kinds::{Kinds, Located};

const SECRET_INVALID: &str = "`kubectl apply --server-side --dry-run=server` shows why";

/// The origin of some objects.
pub(super) struct Source<'a> {
    /// For messages, such as "add-on metallb".
    pub(super) name: &'a str,
    /// That of objects without one.
    pub(super) namespace: &'a str,
    /// An annotation that each object gets.
    pub(super) mark: Option<(&'a str, &'a str)>,
    /// How long an object is repeated that the API server cannot take yet.
    pub(super) limit: Duration,
}

impl Source<'_> {
    /// Applies objects in JSON in order, and overwrites fields that others have set. The kind or the
    /// webhook of one may belong to an earlier add-on, whose pods are still starting.
    pub(super) async fn apply(
        &self,
        host: &dyn Host,
        work: &Work<'_>,
        objects: &[(&ObjectId, &str)],
    ) -> Result<()> {
        let mut kinds = Kinds::new(host, self.namespace).await?;
        for (number, &(id, json)) in (1..).zip(objects) {
            let text = format!("applying {id}, {number} of {}", objects.len());
            work.progress.doing(ActivityKind::Own, text);
            if let Finding::Drifted(_) = self.attempt(&mut kinds, id, json).await? {
                let again = async || {
                    self.attempt(&mut Kinds::new(host, self.namespace).await?, id, json).await
                };
                let what = format!("the API server takes {id}");
                wait::until(again, host, work, &what, self.limit).await?;
                kinds = Kinds::new(host, self.namespace).await?;
            }
        }
        Ok(())
    }

    /// Returns those of the objects that the cluster lacks, in order.
    pub(super) async fn missing(
        &self,
        host: &dyn Host,
        ids: Vec<ObjectId>,
    ) -> Result<Vec<ObjectId>> {
        let mut kinds = Kinds::new(host, self.namespace).await?;
        let mut reads = Vec::new();
        for id in ids {
            let located = match kinds.locate(&id).await {
                // An aggregated API that is down says nothing about its objects.
                Err(HostError::NotYet(_)) => continue,
                located => located?,
            };
            reads.push(async move {
                let Some(at) = located else { return Ok((id, None)) };
                let found = at.api.get_metadata_opt(&id.name).await;
                found.map(|found| (id, Some(found.is_some())))
            });
        }
        let found = try_join_all(reads).await?;
        // A kind is unknown if its definition is deleted, or if Kubernetes has dropped its version.
        let has_definitions = !found
            .iter()
            .any(|(id, exists)| id.kind == "CustomResourceDefinition" && *exists == Some(false));
        let missing = found.into_iter().filter(|(_, exists)| !exists.unwrap_or(has_definitions));
        Ok(missing.map(|(id, _)| id).collect())
    }

    /// Applies an object, or returns why that is not possible yet.
    async fn attempt(&self, kinds: &mut Kinds, id: &ObjectId, json: &str) -> Result<Finding> {
        let not_yet =
            |what: String, found: &str| Finding::from_drifts([Drift::new(what, found, "")]);
        let located = match kinds.locate(id).await {
            // The pods of an aggregated API are starting.
            Err(HostError::NotYet(why)) => return Ok(not_yet(id.to_string(), &why)),
            located => located?,
        };
        let Some(at) = located else {
            let kind = format!("the kind {} of {}", id.kind, id.api_version);
            return Ok(not_yet(kind, "no CustomResourceDefinition has it"));
        };
        let object = Patch::Apply(self.placed(&at, id, json)?);
        match at.api.patch(&id.name, &by_quorate().force().validation_strict(), &object).await {
            Ok(_) => Ok(Finding::Satisfied),
            Err(kube::Error::Api(status)) if status.message.contains("failed calling webhook") => {
                Ok(not_yet(id.to_string(), &status.message))
            }
            // The API server reports an unknown field with the status 500.
            Err(kube::Error::Api(status))
                if status.code < 500 || status.message.contains("patch") =>
            {
                // The message may quote a value.
                let why = if id.kind == "Secret" {
                    SECRET_INVALID
                } else {
                    &immutable::rejection(&status)
                };
                Err(HostError::Refused(format!(
                    "the API server rejected {id} of {}: {why}. Correct its manifest, then run the \
                     same command again",
                    self.name
                )))
            }
            Err(unknown) => Err(unknown.into()),
        }
    }

    /// Returns an object with its namespace and its mark.
    pub(super) fn placed(
        &self,
        at: &Located,
        id: &ObjectId,
        json: &str,
    ) -> Result<Box<DynamicObject>> {
        // The error could quote a Secret.
        let object: Option<Box<DynamicObject>> = serde_json::from_str(json).ok();
        let mut object = object.ok_or_else(|| {
            HostError::Refused(format!(
                "the metadata of {id} are invalid: quote labels such as \"1\""
            ))
        })?;
        object.metadata.namespace.clone_from(&at.namespace);
        if let Some((name, value)) = self.mark {
            object.annotations_mut().insert(name.to_owned(), value.to_owned());
        }
        Ok(object)
    }
}
