//! Procedures: the steps of a run, one file each. Pure: values in, values out.
//!
//! A procedure consists of its file here, a variant of [`Procedure`], a row in `table`, and its
//! command in `cli`.

mod agent_upgrade;
mod back_up;
mod backup_drill;
mod bring_up;
mod ca_rotation;
mod certificate_renewal;
mod cordon;
mod destroy;
mod drain;
mod drained_pods;
mod encryption;
mod endpoint_change;
mod etcd_certificate;
mod etcd_defrag;
mod etcd_snapshot;
mod exclusion;
mod fault_drill;
mod forget;
mod hand_over;
mod join;
mod key_rotation;
mod later;
mod maintain;
mod moving;
mod password_rotation;
mod rehearse;
mod remove;
mod repair;
mod repair_scope;
mod replace;
mod reset;
mod restore;
mod restore_recovery;
mod restore_source;
mod restore_start;
mod rollback;
mod shutdown;
mod steps;
mod table;
mod title;
mod update;
mod upgrade;
mod upgrade_preparation;

use std::collections::BTreeSet;

pub use agent_upgrade::AgentUpgrade;
pub use back_up::BackUp;
pub use backup_drill::BackupDrill;
pub use ca_rotation::AuthorityRotation;
pub use certificate_renewal::Renewal;
pub use drained_pods::WithDrainedPods;
pub use etcd_defrag::Defrag;
pub use exclusion::{Erasure, Exclusion};
pub use fault_drill::{FaultDrill, Intolerable};
pub use forget::Forget;
pub use hand_over::HandOver;
pub use join::Join;
pub use key_rotation::KeyRotation;
pub use maintain::Maintenance;
pub use moving::Move;
pub(crate) use password_rotation::BegunRotation;
pub use password_rotation::PasswordRotation;
use quorate_proto::goal::{ClusterGoal, Drain, Kind, Reset, Scheduling};
use quorate_proto::{Goal, NodeName};
use quorate_trust::Role;
pub use rehearse::Rehearse;
pub use remove::{Removal, Then};
pub use repair::{Repair, RepairWork};
pub use replace::Replacement;
pub(crate) use restore::unfinished_restore;
pub use restore::{AbortRestore, Restoration};
pub use restore_recovery::Recovery;
pub use restore_source::{From as RestoreFrom, Outside};
pub use rollback::Rollback;
pub use shutdown::Shutdown;
pub(crate) use shutdown::ShutdownStage;
pub(crate) use table::{Advice, During, Password, Record, Source};
pub use title::{Part, Stage, Title};
pub use update::Update;
pub use upgrade::{Upgrade, UpgradedNodes};
pub use upgrade_preparation::UpgradePreparation;

use self::bring_up::BringUp;
use self::destroy::Destruction;
use self::endpoint_change::EndpointChange;
use self::steps::prepare;
use self::table::{Addons, Etcd, Gates, OnWrongData};
use crate::plan::wrong_data::WrongData;
use crate::plan::{
    Blocked, ClusterState, Confinement, DesiredSteps, Observed, StepsBuilder, gates, skew,
};
use crate::spec::{ClusterSpec, NodeSpec};

/// The option of commands that back up the cluster first, as it is appended to them.
const NO_BACKUP: &str = " --no-backup";

/// The goals with inputs that the applied specification does not have, so that an edit of them
/// cannot be told from what was applied.
const UNRECORDED: [Kind; 7] = [
    Kind::Files,
    Kind::Registries,
    Kind::Images,
    Kind::AddonInstalled,
    Kind::AddonRemoved,
    Kind::AddonReady,
    Kind::SpecCopied,
];

