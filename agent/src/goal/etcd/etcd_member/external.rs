//! The member of an external etcd: a service of systemd with a user of its own.
//!
//! etcd ignores the keys in [`INITIAL`] once the member has data.

use std::time::Duration;

use quorate_proto::goal::{Cluster, Entry, KubeNode, Peer};
use quorate_proto::{ActivityKind, Drift, EtcdMember, Finding, Version};
use serde_json::{Map, Value, json};

use crate::etcd_data::witness;
use crate::goal::etcd::etcd_installed::program;
use crate::goal::etcd::{SERVICE, learner, running_key};
use crate::goal::replacement::Replacement;
use crate::goal::{Work, difference, own_file, wait};
use crate::host::systemd::{ServiceState, reload_units, systemctl_within};
use crate::host::{Command, Host, HostError, MemberChange, Result};
use crate::kubeadm::external_etcd::{START, UNIT, used_version};
use crate::kubeadm::{ETCD_CA, ETCD_CONFIG, ETCD_SERVER, config, etcd_folder, manifest};

/// The service's user. It is not dynamic, because systemd cannot move the state folder of a dynamic
/// one if a disk is mounted there.
const USERS: &str = "/etc/sysusers.d/etcd.conf";
/// Arguments with commas that are lists in the configuration file.
const LISTS: [&str; 2] = ["cipher-suites", "log-outputs"];
/// The units of Go's durations, in nanoseconds.
const UNITS: [(&str, u64); 5] = [
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
    ("us", 1_000),
];
const INITIAL: [&str; 3] = ["initial-cluster", "initial-cluster-state", "initial-cluster-token"];
pub(in crate::goal::etcd) const REPLACEMENT: Replacement = Replacement {
    name: "external-etcd",
    component: "etcd",
    files: &[ETCD_CONFIG, UNIT],
    mode: 0o644,
};

/// How a member without data starts: the values of [`INITIAL`].
struct Start {
    state: &'static str,
    members: String,
}

impl Start {
    /// The member forms a cluster with the other first members.
    fn first(cluster: &Cluster) -> Self {
        let member =
            |Peer { node, address }: &Peer| format!("{node}={}", EtcdMember::peer_url(*address));
        let members = cluster.etcd_members().iter().map(member).collect::<Vec<_>>().join(",");
        Self { state: "new", members }
    }

    /// The member has data. If it ever loses them, it finds no other member, and exits: as an
    /// existing member it would vote without them, and as a new one form an empty cluster.
    fn never(node: &KubeNode) -> Self {
        let members = format!("{}={}", node.node, EtcdMember::peer_url(node.address));
        Self { state: "existing", members }
    }
}

/// Returns the differences between the member's settings and the specification.
pub(super) async fn drifts(host: &dyn Host, node: &KubeNode) -> Result<Vec<Drift>> {
    let service = ServiceState::of(host, SERVICE).await?;
    let changed = changes(host, node).await?.into_iter();
    // The first members get a quorum only if all are corrected.
    let in_use =
        |drift| if node.entry == Entry::FirstMember { drift } else { Drift::in_use(drift) };
    let mut drifts: Vec<Drift> = changed.map(in_use).collect();
    if drifts.is_empty() {
        let text = text(node, &Start::never(node));
        drifts.extend(own_file::drift(host, ETCD_CONFIG, &text, "for a member with data").await?);
    }
    Ok(drifts.into_iter().chain(service.drifts()).collect())
}

