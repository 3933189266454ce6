//! Pairs of troubles in the simulation: a procedure stops at some stage, then machines are lost. An
//! operator who only follows the printed hints has to end with a verified cluster.

mod operator;

use quorate::procedure::{
    AuthorityRotation, Maintenance, Procedure, Removal, Replacement, Upgrade,
};
use quorate::spec::ClusterSpec;
use quorate_proto::goal::Evictions;
use quorate_tests::sim::{End, SimCluster, name, sample, with_external_etcd};

use self::operator::Operator;
use super::plan::running;

/// What happens after the procedure has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Loss {
    ControlPlane,
    Quorum,
    QuorumAndWorker,
    /// The survivor cannot start from its own files.
    QuorumAndManifests,
}

/// Stops a procedure after each of its results. The machines that are lost take turns.
fn play(spec: ClusterSpec, begin: fn(&mut SimCluster) -> Procedure) {
    let (mut world, _) = running(spec);
    let procedure = begin(&mut world);
    let mut restores = 0;
    for stage in 0.. {
        let mut stopped = Operator::new(world.clone(), stage);
        let end = stopped.run(procedure.clone(), stage);
        let rare = [Loss::QuorumAndWorker, Loss::QuorumAndManifests][stage % 2];
        for (turn, loss) in [Loss::ControlPlane, Loss::Quorum, rare].into_iter().enumerate() {
            let mut operator = stopped.clone();
            strike(&mut operator, loss, stage + turn);
            operator.follow_hints(&format!("{loss:?} after {stage} results"));
            restores += operator.restores;
        }
        if end != End::Killed {
            assert_eq!(end, End::Success);
            break;
        }
    }
    assert!(restores > 0, "no quorum was lost");
}

/// One voter survives: without it only a backup helps.
fn strike(operator: &mut Operator, loss: Loss, turn: usize) {
    let observed = operator.observe();
    let world = &mut operator.world;
    let mut members = Vec::from_iter(world.spec.etcd_members().map(|node| node.name.clone()));
    let count = members.len();
    members.rotate_left(turn % count);
    let votes = |node: &_| observed.facts(node).is_some_and(|facts| facts.etcd.is_some());
    let survivor = members.remove(members.iter().position(votes).unwrap());
    match loss {
        Loss::ControlPlane if world.spec.external_etcd.is_some() => members = vec![name("cp-1")],
        Loss::ControlPlane => members.truncate(1),
        Loss::Quorum => {}
        Loss::QuorumAndWorker => members.push(name("worker-1")),
        Loss::QuorumAndManifests => world.delete_manifests(&survivor),
    }
    members.iter().for_each(|node| world.lose(node));
    operator.lost = members;
}

fn edit(world: &mut SimCluster, change: impl FnOnce(&mut ClusterSpec)) {
    let mut spec = world.spec.clone();
    change(&mut spec);
    world.specify(spec);
}

fn settings(world: &mut SimCluster) -> Procedure {
    let args = &mut world.spec.kubeadm.extra_args;
    [&mut args.api_server, &mut args.etcd, &mut args.kubelet]
        .into_iter()
        .for_each(|it| it.set("v", "2"));
    Procedure::BringUp
}

fn upgrade(world: &mut SimCluster) -> Procedure {
    world.spec.version.minor += 1;
    Procedure::Upgrade(Upgrade::of(&world.spec))
}

#[test]
fn loss_during_joins() {
    play(sample(1, 0), |world| {
        world.specify(sample(3, 1));
        Procedure::BringUp
    });
}

#[test]
fn loss_during_a_change_of_settings() {
    play(sample(3, 1), settings);
}

#[test]
fn loss_during_an_upgrade() {
    play(sample(3, 1), upgrade);
}

#[test]
fn loss_during_an_upgrade_with_external_etcd() {
    play(with_external_etcd(sample(2, 1), 3), upgrade);
}

#[test]
fn loss_during_a_change_of_the_endpoint() {
    play(sample(3, 1), |world| {
        edit(world, |spec| {
            let former = std::mem::replace(&mut spec.endpoint.host, "api.example.org".to_owned());
            spec.kubeadm.cert_sans.push(former);
        });
        Procedure::ChangeEndpoint
    });
}

#[test]
fn loss_during_encryption() {
    play(sample(3, 1), |world| {
        world.spec.encryption = Some(1);
        Procedure::BringUp
    });
}

#[test]
fn loss_during_a_rotation_of_the_authority() {
    play(sample(3, 1), |_| Procedure::RotateAuthority(AuthorityRotation { before_s: 1 }));
}

#[test]
fn loss_during_maintenance() {
    play(sample(3, 1), |world| {
        let boots = world.spec.kubernetes_nodes().map(|it| (it.name.clone(), "first".to_owned()));
        Procedure::Maintain(Maintenance {
            boots: boots.collect(),
            first: None,
            evictions: Evictions::DEFAULT,
            command: "quorate node maintain --all".to_owned(),
        })
    });
}

#[test]
fn loss_during_a_removal() {
    play(sample(4, 1), |world| {
        world.spec.nodes.retain(|node| node.name != name("cp-1"));
        Procedure::Remove(Removal { alive: true, ..Removal::of_failed(name("cp-1"), Vec::new()) })
    });
}

#[test]
fn loss_during_a_replacement() {
    play(sample(3, 1), |world| {
        world.specify(sample(4, 1));
        let (old, new, evictions) = (name("cp-1"), name("cp-4"), Evictions::DEFAULT);
        Procedure::Replace(Replacement { old, new, evictions, is_last: false })
    });
}
