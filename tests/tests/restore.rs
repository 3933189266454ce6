//! Plans that restore etcd, and the reasons that block them.

use std::collections::BTreeMap;

use quorate::plan::AbsenceCause;
use quorate::plan::{Blocked, Observed, Warning, fitness_warnings};
use quorate::procedure::Outside;
use quorate::procedure::{Procedure, Recovery, Removal, Restoration, RestoreFrom, Upgrade};
use quorate::spec::ClusterSpec;
use quorate_proto::goal::{Backups, Entry, EtcdGoal, Kind};
use quorate_proto::{
    Backup, BackupRecord, Finding, Goal, NodeFacts, Restore, RestoreRecord, RestoreSource,
    RestoreStage, SavedEtcd,
};
use quorate_tests::sim::{name, sample, with_external_etcd};

use super::plan::{each_view, facts_mut, planned, running, running_cluster};

/// Three control planes, of which cp-2 and cp-3 have made backups.
fn cluster() -> (ClusterSpec, Observed) {
    let (world, mut observed) = running_cluster(3, 1);
    for (node, id, at_s) in [("cp-3", "older", 1_000), ("cp-2", "newest", 2_000)] {
        let etcd = SavedEtcd { version: "v3.6.6".parse().unwrap(), revision: 9, keys: 8 };
        let backup = Backup {
            edition: None,
            id: id.to_owned(),
            node: name(node),
            at_s,
            kubernetes: Some(world.spec.version),
            etcd: Some(etcd),
            bytes: 1,
            cluster: None,
            before: None,
        };
        let record = BackupRecord { backups: vec![backup], ..BackupRecord::default() };
        facts_mut(&mut observed, node).kubernetes.backup = Some(record);
    }
    (world.spec, observed)
}

/// The same without a quorum.
fn without_leader() -> (ClusterSpec, Observed) {
    let (spec, mut observed) = cluster();
    each_view(&mut observed, |etcd| {
        etcd.leader = None;
        etcd.members.iter_mut().for_each(|member| member.healthy = false);
    });
    (spec, observed)
}

pub(crate) fn daily() -> Backups {
    let (schedule, repository) = ("daily".to_owned(), "/var/backups/quorate".to_owned());
    Backups { schedule, repository, keep: BTreeMap::new() }
}

fn restore(from: RestoreFrom, replace: bool) -> Procedure {
    Procedure::Restore(Restoration {
        id: "today".to_owned(),
        from,
        replace,
        backup: true,
        outside: Outside::default(),
    })
}

fn blocked(procedure: &Procedure, (spec, observed): &(ClusterSpec, Observed)) -> Blocked {
    procedure.desired_steps(spec, observed).unwrap_err()
}

/// Returns each pending step with those that it waits for.
fn order(procedure: &Procedure, (spec, observed): &(ClusterSpec, Observed)) -> Vec<String> {
    let desired = procedure.desired_steps(spec, observed).unwrap();
    let plan = planned(&desired, observed, |_| Finding::Drifted(Vec::new()));
    let line = |step: &quorate::plan::Step| {
        let after: Vec<String> = step.after.iter().map(ToString::to_string).collect();
        format!("{} after {}", step.id, after.join(" "))
    };
    plan.steps.iter().map(|pending| line(&pending.step)).collect()
}

/// Lets a node report that a restore of the backup `newest` to cp-2 has come so far.
fn record(observed: &mut Observed, node: &str, stage: RestoreStage) {
    let source = RestoreSource::Backup(Some("newest".to_owned()));
    let restore = Restore { id: "earlier".to_owned(), source, node: name("cp-2") };
    facts_mut(observed, node).kubernetes.restore =
        Some(RestoreRecord { restore, stage, backup: None });
}

#[test]
fn backup_is_read_before_etcd_stops() {
    let newest = restore(RestoreFrom::Backup(None), false);
    let order = order(&newest, &without_leader());
    let stopped = ["cp-1", "cp-2", "cp-3"]
        .map(|node| format!("{node}/etcd-stopped after cp-2/restore-prepared"));
    assert_eq!(order[0], "cp-2/restore-prepared after ");
    assert_eq!(order[1..4], stopped);
    assert!(order[4].starts_with("cp-2/etcd-restored after cp-1/etcd-stopped "), "{order:?}");
}