/// Returns the differences that need a restart.
async fn changes(host: &dyn Host, node: &KubeNode) -> Result<Vec<Drift>> {
    let wanted = node.cluster.external_etcd.as_ref().map(|etcd| etcd.version);
    let unit = match used_version(host).await?.zip(wanted) {
        Some((found, wanted)) if found != wanted => {
            Some(Drift::new("etcd", found.to_string(), wanted.to_string()))
        }
        _ => own_file::drift(host, UNIT, &unit(node), "the unit of quorate").await?,
    };
    let mut found = manifest::yaml(&host.read(ETCD_CONFIG).await?.unwrap_or_default());
    if let Some(keys) = found.as_object_mut() {
        keys.retain(|key, _| !INITIAL.contains(&key.as_str()));
    }
    let changed = config::written_differences(&found, &Value::Object(settings(node)));
    if !changed.is_empty() && difference::is_collected() {
        let present = host.text(ETCD_CONFIG).await?.unwrap_or_default();
        difference::note(ETCD_CONFIG, &present, &text(node, &Start::never(node)));
        let has_addition = changed.iter().any(|change| change.wanted.is_null());
        if has_addition && !exits(host).await? {
            difference::mark_as_working_addition();
        }
    }
    let changed = changed.into_iter().map(|it| {
        let what = format!("{} in {ETCD_CONFIG}", it.path);
        Drift::new(what, it.found.to_string(), it.wanted.to_string())
    });
    let is_former = running_key::needs_restart(host).await?;
    let key = is_former.then(|| Drift::new("key of the running etcd", "replaced", "in use"));
    Ok(unit.into_iter().chain(key).chain(changed).collect())
}

/// Returns whether the member exits after its start. One that waits for a quorum stays "activating".
async fn exits(host: &dyn Host) -> Result<bool> {
    /// A member that rejects its settings exits earlier.
    const STABLE_AFTER: Duration = Duration::from_secs(3);
    let first = ServiceState::of(host, SERVICE).await?;
    if first.active() || first.is_stopped() {
        return Ok(false);
    }
    host.pause(STABLE_AFTER).await;
    let now = ServiceState::of(host, SERVICE).await?;
    Ok(now.invocation != first.invocation || host.processes("etcd").await?.is_empty())
}

/// Starts the member with its data or, without data, as one of the first members, which form a
/// cluster once most of them are running.
pub(super) async fn start(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let has_data = etcd_folder::has_data(host).await?;
    let start = if has_data { Start::never(node) } else { Start::first(&node.cluster) };
    start_as(host, work, node, &start).await
}

/// Changes single keys in the configuration of a member, and leaves the others as they are.
pub(in crate::goal::etcd) async fn set(host: &dyn Host, changes: &[(&str, String)]) -> Result<()> {
    let found = manifest::yaml(&host.read(ETCD_CONFIG).await?.unwrap_or_default());
    let Value::Object(mut keys) = found else {
        return Err(HostError::Refused(format!("{ETCD_CONFIG} is damaged: run `quorate apply`")));
    };
    keys.extend(changes.iter().map(|(name, value)| ((*name).to_owned(), typed(name, value))));
    let text = format!("{}{:#}\n", own_file::WRITTEN, Value::Object(keys));
    own_file::put(host, ETCD_CONFIG, &text).await
}

/// Configures a member that has data.
pub(super) async fn settle(host: &dyn Host, node: &KubeNode) -> Result<()> {
    own_file::put(host, ETCD_CONFIG, &text(node, &Start::never(node))).await
}

/// Adds the member as a learner, starts it, and promotes it once it has the data. Continues an
/// earlier attempt.
pub(super) async fn join(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let peers = super::other_urls(node);
    if super::own(node, &host.etcd(&peers).await?).is_none() {
        refuse_used_ports(host).await?;
        witness::forget(host).await?;
    }
    if !etcd_folder::has_data(host).await? {
        let members = learner::add(host, work, &node.node, node.address, &peers).await?;
        start_as(host, work, node, &Start { state: "existing", members }).await?;
    }
    let what = format!("the etcd member {} has the data of the others", node.node);
    wait::until(|| promoted(host, node, &peers), host, work, &what, super::TIMEOUT).await
}

