//! Checks the best practices. One function for each returns what is against it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::diagnosis::{Fsync, Link, Objects, Practice, Recommendation, Safeguards};
use quorate_proto::goal::Customisation;
use quorate_proto::{EtcdData, Facts, Version, openpgp};
use serde::Serialize;

use super::symptoms::services;
use super::{Cluster, capacity, package_keys, spread};
use crate::elapsed::duration;
use crate::plan::{NodeList, containerd_releases, old_containerd};
use crate::spec::{ClusterSpec, NodeSpec, Role, end_of_life, first_few, plural};
use crate::status::{BackupStatus, OutsideCopy};

const DAY_S: i64 = 86_400;
/// The timer of a daily backup waits a random time, and the backup takes some.
const BACKUP_S: i64 = DAY_S + 7_200;

/// Whether a cluster follows a best practice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PracticeResult {
    pub practice: Practice,
    pub text: &'static str,
    /// The headline for a cluster that does not follow it.
    pub problem: &'static str,
    pub verdict: Verdict,
    /// What is against it.
    pub evidence: Vec<String>,
    pub remedy: &'static str,
    pub source: &'static str,
    /// The reason in cluster.yaml.
    pub silenced: Option<String>,
}

/// The result of a check of a best practice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    Followed,
    NotFollowed,
    /// It is not followed, and cluster.yaml says why.
    Silenced,
    /// It needs a running cluster, or nodes or objects that could not be read.
    Unknown,
}

pub(super) fn of(cluster: Cluster<'_>) -> Vec<PracticeResult> {
    let result = |&practice: &Practice| {
        let Recommendation { text, problem, remedy, source } = practice.row();
        let silenced = cluster.spec.silenced.get(&practice).cloned();
        let against = against(practice, cluster);
        let verdict = match &against {
            None => Verdict::Unknown,
            Some(evidence) if evidence.is_empty() && lacks_nodes(practice, cluster) => {
                Verdict::Unknown
            }
            Some(evidence) if evidence.is_empty() => Verdict::Followed,
            Some(_) if silenced.is_some() => Verdict::Silenced,
            Some(_) => Verdict::NotFollowed,
        };
        let evidence = against.unwrap_or_default();
        PracticeResult { practice, text, problem, verdict, evidence, remedy, source, silenced }
    };
    Practice::ALL.iter().map(result).collect()
}

/// Returns whether a practice is about each machine, and some were not examined.
fn lacks_nodes(practice: Practice, cluster: Cluster<'_>) -> bool {
    let of_machines = [
        Practice::NetworkPaths,
        Practice::Certificates,
        Practice::Disks,
        Practice::ContainerdVersion,
        Practice::PlannedRestarts,
        Practice::PlannedUpdates,
        Practice::PackageKeys,
        Practice::GracefulShutdown,
        Practice::ReservedMemory,
    ];
    of_machines.contains(&practice) && cluster.examined().count() < cluster.spec.nodes.len()
}

/// Returns `None` if it is unknown.
fn against(practice: Practice, cluster: Cluster<'_>) -> Option<Vec<String>> {
    let spec = cluster.spec;
    let objects = cluster.gathered.objects.as_ref().filter(|objects| objects.is_complete);
    let running = cluster.exists().then_some(cluster);
    Some(match practice {
        Practice::EtcdOdd | Practice::EtcdSealed | Practice::Backups if !spec.manages_etcd() => {
            return None;
        }
        Practice::DnsSpread if spec.custom.kubeadm.dns.image.disabled => return None,
        Practice::EtcdOdd => etcd_odd(spec).into_iter().collect(),
        Practice::EtcdExternal => etcd_external(spec).into_iter().collect(),
        Practice::EtcdSealed => unsealed(running?)?,
        Practice::Zones => zones(spec),
        Practice::WorkerCapacity => worker_capacity(spec, objects?),
        Practice::ControlPlaneCapacity => control_plane_capacity(cluster, objects?),
        Practice::NetworkPaths => network_paths(cluster),
        Practice::DnsSpread => dns_spread(spec, objects?).into_iter().collect(),
        Practice::DisruptionBudgets => budgets(objects?),
        Practice::Backups => backups(running?)?,
        Practice::Certificates => certificates(running?),
        Practice::Disks => disks(cluster),
        Practice::PodLimits => pod_limits(objects?),
        Practice::ServiceTraffic => service_traffic(spec, objects?),
        Practice::Balancers => balancers(spec).into_iter().collect(),
        Practice::ContainerdVersion => containerd_version(cluster)?,
        Practice::PlannedRestarts => planned_restarts(cluster)?,
        Practice::PlannedUpdates => planned_updates(cluster)?,
        Practice::PackageKeys => package_keys::ending(cluster, openpgp::WARNING_S)?,
        Practice::GracefulShutdown => of_kubelets(cluster, abrupt_shutdown)?,
        Practice::ReservedMemory => of_kubelets(cluster, |safeguards| {
            Some(Vec::from_iter(
                (!safeguards.reserves_memory).then(|| "no memory is reserved".to_owned()),
            ))
        })?,
        Practice::ApplicationSpread => spread::at_risk(spec, objects?),
        Practice::EndOfLife => {
            end_of_life(oldest_version(cluster), cluster.now_s).into_iter().collect()
        }
    })
}