#[test]
fn unverified_snapshot_is_restored_only_by_id() {
    let (spec, mut observed) = without_leader();
    let record = facts_mut(&mut observed, "cp-2").kubernetes.backup.as_mut().unwrap();
    record.unverified.push(Backup { etcd: None, ..record.backups.remove(0) });
    let cluster = (spec, observed);
    for (id, node) in [(None, "cp-3"), (Some("newest".to_owned()), "cp-2")] {
        let order = order(&restore(RestoreFrom::Backup(id), false), &cluster);
        assert_eq!(order[0], format!("{node}/restore-prepared after "));
    }
}

#[test]
fn survivor_is_read_after_etcd_stopped() {
    let survivor = RestoreFrom::Survivor(Some(name("cp-3")));
    let order = order(&restore(survivor, true), &without_leader());
    let stops = "cp-1/etcd-stopped cp-2/etcd-stopped cp-3/etcd-stopped";
    assert_eq!(order[3], format!("cp-3/restore-prepared after {stops}"));
    assert_eq!(order[4], format!("cp-3/etcd-restored after {stops} cp-3/restore-prepared"));
}

#[test]
fn quorum_is_discarded_only_on_request() {
    let cluster = cluster();
    let newest = || RestoreFrom::Backup(None);
    assert_eq!(blocked(&restore(newest(), false), &cluster), Blocked::EtcdServes);
    assert_eq!(order(&restore(newest(), true), &cluster).len(), 8);
}

#[test]
fn node_with_former_data_blocks_a_restore() {
    let (spec, mut observed) = without_leader();
    observed.nodes.insert(name("cp-1"), Err(AbsenceCause::AgentStopped.with("connection refused")));
    let blocked = blocked(&restore(RestoreFrom::Backup(None), false), &(spec, observed));
    assert!(matches!(blocked, Blocked::MayServeFormerData { node, .. } if node == name("cp-1")));
}

#[test]
fn unusable_sources_block_a_restore() {
    let (mut spec, mut observed) = without_leader();
    let backup = |id: &str| restore(RestoreFrom::Backup(Some(id.to_owned())), false);
    let cluster = (spec.clone(), observed.clone());
    let none = Blocked::NoBackup { id: Some("other".to_owned()) };
    assert_eq!(blocked(&backup("other"), &cluster), none);
    let worker = restore(RestoreFrom::Survivor(Some(name("worker-1"))), false);
    assert_eq!(blocked(&worker, &cluster), Blocked::NoSurvivor);
    spec.version.minor -= 1;
    facts_mut(&mut observed, "cp-3").kubernetes.servers = None;
    let newer = blocked(&backup("older"), &(spec, observed));
    assert!(matches!(newer, Blocked::BackupVersion { id, .. } if id == "older"));
}

/// Otherwise a new cluster would be initialised while etcd has no data.
#[test]
fn incomplete_restore_blocks_other_procedures() {
    let (spec, mut observed) = without_leader();
    record(&mut observed, "cp-1", RestoreStage::Stopped);
    let cluster = (spec, observed);
    let incomplete = blocked(&Procedure::BringUp, &cluster);
    assert!(matches!(incomplete, Blocked::RestoreIncomplete { .. }));
    let survivor = restore(RestoreFrom::Survivor(Some(name("cp-2"))), false);
    assert_eq!(blocked(&survivor, &cluster), incomplete);

    let same = restore(RestoreFrom::Backup(None), false);
    let desired = same.desired_steps(&cluster.0, &cluster.1).unwrap();
    let stops = |step: &quorate::plan::Step| {
        let Goal::Etcd(EtcdGoal::EtcdStopped(restore)) = &step.goal else { return None };
        Some(restore.id.clone())
    };
    let stopped: Vec<String> = desired.steps.iter().filter_map(stops).collect();
    assert_eq!(stopped, ["earlier"; 3]);
}

