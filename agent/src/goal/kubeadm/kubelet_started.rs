//! Goal: the kubelet runs in the specified version with kubeadm's configuration, now and after a
//! reboot, and has a certificate or a token to request one.

use std::time::Duration;

use quorate_proto::goal::{Downgrade, Entry, KubeNode, Package, Packages};
use quorate_proto::{ActivityKind, Drift, Finding};
use serde_json::Value;

use super::crashes::Starts;
use super::kubelet_handover::Handover;
use super::kubelet_state::{self, CHECKPOINTS, SELF_SIGNED, outdates_checkpoints};
use super::leadership::{CONTROLLER_MANAGER, await_leader};
use super::{api_server, guard, kubelet_certificate, kubelet_edits, kubelet_pings, pods};
use crate::goal::etcd::hand_over_lead;
use crate::goal::host::{hardened, packages};
use crate::goal::replacement::Replacement;
use crate::goal::{Work, others_serve, wait};
use crate::host::systemd::{ServiceState, reload_units, systemctl};
use crate::host::{Host, HostError, Process, Result};
use crate::kubeadm::config::Difference;
use crate::kubeadm::{
    BOOTSTRAP_CONF, CA, KUBELET_CONF, KUBELET_CONFIG, KUBELET_FLAGS, KUBELET_PEM, config,
    kubelet_flags, manifest, phase, render,
};
use crate::kubernetes::nodes;

pub(super) const KUBELET: &str = "kubelet";
/// Only used when a node registers. Later the taints of the Node object count.
pub(super) const REGISTRATION: &str = "register-with-taints";
/// The note of a backup if the node was Ready before the change.
const READY: &str = "ready";
const REPLACEMENT: Replacement = Replacement {
    name: KUBELET,
    component: "the kubelet",
    files: &[KUBELET_CONFIG, KUBELET_FLAGS],
    mode: 0o644,
};
/// Even on a slow machine, a kubelet with an invalid setting exits within two seconds.
pub(super) const STABLE_AFTER: Duration = Duration::from_secs(8);
/// A node is Ready in ten seconds, or in a minute on a slow machine.
const TIMEOUT: Duration = Duration::from_secs(180);
/// Without reports, Kubernetes marks a node as NotReady after 50 s.
const REPORT_VALID_MS: u64 = 60_000;

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    if let Some(why) = guard::foreign_data(host, node, node.cluster.ca.as_ref()).await? {
        return Ok(Finding::Refused { why });
    }
    let service = ServiceState::of(host, KUBELET).await?;
    if let Some(refused) = Finding::refused(service.masked()) {
        return Ok(refused);
    }
    let mut drifts = Vec::new();
    match (host.read(KUBELET_CONFIG).await?, host.read(KUBELET_FLAGS).await?) {
        (Some(config), Some(flags)) => drifts = settings(host, node, &config, &flags).await?,
        (None, _) => drifts.push(Drift::new(KUBELET_CONFIG, "missing", "present")),
        (_, None) => drifts.push(Drift::new(KUBELET_FLAGS, "missing", "present")),
    }
    let identity = host.read(KUBELET_CONF).await?.is_some();
    if !identity && host.read(BOOTSTRAP_CONF).await?.is_none() {
        let wanted = "a certificate, or a token to request one";
        drifts.push(Drift::new("the kubelet's identity", "none", wanted));
    }
    drifts.extend(service.drifts());
    if REPLACEMENT.is_pending(host).await? {
        drifts.push(Drift::new(KUBELET_CONFIG, "not tested yet", "in use").in_use());
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    guard::refuse_foreign_data(host, node, work.material).await?;
    if node.entry == Entry::Worker && guard::is_pristine(host).await? {
        phase::join(host, work, node, "preflight").await?;
    }
    // The package leaves that to the presets of systemd, which disable the service in RHEL's
    // family, and kubeadm only warns. A control plane would stay down after a reboot.
    ServiceState::of(host, KUBELET).await?.enable(host).await?;
    if check(host, node).await?.is_satisfied() {
        return Ok(());
    }
    start(host, work, node).await
}

