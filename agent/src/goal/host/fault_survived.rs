//! Goal: a fault of a drill was injected once, has ended, and the node serves again.
//!
//! The fault is a unit of systemd, which ends it without the coordinator and without the agent. No
//! fault changes a file that a boot reads, so a power failure ends it too.

use std::time::Duration;

use quorate_proto::drill::{Fault, STEADY};
use quorate_proto::goal::Injection;
use quorate_proto::{ActivityKind, Drift, Finding, Secret};

use super::rebooted::{ready, serving, wait_for_others};
use crate::goal::{Work, wait};
use crate::host::{Command, Host, Profile, Result, Unit};

const SCRIPT: &str = include_str!("fault.sh");
/// Has the ID of the last injection. It is written first, so that no fault is injected twice.
const INJECTED: &str = "/var/lib/quorate-executor/fault";
/// How much longer than the fault its unit may run.
const GRACE: Duration = Duration::from_secs(30);
/// The kubelet waits up to five minutes before it starts a container again.
const RECOVERY: Duration = Duration::from_secs(360);

pub(super) async fn check(host: &dyn Host, goal: &Injection) -> Result<Finding> {
    let Injection { on, fault, .. } = goal;
    if !is_injected(host, goal).await? {
        let drift = Drift::new(format!("fault {fault}"), "not injected", "survived");
        return Ok(Finding::Drifted(vec![drift.in_use()]));
    }
    if *fault == Fault::DnsPodKilled && host.processes("coredns").await?.is_empty() {
        return Ok(Finding::Drifted(vec![Drift::new("CoreDNS", "not running", "running")]));
    }
    if *fault == Fault::KubeletStopped {
        // The node stays Ready for almost a minute without its kubelet.
        let started_ms = host.processes("kubelet").await?.iter().map(|it| it.started_ms).max();
        let age_ms = started_ms.map_or(0, |at_ms| host.uptime_ms().saturating_sub(at_ms));
        return ready(host, on, age_ms, "the start of the kubelet").await;
    }
    serving(host, on).await
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &Injection) -> Result<()> {
    let Injection { on, fault, id, .. } = goal;
    if !is_injected(host, goal).await? {
        wait_for_others(host, work, on).await?;
        host.write(INJECTED, id.as_bytes(), 0o600).await?;
        work.progress.doing(ActivityKind::Own, format!("injecting {fault}"));
        if let Err(error) = host.run_unit(&unit(goal), work.progress).await {
            // Otherwise the check would take a node without a fault for one that has recovered.
            host.remove(INJECTED).await?;
            return Err(error);
        }
    }
    let what = format!("{} serves after the fault", on.node);
    wait::until_steady(|| check(host, goal), host, work, &what, (RECOVERY, STEADY)).await
}

async fn is_injected(host: &dyn Host, goal: &Injection) -> Result<bool> {
    Ok(host.text(INJECTED).await?.is_some_and(|id| id == goal.id))
}

fn unit(goal: &Injection) -> Unit {
    let &Injection { fault, seconds, agent_port, .. } = goal;
    let seconds = if fault.row().lasts { seconds } else { 0 };
    let args =
        ["{dir}/fault.sh", "inject", fault.id(), &seconds.to_string(), &agent_port.to_string()];
    let mut command = Command::new("sh", &args).within(Duration::from_secs(seconds.into()) + GRACE);
    let folder = goal.on.cluster.custom.etcd_data_dir.clone();
    command.env.extend(folder.map(|folder| ("ETCD_FOLDER".to_owned(), folder)));
    Unit {
        files: vec![("fault.sh".to_owned(), Secret::new(SCRIPT.to_owned()))],
        afterwards: Some(format!("/bin/sh {{dir}}/fault.sh undo {fault}")),
        ..Unit::new(Profile::Fault, command)
    }
}