/// Groups the kubelets by what `judge` has against them. Returns `None` if it has nothing against any,
/// and one is unknown.
fn of_kubelets(
    cluster: Cluster<'_>,
    judge: impl Fn(&Safeguards) -> Option<Vec<String>>,
) -> Option<Vec<String>> {
    let mut against = BTreeMap::<String, Vec<String>>::new();
    let mut is_known = cluster.exists();
    for (node, evidence) in cluster.joined().filter(|(node, _)| node.has_kubelet()) {
        match evidence.outcomes.safeguards.as_ref().and_then(&judge) {
            Some(reasons) => {
                for why in reasons {
                    against.entry(why).or_default().push(node.name.to_string());
                }
            }
            None => is_known = false,
        }
    }
    let lines = against.iter().map(|(why, nodes)| format!("{}: {why}", first_few(nodes, 4)));
    (is_known || !against.is_empty()).then(|| lines.collect())
}

/// If logind grants less than the kubelet wants, the kubelet only logs that, and delays no shutdown.
fn abrupt_shutdown(safeguards: &Safeguards) -> Option<Vec<String>> {
    let wanted_s = safeguards.shutdown_s;
    if wanted_s == 0 {
        return Some(vec!["the kubelet has no shutdownGracePeriod".to_owned()]);
    }
    let allowed_s = safeguards.allowed_delay_s?;
    if allowed_s < wanted_s {
        return Some(vec![format!(
            "logind grants {allowed_s} s, and the kubelet needs {wanted_s} s"
        )]);
    }
    let why = "the kubelet has no lock in `systemd-inhibit --list`: restart it";
    Some(Vec::from_iter((!safeguards.holds_delay_lock?).then(|| why.to_owned())))
}

/// An administrator may also have removed the taint with kubectl.
fn service_traffic(spec: &ClusterSpec, objects: &Objects) -> Vec<String> {
    let is_excluded = |node: &&NodeSpec| {
        let object = objects.nodes.iter().find(|object| object.name == node.name.as_str());
        !node.labels.labels.contains_key(Customisation::NO_TRAFFIC)
            && object.is_some_and(|object| {
                (node.labels.untainted || object.taints.is_empty())
                    && object.labels.contains_key(Customisation::NO_TRAFFIC)
            })
    };
    let excluded = spec.with_role(Role::ControlPlane).filter(is_excluded);
    excluded.map(|node| format!("load balancers such as MetalLB ignore {}", node.name)).collect()
}

fn etcd_odd(spec: &ClusterSpec) -> Option<String> {
    let members = spec.etcd_members().count();
    let tolerated = plural(members.saturating_sub(1) / 2, "failure");
    (members < 3 || members.is_multiple_of(2))
        .then(|| format!("etcd has {}, and tolerates {tolerated}", plural(members, "member")))
}

fn etcd_external(spec: &ClusterSpec) -> Option<String> {
    let nodes = spec.kubernetes_nodes().count();
    (nodes > 100 && spec.is_stacked()).then(|| format!("the cluster has {nodes} nodes"))
}

/// Returns `None` if no reachable member is against it, and another one is unreachable.
fn unsealed(cluster: Cluster<'_>) -> Option<Vec<String>> {
    let mut members = cluster.spec.etcd_members().map(|node| &node.name);
    let against = |(node, facts): (&NodeSpec, &Facts)| {
        let (name, held) = (&node.name, &facts.kubernetes);
        if !cluster.spec.has_member(name) || !held.etcd_data {
            return None;
        }
        let is_open = held.etcd_state.as_ref().is_some_and(EtcdData::is_unprotected);
        is_open.then(|| format!("the member on {name} would start with an empty disk"))
    };
    let found = Vec::from_iter(cluster.reachable().filter_map(against));
    (!found.is_empty() || members.all(|it| cluster.observed.facts(it).is_some())).then_some(found)
}