/// Returns the differences between the kubelet's files and those of kubeadm, or between its
/// process and its files.
async fn settings(
    host: &dyn Host,
    node: &KubeNode,
    config: &[u8],
    flags: &[u8],
) -> Result<Vec<Drift>> {
    let wanted = render::file(host, node, "config.yaml").await?;
    let wanted_args = render::file(host, node, "kubeadm-flags.env").await?;
    let resets = outdates_checkpoints([config, flags], [wanted.as_bytes(), wanted_args.as_bytes()]);
    let texts = [wanted, wanted_args];
    let [wanted, wanted_args] = &texts;
    let wanted = manifest::yaml(wanted.as_bytes());
    let wanted_args = kubelet_flags(wanted_args.as_bytes());
    let text =
        |value: Value| if value.is_null() { "not set".to_owned() } else { value.to_string() };
    let drift = |Difference { path, found, wanted }| {
        Drift::new(format!("{path} in {KUBELET_CONFIG}"), text(found), text(wanted))
    };
    let differences = config::written_differences(&manifest::yaml(config), &wanted);
    kubelet_edits::note_differences(host, node, [config, flags], &texts, &differences).await;
    let mut drifts: Vec<Drift> = differences.into_iter().map(drift).collect();
    if resets {
        drifts
            .extend(CHECKPOINTS.map(|path| Drift::new(path, "of the former settings", "removed")));
    }
    drifts.extend(kubelet_state::expiring(host, node).await?);
    // The hold is part of the node's preparation, and needs no restart.
    let package = Package { held: false, ..package(node) };
    drifts.extend(packages::drifts(host, &[package]).await?);
    let place = format!("in {KUBELET_FLAGS}");
    let ignored = [REGISTRATION];
    drifts.extend(pods::differing(&kubelet_flags(flags), &wanted_args, &ignored, &place));
    if drifts.is_empty() {
        let differing = |process: &Process| {
            let mut args = manifest::process_args(process);
            // Its unit adds further arguments, and /etc/default/kubelet may.
            args.retain(|name, _| wanted_args.contains_key(name));
            pods::differing(&args, &wanted_args, &ignored, "of the running kubelet")
        };
        // A pod can have a process with this name, too.
        let found = host.processes(KUBELET).await?;
        drifts = found.iter().map(differing).min_by_key(Vec::len).unwrap_or_default();
        if !found.is_empty() && found.iter().all(|process| process.outdated) {
            drifts.push(Drift::new("program of the running kubelet", "replaced", "installed"));
        }
        for path in kubelet_edits::not_loaded(host, &found, [config, flags]).await? {
            drifts.push(Drift::new(
                format!("{path} of the running kubelet"),
                "a previous one",
                "loaded",
            ));
        }
    }
    Ok(drifts.into_iter().map(Drift::in_use).collect())
}

/// Writes the kubelet's configuration and restarts it.
///
/// A node that has its certificate does not join again: the join would request another one, and is
/// rejected if the node is Ready. kubelet.conf does not prove that the certificate exists, because
/// the kubelet writes it earlier.
async fn start(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    // Both ways reload systemd's units.
    kubelet_pings::prepare(host).await?;
    if host.read(KUBELET_PEM).await?.is_some() {
        kubelet_certificate::replace_expired(host, work, node).await?;
        if host.read(KUBELET_CONF).await?.is_none() && host.read(BOOTSTRAP_CONF).await?.is_none() {
            let ca = host.text(CA).await?.unwrap_or_default();
            let kubeconfig = config::kubelet_kubeconfig(node, &ca);
            host.write(KUBELET_CONF, kubeconfig.as_bytes(), 0o600).await?;
        }
        return configure(host, work, node).await;
    }
    REPLACEMENT.discard(host).await?;
    install(host, work, node).await?;
    if node.entry == Entry::Init || kubelet_certificate::sign_first(host, work, node).await? {
        phase::init(host, work, node, "kubelet-start").await?;
    } else {
        phase::join(host, work, node, "kubelet-start").await?;
    }
    // An error has the kubelet's journal, unlike a check that fails.
    if ServiceState::of(host, KUBELET).await?.active() { Ok(()) } else { Err(exited()) }
}

fn package(node: &KubeNode) -> Package {
    let may_downgrade = node.cluster.custom.downgrade.is_some();
    Package { may_downgrade, ..Package::pinned(KUBELET, &node.cluster.package_version) }
}

/// Installs the specified version of the kubelet. A running one continues with its former program.
async fn install(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    packages::apply(host, work, &Packages { packages: vec![package(node)] }).await
}

