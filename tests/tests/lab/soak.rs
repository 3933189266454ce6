//! Two faults at a time on a cluster with tenants and edits by hand, chosen by a seed, and `quorate
//! repair` for what needs no person.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate::run::RunEvent;
use quorate_proto::diagnosis::Cause;
use quorate_tests::lab::{FIRST, NEXT_MINOR, Run, text};
use quorate_tests::sim::Random;

use crate::cluster::{CONTROL_PLANES, Cluster, WORKERS};
use crate::failures::{Case, STACKED, case, from_outside};
use crate::inventory::Inventory;
use crate::observer::fewest_replicas;
use crate::parts::seed;
use crate::wrong_data::{Client, have_all};

/// The faults of disks and power, beside those of `make doctor-matrix`.
#[rustfmt::skip]
const FURTHER: [Case; 3] = [
    case("the database of a member is lost", Cause::EtcdDataMissing, "cp-1",
        "pkill -STOP -x etcd; rm -rf /var/lib/etcd/member; pkill -KILL -x etcd", ""),
    case("the database of a member is reverted", Cause::EtcdDataOlder, "cp-2",
        "cd /var/lib/etcd; pkill -STOP -x etcd; cp -a member older; pkill -CONT -x etcd; sleep 25
         pkill -STOP -x etcd; rm -rf member; mv older member; pkill -KILL -x etcd", ""),
    from_outside(case("the power of all control planes fails", Cause::MachineDown, "cp-1 cp-2 cp-3",
        "lab kill $NODE", "lab boot $NODE")),
];
/// How long the faults last before anybody acts.
const UNNOTICED: Duration = Duration::from_secs(20);

#[test]
#[ignore = "needs the lab"]
fn pairs_of_faults_are_repaired() {
    let cluster = Cluster::continued(Cluster::lived_in);
    cluster.add_handiwork();
    println!("again with `make soak SEED={} ROUNDS=1`", seed());
    round(&cluster, &mut Random::new(seed()));
}

/// Returns two faults that fit the nodes, the one that takes a machine away last. Only one destroys
/// data, because etcd promises nothing after two.
fn pair(random: &mut Random) -> [Case; 2] {
    let fits = |case: &&Case| !case.nodes.contains("lb-2");
    let mut all = Vec::from_iter(STACKED.iter().chain(&FURTHER).filter(fits).copied());
    let first = all.swap_remove(random.below(all.len()));
    let destroys = |case: &Case| case.name.starts_with("the database");
    let is_apart = |case: &Case| case.nodes.split(' ').all(|node| !first.nodes.contains(node));
    let is_last = |case: &Case| case.cause == Cause::MachineDown;
    // A boot would undo a part of what a person has to undo.
    let may_overlap = |one: &Case, other: &Case| is_last(one) && !other.needs_person;
    all.retain(|it| {
        let fits = is_apart(it) || may_overlap(it, &first) || may_overlap(&first, it);
        fits && !(destroys(it) && destroys(&first))
    });
    let mut pair = [first, random.pick(all).unwrap()];
    // The scripts of the cluster's objects need its API.
    pair.sort_by_key(|it| (is_last(it), it.nodes != "cp-1", destroys(it)));
    pair
}

/// Returns the command that the faults interrupt, in every third round.
fn procedure(cluster: &Cluster, random: &mut Random) -> Option<&'static [&'static str]> {
    match random.below(9) {
        0 => Some(&["certs", "renew"]),
        1 => Some(&["node", "maintain", "cp-3", "--reboot"]),
        2 if std::fs::read_to_string(cluster.spec()).unwrap().contains(FIRST) => {
            cluster.edit(&[(FIRST, NEXT_MINOR)]);
            Some(&["upgrade", "--drain-timeout=4m"])
        }
        _ => None,
    }
}

fn round(cluster: &Cluster, random: &mut Random) {
    let (faults, command) = (pair(random), procedure(cluster, random));
    println!("faults: {:?}, during {command:?}", faults.map(|it| it.name));
    cluster.await_tenants();
    let is_healthy = |node: &&str| faults.iter().all(|it| !it.nodes.contains(node));
    let drains = command.is_some_and(|it| it.contains(&"upgrade"));
    let healthy = Vec::from_iter(WORKERS.into_iter().filter(is_healthy).filter(|_| !drains));
    let tenants = || {
        let list = "pgrep -f '^/pause tenant' || true";
        BTreeSet::from_iter(healthy.iter().flat_map(|node| {
            Vec::from_iter(cluster.in_node(node, list).lines().map(|pid| format!("{node}:{pid}")))
        }))
    };
    let mut inventory = Inventory::of(cluster);
    let (before, client) = (tenants(), Client::start(cluster));

    let ((), fewest) = fewest_replicas(|| {
        let run = command.map(|words| {
            let mut run = Run::start(&cluster.lab, &cluster.spec(), words);
            run.until(|event| matches!(event, RunEvent::Dispatched { .. }));
            run
        });
        faults.iter().for_each(|fault| fault.provoke(cluster));
        std::thread::sleep(UNNOTICED);
        if let Some(mut run) = run {
            run.kill();
        }
        faults.iter().rev().filter(|it| it.needs_person).for_each(|fault| fault.repair(cluster));
        cluster.lab.booting(&CONTROL_PLANES, || recover(cluster, command));
    });

    have_all(cluster, &CONTROL_PLANES, &client.end());
    assert_ne!(fewest, Some(0), "the budget was violated: no replica was running");
    assert_eq!(Vec::from_iter(before.difference(&tenants())), [""; 0], "restarted tenants");
    cluster.must(&["verify"]);
    cluster.has_edits();
    assert_eq!(inventory.take_again(cluster), [""; 0], "lost work of the administrator");
}

/// Runs `quorate repair`, the commands that it prints, and the one that was interrupted.
fn recover(cluster: &Cluster, mut interrupted: Option<&[&str]>) {
    for _ in 0..3 {
        let output = cluster.quorate(&["repair", "--yes"]);
        let said = text(&output);
        let hints = said.lines().filter(|line| line.starts_with("  hint: "));
        let mut advised =
            hints.filter_map(|line| line.split_once("`quorate ")?.1.split('`').next());
        if let Some(words) = interrupted.take() {
            interrupted = (!cluster.quorate(words).status.success()).then_some(words);
        } else if output.status.success() {
            return;
        } else if let Some(line) = advised.next_back() {
            // The lab selects the cluster itself.
            let words = line.split(' ').take_while(|it| !["-f", "--file", "--state"].contains(it));
            let consent = line.starts_with("node rejoin").then_some("--yes");
            cluster.quorate(&Vec::from_iter(words.chain(consent)));
        }
    }
    assert_eq!(interrupted, None, "it does not complete");
    cluster.must(&["repair", "--yes"]);
}
