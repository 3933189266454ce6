//! The safety properties of all procedures. No column has a default, so a new procedure does not
//! compile before each is decided.

use std::collections::BTreeSet;

use quorate_proto::NodeName;

use super::{Move, Procedure, Recovery, RepairWork as Work};
use crate::plan::Confinement;

/// One row of the table.
pub(crate) struct Traits<'a> {
    pub(crate) source: Source,
    pub(crate) record: Record<'a>,
    /// Which problems leave its other steps to run. A new endpoint or authority would lock a
    /// withheld node out, and other procedures have a single subject.
    pub(crate) confinement: Confinement,
    pub(super) wrong_data: OnWrongData<'a>,
    pub(super) gates: Gates,
    pub(super) addons: Addons,
    /// While a restore has stopped etcd.
    pub(super) restore: During,
    /// Between `quorate cluster shutdown` and `quorate cluster resume`, when no node accepts pods.
    pub(super) shutdown: During,
    /// While the backup password is being replaced, if the specification has the new repository.
    pub(crate) rotation: During,
    pub(super) etcd: Etcd,
    pub(crate) password: Password,
    pub(crate) advice: Advice,
}

/// The specification from which a procedure works and, if that is the applied one, what it writes
/// from there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// That of its caller: edits are its purpose, it needs cluster.yaml, or its workflow has chosen.
    Given,
    /// The applied one, from which it writes no setting.
    NoSetting,
    Backups,
    Certificates,
    /// The applied one, with the steps of `quorate apply`.
    Everything,
    /// The applied one, with the backup repository of cluster.yaml. It writes only that.
    Repository,
}

/// The effect of a complete run on the applied specification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Record<'a> {
    Kept,
    /// The specification of the run replaces it, without the node that the run has replaced.
    Whole(Option<&'a NodeName>),
    /// The run applies a part of another specification, and so outdates it.
    Part,
    Removed(&'a NodeName),
    Joined(&'a BTreeSet<NodeName>),
    /// It gets the backup repository of cluster.yaml.
    Moved,
    Deleted,
}

/// What a procedure does while etcd has wrong data.
#[derive(Clone, Copy)]
pub(super) enum OnWrongData<'a> {
    /// It needs all members.
    Stops,
    /// It could spread wrong data or act on them, and runs only while they are contained.
    Spreads,
    /// It takes this node's member out, so it also runs if only that one has wrong data, beside a
    /// quorum of right ones.
    Isolates(&'a NodeName),
    /// It replaces or accepts the data, does not use them, or compares them itself on its node.
    Safe,
}

/// Whether a procedure waits for `updates.gates`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Gates {
    Gated,
    /// It repairs, or interrupts nothing.
    Free,
}

/// What a procedure does with the add-ons other than the network plugin.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Addons {
    /// It installs them, and waits until all are ready.
    Installed,
    /// It waits only for those that it changes. A new version of Kubernetes may need new versions
    /// of add-ons, and a backup may lack some.
    Changed,
    Left,
    /// Like `Left`, and it pulls none of their images: a registry may be lost with the cluster.
    Unpulled,
    /// Like `Changed`, and it pulls none either.
    Recovered,
}

/// What a procedure does while another one is not complete.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum During {
    Waits,
    Runs,
}

/// The etcd that a procedure needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Etcd {
    Any,
    Managed,
}

/// What a procedure does with the saved backup password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Password {
    /// A node gets it only if the other nodes have not retired it.
    Shared,
    /// A person may have saved a retired one, to open an older backup.
    Tried,
    /// The nodes are expected to have another one.
    Replaced,
}

/// What a plan or a failed run adds for its user.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Advice {
    /// The cause of a failed run.
    Usual,
    /// Also warnings about machines that are too small or too old, which would distract from a repair.
    Fitness,
    /// Also these warnings, and the cause of a blocked plan.
    Both,
    /// Nothing, because its command diagnoses the cluster again.
    Own,
}

impl Procedure {
    /// Returns its row.
    #[rustfmt::skip]
    pub(crate) fn traits(&self) -> Traits<'_> {
        use Addons::{Changed, Installed, Left, Recovered, Unpulled};
        use Advice::{Both, Fitness, Own, Usual};
        use Confinement as C;
        use During::{Runs, Waits};
        use Etcd::{Any, Managed};
        use Gates::{Free, Gated};
        use OnWrongData::{Isolates, Safe, Spreads, Stops};
        use Password::{Replaced, Shared, Tried};
        use Record::{Deleted, Joined, Kept, Moved, Part, Removed, Whole};
        use Source::{Backups, Certificates, Everything, Given, NoSetting, Repository};