/// Refuses to add a member that could not start, and would keep others from joining.
async fn refuse_used_ports(host: &dyn Host) -> Result<()> {
    if ServiceState::of(host, SERVICE).await?.active_or_starting() {
        return Ok(());
    }
    let args =
        ["--listening", "--tcp", "--numeric", "--no-header", "( sport = :2379 or sport = :2380 )"];
    let listening = host.output_of(&Command::new("ss", &args)).await?;
    if listening.trim().is_empty() {
        return Ok(());
    }
    Err(HostError::Refused(
        "another program listens on port 2379 or 2380, which etcd needs: find it with `ss -ltnp`, \
         stop it, then run the same command again"
            .to_owned(),
    ))
}

async fn promoted(host: &dyn Host, node: &KubeNode, peers: &[String]) -> Result<Finding> {
    let facts = host.etcd(peers).await?;
    let Some(own) = super::own(node, &facts) else {
        return Ok(Finding::Refused { why: "the member was removed".to_owned() });
    };
    if own.name.is_empty() {
        let drift = Drift::new("etcd member", "not started yet", "a learner with a name");
        return Ok(Finding::Drifted(vec![drift]));
    }
    if own.learner {
        settle(host, node).await?;
        host.change_etcd(peers, &MemberChange::Promote { id: own.id }).await?;
    }
    Ok(Finding::Satisfied)
}

/// Restarts the member with other settings.
pub(super) async fn change(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let what = format!("the etcd member {} is a healthy voter", node.node);
    let was_healthy = super::voting(host, node).await?.is_satisfied();
    let serving = || super::serving(host, node, was_healthy);
    let serve = || wait::until(serving, host, work, &what, super::TIMEOUT);
    let change = async {
        write(host, node, &Start::never(node)).await?;
        work.progress.doing(ActivityKind::Own, "restarting etcd");
        restart(host).await?;
        serve().await
    };
    let undo = async {
        restart(host).await?;
        serve().await
    };
    REPLACEMENT.apply(host, work, change, undo).await
}

/// Enables and starts the service, unless it is running or starting with these settings.
async fn start_as(host: &dyn Host, work: &Work<'_>, node: &KubeNode, start: &Start) -> Result<()> {
    work.progress.doing(ActivityKind::Own, "starting etcd");
    let is_current = if etcd_folder::has_data(host).await? {
        changes(host, node).await?.is_empty()
    } else {
        host.text(ETCD_CONFIG).await? == Some(text(node, start))
    };
    write(host, node, start).await?;
    reload_units(host).await?;
    let service = ServiceState::of(host, SERVICE).await?;
    service.enable(host).await?;
    if is_current && service.active_or_starting() {
        return Ok(());
    }
    // systemd would wait until the member is in a quorum.
    let unit = format!("{SERVICE}.service");
    let command = Command::new("systemctl", &["restart", "--no-block", "--", &unit]);
    host.output_of(&command).await.map(drop)
}

async fn restart(host: &dyn Host) -> Result<()> {
    reload_units(host).await?;
    // systemd waits until the member is in a quorum. It reads all of its database before.
    systemctl_within(host, "restart", SERVICE, super::TIMEOUT).await
}

/// Writes the files of the service.
async fn write(host: &dyn Host, node: &KubeNode, start: &Start) -> Result<()> {
    let users = format!("{}u etcd - etcd /var/lib/etcd\n", own_file::WRITTEN);
    own_file::put(host, USERS, &users).await?;
    host.output_of(&Command::new("systemd-sysusers", &[USERS])).await?;
    own_file::put(host, UNIT, &unit(node)).await?;
    own_file::put(host, ETCD_CONFIG, &text(node, start)).await
}

/// Returns the configuration file. JSON is also YAML.
fn text(node: &KubeNode, start: &Start) -> String {
    let mut keys = settings(node);
    let values = [&start.members, start.state, &node.cluster.name];
    keys.extend(INITIAL.iter().zip(values).map(|(key, value)| ((*key).to_owned(), value.into())));
    format!("{}{:#}\n", own_file::WRITTEN, Value::Object(keys))
}

