//! The remarks of `quorate backup get`: what it leaves out, and what needs a manual step.

use quorate_proto::backup_objects::Part;

/// A remark about an object or a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Note {
    ClusterUnknown,
    Aggregated,
    Category,
    Transient,
    Generated,
    Finished,
    Terminating,
    Exists,
    Same,
    Differs,
    NewClusterIp,
    AddressRequested,
    AddressLost,
    StillTerminating,
    DefinitionMissing,
    OwnerRemoved,
    Suspended,
    NewToken,
    RunsAgain,
    Reverts,
    NotCompared,
    OtherVolume,
    PreviousVolumeLost,
    VolumeReclaimed,
    VolumeSurvived,
    VolumeRecreated,
    VolumeUnknown,
    VolumeErased,
    VolumeTaken,
    Retained,
}

impl Note {
    /// Returns the part of an answer with this remark about an object.
    pub(super) fn about(self, about: String) -> Part {
        let (needs_action, text) = match self {
            Self::Aggregated => (false, "left out, because an aggregated API server stores them"),
            Self::Transient => (false, "left out, because they only record a past state"),
            Self::Generated => (false, "left out, because their controllers create them"),
            Self::Finished => (false, "left out, because they had finished and would run again"),
            Self::Exists => (false, "left out, because they exist and are in use"),
            Self::Same => (false, "left out, because they exist unchanged"),
            Self::Differs => (
                false,
                "left out, because they exist with other values; to revert one, give its name",
            ),
            Self::NewClusterIp => (false, "these Services get new cluster IP addresses"),
            Self::AddressRequested => (false, "these Services request their previous addresses"),
            Self::AddressLost => (
                true,
                "these Services cannot request their previous host names; update the DNS records that \
                 point to them",
            ),
            Self::VolumeSurvived => {
                (false, "these volumes have survived, and their claims bind them again")
            }
            Self::Retained => (
                false,
                "these volumes get the reclaim policy Retain, so that no mistake erases them",
            ),
            Self::ClusterUnknown => (
                true,
                "the cluster's API does not answer, so the output does not consider the objects that \
                 exist; print it again before you apply it to this cluster",
            ),
            Self::Category => (
                true,
                "as in kubectl, this type leaves out Secrets, ConfigMaps, claims and most other objects; \
                 to get a whole namespace, give --namespace without a type",
            ),
            Self::Terminating => (
                true,
                "these objects were already being deleted, and are left out unless you name them; an \
                 earlier --snapshot may have more",
            ),
            Self::StillTerminating => (
                true,
                "these objects are still being deleted; wait until they are gone, then print the \
                 output again",
            ),
            Self::DefinitionMissing => (
                true,
                "the cluster lacks these CustomResourceDefinitions; first apply the output of \
                 `quorate backup get crd NAME` with the same --snapshot, or install their operator",
            ),
            Self::OwnerRemoved => (
                true,
                "these objects are printed without their owners, because a stale owner would get them \
                 deleted; check that their operator adopts them",
            ),
            Self::Suspended => (
                true,
                "these Jobs are suspended, because they may have finished; to run one, set \
                 spec.suspend to false",
            ),
            Self::NewToken => (true, "these Secrets get new tokens; give them to their clients"),
            Self::OtherVolume => (
                true,
                "these claims are left out, because they exist with another volume than in the backup; \
                 to get the previous one, stop the workload, give the present volume the reclaim policy \
                 Retain, delete the claim, and print the output again",
            ),
            Self::PreviousVolumeLost => (
                true,
                "these claims are left out, because they exist with a new volume, and the volume of \
                 the backup is gone; restore its data from a backup of the volumes",
            ),
            Self::VolumeReclaimed => (
                true,
                "these volumes still exist, but their reclaim policy may have erased their data; check \
                 their storage",
            ),
            Self::Reverts => {
                (true, "these objects exist with other values, which applying the output reverts")
            }
            Self::NotCompared => (
                true,
                "the cluster has not listed these resources, so applying the output may revert objects \
                 that exist",
            ),
            Self::RunsAgain => (
                true,
                "these pods run to their end once, and would run again; remove them from the output \
                 unless you want that",
            ),
            Self::VolumeRecreated => (
                true,
                "these PersistentVolumes are created again; check that their storage still exists",
            ),
            Self::VolumeUnknown => (
                true,
                "it is unknown whether these volumes have survived; a claim stays Pending while its \
                 volume is Released",
            ),
            Self::VolumeErased => (
                true,
                "these volumes were deleted, and by the reclaim policy in the backup their data too, so their claims get empty ones; restore \
                 the data from a backup of the volumes",
            ),
            Self::VolumeTaken => (
                true,
                "these volumes are left out, because they now belong to other claims; their previous \
                 claims get other volumes",
            ),
        };
        Part::Note { about, text: text.to_owned(), needs_action }
    }
}