/// Does the same as kubeadm's kubelet-start, which fails on a worker that has joined. The kubelet
/// is stopped while its files change, so that it never runs with older files than a check reads.
async fn configure(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let config = render::file(host, node, "config.yaml").await?;
    let flags = render::file(host, node, "kubeadm-flags.env").await?;
    if node.is_control_plane() && ServiceState::of(host, KUBELET).await?.active() {
        // With some settings a kubelet ends the pods of the control plane.
        others_serve::wait_unless_down(host, work, node, || api_server::check(host, node)).await?;
    }
    let before = Serving::of(host, node).await?;
    remove_unknown_flag(host, &flags).await?;
    REPLACEMENT.back_up(host, if before.was_ready { READY } else { "" }).await?;
    install(host, work, node).await?;
    let handover = Box::pin(Handover::prepare(host, work, node)).await?;
    work.progress.doing(ActivityKind::Own, "configuring the kubelet");
    if node.is_control_plane() && node.cluster.is_stacked() {
        // A kubelet of another minor version replaces all static pods, and kills the former ones
        // after a second.
        hand_over_lead(host, node).await?;
    }
    let checkpoints: &[&str] = if node.cluster.custom.downgrade == Some(Downgrade::Minor) {
        &kubelet_state::OF_VERSION
    } else {
        outdated_checkpoints(host, [config.as_bytes(), flags.as_bytes()]).await?
    };
    let change = async {
        systemctl(host, "stop", KUBELET).await?;
        kubelet_state::remove(host, checkpoints).await?;
        if kubelet_state::expiring(host, node).await?.is_some() {
            kubelet_state::remove(host, &SELF_SIGNED).await?;
        }
        // The package may contain another unit.
        reload_units(host).await?;
        let mode = if hardened::is_on(host).await? { 0o600 } else { 0o644 };
        host.write(KUBELET_CONFIG, config.as_bytes(), mode).await?;
        host.write(KUBELET_FLAGS, flags.as_bytes(), 0o644).await?;
        handover.begin(host, work, node).await?;
        systemctl(host, "start", KUBELET).await?;
        handover.complete(host, node, Box::pin(before.wait(host, work, node))).await
    };
    let undo = async {
        systemctl(host, "stop", KUBELET).await?;
        kubelet_state::remove(host, checkpoints).await?;
        systemctl(host, "start", KUBELET).await?;
        handover.complete(host, node, Box::pin(before.wait(host, work, node))).await
    };
    REPLACEMENT.apply(host, work, change, undo).await
}

/// Returns the checkpoints to remove. After an interruption they may belong to the present files, or
/// to their backups.
async fn outdated_checkpoints(
    host: &dyn Host,
    next: [&[u8]; 2],
) -> Result<&'static [&'static str]> {
    let present = [host.read(KUBELET_CONFIG).await?, host.read(KUBELET_FLAGS).await?];
    let former = [
        REPLACEMENT.former(host, KUBELET_CONFIG).await?,
        REPLACEMENT.former(host, KUBELET_FLAGS).await?,
    ];
    let differs = |files: &[Option<Vec<u8>>; 2]| {
        outdates_checkpoints(files.each_ref().map(|it| it.as_deref().unwrap_or_default()), next)
    };
    Ok(if differs(&present) || differs(&former) { &CHECKPOINTS } else { &[] })
}

/// Removes a flag that kubeadm wrote up to v1.34, and with which newer kubelets do not start. Older
/// ones ignore it. So the node survives a rollback, and a reboot between the installation of the
/// kubelet and the change of its files.
async fn remove_unknown_flag(host: &dyn Host, wanted: &str) -> Result<()> {
    const FLAG: &str = "--pod-infra-container-image=";
    let flags = host.text(KUBELET_FLAGS).await?.unwrap_or_default();
    let found = flags.split_once(FLAG).filter(|_| !wanted.contains(FLAG));
    let Some((before, rest)) = found else { return Ok(()) };
    let after = rest.find([' ', '"', '\n']).and_then(|end| rest.get(end..)).unwrap_or_default();
    let flags = format!("{}{after}", before.trim_end_matches(' '));
    host.write(KUBELET_FLAGS, flags.as_bytes(), 0o644).await
}

/// What a node does before its kubelet restarts, and has to do again afterwards.
struct Serving {
    since_ms: u64,
    /// Before the first attempt, if there were several.
    was_ready: bool,
    /// The time of the kubelet's last report; `None` if the node is not Ready.
    reported: Option<i64>,
    api_server: bool,
    starts: Starts,
}