#[test]
fn old_record_does_not_stop_a_serving_etcd() {
    let mut cluster = cluster();
    record(&mut cluster.1, "cp-1", RestoreStage::Stopping);
    assert_eq!(blocked(&restore(RestoreFrom::Backup(None), false), &cluster), Blocked::EtcdServes);
    restore(RestoreFrom::Backup(None), true).desired_steps(&cluster.0, &cluster.1).unwrap();
}

#[test]
fn restore_to_a_worker_is_blocked() {
    let mut cluster = without_leader();
    record(&mut cluster.1, "cp-1", RestoreStage::Stopping);
    let record = facts_mut(&mut cluster.1, "cp-1").kubernetes.restore.as_mut().unwrap();
    record.restore.node = name("worker-1");
    let expected = Blocked::RestoreNodeLost { node: name("worker-1") };
    assert_eq!(blocked(&restore(RestoreFrom::Backup(None), false), &cluster), expected);
}

#[test]
fn other_members_join_the_restored_one() {
    let (spec, mut observed) = without_leader();
    for (node, stage) in [
        ("cp-1", RestoreStage::Stopped),
        ("cp-2", RestoreStage::Restored),
        ("cp-3", RestoreStage::Stopped),
    ] {
        record(&mut observed, node, stage);
        let facts = facts_mut(&mut observed, node);
        (facts.etcd, facts.nodes) = (None, None);
        facts.kubernetes.etcd_data = node == "cp-2";
        facts.kubernetes.static_pods.clear();
        facts.kubernetes.in_force = Default::default();
    }
    let again = restore(RestoreFrom::Backup(None), true);
    let repeated = again.desired_steps(&spec, &observed).unwrap();
    let repeated = Vec::from_iter(repeated.steps.iter().map(|step| step.id.to_string()));
    assert_eq!(repeated, ["cp-2", "cp-1", "cp-3"].map(|node| format!("{node}/servers-resumed")));
    let desired = Procedure::BringUp.desired_steps(&spec, &observed).unwrap();
    let entry = |step: &quorate::plan::Step| {
        let Goal::Etcd(EtcdGoal::EtcdMember(kube)) = &step.goal else { return None };
        Some((kube.node.to_string(), kube.entry))
    };
    let mut entries: Vec<_> = desired.steps.iter().filter_map(entry).collect();
    entries.sort_by(|one, other| one.0.cmp(&other.0));
    let joins = |node: &str| (node.to_owned(), Entry::ControlPlane);
    assert_eq!(entries, [joins("cp-1"), ("cp-2".to_owned(), Entry::Init), joins("cp-3")]);
    let ended = desired.steps.iter().filter(|step| step.goal == Goal::Etcd(EtcdGoal::RestoreEnded));
    let ended: Vec<String> = ended.map(|step| step.id.node.to_string()).collect();
    assert_eq!(ended, ["cp-1", "cp-3", "cp-2"], "the record of the data goes last");
}

/// New machines do not know the backups in a repository that was copied to them.
#[test]
fn new_machines_look_into_the_repository() {
    let (mut spec, mut observed) = without_leader();
    spec.backups = Some(daily());
    for node in ["cp-2", "cp-3"] {
        facts_mut(&mut observed, node).kubernetes.backup = None;
    }
    let order = order(&restore(RestoreFrom::Backup(None), false), &(spec, observed));
    assert_eq!(order[0], "cp-1/restore-prepared after ");
}

