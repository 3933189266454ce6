//! The crash matrix: the list of faults with their moments.

use quorate_proto::ActivityKind;
use quorate_proto::goal::Kind;

use super::fault::Fault;
use super::journey::{Journey, Stage};
use super::moment::Moment;
use super::site::{Lab, Nodes};
use super::strikes;
use super::table::{Row, Table};
use super::versions;

/// Faults happen on one node of each kind: the init control plane, a joining control plane and a
/// worker.
const INIT_PLANE: &str = "cp-1";
const SECOND_PLANE: &str = "cp-2";
const JOINER: &str = "cp-3";
const WORKER: &str = "worker-2";

/// The cluster that a third control plane joins.
pub const SECOND: Nodes<'_> = &["lb-1", INIT_PLANE, SECOND_PLANE];
pub(super) const THIRD: Nodes<'_> = &["lb-1", INIT_PLANE, SECOND_PLANE, JOINER];
const ALL: Nodes<'_> = &["lb-1", INIT_PLANE, SECOND_PLANE, JOINER, "worker-1", WORKER];
const WITHOUT_WORKER: Nodes<'_> = &["lb-1", INIT_PLANE, SECOND_PLANE, JOINER, "worker-1"];

/// The next versions of the lab.
const MINOR: [(&str, &str); 1] = [(versions::FIRST, versions::NEXT_MINOR)];
const PATCH: [(&str, &str); 1] = [(versions::FIRST, versions::NEXT_PATCH)];

const INIT_PHASES: [&str; 11] = [
    "init phase preflight",
    "init phase certs",
    "init phase kubeconfig",
    "init phase kubelet-start",
    "init phase control-plane",
    "init phase etcd local",
    "init phase upload-config",
    "init phase bootstrap-token",
    "init phase kubelet-finalize",
    "init phase mark-control-plane",
    "init phase addon",
];
/// Phases that need no token run as phases of `kubeadm init`. The preflight of a join is tested on
/// the worker, because here it is in the same operation as the download of certificates.
const JOIN_PHASES: [&str; 8] = [
    "join phase control-plane-prepare download-certs",
    "init phase certs",
    "init phase kubeconfig",
    "join phase kubelet-start",
    "init phase control-plane",
    "init phase etcd local",
    "join phase kubelet-wait-bootstrap",
    "init phase mark-control-plane",
];
const WORKER_PHASES: [&str; 3] =
    ["join phase preflight", "join phase kubelet-start", "join phase kubelet-wait-bootstrap"];

/// A part of the matrix, which starts from nodes without a cluster.
enum Part {
    Journey(Journey),
    Strike(strikes::Strike),
}

impl Part {
    fn points(&self) -> usize {
        match self {
            Self::Journey(journey) => journey.stages.iter().map(|stage| stage.points.len()).sum(),
            Self::Strike(_) => 1,
        }
    }
}

fn parts() -> Vec<(&'static str, Part)> {
    let journeys = [
        ("operations", operations()),
        ("coordinator", everywhere(Fault::Coordinator)),
        ("agent", everywhere(Fault::Agent)),
        ("upgrade", upgrades()),
        ("program", programs()),
        ("dpkg", unpacking()),
        ("etcd-join", first_starts()),
        ("early-join", early_join()),
        ("node", everywhere(Fault::Node)),
        ("day-2", day_2()),
        ("restarts", restarts()),
    ];
    let strikes = strikes::STRIKES.iter().map(|(name, strike)| (*name, Part::Strike(*strike)));
    let journeys = journeys.into_iter().map(|(name, journey)| (name, Part::Journey(journey)));
    journeys.chain(strikes).collect()
}

/// Parts of the matrix, or some of their points.
pub struct Selection {
    parts: Vec<(&'static str, Part)>,
}

/// Number of points that continuous integration plays for each commit.
const POINTS_IN_TURN: usize = 12;

impl Selection {
    /// Returns each journey as a selection of its own, with its name.
    pub fn journeys() -> impl Iterator<Item = (&'static str, Self)> {
        let journeys = parts().into_iter().filter(|(_, part)| matches!(part, Part::Journey(_)));
        journeys.map(|(name, part)| (name, Self { parts: vec![(name, part)] }))
    }

    /// Returns 12 points, selected by a number. All points are in the selection of some number.
    ///
    /// One short part is whole. The other points are of one long journey and share its cluster,
    /// because creating clusters takes most of the time.
    pub fn in_turn(number: usize) -> Self {
        let is_long = |(_, part): &(_, Part)| part.points() >= POINTS_IN_TURN;
        let (mut long, mut short): (Vec<_>, Vec<_>) = parts().into_iter().partition(is_long);
        let (number, at) = (number / short.len(), number % short.len());
        let short = short.swap_remove(at);
        let (number, at) = (number / long.len(), number % long.len());
        let (name, mut long) = long.swap_remove(at);
        if let Part::Journey(journey) = &mut long {
            journey.keep(POINTS_IN_TURN - short.1.points(), number);
        }
        Self { parts: vec![(name, long), short] }
    }