impl Serving {
    async fn of(host: &dyn Host, node: &KubeNode) -> Result<Self> {
        let api_server =
            node.is_control_plane() && api_server::check(host, node).await?.is_satisfied();
        let starts = Starts::count(host, &node.node, &manifest::COMPONENTS).await?;
        let (since_ms, report) = (host.uptime_ms(), last_report(host, node).await);
        // A failed read must not let the change pass without its test.
        let may_be_ready = report.is_err() && nodes::is_served(host).await;
        let reported = report.ok().flatten();
        let note = REPLACEMENT.note(host).await?;
        let was_ready =
            note.map_or_else(|| may_be_ready || reported.is_some(), |note| note == READY);
        Ok(Self { since_ms, was_ready, reported, api_server, starts })
    }

    /// Waits until the restarted kubelet runs, and the node serves again.
    async fn wait(&self, host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
        wait_until_stable(host, work, node).await?;
        let what = format!("{} serves with the changed kubelet", node.node);
        wait::until(|| self.found_again(host, node), host, work, &what, TIMEOUT).await?;
        let starts = Starts::count(host, &node.node, &[CONTROLLER_MANAGER]).await?;
        if self.api_server && starts.has_started(&self.starts, CONTROLLER_MANAGER) {
            await_leader(host, work).await;
        }
        Ok(())
    }

    async fn found_again(&self, host: &dyn Host, node: &KubeNode) -> Result<Finding> {
        let starts = Starts::count(host, &node.node, &manifest::COMPONENTS).await?;
        if let Some(why) = starts.crash_since(&self.starts, host).await? {
            return Ok(Finding::Refused { why });
        }
        if self.api_server {
            let found = api_server::check(host, node).await?;
            if !found.is_satisfied() {
                return Ok(found);
            }
        }
        // The report of the former kubelet may still be valid. Kubelets 1.32.0 to 1.32.2 do not
        // report after a restart.
        let reported = if self.was_ready { last_report(host, node).await? } else { None };
        let is_over = host.uptime_ms() > self.since_ms + REPORT_VALID_MS;
        let is_new = is_over || reported != self.reported;
        let is_ready = !self.was_ready || (reported.is_some() && is_new);
        let drift = Drift::new(format!("node {}", node.node), "not Ready", "Ready");
        Ok(Finding::from_drifts((!is_ready).then_some(drift)))
    }
}

/// Returns the time at which the kubelet last reported the node as Ready; `None` if it is not.
async fn last_report(host: &dyn Host, node: &KubeNode) -> Result<Option<i64>> {
    let node = nodes::own(host, &node.node).await?;
    Ok(node.filter(nodes::is_ready).as_ref().and_then(nodes::reported_s))
}

/// Waits until the kubelet has run for a while, or has reported its worker as Ready. If it cannot
/// read its configuration, it exits before that, and systemd restarts it repeatedly.
async fn wait_until_stable(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let first = ServiceState::of(host, KUBELET).await?;
    let started_s = host.clock_s().await;
    let reported = async || {
        // The kubelet of a control plane may replace the static pods after its report.
        let is_new = !node.is_control_plane()
            && last_report(host, node).await.is_ok_and(|at_s| at_s > Some(started_s));
        Ok(Finding::from_drifts((!is_new).then(|| Drift::new(KUBELET, "starting", "stable"))))
    };
    wait::until(reported, host, work, "the kubelet is stable", STABLE_AFTER).await.ok();
    let now = ServiceState::of(host, KUBELET).await?;
    if now.active() && now.invocation == first.invocation {
        return Ok(());
    }
    Err(exited())
}

fn exited() -> HostError {
    let fact = "the kubelet exited right after its start: see `journalctl -u kubelet`";
    HostError::WaitTimeout(fact.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn flag_that_kubelets_reject_is_removed() {
        let host = FakeHost::bare();
        let line = |flags: &str| format!("KUBELET_KUBEADM_ARGS=\"{flags}\"\n");
        let image = "--pod-infra-container-image=registry.k8s.io/pause:3.10.1";
        for (found, wanted) in [
            (format!("--a=1 {image} --b=2"), "--a=1 --b=2"),
            (format!("--a=1 {image}"), "--a=1"),
            ("--a=1".to_owned(), "--a=1"),
        ] {
            host.state().put(KUBELET_FLAGS, &line(&found));
            // A rollback must bring back a flag that this kubeadm still writes.
            remove_unknown_flag(&host, &line(image)).await.unwrap();
            assert_eq!(host.state().text(KUBELET_FLAGS), line(&found));
            remove_unknown_flag(&host, &line("")).await.unwrap();
            assert_eq!(host.state().text(KUBELET_FLAGS), line(wanted));
        }
    }
}