/// What a run changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Procedure {
    /// Creates the cluster, or updates it to match its specification.
    BringUp,
    /// Joins new workers, and leaves the other nodes as they are.
    Join(Join),
    /// Upgrades Kubernetes on a running cluster.
    Upgrade(Upgrade),
    /// Returns to the versions from before an upgrade.
    Rollback(Rollback),
    /// Changes the endpoint of a running cluster.
    ChangeEndpoint,
    /// Lets the cluster follow machines that have got other addresses.
    Move(Move),
    /// Removes a node that is not in the specification.
    Remove(Removal),
    /// Joins a node in place of another one.
    Replace(Replacement),
    /// Removes Kubernetes and etcd from a machine that is not in the cluster any more.
    Reset(Reset),
    /// Deletes the backups on machines that were reset.
    Erase(Erasure),
    /// Repeats the removals of nodes after a restore.
    Exclude(Exclusion),
    /// Marks a node as schedulable or unschedulable.
    Cordon(Scheduling),
    /// Moves the pods of a node to other nodes.
    Drain(Drain),
    /// Renews the certificates of Kubernetes and etcd.
    Renew(Renewal),
    /// Replaces the certificate authority of Kubernetes.
    RotateAuthority(AuthorityRotation),
    /// Backs up etcd and the files of control planes, or checks the backups.
    BackUp(BackUp),
    /// Starts a temporary control plane with the newest backup.
    BackupDrill(BackupDrill),
    /// Restores etcd.
    Restore(Restoration),
    /// Ends a restore with the former data.
    AbortRestore(AbortRestore),
    /// Completes a restore.
    Recover(Recovery),
    /// Frees space in etcd.
    Defrag(Defrag),
    /// Reboots nodes.
    Maintain(Maintenance),
    /// Drains a node for a person, or takes it back.
    HandOver(HandOver),
    /// Injects a fault, and waits until its node has recovered.
    Fault(FaultDrill),
    /// Another procedure, whose drains have options for pods.
    WithDrainedPods(WithDrainedPods),
    /// Installs other packages of the agent.
    UpgradeAgents(AgentUpgrade),
    /// Removes the cluster from all its machines.
    Destroy,
    /// Takes a removed node out of the load balancers.
    Forget(Forget),
    /// One run of `quorate repair` or `quorate node rejoin`.
    Repair(Repair),
    /// Installs updates of the operating system.
    Update(Update),
    /// Starts the API server of the next version with the newest backup.
    Rehearse(Rehearse),
    /// Fetches the packages and images of an upgrade.
    PrepareUpgrade(UpgradePreparation),
    /// Replaces the other keys that control planes share.
    RotateKeys(KeyRotation),
    /// Replaces the backup password.
    RotatePassword(PasswordRotation),
    /// Stops the applications, powers machines off, or resumes the cluster.
    Shutdown(Shutdown),
}

/// The parts that differ between procedures.
trait Steps {
    /// Returns the words for its runs on a cluster of this name.
    fn title(&self, cluster: &str) -> Title;

    /// The least role of an operator who may run it.
    fn least_role(&self) -> Role;

    /// Checks the preconditions, then lists every step, including satisfied ones.
    ///
    /// Returns the reason if a manual decision is needed.
    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked>;

    /// Returns the stage that these steps belong to, if the command has several.
    fn stage(&self, _: &ClusterSpec, _: &Observed) -> Option<Stage> {
        None
    }
}

/// Returns a single step, which any control plane can run.
fn one_step(
    spec: &ClusterSpec,
    observed: &Observed,
    goal: ClusterGoal,
) -> Result<DesiredSteps, Blocked> {
    let state = ClusterState::of(spec, observed)?;
    let mut builder = StepsBuilder::new(spec, &state);
    builder.add(&state.primary(spec)?.name, Goal::Cluster(goal), &[]);
    Ok(builder.finish())
}

impl Procedure {
    fn of(&self) -> &dyn Steps {
        match self {
            Self::BringUp => &BringUp::DEFAULT,
            Self::ChangeEndpoint => &EndpointChange,
            Self::Move(run) => run,
            Self::Join(join) => join,
            Self::Upgrade(upgrade) => upgrade,
            Self::Rollback(rollback) => rollback,
            Self::Remove(removal) => removal,
            Self::Replace(replacement) => replacement,
            Self::Reset(reset) => reset,
            Self::Erase(erasure) => erasure,
            Self::Exclude(exclusion) => exclusion,
            Self::Cordon(scheduling) => scheduling,
            Self::Drain(drain) => drain,
            Self::Renew(renewal) => renewal,
            Self::RotateAuthority(rotation) => rotation,
            Self::BackUp(back_up) => back_up,
            Self::BackupDrill(drill) => drill,
            Self::Restore(restoration) => restoration,
            Self::AbortRestore(abort) => abort,
            Self::Recover(recovery) => recovery,
            Self::Defrag(defrag) => defrag,
            Self::Maintain(maintenance) => maintenance,
            Self::HandOver(hand_over) => hand_over,
            Self::Fault(drill) => drill,
            Self::WithDrainedPods(other) => other,
            Self::UpgradeAgents(upgrade) => upgrade,
            Self::Destroy => &Destruction,
            Self::Forget(forget) => forget,
            Self::Repair(repair) => repair,
            Self::Update(update) => update,
            Self::Rehearse(rehearse) => rehearse,
            Self::PrepareUpgrade(preparation) => preparation,
            Self::RotateKeys(rotation) => rotation,
            Self::RotatePassword(rotation) => rotation,
            Self::Shutdown(shutdown) => shutdown,
        }
    }

    /// Returns the words for its runs on a cluster of this name.
    pub fn title(&self, cluster: &str) -> Title {
        self.of().title(cluster)
    }

    /// The least role of an operator who may run it.
    pub fn least_role(&self) -> Role {
        self.of().least_role()
    }

