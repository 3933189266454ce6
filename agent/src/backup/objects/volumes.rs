//! Decides how a PersistentVolume of a backup returns, so that applying it loses no data.
//!
//! Kubernetes releases a volume whose `claimRef` has the UID of a deleted claim, and then erases it
//! if its reclaim policy is Delete. So each printed volume has the policy Retain, and names its
//! claim without a UID, which also keeps other claims from binding it.

use serde_json::{Value, json};

use super::api::{Api, Collection, is_terminating, text};
use super::cleaning::{clean, set};
use super::notes::Note;
use crate::host::Result;

pub(super) const VOLUMES: Collection<'static> =
    Collection { api_version: "v1", plural: "persistentvolumes", kind: "PersistentVolume" };
pub(super) const CLAIMS: Collection<'static> = Collection {
    api_version: "v1",
    plural: "persistentvolumeclaims",
    kind: "PersistentVolumeClaim",
};
const POLICY: &str = "/spec/persistentVolumeReclaimPolicy";

/// The state of a backup's volume in the cluster.
#[derive(Debug)]
pub(super) enum Fate {
    /// The cluster's API does not answer.
    Unknown,
    /// Its claim still uses it.
    InUse,
    /// It exists as this object, without a claim.
    Survived(Value),
    /// Another claim has bound it.
    Taken,
    /// Its object is gone, and its policy has retained the storage.
    Forgotten,
    /// Its policy has deleted the storage.
    Erased,
}

impl Fate {
    /// Looks up a volume of the backup in the cluster.
    pub(super) async fn of(saved: &Value, live: Option<&Api>) -> Result<Self> {
        let Some(live) = live else { return Ok(Self::Unknown) };
        let name = text(saved, "/metadata/name");
        let Some(volume) = live.find(VOLUMES, None, name).await? else {
            return Ok(if text(saved, POLICY) == "Delete" {
                Self::Erased
            } else {
                Self::Forgotten
            });
        };
        if let Some(own) = claim_of(&volume) {
            if Some(own) != claim_of(saved) {
                return Ok(Self::Taken);
            }
            let claim = live.find(CLAIMS, Some(own.0), own.1).await?;
            let is_bound =
                |claim: Value| text(&claim, "/metadata/uid") == text(&volume, "/spec/claimRef/uid");
            if claim.is_some_and(is_bound) {
                return Ok(Self::InUse);
            }
        }
        Ok(Self::Survived(volume))
    }

    /// Returns whether the volume's claim can bind it again.
    pub(super) fn keeps_data(&self) -> bool {
        !matches!(self, Self::Taken | Self::Erased)
    }

    /// Returns the volume to print, if any, and the remarks about it.
    pub(super) fn prepare(self, saved: Value) -> (Option<Value>, Vec<Note>) {
        let mut reference = claim_of(&saved).map(|(namespace, name)| {
            json!({"apiVersion": "v1", "kind": CLAIMS.kind, "namespace": namespace, "name": name})
        });
        let (mut volume, note) = match self {
            Self::InUse => return (None, vec![Note::Exists]),
            Self::Taken => return (None, vec![Note::VolumeTaken]),
            Self::Erased => return (None, vec![Note::VolumeErased]),
            Self::Unknown => (saved, Note::VolumeUnknown),
            Self::Forgotten => (saved, Note::VolumeRecreated),
            Self::Survived(live) => (live, Note::VolumeSurvived),
        };
        let revision = text(&volume, "/metadata/resourceVersion").to_owned();
        let uid = text(&volume, "/metadata/uid").to_owned();
        let is_reclaimed = note == Note::VolumeSurvived
            && (is_terminating(&volume) || text(&volume, POLICY) != "Retain");
        let mut notes = vec![if is_reclaimed { Note::VolumeReclaimed } else { note }];
        notes.extend(clean(VOLUMES.plural, &mut volume));
        if text(&volume, POLICY) != "Retain" {
            set(&mut volume, POLICY, "Retain".into());
            notes.push(Note::Retained);
        }
        if note == Note::VolumeSurvived {
            // Applying only changes the fields that it names. Once the new claim is bound, an empty
            // UID would make it Lost, so the revision lets a second apply fail instead.
            set(&mut volume, "/metadata/resourceVersion", revision.into());
            // With its UID, applying fails if the volume is deleted meanwhile.
            set(&mut volume, "/metadata/uid", uid.into());
            if let Some(reference) = &mut reference {
                set(reference, "/uid", "".into());
                set(reference, "/resourceVersion", "".into());
            }
        }
        if let Some(reference) = reference {
            set(&mut volume, "/spec/claimRef", reference);
        }
        (Some(volume), notes)
    }
}

/// Returns the namespace and the name of a volume's claim.
fn claim_of(volume: &Value) -> Option<(&str, &str)> {
    let name = text(volume, "/spec/claimRef/name");
    (!name.is_empty()).then(|| (text(volume, "/spec/claimRef/namespace"), name))
}