    /// Returns a line for each point.
    pub fn points(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (name, part) in &self.parts {
            match part {
                Part::Journey(journey) => {
                    let points = journey.stages.iter().flat_map(|stage| &stage.points);
                    lines.extend(points.map(|(fault, at)| format!("{name}: {fault}, {at}")));
                }
                Part::Strike(_) => lines.push((*name).to_owned()),
            }
        }
        lines
    }

    /// Plays all points on new nodes, because running ones may have newer packages than the sample
    /// specification. A part reuses the nodes of the previous one, if that has passed.
    pub fn play(self, lab: &Lab, report: &mut dyn FnMut(&str)) -> Table {
        let mut table = Table::default();
        let mut reusable = false;
        for (name, part) in self.parts {
            report(&format!("== {name}"));
            if reusable {
                lab.lab(&["unjoin"]);
            } else {
                lab.start_bare(ALL);
            }
            let rows: Vec<Row> = match part {
                Part::Journey(journey) => journey.play(lab, report),
                Part::Strike(strike) => vec![strike(lab, report)],
            };
            // The table is lost if the rest is interrupted.
            rows.iter().for_each(|row| report(&row.to_string()));
            reusable = rows.iter().all(Row::passed);
            table.rows.extend(rows);
        }
        table
    }
}

/// Causes one fault in every phase of kubeadm and in other long activities.
fn everywhere(fault: Fault) -> Journey {
    let worker =
        [ActivityKind::Packages, ActivityKind::Images].map(|kind| Moment::work(WORKER, kind));
    // The coordinator is not killed in preflight and download-certs, which begin longer operations.
    // The next run would see their further phases late, and could be killed when it has already
    // requested the next operation, whose start no run would see.
    let is_due = |phase: &&&str| {
        fault != Fault::Coordinator
            || !(phase.ends_with("preflight") || phase.ends_with("download-certs"))
    };
    let phases = |node, phases: &[&'static str]| {
        phases.iter().filter(is_due).map(|phase| Moment::phase(node, phase)).collect::<Vec<_>>()
    };
    let points = |moments: Vec<Moment>| moments.into_iter().map(|moment| (fault, moment)).collect();
    let mut first = phases(INIT_PLANE, &INIT_PHASES);
    if fault != Fault::Coordinator {
        // It is part of the transfer of the authorities.
        first.push(Moment::phase(SECOND_PLANE, "init phase preflight"));
    }
    let of_worker = worker.into_iter().chain(phases(WORKER, &WORKER_PHASES)).collect();
    let mut joining = phases(JOINER, &JOIN_PHASES);
    // Only a later control plane gets the authorities through the API. The two members of that
    // stage tolerate the loss of no machine.
    if fault != Fault::Node {
        joining.push(Moment::phase(INIT_PLANE, "init phase upload-certs"));
    }
    life(points(first), points(joining), points(of_worker))
}

/// Kills the coordinator before and after the request for each kind of goal, on the first node that
/// gets it.
fn operations() -> Journey {
    let stage = Stage {
        bare: Some(WORKER),
        points: vec![(Fault::Coordinator, Moment::operations())],
        ..Stage::of(ALL)
    };
    Journey { stages: vec![stage] }
}

/// Upgrades a cluster to the next minor version and a patch version of that, renews its
/// certificates, reboots nodes, and removes one.
fn day_2() -> Journey {
    let operations = || vec![(Fault::Coordinator, Moment::operations())];
    let minor = vec![
        (Fault::Agent, Moment::goal(INIT_PLANE, Kind::StaticPods)),
        (Fault::Agent, Moment::work(SECOND_PLANE, ActivityKind::Kubeadm)),
        (Fault::Node, Moment::goal(JOINER, Kind::StaticPods)),
        (Fault::Node, Moment::goal(SECOND_PLANE, Kind::KubeletStarted)),
        (Fault::Agent, Moment::goal(WORKER, Kind::KubeletStarted)),
    ];
    let stage = |command, edits, points| Stage { command, edits, points, ..Stage::of(ALL) };
    let stages = vec![
        Stage::of(ALL),
        stage(&["upgrade"], &MINOR, minor),
        stage(&["upgrade"], &PATCH, operations()),
        Stage {
            expiring: &[INIT_PLANE, SECOND_PLANE, JOINER],
            ..stage(&["certs", "renew"], &PATCH, operations())
        },
        stage(&["node", "maintain", SECOND_PLANE, WORKER, "--reboot"], &PATCH, operations()),
        Stage {
            nodes: WITHOUT_WORKER,
            ..stage(&["node", "remove", WORKER, "--reset"], &PATCH, operations())
        },
    ];
    Journey { stages }
}

/// Causes faults in a minor upgrade while an API server is down: for etcd, and for the new kubelet.
fn restarts() -> Journey {
    let points = [
        (Fault::Agent, INIT_PLANE, "waiting until the former static pods"),
        (Fault::Node, SECOND_PLANE, "waiting until the former static pods"),
        (Fault::Agent, JOINER, "waiting until clients have left"),
        (Fault::Agent, SECOND_PLANE, "waiting until the kubelet is stable"),
        (Fault::Node, INIT_PLANE, "waiting until the kubelet is stable"),
    ];
    let points = points.map(|(fault, node, text)| (fault, Moment::Doing { node, text })).into();
    let upgrade = Stage { command: &["upgrade"], edits: &MINOR, points, ..Stage::of(THIRD) };
    Journey { stages: vec![Stage::of(THIRD), upgrade] }
}

/// Kills each program that agents run.
fn programs() -> Journey {
    let mut journey = everywhere(Fault::program("kubeadm"));
    for (fault, moment) in journey.stages.iter_mut().flat_map(|stage| &mut stage.points) {
        match moment {
            Moment::Work { kind: ActivityKind::Packages, .. } => *fault = Fault::program("apt-get"),
            Moment::Work { .. } => *fault = Fault::program("ctr"),
            Moment::Phase { .. }
            | Moment::Doing { .. }
            | Moment::Goal { .. }
            | Moment::Operations { .. } => {}
        }
    }
    journey
}

/// Kills dpkg while apt-get unpacks and configures packages.
fn unpacking() -> Journey {
    let moment = Moment::work(WORKER, ActivityKind::Packages);
    life(Vec::new(), Vec::new(), vec![(Fault::program("dpkg"), moment)])
}

/// Causes faults on the control planes that start beside the first one, without a token.
fn early_join() -> Journey {
    let points = vec![
        (Fault::Agent, Moment::phase(SECOND_PLANE, "init phase kubelet-start")),
        (Fault::Node, Moment::phase(JOINER, "init phase kubelet-start")),
        (Fault::Coordinator, Moment::phase(SECOND_PLANE, "init phase etcd local")),
    ];
    Journey { stages: vec![Stage { points, ..Stage::of(THIRD) }] }
}

/// Kills the first start of a member, which etcd has added as a learner, and that of the first one.
fn first_starts() -> Journey {
    let at = |node| vec![(Fault::program("etcd"), Moment::first_start(node))];
    life(at(INIT_PLANE), at(JOINER), Vec::new())
}

fn upgrades() -> Journey {
    let upgrade = |moment| (Fault::Upgrade, moment);
    let init_plane = Moment::phase(INIT_PLANE, "init phase etcd local");
    let joiner = Moment::first_start(JOINER);
    let packages = Moment::work(WORKER, ActivityKind::Packages);
    let images = Moment::work(WORKER, ActivityKind::Images);
    let worker = Moment::phase(WORKER, "join phase kubelet-start");
    life(
        vec![upgrade(init_plane)],
        vec![upgrade(joiner)],
        [packages, images, worker].map(upgrade).into(),
    )
}

/// Returns the stages of a cluster: init control plane with a second one, third control plane,
/// workers. From the second stage on it serves through the endpoint, and is watched.
fn life(
    initialising: Vec<(Fault, Moment)>,
    joining: Vec<(Fault, Moment)>,
    of_worker: Vec<(Fault, Moment)>,
) -> Journey {
    let bare =
        of_worker.iter().any(|(_, moment)| matches!(moment, Moment::Work { .. })).then_some(WORKER);
    let stage = |nodes, bare, points| Stage { bare, points, ..Stage::of(nodes) };
    Journey {
        stages: vec![
            stage(SECOND, None, initialising),
            stage(THIRD, None, joining),
            stage(ALL, bare, of_worker),
        ],
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{Selection, parts};

    #[test]
    fn selection_in_turn_has_12_points_in_2_clusters() {
        for number in 0..2_000 {
            let selection = Selection::in_turn(number);
            assert_eq!((selection.points().len(), selection.parts.len()), (12, 2), "{number}");
        }
    }

    #[test]
    fn every_point_has_its_turn() {
        let selected = (0..2_000).flat_map(|number| Selection::in_turn(number).points());
        let all = Selection { parts: parts() }.points();
        assert_eq!(selected.collect::<BTreeSet<_>>(), all.into_iter().collect());
    }
}