/// Returns the settings of the member. Durations without a unit are nanoseconds.
fn settings(node: &KubeNode) -> Map<String, Value> {
    let (client, peer) = (EtcdMember::client_url(node.address), EtcdMember::peer_url(node.address));
    let tls = json!({
        "cert-file": format!("{ETCD_SERVER}.crt"),
        "key-file": running_key::COPY,
        "trusted-ca-file": ETCD_CA,
        "client-cert-auth": true,
    });
    let ours = json!({
        "name": node.node,
        "data-dir": "/var/lib/etcd",
        "listen-client-urls": format!("{client},https://127.0.0.1:2379"),
        "advertise-client-urls": client,
        "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer,
        "listen-metrics-urls": "http://127.0.0.1:2381",
        "client-transport-security": tls,
        "peer-transport-security": tls,
        "strict-reconfig-check": true,
        "snapshot-count": 10_000,
    });
    let mut keys = ours.as_object().cloned().unwrap_or_default();
    let version = node.cluster.external_etcd.as_ref().map(|etcd| etcd.version);
    keys.extend(of_version(version));
    let extra = node.cluster.extra_args.etcd.iter();
    keys.extend(extra.map(|(name, value)| (name.to_owned(), typed(name, value))));
    keys
}

/// Returns the value of an argument as it is in the file, which has numbers, booleans, lists, and
/// durations in nanoseconds.
fn typed(name: &str, value: &str) -> Value {
    if LISTS.contains(&name) {
        return value.split(',').collect();
    }
    let duration = nanoseconds(value).filter(|_| name != "auto-compaction-retention");
    let duration = duration.map(Value::from);
    duration.or_else(|| serde_json::from_str(value).ok()).unwrap_or_else(|| value.into())
}

/// Parses a duration of Go, such as `1m30s`; `None` for other texts, and fractions.
fn nanoseconds(text: &str) -> Option<u64> {
    let (mut rest, mut sum) = (text, 0_u64);
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        let end = after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len());
        let (unit, after) = after.split_at(end);
        let (_, factor) = UNITS.iter().find(|(name, _)| *name == unit)?;
        sum = sum.checked_add(number.parse::<u64>().ok()?.checked_mul(*factor)?)?;
        rest = after;
    }
    (!text.is_empty()).then_some(sum)
}

/// Returns the settings whose names depend on the version: 3.7 has none that are experimental.
fn of_version(version: Option<Version>) -> Vec<(String, Value)> {
    const FIVE_SECONDS: u64 = 5_000_000_000;
    let is_older = version.is_some_and(|version| (version.major, version.minor) < (3, 6));
    let (check, interval) = if is_older {
        let interval = "experimental-watch-progress-notify-interval";
        (("experimental-initial-corrupt-check", true.into()), interval)
    } else {
        let gates = "InitialCorruptCheck=true";
        (("feature-gates", gates.into()), "watch-progress-notify-interval")
    };
    vec![(check.0.to_owned(), check.1), (interval.to_owned(), FIVE_SECONDS.into())]
}

fn unit(node: &KubeNode) -> String {
    let version = node.cluster.external_etcd.as_ref().map(|etcd| etcd.version);
    let program = version.map(program).unwrap_or_default();
    format!(
        "{}[Unit]
Description=etcd
Documentation=https://etcd.io/docs/
Wants=network-online.target
After=network-online.target time-sync.target

[Service]
Type=notify
User=etcd
StateDirectory=etcd
StateDirectoryMode=0700
LoadCredential=server.key:{ETCD_SERVER}.key
{START}{program} --config-file={ETCD_CONFIG}
Restart=always
RestartSec=2s
TimeoutStartSec=infinity
LimitNOFILE=65536
OOMScoreAdjust=-999
IOSchedulingClass=best-effort
IOSchedulingPriority=0
NoNewPrivileges=yes
PrivateDevices=yes
PrivateTmp=yes
ProtectHome=yes
ProtectSystem=strict

[Install]
WantedBy=multi-user.target
",
        own_file::WRITTEN
    )
}

#[cfg(test)]
mod tests;