        let (source, record, confinement, wrong_data, gates, addons, restore, shutdown, rotation, etcd, password, advice) = match self {
            Self::WithDrainedPods(_) => return self.plain().traits(),
            //                                               source        record                  confinement wrong data     gates  add-ons    restore shutdown  rotation  etcd     password  advice
            Self::BringUp                                => (Given,        Whole(None),            C::Steps,   Stops,         Gated, Installed, Waits,  Waits,    Waits,    Any,     Shared,   Both),
            Self::Upgrade(it) if it.next.is_some()       => (Given,        Part,                   C::Nodes,   Stops,         Gated, Changed,   Waits,  Waits,    Waits,    Any,     Shared,   Fitness),
            Self::Upgrade(upgrade) if upgrade.is_whole() => (Given,        Whole(None),            C::Nodes,   Stops,         Gated, Changed,   Waits,  Waits,    Waits,    Any,     Shared,   Fitness),
            Self::Upgrade(_)                             => (Given,        Part,                   C::Nodes,   Spreads,       Gated, Changed,   Waits,  Waits,    Runs,     Any,     Shared,   Fitness),
            Self::PrepareUpgrade(_)                      => (Given,        Part,                   C::Nodes,   Spreads,       Free,  Left,      Waits,  Waits,    Runs,     Any,     Shared,   Usual),
            Self::Rollback(run) if run.only_kubelets     => (Given,        Part,                   C::None,    Stops,         Gated, Left,      Waits,  Waits,    Waits,    Managed, Shared,   Usual),
            Self::Rollback(_)                            => (Given,        Whole(None),            C::Nodes,   Stops,         Gated, Changed,   Waits,  Waits,    Waits,    Any,     Shared,   Usual),
            Self::Rehearse(_)                            => (Given,        Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Waits,    Runs,     Managed, Shared,   Usual),
            Self::ChangeEndpoint                         => (Given,        Whole(None),            C::None,    Stops,         Gated, Left,      Waits,  Waits,    Waits,    Any,     Shared,   Usual),
            Self::Move(Move::Nodes { .. })               => (Given,        Part,                   C::None,    Stops,         Free,  Left,      Runs,   Runs,     Runs,     Any,     Shared,   Usual),
            Self::Move(Move::Objects)                    => (Given,        Whole(None),            C::None,    Stops,         Gated, Changed,   Waits,  Runs,     Waits,    Any,     Shared,   Usual),
            Self::Join(join)                             => (Given,        Joined(&join.workers),  C::None,    Spreads,       Free,  Left,      Waits,  Waits,    Runs,     Any,     Shared,   Usual),
            Self::Replace(join)                          => (Given,        Whole(Some(&join.old)), C::Steps,   Stops,         Gated, Left,      Waits,  Waits,    Waits,    Any,     Shared,   Usual),
            Self::Remove(removal)                        => (Given,        Removed(&removal.node), C::None,    Spreads,       Gated, Left,      Waits,  Runs,     Runs,     Any,     Shared,   Usual),
            Self::Reset(_)                               => (Given,        Kept,                   C::None,    Safe,          Free,  Left,      Waits,  Runs,     Runs,     Any,     Shared,   Usual),
            Self::Forget(_) | Self::Exclude(_)           => (Given,        Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Runs,     Runs,     Any,     Shared,   Usual),
            Self::Destroy                                => (Given,        Deleted,                C::None,    Safe,          Free,  Left,      Runs,   Runs,     Runs,     Any,     Shared,   Usual),
            Self::UpgradeAgents(_) | Self::Erase(_)      => (Given,        Kept,                   C::None,    Safe,          Free,  Left,      Runs,   Runs,     Runs,     Any,     Shared,   Usual),
            Self::Restore(_)                             => (Given,        Kept,                   C::None,    Safe,          Free,  Unpulled,  Runs,   Runs,     Runs,     Managed, Tried,    Usual),
            Self::AbortRestore(_)                        => (Given,        Kept,                   C::None,    Safe,          Free,  Left,      Runs,   Runs,     Runs,     Any,     Shared,   Usual),
            Self::Recover(Recovery::Specification)       => (Given,        Whole(None),            C::None,    Stops,         Free,  Recovered, Waits,  Runs,     Runs,     Managed, Shared,   Usual),
            Self::Recover(Recovery::ControlPlane)        => (Given,        Part,                   C::None,    Spreads,       Free,  Recovered, Waits,  Runs,     Runs,     Managed, Shared,   Usual),
            Self::Recover(Recovery::Endpoint)            => (Given,        Part,                   C::None,    Spreads,       Free,  Left,      Waits,  Runs,     Runs,     Managed, Shared,   Usual),
            Self::Recover(Recovery::Nodes)               => (Given,        Kept,                   C::None,    Spreads,       Free,  Recovered, Waits,  Runs,     Runs,     Managed, Shared,   Usual),
            Self::Recover(Recovery::Images)              => (Given,        Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Runs,     Runs,     Managed, Shared,   Usual),
            Self::Repair(repair) => match repair.work {
                Work::Mend { .. }                        => (Given,        Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Runs,     Runs,     Any,     Shared,   Own),
                Work::Settings { .. }                    => (Given,        Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Runs,     Runs,     Any,     Shared,   Own),
                Work::Member(_)                          => (Given,        Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Runs,     Runs,     Any,     Shared,   Own),
                Work::Verify                             => (Given,        Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Runs,     Runs,     Any,     Shared,   Own),
                Work::VerifyNodes(_)                     => (Given,        Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Runs,     Runs,     Any,     Shared,   Own),
                Work::RemoveLearner(_)                   => (Given,        Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Runs,     Runs,     Any,     Shared,   Own),
                Work::Leave { ref node, .. }             => (Given,        Kept,                   C::None,    Isolates(node), Free, Left,      Waits,  Runs,     Runs,     Any,     Shared,   Own),
                Work::Vacate { ref node, .. }            => (Given,        Kept,                   C::None,    Isolates(node), Free, Left,      Waits,  Runs,     Runs,     Any,     Shared,   Own),
                Work::AcceptData { .. }                  => (Given,        Kept,                   C::None,    Safe,          Free,  Left,      Waits,  Runs,     Runs,     Any,     Shared,   Own),
                // The machines of a cluster that is shut down are off on purpose.
                Work::Fenced { .. }                      => (Given,        Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Waits,    Runs,     Any,     Shared,   Own),
            },
            Self::Cordon(_)                              => (NoSetting,    Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Waits,    Runs,     Any,     Shared,   Usual),
            Self::Drain(_) | Self::HandOver(_)           => (NoSetting,    Kept,                   C::None,    Spreads,       Gated, Left,      Waits,  Waits,    Runs,     Any,     Shared,   Usual),
            Self::Maintain(_) | Self::Update(_)          => (NoSetting,    Kept,                   C::None,    Spreads,       Gated, Left,      Waits,  Waits,    Runs,     Any,     Shared,   Usual),
            Self::Fault(_)                               => (NoSetting,    Kept,                   C::None,    Spreads,       Gated, Left,      Waits,  Waits,    Runs,     Any,     Shared,   Usual),
            Self::Defrag(_)                              => (NoSetting,    Kept,                   C::None,    Spreads,       Gated, Left,      Waits,  Runs,     Runs,     Managed, Shared,   Usual),
            Self::BackupDrill(_)                         => (Backups,      Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Waits,    Runs,     Managed, Shared,   Usual),
            Self::BackUp(_)                              => (Backups,      Kept,                   C::None,    Safe,          Free,  Left,      Waits,  Runs,     Runs,     Managed, Shared,   Usual),
            Self::Renew(_)                               => (Certificates, Kept,                   C::Nodes,   Spreads,       Gated, Left,      Waits,  Runs,     Runs,     Any,     Shared,   Usual),
            Self::RotateAuthority(_)                     => (Everything,   Kept,                   C::None,    Stops,         Gated, Left,      Waits,  Waits,    Runs,     Any,     Shared,   Usual),
            Self::RotateKeys(keys) if keys.is_whole()    => (Everything,   Kept,                   C::None,    Stops,         Gated, Left,      Waits,  Waits,    Runs,     Any,     Shared,   Usual),
            Self::RotateKeys(_)                          => (Everything,   Kept,                   C::None,    Spreads,       Gated, Left,      Waits,  Waits,    Runs,     Any,     Shared,   Usual),
            Self::RotatePassword(_)                      => (Repository,   Moved,                  C::None,    Spreads,       Free,  Left,      Waits,  Waits,    Runs,     Any,     Replaced, Usual),
            Self::Shutdown(run) if run.powers_off()      => (NoSetting,    Kept,                   C::None,    Safe,          Free,  Left,      Runs,   Runs,     Runs,     Any,     Shared,   Own),
            Self::Shutdown(_)                            => (NoSetting,    Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Runs,     Runs,     Any,     Shared,   Usual),
        };
        Traits { source, record, confinement, wrong_data, gates, addons, restore, shutdown, rotation, etcd, password, advice }
    }
}
