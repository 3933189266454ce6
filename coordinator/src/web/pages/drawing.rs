//! The drawing of the overview: a row for each tier of the cluster, and a column for each zone.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::diagnosis::Severity;

use crate::spec::{NodeSpec, Role};
use crate::status::NodeStatus;
use crate::web::examination::Examination;
use crate::web::look::{Look, NodeRow, member_state};
use crate::web::parts::{Badge, Tone, clean, share, wide};

/// The most columns. The last one then has all other zones.
const ZONES: usize = 5;

pub(super) struct Drawing {
    pub(super) endpoint: Tile,
    pub(super) tiers: Vec<Tier>,
    /// Those of each column; empty if the cluster has no worker.
    pub(super) workers: Vec<Workers>,
}

pub(super) struct Tier {
    pub(super) name: &'static str,
    pub(super) note: String,
    /// Whether it has a cell for each column. Otherwise it has one.
    pub(super) is_zoned: bool,
    pub(super) cells: Vec<Cell>,
}

/// The tiles of a tier in one column.
pub(super) struct Cell {
    pub(super) zone: String,
    pub(super) tiles: Vec<Tile>,
}

pub(super) struct Tile {
    pub(super) name: String,
    /// Whether the specification has a node of that name.
    pub(super) is_node: bool,
    pub(super) state: Badge,
    pub(super) note: String,
    /// Whether it has the virtual IP address, or leads etcd.
    pub(super) leads: bool,
}

pub(super) struct Workers {
    pub(super) zone: String,
    pub(super) all: usize,
    /// The number that is ready; `None` if that is unknown of all.
    pub(super) ready: Option<usize>,
    /// The tone, the start and the length of each part of a bar.
    pub(super) parts: Vec<(Tone, String, String)>,
}

impl Drawing {
    /// `examination` is `None` unless it is current.
    pub(super) fn of(look: &Look, examination: Option<&Examination>) -> Self {
        let (spec, status) = (&look.session.loaded.spec, &look.judgement.status);
        // Only nodes of Kubernetes can have a zone.
        let zoned = look.nodes().filter(|(node, _, _)| node.has_kubelet()).map(|it| &it.2.zone);
        let mut zones = Vec::from_iter(BTreeSet::from_iter(zoned));
        // Nodes without a zone come last.
        zones.sort_by_key(|zone| zone.is_empty());
        let columns = zones.len().clamp(1, ZONES);
        let column = |row: &NodeRow| {
            zones.iter().take(columns).position(|zone| **zone == row.zone).unwrap_or(columns - 1)
        };
        let heading = |(at, zone): (usize, &&String)| match zone.as_str() {
            _ if at + 1 == ZONES && zones.len() > ZONES => "other zones".to_owned(),
            "" => "no zone".to_owned(),
            zone => zone.to_owned(),
        };
        let has_zones = zones.iter().any(|zone| !zone.is_empty());
        let shown = if has_zones { columns } else { 0 };
        let headings = Vec::from_iter(zones.iter().take(shown).enumerate().map(heading));
        let zone = |at: usize| headings.get(at).cloned().unwrap_or_default();
        let tier = |name, role, note: String, tiles: Vec<(usize, Tile)>| {
            let is_zoned = has_zones && spec.with_role(role).all(NodeSpec::has_kubelet);
            let cell = |at| Cell {
                zone: if is_zoned { zone(at) } else { String::new() },
                tiles: Vec::new(),
            };
            let mut cells = Vec::from_iter((0..if is_zoned { columns } else { 1 }).map(cell));
            for (at, tile) in tiles {
                if let Some(cell) = cells.get_mut(if is_zoned { at } else { 0 }) {
                    cell.tiles.push(tile);
                }
            }
            let is_used = cells.iter().any(|cell| !cell.tiles.is_empty());
            is_used.then_some(Tier { name, note, is_zoned, cells })
        };
        let of_role = |role| look.nodes().filter(move |(_, found, _)| found.is(role));

        let balancers = of_role(Role::LoadBalancer)
            .map(|(node, found, row)| (column(row), balancer(look, examination, node, found, row)));
        let planes = of_role(Role::ControlPlane).map(|(_, found, row)| {
            let version = found.facts.as_ref().and_then(|it| it.kubernetes.in_force.version);
            let note = version.map(|it| it.to_string()).unwrap_or_default();
            (column(row), Tile::of(row, row.state, note))
        });
        let members = of_role(spec.etcd_role()).map(|(_, _, row)| {
            let state = row.etcd.unwrap_or(Badge { tone: Tone::Warn, word: "No member" });
            let leader = status.etcd.iter().flat_map(|it| &it.members).find(|it| it.leader);
            let leads = leader.is_some_and(|it| it.label() == row.name);
            (column(row), Tile { leads, ..Tile::of(row, state, String::new()) })
        });
        let strangers =
            status.etcd.iter().flat_map(|it| &it.members).filter(|it| it.node.is_none());
        let strangers = strangers.map(|it| {
            let (name, note) = (clean(it.label()), "not in cluster.yaml".to_owned());
            (
                columns - 1,
                Tile { name, is_node: false, state: member_state(it), note, leads: it.leader },
            )
        });
        let program = spec.load_balancer.as_ref().map_or("", |it| it.program.name());
        let quorum = status
            .etcd
            .as_ref()
            .map(|etcd| format!("quorum: {} of {}", etcd.count.quorum(), etcd.count.voters));
        let tiers = [
            tier("Load balancers", Role::LoadBalancer, program.to_owned(), balancers.collect()),
            tier("Control planes", Role::ControlPlane, "API servers".to_owned(), planes.collect()),
            tier(
                "etcd",
                spec.etcd_role(),
                quorum.unwrap_or_default(),
                members.chain(strangers).collect(),
            ),
        ];

        let mut tones = vec![BTreeMap::<Tone, usize>::new(); columns];
        for (_, _, row) in of_role(Role::Worker) {
            if let Some(of_zone) = tones.get_mut(column(row)) {
                *of_zone.entry(row.state.tone).or_default() += 1;
            }
        }
        let has_workers = tones.iter().any(|it| !it.is_empty());
        Self {
            endpoint: endpoint(look, examination),
            tiers: tiers.into_iter().flatten().collect(),
            workers: tones
                .iter()
                .enumerate()
                .filter(|_| has_workers)
                .map(|(at, it)| Workers::of(zone(at), it))
                .collect(),
        }
    }
}

