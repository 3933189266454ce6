//! Plans that let a cluster follow its machines to other addresses.

use std::collections::BTreeSet;
use std::net::IpAddr;

use quorate::plan::{AbsenceCause, Observed};
use quorate::procedure::{Move, Procedure};
use quorate::spec::ClusterSpec;
use quorate_proto::goal::{Kind, ServerMove};
use quorate_proto::{EtcdData, Restore, RestoreRecord, RestoreSource, RestoreStage, Servers};
use quorate_tests::sim::name;

use crate::plan::{facts_mut, running_cluster};

const PLANES: [&str; 3] = ["cp-1", "cp-2", "cp-3"];

/// Returns a cluster in which these nodes have new addresses, also in its specification.
fn moved(nodes: &[&str]) -> (ClusterSpec, Observed) {
    let (mut world, mut observed) = running_cluster(3, 2);
    let version = world.spec.version;
    let has_quorum = PLANES.iter().filter(|plane| nodes.contains(plane)).count() < 2;
    for (number, node) in (1..).zip(&mut world.spec.nodes) {
        let facts = facts_mut(&mut observed, node.name.as_str());
        let held = &mut facts.kubernetes;
        held.in_force.node_ip = node.has_kubelet().then(|| node.address.to_string());
        held.in_force.balances = !node.has_kubelet();
        if PLANES.contains(&node.name.as_str()) {
            held.in_force.server_address = Some(node.address);
            held.etcd_last_entry = Some((2, if node.name.as_str() == "cp-2" { 8 } else { 7 }));
            let etcd = Some("v3.6.6".parse().unwrap());
            held.servers = Some(Servers { api_server: Some(version), etcd, ..Servers::default() });
        }
        if !has_quorum {
            (facts.etcd, facts.nodes) = (None, None);
        }
        if nodes.contains(&node.name.as_str()) {
            node.address = IpAddr::from([198, 51, 100, number]);
        }
        facts.machine.addresses = vec![node.address];
    }
    (world.spec, observed)
}

fn first_run(from_survivor: bool) -> Procedure {
    Procedure::Move(Move::Nodes { id: "today".to_owned(), from_survivor })
}

/// Returns the steps, each with all steps that come before it.
fn steps((spec, observed): &(ClusterSpec, Observed)) -> Vec<(String, BTreeSet<String>)> {
    let mut steps: Vec<(String, BTreeSet<String>)> = Vec::new();
    for step in first_run(false).desired_steps(spec, observed).unwrap().steps {
        let mut before = BTreeSet::new();
        for id in step.after.iter().map(ToString::to_string) {
            before.extend(needs(&steps, &id).iter().cloned());
            before.insert(id);
        }
        steps.push((step.id.to_string(), before));
    }
    steps
}

fn needs<'a>(steps: &'a [(String, BTreeSet<String>)], id: &str) -> &'a BTreeSet<String> {
    &steps.iter().find(|(other, _)| other == id).unwrap_or_else(|| panic!("no step {id}")).1
}

fn has(steps: &[(String, BTreeSet<String>)], kind: Kind) -> bool {
    steps.iter().any(|(id, _)| id.ends_with(&format!("/{}", kind.as_str())))
}

fn refusal((spec, observed): &(ClusterSpec, Observed)) -> String {
    first_run(false).desired_steps(spec, observed).unwrap_err().to_string()
}

#[test]
fn etcd_without_quorum_is_rebuilt_from_the_newest_log() {
    let steps = steps(&moved(&["cp-1", "cp-2", "cp-3", "worker-1"]));
    for plane in PLANES {
        assert!(needs(&steps, "cp-2/etcd-restored").contains(&format!("{plane}/etcd-stopped")));
        for needed in ["certificates", "servers-moved", "move-noted:beginning"] {
            assert!(needs(&steps, "cp-2/servers-resumed").contains(&format!("{plane}/{needed}")));
        }
    }
    assert!(needs(&steps, "worker-1/kubelet-moved").contains("cp-1/proxy-redirected"));
    assert!(!has(&steps, Kind::Packages) && !has(&steps, Kind::RestoreEnded));
}

#[test]
fn etcd_with_quorum_is_not_rebuilt() {
    let mut cluster = moved(&["cp-3"]);
    assert!(!has(&steps(&cluster), Kind::EtcdStopped));

    // The other members may only be starting.
    PLANES.iter().for_each(|plane| facts_mut(&mut cluster.1, plane).etcd = None);
    assert!(refusal(&cluster).contains("cp-1, cp-2 have not moved and are a quorum"));
}

#[test]
fn minority_of_the_members_needs_consent() {
    let mut cluster = moved(&PLANES);
    for (voters, is_majority) in [(5, true), (6, false)] {
        let recorded = EtcdData { voters: Some(voters), ..EtcdData::default() };
        facts_mut(&mut cluster.1, "cp-1").kubernetes.etcd_state = Some(recorded);
        assert_eq!(first_run(false).desired_steps(&cluster.0, &cluster.1).is_ok(), is_majority);
    }
    assert!(refusal(&cluster).contains("only 3 of the 6 members"));
    assert!(first_run(true).desired_steps(&cluster.0, &cluster.1).is_ok());
}

#[test]
fn servers_that_cannot_resume_are_not_stopped() {
    let mut cluster = moved(&PLANES);
    facts_mut(&mut cluster.1, "cp-3").kubernetes.servers = None;
    assert!(refusal(&cluster).contains("cp-3 could not start its servers again"));
}

#[test]
fn machine_that_contradicts_the_specification_blocks() {
    let mut cluster = moved(&["worker-1"]);
    let held = facts_mut(&mut cluster.1, "worker-1");
    let previous = held.kubernetes.in_force.node_ip.as_ref().unwrap().parse().unwrap();
    held.machine.addresses.push(previous);
    assert!(refusal(&cluster).contains("worker-1 still has its previous address"));

    facts_mut(&mut cluster.1, "worker-1").machine.addresses = vec![previous];
    assert!(refusal(&cluster).contains("worker-1 has no interface with the address 198.51.100."));

    cluster.1.nodes.insert(name("worker-1"), Err(AbsenceCause::WrongPeer.with("worker-2")));
    assert!(refusal(&cluster).contains("another peer answers at its address"));
}

#[test]
fn interrupted_move_stops_no_member_twice() {
    let mut cluster = moved(&PLANES);
    let restore =
        Restore { id: "earlier".to_owned(), source: RestoreSource::Survivor, node: name("cp-2") };
    for plane in PLANES {
        let stage = if plane == "cp-2" { RestoreStage::Restored } else { RestoreStage::Stopped };
        let held = &mut facts_mut(&mut cluster.1, plane).kubernetes;
        held.restore = Some(RestoreRecord { restore: restore.clone(), stage, backup: None });
        held.additions.push(ServerMove::NOTE.to_owned());
    }
    let continued = steps(&cluster);
    assert!(!has(&continued, Kind::EtcdStopped) && has(&continued, Kind::ServersResumed));
    assert!(needs(&continued, "cp-2/restore-ended").contains("cp-3/servers-resumed"));
}

#[test]
fn apply_names_the_move() {
    let (spec, observed) = moved(&PLANES);
    let blocked = Procedure::BringUp.desired_steps(&spec, &observed).unwrap_err().to_string();
    assert!(blocked.contains("quorate cluster move"), "{blocked}");
}