fn zones(spec: &ClusterSpec) -> Vec<String> {
    let zones: BTreeSet<&str> = spec.nodes.iter().filter_map(NodeSpec::zone).collect();
    if zones.is_empty() {
        return vec!["no node has a zone".to_owned()];
    }
    let cost = |zone: &str| {
        let share = |role| {
            let lost = spec.with_role(role).filter(|node| node.zone() == Some(zone));
            (lost.count(), spec.with_role(role).count())
        };
        let (voters, members) = share(spec.etcd_role());
        let quorum = (members > 0 && voters * 2 >= members)
            .then(|| format!("the quorum, with {voters} of {members} members"));
        let all = [Role::ControlPlane, Role::LoadBalancer, Role::Worker].into_iter();
        let all = all.filter(|role| matches!(share(*role), (lost, all) if lost > 0 && lost == all));
        let all = all.map(|role| format!("all nodes with the role {}", role.as_str()));
        let lost: Vec<String> = quorum.into_iter().chain(all).collect();
        (!lost.is_empty()).then(|| format!("the loss of zone {zone} costs {}", lost.join("; ")))
    };
    zones.into_iter().filter_map(cost).collect()
}

fn worker_capacity(spec: &ClusterSpec, objects: &Objects) -> Vec<String> {
    let workers = spec.with_role(Role::Worker).map(|node| node.name.as_str()).collect();
    let homeless = capacity::homeless(objects, workers).into_iter().map(|(worker, pod)| {
        let (cpu, memory) = (pod.requests.millicores, pod.requests.memory_bytes >> 20);
        format!("without {worker}, no node has room for {} ({cpu}m, {memory}Mi)", pod.name)
    });
    homeless.collect()
}

fn control_plane_capacity(cluster: Cluster<'_>, objects: &Objects) -> Vec<String> {
    let requested = capacity::requested(objects);
    let over = |node: &NodeSpec| {
        let name = node.name.as_str();
        let (used, all) = (requested.get(name)?, cluster.object(name)?.allocatable);
        let cpu = percent(used.millicores, all.millicores);
        let memory = percent(used.memory_bytes, all.memory_bytes);
        (cpu.max(memory) > 60)
            .then(|| format!("{name}: {cpu} % of the processors, {memory} % of the memory"))
    };
    cluster.spec.with_role(Role::ControlPlane).filter_map(over).collect()
}

fn network_paths(cluster: Cluster<'_>) -> Vec<String> {
    let nodes = cluster.examined().filter(|(node, _)| node.main_role() != Role::Worker);
    let single = nodes.filter_map(|(node, evidence)| {
        let link = evidence.links.iter().find(|link| link.addresses.contains(&node.address))?;
        (paths(link, &evidence.links, 3) < 2).then(|| format!("{} ({})", node.name, link.name))
    });
    let single: Vec<String> = single.collect();
    Vec::from_iter((!single.is_empty()).then(|| format!("one path: {}", first_few(&single, 6))))
}

/// Counts the connected interfaces below one, through this many bridges, VLANs and bonds.
fn paths(link: &Link, all: &[Link], depth: usize) -> usize {
    let is_below = |it: &&Link| {
        it.master.as_ref() == Some(&link.name) || link.parent.as_ref() == Some(&it.name)
    };
    let below = all.iter().filter(is_below).filter(|_| depth > 0);
    let sum = below.map(|it| paths(it, all, depth - 1)).reduce(|sum, paths| sum + paths);
    sum.unwrap_or_else(|| link.is_up.into())
}

fn dns_spread(spec: &ClusterSpec, objects: &Objects) -> Option<String> {
    let ready = objects.pods.iter().filter(|pod| pod.is_dns && pod.is_ready);
    let nodes: BTreeSet<&str> = ready.map(|pod| pod.node.as_str()).collect();
    (nodes.len() < spec.kubernetes_nodes().count().min(2))
        .then(|| format!("it is ready on {}", plural(nodes.len(), "node")))
}

fn budgets(objects: &Objects) -> Vec<String> {
    let blocking = objects.budgets.iter().filter(|budget| budget.pods > 0 && budget.allowed == 0);
    blocking.map(|budget| format!("{} allows no eviction", budget.name)).collect()
}

fn backups(cluster: Cluster<'_>) -> Option<Vec<String>> {
    if cluster.spec.backups.is_none() {
        return Some(vec!["cluster.yaml has backup: none".to_owned()]);
    }
    let now_ms = cluster.now_s.unsigned_abs() * 1_000;
    let status = BackupStatus::of(cluster.spec, cluster.observed, now_ms)
        .with_copies(cluster.gathered.copies.as_deref(), now_ms);
    let age = match status.age_s {
        None => Some("no reachable node has a backup of etcd".to_owned()),
        Some(age_s) => (age_s > BACKUP_S).then(|| {
            format!("the newest backup is {} old", duration(age_s.unsigned_abs() * 1_000))
        }),
    };
    let drill = status.drill.is_none().then(|| "no backup has passed a drill".to_owned());
    let against = Vec::from_iter([age, status.exposure(), drill].into_iter().flatten());
    (!against.is_empty() || status.outside_copy != OutsideCopy::Unknown).then_some(against)
}

