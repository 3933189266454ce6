//! Running clusters with an edited specification or lost files, which the next run has to repair.

use std::sync::Arc;

use quorate::procedure::{Maintenance, Procedure, Upgrade};
use quorate::spec::{ClusterSpec, Role};
use quorate_proto::goal::{Evictions, Kind};
use quorate_proto::{NodeName, RunId, Term};

use super::coordinator::apply;
use super::log::Log;
use super::random::Random;
use super::rules::Rules;
use super::settings::{BROKEN, edit};
use super::spec::{sample, with_external_etcd};
use super::world::SimCluster;

/// Settings of components that are rolled out node by node, and of certificates.
const EDITED: [Kind; 5] = [
    Kind::StaticPods,
    Kind::EtcdMember,
    Kind::KubeletStarted,
    Kind::Containerd,
    Kind::Certificates,
];

/// Builds a cluster without faults.
pub(super) fn build(world: &mut SimCluster, random: &mut Random, rules: Rules) {
    let term = Term { number: 1, run: RunId("run-0".to_owned()) };
    apply(world, random, rules, &term, usize::MAX, &mut Log::default());
}

/// Builds a cluster without faults, then edits its specification or deletes files. If a setting
/// never serves, returns the specification that corrects it.
pub(super) fn edited(
    world: &mut SimCluster,
    random: &mut Random,
    rules: Rules,
) -> Option<Arc<ClusterSpec>> {
    build(world, random, rules);
    let mut spec = world.spec.clone();
    match random.below(12) {
        0..3 => settings(&mut spec, random),
        3..5 => {
            let revision = random.one_of([0, 2]);
            let kind = random.one_of([Kind::StaticPods, Kind::EtcdMember, Kind::KubeletStarted]);
            let mut corrected = spec.clone();
            edit(&mut corrected, kind, revision);
            edit(&mut spec, kind, BROKEN);
            world.specify(spec);
            return Some(Arc::new(corrected));
        }
        5..7 => {
            settings(&mut spec, random);
            let planes = spec.with_role(Role::ControlPlane).count();
            let workers = spec.with_role(Role::Worker).count();
            let more = usize::from(random.percent(40));
            let count = |number: usize| u8::try_from(number).expect("a small cluster");
            let members = spec.with_role(Role::Etcd).count();
            let grown = sample(count(planes + more), count(workers + 1 - more).into());
            let more_members = members + usize::from(random.percent(40));
            spec.nodes = match members {
                0 => grown.nodes,
                _ => with_external_etcd(grown, count(more_members)).nodes,
            };
        }
        7..9 => {
            spec.version.minor += 1;
            world.procedure = Procedure::Upgrade(Upgrade::of(&spec));
        }
        9..11 => {
            world.procedure = Procedure::Maintain(maintenance(world, random));
            return None;
        }
        _ => {}
    }
    if spec == world.spec || random.percent(30) {
        damage(world, random);
    }
    world.specify(spec);
    None
}

/// Returns the reboot of some nodes, one of them a load balancer.
fn maintenance(world: &SimCluster, random: &mut Random) -> Maintenance {
    let selected =
        world.spec.nodes.iter().enumerate().filter(|(at, _)| *at == 0 || random.percent(60));
    let boot = |name: &NodeName| (name.clone(), world.node(name).machine.boot_id.clone());
    Maintenance {
        boots: selected.map(|(_, node)| boot(&node.name)).collect(),
        first: None,
        evictions: Evictions::default(),
        command: "quorate node maintain".to_owned(),
    }
}

fn settings(spec: &mut ClusterSpec, random: &mut Random) {
    for _ in 0..=random.below(2) {
        edit(spec, random.one_of(EDITED), 1);
    }
}

/// Deletes files of a node, so that a step is pending although later steps are satisfied.
fn damage(world: &mut SimCluster, random: &mut Random) {
    let planes: Vec<NodeName> = world.names(Role::ControlPlane).cloned().collect();
    let workers: Vec<NodeName> = world.names(Role::Worker).cloned().collect();
    let (name, mut kinds) = match random.pick(workers).filter(|_| random.percent(50)) {
        Some(worker) => (worker, vec![Kind::KubeletStarted, Kind::KubeletCertificate]),
        None => (
            random.pick(planes).expect("a control plane"),
            vec![Kind::Certificates, Kind::StaticPods, Kind::KubeletCertificate, Kind::Kubeconfigs],
        ),
    };
    if matches!(world.procedure, Procedure::Upgrade(_)) {
        // A node that is not Ready is upgraded without a drain, also if it becomes Ready meanwhile.
        kinds.retain(|kind| *kind != Kind::KubeletCertificate);
    }
    if let Some(kind) = random.pick(kinds) {
        let applied = &mut world.node_mut(&name).applied;
        applied.remove(&kind);
        // Without its configuration the kubelet has to join again.
        if kind == Kind::KubeletStarted {
            applied.remove(&Kind::KubeletCertificate);
        }
    }
}
