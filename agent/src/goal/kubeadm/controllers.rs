//! Restarts the controller manager and the scheduler after a change of their kubeconfigs, which
//! they read only when they start.

use std::time::Duration;

use quorate_proto::goal::KubeNode;
use quorate_proto::{ActivityKind, Drift, Finding};

use crate::goal::{Work, wait};
use crate::host::{Host, Process, Result};
use crate::kubeadm::{CONTROLLER_MANAGER_CONF, SCHEDULER_CONF, manifest};

/// The components and their kubeconfigs.
const CONTROLLERS: [(&str, &str); 2] =
    [("kube-controller-manager", CONTROLLER_MANAGER_CONF), ("kube-scheduler", SCHEDULER_CONF)];
/// The kubelet starts a container again immediately, or after a back-off of at most 5 min.
const TIMEOUT: Duration = Duration::from_secs(330);

/// Returns whether a running component uses this kubeconfig.
pub(super) async fn use_file(host: &dyn Host, path: &str) -> Result<bool> {
    for (component, own) in CONTROLLERS {
        if own == path && !processes(host, component, own).await?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the running components that started before their kubeconfig was written.
pub(super) async fn outdated(host: &dyn Host) -> Result<Vec<Drift>> {
    let outdated = outdated_processes(host).await?.into_iter();
    let drift = |(component, path, _)| {
        Drift::new(format!("kubeconfig of the running {component}"), "a former one", path).in_use()
    };
    Ok(outdated.map(drift).collect())
}

/// Ends these components, and waits until the kubelet has started them again.
pub(super) async fn restart_outdated(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
) -> Result<()> {
    let outdated = outdated_processes(host).await?;
    if outdated.is_empty() {
        return Ok(());
    }
    for (component, _, process) in outdated {
        work.progress.doing(ActivityKind::Own, format!("restarting {component}"));
        host.kill(component, &process.arguments).await?;
    }
    let what = format!("the controller manager and the scheduler of {} are running", node.node);
    wait::until(|| running(host), host, work, &what, TIMEOUT).await
}

async fn running(host: &dyn Host) -> Result<Finding> {
    let mut drifts = outdated(host).await?;
    for (component, path) in CONTROLLERS {
        if processes(host, component, path).await?.is_empty() {
            drifts.push(Drift::new(component, "ended", "running"));
        }
    }
    Ok(Finding::from_drifts(drifts))
}

async fn outdated_processes(host: &dyn Host) -> Result<Vec<(&'static str, &'static str, Process)>> {
    let mut found = Vec::new();
    for (component, path) in CONTROLLERS {
        // `changed_ms` would also count `chmod`, which hardening guides advise.
        let written_ms = host.written_ms(path).await?;
        let processes = processes(host, component, path).await?.into_iter();
        let outdated = processes.filter(|process| process.started_ms < written_ms);
        found.extend(outdated.map(|process| (component, path, process)));
    }
    Ok(found)
}

/// Returns the processes of a component with this kubeconfig. Others belong to pods of users.
async fn processes(host: &dyn Host, component: &str, path: &str) -> Result<Vec<Process>> {
    let mut processes = host.processes(component).await?;
    processes.retain(|process| {
        manifest::process_args(process).get("kubeconfig").is_some_and(|used| used == path)
    });
    Ok(processes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::Clock as _;
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn chmod_of_kubeconfig_restarts_nothing() {
        let host = FakeHost::with_packages(&[]);
        let arguments = vec![format!("--kubeconfig={SCHEDULER_CONF}")];
        host.state().in_pods.push(("kube-scheduler".to_owned(), arguments));
        host.pause(Duration::from_secs(5)).await;
        host.state().change_mode(SCHEDULER_CONF, 0o600);
        host.pause(Duration::from_secs(5)).await;
        assert!(outdated(&host).await.unwrap().is_empty());

        host.state().put(SCHEDULER_CONF, "renewed");
        assert_eq!(outdated(&host).await.unwrap().len(), 1);
    }
}