/// Together they would form a second etcd without data.
#[test]
fn external_members_join_the_restored_one() {
    let (world, mut observed) = running(with_external_etcd(sample(1, 0), 3));
    let source = RestoreSource::Backup(Some("newest".to_owned()));
    let restore = Restore { id: "earlier".to_owned(), source, node: name("etcd-2") };
    for node in ["cp-1", "etcd-1", "etcd-2", "etcd-3"] {
        let facts = facts_mut(&mut observed, node);
        let stage = if node == "etcd-2" { RestoreStage::Restored } else { RestoreStage::Stopped };
        facts.kubernetes.restore =
            Some(RestoreRecord { restore: restore.clone(), stage, backup: None });
        (facts.etcd, facts.nodes) = (None, None);
        facts.kubernetes.etcd_data = node == "etcd-2";
        facts.kubernetes.static_pods.clear();
    }
    let desired = Procedure::BringUp.desired_steps(&world.spec, &observed).unwrap();
    let waits = |node: &str| {
        let id = format!("{node}/etcd-member");
        let step = desired.steps.iter().find(|step| step.id.to_string() == id).unwrap();
        let Goal::Etcd(EtcdGoal::EtcdMember(kube)) = &step.goal else { panic!("{id}") };
        assert_eq!(kube.entry, Entry::Member);
        step.after.iter().any(|needed| needed.to_string() == "etcd-2/etcd-member")
    };
    assert_eq!(["etcd-1", "etcd-2", "etcd-3"].map(waits), [true, false, true]);
}

/// Returns five members without a leader, of which only these are left, with their raft indexes.
fn survivors(left: &[(&str, u64)]) -> (ClusterSpec, Observed) {
    let (mut world, mut observed) = running_cluster(5, 0);
    let is_left = |node: &str| node == "lb-1" || left.iter().any(|(it, _)| *it == node);
    world.spec.nodes.retain(|node| is_left(node.name.as_str()));
    observed.nodes.retain(|node, _| is_left(node.as_str()));
    for (node, commit) in left {
        let facts = facts_mut(&mut observed, node);
        facts.kubernetes.etcd_commit = Some(*commit);
        facts.etcd.as_mut().unwrap().leader = None;
    }
    (world.spec, observed)
}

#[test]
fn newest_survivor_is_chosen_or_checked() {
    let from =
        |node: Option<&str>, replace| restore(RestoreFrom::Survivor(node.map(name)), replace);
    let mut two = survivors(&[("cp-2", 700), ("cp-4", 703)]);
    assert!(order(&from(None, false), &two)[3].starts_with("cp-4/etcd-restored"));
    let older = Blocked::OlderSurvivor { node: name("cp-2"), newest: name("cp-4"), behind: 3 };
    assert_eq!(blocked(&from(Some("cp-2"), false), &two), older);
    assert!(order(&from(Some("cp-2"), true), &two)[3].starts_with("cp-2/etcd-restored"));

    // A member may have an acknowledged write without knowing of its commit.
    let mut three = survivors(&[("cp-2", 700), ("cp-4", 703)]);
    for (node, last_entry) in [("cp-2", (5, 704)), ("cp-4", (5, 703))] {
        facts_mut(&mut three.1, node).kubernetes.etcd_last_entry = Some(last_entry);
    }
    assert!(order(&from(None, false), &three)[3].starts_with("cp-2/etcd-restored"));

    // After a restart no member says how many there were.
    let nodes = ["cp-2", "cp-4"].map(name).to_vec();
    nodes.iter().for_each(|node| facts_mut(&mut two.1, node.as_str()).etcd = None);
    let several = Blocked::SeveralSurvivors { nodes, newest: Some(name("cp-4")) };
    assert_eq!(blocked(&from(None, false), &two), several);
    assert_eq!(blocked(&from(Some("cp-4"), false), &two), several);
    assert!(order(&from(None, true), &two)[3].starts_with("cp-4/etcd-restored"));
}

#[test]
fn majority_with_data_is_no_survivor() {
    let three = survivors(&[("cp-1", 700), ("cp-2", 700), ("cp-4", 703)]);
    let blocked = blocked(&restore(RestoreFrom::Survivor(Some(name("cp-4"))), false), &three);
    assert!(matches!(blocked, Blocked::QuorumCanReturn { nodes } if nodes.len() == 3));
}