fn endpoint(look: &Look, examination: Option<&Examination>) -> Tile {
    let spec = &look.session.loaded.spec;
    let state = match examination.and_then(|it| it.endpoint_serves) {
        Some(true) => Badge { tone: Tone::Good, word: "Serving" },
        Some(false) => Badge { tone: Tone::Bad, word: "Not serving" },
        None => Badge { tone: Tone::Unknown, word: "Not tested" },
    };
    let note = if spec.node_local().is_some() { "a load balancer on each node" } else { "" };
    Tile {
        name: spec.endpoint.to_string(),
        is_node: false,
        state,
        note: note.to_owned(),
        leads: false,
    }
}

/// Facts show only that its agent answers, so the findings of doctor count too.
fn balancer(
    look: &Look,
    examination: Option<&Examination>,
    node: &NodeSpec,
    found: &NodeStatus,
    row: &NodeRow,
) -> Tile {
    let findings =
        examination.and_then(|it| it.report.as_ref()).into_iter().flat_map(|it| &it.findings);
    let has_problem = findings
        .filter(|it| it.severity >= Severity::Error)
        .any(|it| it.nodes.contains(&node.name));
    let state = if found.unreachable.is_some() || row.state.tone == Tone::Busy {
        row.state
    } else if has_problem {
        Badge { tone: Tone::Bad, word: "Problem" }
    } else {
        Badge { tone: Tone::Good, word: "Reachable" }
    };
    let leads = look.judgement.status.virtual_ip.as_ref().map(|it| it.nodes.contains(&node.name));
    let note = match leads {
        Some(true) => "active",
        Some(false) if found.unreachable.is_none() => "standby",
        Some(false) | None => "",
    };
    Tile { leads: leads == Some(true), ..Tile::of(row, state, note.to_owned()) }
}

impl Tile {
    fn of(row: &NodeRow, state: Badge, note: String) -> Self {
        Self { name: row.name.clone(), is_node: true, state, note, leads: false }
    }
}

impl Workers {
    fn of(zone: String, tones: &BTreeMap<Tone, usize>) -> Self {
        let all: usize = tones.values().sum();
        // One node of thousands must be visible.
        let length = |count: &usize| wide(*count).max(wide(all) / 30);
        let (whole, mut start) = (tones.values().map(length).sum(), 0);
        let mut parts = Vec::new();
        for (tone, count) in tones {
            parts.push((*tone, share(start, whole), share(length(count), whole)));
            start += length(count);
        }
        let is_known = tones.keys().any(|tone| *tone != Tone::Unknown);
        let ready = is_known.then(|| tones.get(&Tone::Good).copied().unwrap_or_default());
        Self { zone, all, ready, parts }
    }
}
