//! Runs the decisions of all control planes against random faults, one round of probes at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Range;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

use super::decision::{Order, Report, View};
use super::sights::{Machine, ROUND_MS, Sight};
use crate::host::Echo;

const DELAY_MS: u64 = 2_000;
/// All machines have answered by then.
const START_MS: u64 = 6_000;

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// The machine reaches no other one.
    Cut(usize),
    Link(usize, usize),
    /// The API server of a control plane cannot use etcd.
    NoApi(usize),
}

struct World {
    now_ms: u64,
    machines: usize,
    /// Whether a control plane that is cut off still reaches etcd.
    is_etcd_external: bool,
    faults: Vec<(Fault, Range<u64>)>,
    /// The first machines are the control planes.
    views: Vec<View>,
    reports: BTreeMap<String, (Report, i64)>,
    marked: BTreeSet<String>,
    done: Vec<(u64, String, Order)>,
}

fn name(machine: usize) -> String {
    format!("m{machine}")
}

fn index(name: &str) -> usize {
    name.trim_start_matches('m').parse().unwrap()
}

impl World {
    fn new(planes: usize, workers: usize, faults: &[(Fault, Range<u64>)]) -> Self {
        let machines = planes + workers;
        let view = |own| {
            let machine = |other| Machine {
                kubelet: SocketAddr::from(([10, 0, 0, 1], 10250)),
                is_control_plane: other < planes,
            };
            let mut view = View::new(name(own), DELAY_MS);
            let others = (0..machines).filter(|other| *other != own);
            view.sights.follow(others.map(|other| (name(other), machine(other))).collect());
            view
        };
        Self {
            now_ms: 0,
            machines,
            is_etcd_external: false,
            faults: faults.to_vec(),
            views: (0..planes).map(view).collect(),
            reports: BTreeMap::new(),
            marked: BTreeSet::new(),
            done: Vec::new(),
        }
    }

    fn faults_at(&self, at_ms: u64) -> impl Iterator<Item = Fault> {
        self.faults.iter().filter(move |(_, time)| time.contains(&at_ms)).map(|(fault, _)| *fault)
    }

    fn reaches(&self, from: usize, to: usize, at_ms: u64) -> bool {
        from == to
            || !self.faults_at(at_ms).any(|fault| match fault {
                Fault::Cut(machine) => machine == from || machine == to,
                Fault::Link(one, other) => (one, other) == (from, to) || (other, one) == (from, to),
                Fault::NoApi(_) => false,
            })
    }

    fn has_api(&self, plane: usize) -> bool {
        let planes = self.views.len();
        let reached = (0..planes).filter(|other| self.reaches(plane, *other, self.now_ms)).count();
        let is_down = |fault| matches!(fault, Fault::NoApi(down) if down == plane);
        (self.is_etcd_external || reached > planes / 2) && !self.faults_at(self.now_ms).any(is_down)
    }

    fn run(mut self, until_ms: u64) -> Self {
        while self.now_ms < until_ms {
            self.now_ms += ROUND_MS;
            for plane in 0..self.views.len() {
                self.probe(plane);
                if self.has_api(plane) {
                    self.exchange(plane);
                }
            }
        }
        self
    }

    fn probe(&mut self, plane: usize) {
        for (node, target) in self.views[plane].sights.next_round(self.machines) {
            if self.reaches(plane, index(&node), self.now_ms) {
                self.views[plane].sights.heard(&node, target, Echo::Accepted);
            }
        }
    }

    fn exchange(&mut self, plane: usize) {
        let (view, now_ms) = (&mut self.views[plane], self.now_ms);
        let reports = self
            .reports
            .iter()
            .map(|(node, (report, at_ms))| (node.clone(), report.clone(), *at_ms));
        view.read(reports.collect(), now_ms);
        view.marked = self.marked.iter().map(|node| (node.clone(), true)).collect();
        self.reports.insert(name(plane), (view.report(), now_ms.cast_signed()));
        for (node, order) in view.orders(now_ms) {
            let is_change = match order {
                Order::TakeOut => self.marked.insert(node.clone()),
                Order::PutBack => self.marked.remove(&node),
            };
            self.done.extend(is_change.then_some((now_ms, node, order)));
        }
    }
}

fn lasting(fault: Fault, length_ms: u64) -> (Fault, Range<u64>) {
    (fault, START_MS..START_MS + length_ms)
}

#[test]
fn silent_worker_is_taken_out_and_put_back() {
    for planes in [1, 2, 3, 5] {
        let world = World::new(planes, 2, &[lasting(Fault::Cut(planes), 10_000)]).run(30_000);
        let [(out_ms, _, Order::TakeOut), (back_ms, _, Order::PutBack)] = world.done[..] else {
            panic!("{:?}", world.done);
        };
        assert!((DELAY_MS..=DELAY_MS + ROUND_MS).contains(&(out_ms - START_MS)), "{out_ms}");
        assert!((10_000..=10_000 + ROUND_MS).contains(&(back_ms - START_MS)), "{back_ms}");
    }
}