/// Returns the kinds of the steps that wait for the backup of cp-2.
fn after_backup(procedure: &Procedure, (spec, observed): &(ClusterSpec, Observed)) -> Vec<Kind> {
    let spec = ClusterSpec { backups: Some(daily()), ..spec.clone() };
    let steps = procedure.desired_steps(&spec, observed).unwrap().steps;
    let waits = |step: &&quorate::plan::Step| {
        step.after.iter().any(|it| it.to_string() == "cp-2/backup-made")
    };
    let mut kinds: Vec<Kind> = steps.iter().filter(waits).map(|step| step.goal.kind()).collect();
    kinds.sort();
    kinds.dedup();
    kinds
}

#[test]
fn backup_precedes_a_restore_and_a_removal() {
    let replace = restore(RestoreFrom::Backup(None), true);
    assert_eq!(after_backup(&replace, &cluster()), [Kind::EtcdStopped]);
    assert_eq!(after_backup(&replace, &without_leader()), [], "it may be impossible");

    let (mut spec, observed) = cluster();
    spec.nodes.retain(|node| node.name != name("worker-1"));
    let cluster = (spec, observed);
    let removal = Removal::of_failed(name("worker-1"), Vec::new());
    assert_eq!(
        after_backup(&Procedure::Remove(removal.clone()), &cluster),
        [Kind::NodeRemoved, Kind::NodesBarred]
    );
    let without = Procedure::Remove(Removal { backup: false, ..removal });
    assert_eq!(after_backup(&without, &cluster), []);
}

#[test]
fn backup_precedes_only_the_beginning_of_an_upgrade() {
    let mut cluster = cluster();
    cluster.0.version.patch += 1;
    let upgrade = Procedure::Upgrade(Upgrade::of(&cluster.0));
    assert!(after_backup(&upgrade, &cluster).contains(&Kind::StaticPods));
    facts_mut(&mut cluster.1, "cp-1").kubernetes.in_force.version = Some(cluster.0.version);
    assert_eq!(after_backup(&upgrade, &cluster), []);
}

#[test]
fn backup_of_the_former_version_undoes_an_upgrade() {
    let (spec, mut observed) = cluster();
    let newer = Some("v1.36.0".parse().unwrap());
    let cp_1 = &mut facts_mut(&mut observed, "cp-1").kubernetes;
    (cp_1.in_force.version, cp_1.kubelet_version) = (newer, newer);
    cp_1.servers.as_mut().unwrap().api_server = newer;
    let back = restore(RestoreFrom::Backup(Some("older".to_owned())), true);
    let refused = blocked(&back, &(spec.clone(), observed.clone()));
    assert!(matches!(refused, Blocked::OtherVersion { component: "kubelet", .. }), "{refused}");
    facts_mut(&mut observed, "cp-1").kubernetes.kubelet_version = Some(spec.version);
    let order = order(&back, &(spec, observed));
    assert!(order.last().unwrap().starts_with("cp-3/etcd-restored "), "{order:?}");
}

/// Clients have seen the revisions since an earlier restore, which skipped as many.
#[test]
fn revisions_continue_above_those_in_use() {
    let (spec, mut observed) = cluster();
    each_view(&mut observed, |etcd| etcd.revision = 1_000_004_711);
    let steps = restore(RestoreFrom::Backup(None), true).desired_steps(&spec, &observed);
    let Goal::Etcd(EtcdGoal::RestorePrepared(plan)) = &steps.unwrap().steps[0].goal else {
        panic!()
    };
    assert_eq!(plan.revision, 1_000_004_711);
}

#[test]
fn copy_of_the_specification_is_no_reason_for_a_run() {
    let (spec, observed) = cluster();
    let spec = ClusterSpec { backups: Some(daily()), ..spec };
    let desired = Procedure::BringUp.desired_steps(&spec, &observed).unwrap();
    let copies = |drifted: &[Kind]| {
        let plan = planned(&desired, &observed, |step| {
            let is_drifted = drifted.contains(&step.goal.kind());
            if is_drifted { Finding::Drifted(Vec::new()) } else { Finding::Satisfied }
        });
        plan.steps.iter().filter(|it| it.step.goal.kind() == Kind::SpecCopied).count()
    };
    assert_eq!(copies(&[Kind::SpecCopied]), 0);
    assert_eq!(copies(&[Kind::Sysctls]), 0);
    assert_eq!(copies(&[Kind::SpecCopied, Kind::Sysctls]), 2);
}