fn certificates(cluster: Cluster<'_>) -> Vec<String> {
    let first = cluster.reachable().filter_map(|(node, facts)| {
        let first = facts.kubernetes.certificates.iter().min_by_key(|it| it.expires_s)?;
        let days = (first.expires_s - cluster.now_s).max(0) / DAY_S;
        (days < 30).then(|| format!("{}: {} has {days} days left", node.name, first.path))
    });
    first.collect()
}

fn disks(cluster: Cluster<'_>) -> Vec<String> {
    let mut found = Vec::new();
    for (NodeSpec { name, .. }, evidence) in cluster.examined() {
        let disks = evidence
            .disks
            .iter()
            .map(|it| (it.mount.as_str(), it.bytes.saturating_sub(it.free_bytes), it.bytes));
        let quota =
            evidence.etcd.iter().map(|it| ("the quota of etcd", it.database_bytes, it.quota_bytes));
        for (what, used, all) in
            disks.chain(quota).filter(|(_, used, all)| percent(*used, *all) > 85)
        {
            found.push(format!("{name}: {what} is {} % full", percent(used, all)));
        }
        let slow = evidence.etcd.as_ref().and_then(|it| it.fsync_p99_ms).filter(|ms| *ms > 10);
        found.extend(
            slow.map(|ms| format!("{name}: 1 % of the writes of etcd took more than {ms} ms")),
        );
    }
    let measured = cluster.gathered.measurements.iter().flat_map(|it| &it.fsync);
    let slow = measured.filter(|(_, fsync)| fsync.p99_us > Fsync::LIMIT_US);
    found.extend(slow.map(|(name, fsync)| format!("{name}: fsync: {fsync}")));
    found
}

fn pod_limits(objects: &Objects) -> Vec<String> {
    let requested = capacity::requested(objects);
    let full = objects.nodes.iter().filter_map(|node| {
        let (pods, most) = (requested.get(node.name.as_str())?.pods, node.allocatable.pods);
        (percent(pods, most) >= 90).then(|| format!("{}: {pods} of {most} pods", node.name))
    });
    full.collect()
}

fn balancers(spec: &ClusterSpec) -> Option<String> {
    let node = spec.single_way_to_endpoint()?;
    Some(format!("all clients reach the API through {}", node.name))
}

fn containerd_version(Cluster { spec, observed, .. }: Cluster<'_>) -> Option<Vec<String>> {
    let warning = old_containerd(spec, observed).map(|it| it.to_string()).unwrap_or_default();
    let without_hint = warning.lines().take(1).map(str::to_owned);
    (!containerd_releases(spec, observed).is_empty()).then(|| without_hint.collect())
}

fn planned_restarts(cluster: Cluster<'_>) -> Option<Vec<String>> {
    let known = cluster.examined().filter_map(|(node, it)| Some((node, it.restarted.as_ref()?)));
    known.clone().next()?;
    let against = known.filter_map(|(node, restarted)| {
        let own = services(cluster.spec, node).into_iter().map(|(name, _)| name.to_owned());
        let own: Vec<String> = own.filter(|name| restarted.contains(name)).collect();
        (!own.is_empty()).then(|| format!("{}: needrestart restarts {}", node.name, own.join(", ")))
    });
    Some(against.collect())
}

/// Without a rollout, automatic updates are the only ones, and bypass nothing.
fn planned_updates(cluster: Cluster<'_>) -> Option<Vec<String>> {
    let known = cluster.examined().filter_map(|(node, it)| Some((node, it.updaters.as_ref()?)));
    known.clone().next()?;
    let is_updated = |facts: &Facts| facts.kubernetes.updates.iter().any(|it| it.rollout.is_some());
    let has_rollout = cluster.spec.reboot_window.iter().any(|window| window.update.is_some())
        || !cluster.spec.custom.upkeep.gates.is_empty()
        || cluster.observed.all_facts().any(is_updated);
    let against = known.filter(|(_, timers)| has_rollout && !timers.is_empty());
    Some(
        against
            .map(|(node, timers)| format!("{}: {} installs updates", node.name, timers.join(", ")))
            .collect(),
    )
}

/// An edit of cluster.yaml alone upgrades no node.
fn oldest_version(Cluster { spec, observed, .. }: Cluster<'_>) -> Version {
    let nodes = observed.node_list();
    let running = nodes.iter().flat_map(NodeList::iter).filter_map(|it| it.kubelet_version);
    running.filter(Version::supported).fold(spec.version, Ord::min)
}

fn percent(part: u64, all: u64) -> u64 {
    part.saturating_mul(100).checked_div(all).unwrap_or_default()
}