#[test]
fn doubtful_evidence_changes_nothing() {
    let cut = |machine| lasting(Fault::Cut(machine), 20_000);
    let cases = [
        ("a cut of a second", 2, vec![lasting(Fault::Cut(3), 1_000)]),
        ("one link", 2, vec![lasting(Fault::Link(0, 3), 20_000)]),
        ("half of the nodes", 3, vec![cut(3), cut(4), cut(5)]),
        ("no majority", 9, vec![cut(1), cut(2), cut(3)]),
        ("it has never answered", 2, vec![(Fault::Cut(3), 0..30_000)]),
    ];
    for (case, workers, faults) in cases {
        for is_etcd_external in [false, true] {
            let world = World { is_etcd_external, ..World::new(3, workers, &faults) };
            assert_eq!(world.run(30_000).done, [], "{case}");
        }
    }
}

#[test]
fn cut_control_plane_marks_no_other_node() {
    for is_etcd_external in [false, true] {
        let world =
            World { is_etcd_external, ..World::new(3, 2, &[lasting(Fault::Cut(0), 60_000)]) };
        assert_eq!(world.run(30_000).marked, [name(0)].into());
    }
}

#[test]
fn old_report_has_no_vote() {
    let mut world = World::new(3, 2, &[lasting(Fault::Link(0, 3), 60_000)]).run(10_000);
    let silent = world.views[0].report();
    let view = &mut world.views[0];
    view.read(vec![(name(1), silent.clone(), 1)], 20_000);
    assert_eq!(view.orders(20_000), BTreeMap::new());
    view.read(vec![(name(1), silent, 2)], 20_250);
    assert_eq!(view.orders(20_250), [(name(3), Order::TakeOut)].into());
}

#[test]
fn slow_etcd_only_delays_the_order() {
    let mut world = World::new(3, 2, &[lasting(Fault::Link(0, 3), 60_000)]).run(10_000);
    let view = &mut world.views[0];
    view.exchange_ms = 4_000;
    view.read(vec![(name(1), view.report(), 1)], 14_250);
    assert_eq!(view.orders(14_250), [(name(3), Order::TakeOut)].into());
}

#[test]
fn router_that_rejects_other_ports_is_no_answer() {
    let sights = &mut World::new(1, 2, &[]).run(START_MS).views[0].sights;
    for _ in 0..10 {
        for (node, target) in
            sights.next_round(2).into_iter().filter(|(_, target)| target.port() != 10250)
        {
            sights.heard(&node, target, Echo::Refused);
        }
    }
    assert_eq!((sights.of("m1"), sights.lacks_workers()), (Sight::Silent, true));
}

#[test]
fn marks_outlive_the_control_plane_that_made_them() {
    let faults = [lasting(Fault::Cut(3), 10_000), (Fault::Cut(0), 12_000..60_000)];
    assert_eq!(World::new(3, 4, &faults).run(20_000).marked, [name(0)].into());
}

#[test]
fn probes_are_bounded_in_a_large_cluster() {
    for (workers, most) in [(20, 90), (100, 120), (1_000, 1_020), (5_000, 1_020)] {
        let sights = &mut World::new(3, workers, &[]).views[0].sights;
        let second: usize = (0..4).map(|_| sights.next_round(usize::MAX).len()).sum();
        assert!((most * 3 / 4..=most).contains(&second), "{second} probes for {workers} workers");
    }
}

fn faults() -> impl Strategy<Value = Vec<(Fault, Range<u64>)>> {
    let fault = prop_oneof![
        (0..5_usize).prop_map(Fault::Cut),
        (0..3_usize, 0..5_usize).prop_map(|(one, other)| Fault::Link(one, other)),
        (0..3_usize).prop_map(Fault::NoApi),
    ];
    let time = (START_MS..16_000, 0..8_000_u64).prop_map(|(from, length)| from..from + length);
    prop::collection::vec((fault, time), 1..7)
}

proptest! {
    #![proptest_config(Config { cases: 300, rng_seed: RngSeed::Fixed(130), failure_persistence: None, ..Config::default() })]

    #[test]
    fn no_faults_cause_harm(faults in faults(), is_etcd_external: bool, is_large: bool) {
        let planes = if is_large { 5 } else { 3 };
        let world = World { is_etcd_external, ..World::new(planes, 2, &faults) }.run(28_000);
        prop_assert!(world.marked.is_empty(), "{:?}", world.done);
        for (at_ms, node, _) in world.done.iter().filter(|(.., order)| *order == Order::TakeOut) {
            // A vote counts for three seconds after it was read.
            let was_silent = |plane: &usize| {
                let ends = (at_ms - 4_000..=*at_ms).rev().step_by(250);
                ends.into_iter().any(|end_ms| {
                    (end_ms - DELAY_MS..end_ms).step_by(250).all(|ms| !world.reaches(*plane, index(node), ms))
                })
            };
            prop_assert!((0..planes).filter(was_silent).count() > planes / 2, "{:?}", world.done);
        }
    }
}