    /// Returns whether all nodes match the specification after a complete run.
    pub fn applies_specification(&self) -> bool {
        matches!(self.traits().record, Record::Whole(_))
    }

    /// Returns which problems leave its other steps to run.
    pub(crate) fn confinement(&self) -> Confinement {
        self.traits().confinement
    }

    fn is_stopped_by(&self, wrong: &WrongData) -> bool {
        match self.traits().wrong_data {
            OnWrongData::Stops => true,
            OnWrongData::Spreads => !wrong.is_contained,
            OnWrongData::Isolates(node) => {
                let is_only =
                    wrong.has_quorum && wrong.defects.iter().all(|defect| defect.node == *node);
                !wrong.is_contained && !is_only
            }
            OnWrongData::Safe => false,
        }
    }

    /// Removes the steps by which an add-on could hold up a procedure that does not change it. The
    /// installation of one waits for its workloads itself, and the network plugin always counts.
    fn without_addons(&self, mut desired: DesiredSteps, spec: &ClusterSpec) -> DesiredSteps {
        let addons = self.traits().addons;
        if addons == Addons::Installed || spec.addons.is_empty() {
            return desired;
        }
        if matches!(addons, Addons::Unpulled | Addons::Recovered) {
            restore_recovery::leave_out_addon_images(&mut desired, spec);
        }
        let is_left = matches!(addons, Addons::Left | Addons::Unpulled);
        restore_recovery::without(desired, |step| {
            step.goal.kind() == Kind::AddonReady || (is_left && step.optional_addon().is_some())
        })
    }

    /// Lists every step, including satisfied ones.
    ///
    /// Returns the reason if a precondition fails or a manual decision is needed.
    pub fn desired_steps(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> Result<DesiredSteps, Blocked> {
        self.guarded(spec, observed, || self.of().steps(spec, observed))
    }

    /// Returns the stage that these steps belong to, if the command has several.
    pub(crate) fn stage(&self, spec: &ClusterSpec, observed: &Observed) -> Option<Stage> {
        self.of().stage(spec, observed)
    }

    /// Does the same without the steps of some workers, which satisfy them all.
    pub(crate) fn steps_without(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
        workers: &BTreeSet<NodeName>,
    ) -> Result<DesiredSteps, Blocked> {
        let desired = if *self == Self::BringUp {
            self.guarded(spec, observed, || BringUp::without(spec, observed, workers))
        } else {
            self.desired_steps(spec, observed)
        };
        Ok(desired?.without_nodes(workers))
    }

    /// Lists those steps of a bring-up that can block its plan before any check, which are few in a
    /// large cluster. Their dependencies are incomplete.
    pub(crate) fn outline_of_bring_up(
        spec: &ClusterSpec,
        observed: &Observed,
    ) -> Result<DesiredSteps, Blocked> {
        Self::BringUp.guarded(spec, observed, || BringUp::outline(spec, observed))
    }

    /// Lists steps between the checks that all procedures have.
    fn guarded(
        &self,
        spec: &ClusterSpec,
        observed: &Observed,
        steps: impl FnOnce() -> Result<DesiredSteps, Blocked>,
    ) -> Result<DesiredSteps, Blocked> {
        let traits = self.traits();
        if traits.restore == During::Waits {
            restore::check_complete(observed)?;
        }
        let is_shut_down = observed.is_shut_down(spec) == Some(true);
        if is_shut_down && traits.shutdown == During::Waits {
            return Err(Shutdown::blocked(&spec.name));
        }
        if let Some(wrong) = WrongData::of(spec, observed).filter(|it| self.is_stopped_by(it)) {
            return Err(wrong.blocked());
        }
        if traits.etcd == Etcd::Managed && !spec.manages_etcd() {
            return Err(Blocked::UnmanagedEtcd);
        }
        let mut desired = self.without_addons(steps()?, spec);
        if traits.source == Source::Everything {
            // A node that was reset cannot join without them.
            let joins = |node: &NodeName| {
                !observed.has_joined(node) && spec.node(node).is_some_and(NodeSpec::has_kubelet)
            };
            desired = restore_recovery::without(desired, |step| {
                UNRECORDED.contains(&step.goal.kind()) && !joins(&step.id.node)
            });
        }
        // The gates protect applications, of which none runs after a shutdown.
        if traits.gates == Gates::Gated && !is_shut_down {
            desired.steps.extend(gates(spec, observed));
        }
        // Only this procedure may change the agents that are too old.
        if !matches!(self, Self::UpgradeAgents(_)) {
            desired.warnings.extend(skew::check(spec, &desired.steps, observed)?);
        }
        if traits.confinement == Confinement::None {
            desired.require_all_nodes()?;
        }
        Ok(desired)
    }
}