#[test]
fn backup_without_a_member_follows_the_restore() {
    let (mut world, mut observed) = running(with_external_etcd(sample(2, 0), 3));
    world.spec.backups = Some(daily());
    record(&mut observed, "cp-1", RestoreStage::Stopped);
    record(&mut observed, "etcd-2", RestoreStage::Restored);
    for node in ["cp-1", "etcd-2"] {
        facts_mut(&mut observed, node).kubernetes.restore.as_mut().unwrap().restore.node =
            name("etcd-2");
    }
    let order = order(&Procedure::BringUp, &(world.spec, observed));
    let backup = order.iter().find(|line| line.starts_with("cp-1/backed-up ")).unwrap();
    assert!(backup.contains("cp-1/restore-ended"), "{backup}");
}

#[test]
fn pending_upgrade_is_no_part_of_a_restore() {
    let (mut spec, mut observed) = survivors(&[("cp-2", 700)]);
    spec.version.minor += 1;
    let members = &mut facts_mut(&mut observed, "cp-2").etcd.as_mut().unwrap().members;
    members.iter_mut().for_each(|member| member.healthy = false);
    let desired = restore(RestoreFrom::Survivor(None), false).desired_steps(&spec, &observed);
    let plan = planned(&desired.unwrap(), &observed, |_| Finding::Drifted(Vec::new()));
    assert_eq!(
        Vec::from_iter(plan.steps.iter().map(|it| it.step.goal.kind())),
        [Kind::EtcdStopped, Kind::RestorePrepared, Kind::EtcdRestored, Kind::ServersResumed]
    );
    assert!(!plan.warnings.iter().any(|it| matches!(it, Warning::NoTolerance { .. })));
}

#[test]
fn worker_newer_than_the_backup_registers_again() {
    let (mut spec, mut observed) = cluster();
    spec.version.minor += 1;
    for node in ["cp-1", "cp-2", "cp-3"] {
        record(&mut observed, node, RestoreStage::Restored);
        facts_mut(&mut observed, node).nodes.as_mut().unwrap().retain(|it| it.name != "worker-1");
    }
    assert_eq!(Recovery::runs(&spec, &observed, None), [Recovery::Nodes]);
    let order = order(&Procedure::Recover(Recovery::Nodes), &(spec, observed));
    assert_eq!(order[1], "worker-1/node-registered after cp-2/nodes-admitted");
    assert_eq!(order[2], "cp-1/restore-ended after worker-1/node-registered");
}

#[test]
fn old_kubelet_of_an_autoscaler_blocks_an_upgrade() {
    for (version, blocks) in [("v1.32.9", true), ("v1.33.0", false)] {
        let (mut spec, mut observed) = cluster();
        let (name, kubelet_version) = ("scaled".to_owned(), version.parse().ok());
        let nodes = facts_mut(&mut observed, "cp-1").nodes.as_mut().unwrap();
        nodes.push(NodeFacts { name, kubelet_version, ..NodeFacts::default() });
        Procedure::BringUp.desired_steps(&spec, &observed).unwrap();
        spec.version.minor += 1;
        let steps = Procedure::Upgrade(Upgrade::of(&spec)).desired_steps(&spec, &observed);
        assert_eq!(matches!(steps, Err(Blocked::UnspecifiedKubelets { .. })), blocks);
    }
}

#[test]
fn old_stacked_etcd_is_a_warning_before_3_6() {
    let (mut spec, mut observed) = cluster();
    for (etcd, minor, warns) in
        [("v3.5.21", 34, true), ("v3.5.21", 33, false), ("v3.5.32", 34, false)]
    {
        spec.version.minor = minor;
        facts_mut(&mut observed, "cp-2").kubernetes.servers.as_mut().unwrap().etcd =
            etcd.parse().ok();
        let warnings = fitness_warnings(&spec, &observed);
        assert_eq!(warnings.iter().any(|it| matches!(it, Warning::OldEtcd { .. })), warns);
    }
}
