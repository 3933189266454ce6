//! The safety properties of all procedures. No column has a default, so a new procedure does not
//! compile before each is decided.

use std::collections::BTreeSet;

use quorate_proto::NodeName;

use super::{Procedure, Recovery, Repair};
use crate::plan::Confinement;

/// One row of the table.
pub(crate) struct Traits<'a> {
    pub(crate) record: Record<'a>,
    /// Which problems leave its other steps to run. A new endpoint or authority would lock a
    /// withheld node out, and other procedures have a single subject.
    pub(crate) confinement: Confinement,
    pub(super) wrong_data: OnWrongData<'a>,
    pub(super) gates: Gates,
    pub(super) addons: Addons,
    pub(super) restore: DuringRestore,
    pub(super) etcd: Etcd,
    pub(crate) password: Password,
    pub(crate) advice: Advice,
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
    Deleted,
}

/// What a procedure does while etcd has wrong data.
#[derive(Clone, Copy)]
pub(super) enum OnWrongData<'a> {
    /// It needs all members.
    Stops,
    /// It could spread wrong data or act on them, and runs only while they are contained.
    Spreads,
    /// The same, unless this repair ends them.
    Ended(&'a Repair),
    /// It replaces the data, does not use them, or compares them itself on its node.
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
}

/// What a procedure does while a restore has stopped etcd.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DuringRestore {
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
    /// The nodes are expected to have it.
    Shared,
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
        use Addons::{Changed, Installed, Left};
        use Advice::{Both, Fitness, Own, Usual};
        use Confinement as C;
        use DuringRestore::{Runs, Waits};
        use Etcd::{Any, Managed};
        use Gates::{Free, Gated};
        use OnWrongData::{Ended, Safe, Spreads, Stops};
        use Password::{Replaced, Shared};
        use Record::{Deleted, Joined, Kept, Part, Removed, Whole};

        let (record, confinement, wrong_data, gates, addons, restore, etcd, password, advice) = match self {
            Self::WithDrainedPods(_) => return self.plain().traits(),
            //                                               record                  confinement wrong data     gates  add-ons    restore etcd     password  advice
            Self::BringUp                                => (Whole(None),            C::Steps,   Stops,         Gated, Installed, Waits,  Any,     Shared,   Both),
            Self::Upgrade(upgrade) if upgrade.is_whole() => (Whole(None),            C::Nodes,   Stops,         Gated, Changed,   Waits,  Any,     Shared,   Fitness),
            Self::Upgrade(_)                             => (Part,                   C::Nodes,   Spreads,       Gated, Changed,   Waits,  Any,     Shared,   Fitness),
            Self::PrepareUpgrade(_)                      => (Part,                   C::Nodes,   Spreads,       Free,  Left,      Waits,  Any,     Shared,   Usual),
            Self::Rehearse(_)                            => (Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Managed, Shared,   Usual),
            Self::ChangeEndpoint                         => (Whole(None),            C::None,    Stops,         Gated, Left,      Waits,  Any,     Shared,   Usual),
            Self::Join(join)                             => (Joined(&join.workers),  C::None,    Spreads,       Free,  Left,      Waits,  Any,     Shared,   Usual),
            Self::Replace(join)                          => (Whole(Some(&join.old)), C::Steps,   Stops,         Gated, Left,      Waits,  Any,     Shared,   Usual),
            Self::Remove(removal)                        => (Removed(&removal.node), C::None,    Spreads,       Gated, Left,      Waits,  Any,     Shared,   Usual),
            Self::Reset(_)                               => (Kept,                   C::None,    Safe,          Free,  Left,      Waits,  Any,     Shared,   Usual),
            Self::Forget(_)                              => (Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Any,     Shared,   Usual),
            Self::Destroy                                => (Deleted,                C::None,    Safe,          Free,  Left,      Runs,   Any,     Shared,   Usual),
            Self::UpgradeAgents(_)                       => (Kept,                   C::None,    Safe,          Free,  Left,      Runs,   Any,     Shared,   Usual),
            Self::Restore(_)                             => (Kept,                   C::None,    Safe,          Free,  Left,      Runs,   Managed, Shared,   Usual),
            Self::AbortRestore(_)                        => (Kept,                   C::None,    Safe,          Free,  Left,      Runs,   Any,     Shared,   Usual),
            Self::Recover(Recovery::Specification)       => (Whole(None),            C::None,    Stops,         Free,  Changed,   Waits,  Managed, Shared,   Usual),
            Self::Recover(Recovery::ControlPlane)        => (Part,                   C::None,    Spreads,       Free,  Changed,   Waits,  Managed, Shared,   Usual),
            Self::Recover(Recovery::Nodes)               => (Kept,                   C::None,    Spreads,       Free,  Changed,   Waits,  Managed, Shared,   Usual),
            Self::Repair(repair)                         => (Kept,                   C::None,    Ended(repair), Free,  Left,      Waits,  Any,     Shared,   Own),
            Self::Cordon(_)                              => (Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Any,     Shared,   Usual),
            Self::Drain(_) | Self::HandOver(_)           => (Kept,                   C::None,    Spreads,       Gated, Left,      Waits,  Any,     Shared,   Usual),
            Self::Maintain(_) | Self::Update(_)          => (Kept,                   C::None,    Spreads,       Gated, Left,      Waits,  Any,     Shared,   Usual),
            Self::Fault(_)                               => (Kept,                   C::None,    Spreads,       Gated, Left,      Waits,  Any,     Shared,   Usual),
            Self::Defrag(_)                              => (Kept,                   C::None,    Spreads,       Gated, Left,      Waits,  Managed, Shared,   Usual),
            Self::BackupDrill(_)                         => (Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Managed, Shared,   Usual),
            Self::BackUp(_)                              => (Kept,                   C::None,    Safe,          Free,  Left,      Waits,  Managed, Shared,   Usual),
            Self::Renew(_)                               => (Kept,                   C::Nodes,   Spreads,       Gated, Left,      Waits,  Any,     Shared,   Usual),
            Self::RotateAuthority(_)                     => (Whole(None),            C::None,    Stops,         Gated, Left,      Waits,  Any,     Shared,   Usual),
            Self::RotateKeys(keys) if keys.is_whole()    => (Whole(None),            C::None,    Stops,         Gated, Left,      Waits,  Any,     Shared,   Usual),
            Self::RotateKeys(_)                          => (Kept,                   C::None,    Spreads,       Gated, Left,      Waits,  Any,     Shared,   Usual),
            Self::RotatePassword(_)                      => (Kept,                   C::None,    Spreads,       Free,  Left,      Waits,  Any,     Replaced, Usual),
        };
        Traits { record, confinement, wrong_data, gates, addons, restore, etcd, password, advice }
    }
}
