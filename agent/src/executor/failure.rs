//! Explains errors to people.

use quorate_proto::diagnosis::Cause;
use quorate_proto::goal::ClusterGoal;
use quorate_proto::{ActivityKind, Diagnostic, Failure, Goal, causes};

use crate::goal::addon_evidence;
use crate::host::{Host, HostError};
use crate::kubeadm::repeat::got_no_answer;
use crate::kubeadm::{etcd_log, journal};

/// Most lines of output in a failure, so that it fits on a screen.
const LINES: usize = 40;

/// Returns the explanation of an error of `apply`. `activity` is the last one: the kubelet's log
/// explains failures of kubeadm, and of waits for Kubernetes.
pub async fn of(host: &dyn Host, activity: Option<ActivityKind>, error: &HostError) -> Failure {
    let output = output(error);
    // The summary of a run shows only the first cause.
    let first = of_packages(output).filter(|_| activity == Some(ActivityKind::Packages));
    let causes: Vec<String> = first.into_iter().chain(causes(error)).collect();
    let mut said: Vec<&str> = causes.iter().chain(output).map(String::as_str).collect();
    let mut journal = match activity {
        Some(ActivityKind::Kubeadm | ActivityKind::Wait) => journal::journal(host, "kubelet").await,
        Some(ActivityKind::Own | ActivityKind::Packages | ActivityKind::Images) | None => {
            Vec::new()
        }
    };
    let of_etcd = said.iter().any(|line| line.contains("etcd"));
    let complaints = if of_etcd { etcd_log::complaints(host).await } else { Vec::new() };
    said.extend(complaints.iter().map(String::as_str));
    let known = Cause::in_output(said);
    let cause = known.or_else(|| Cause::in_log(causes.first()?).filter(|it| it.is_fatal()));
    journal.extend(complaints);
    // A refusal contains its own advice.
    let refused = matches!(error, HostError::Refused(_));
    let advice = known.map(Cause::advice).or_else(|| refused.then(|| FIX_AND_REPEAT.to_owned()));
    let transient = matches!(error, HostError::NotYet(_)) || got_no_answer(output);
    let output = last_lines(output);
    let diagnostic = diagnostic(cause.map_or("step-failed", Cause::id), &causes, advice.as_deref());
    Failure { causes, output, journal, advice, transient, diagnostic }
}

/// Returns the explanation of an error of a goal. The pods of an add-on run on any node, so the logs
/// of this one do not explain a wait for them.
pub(crate) async fn of_goal(
    host: &dyn Host,
    goal: &Goal,
    activity: Option<ActivityKind>,
    error: &HostError,
) -> Failure {
    let Some(name) = addon(goal) else { return of(host, activity, error).await };
    if !matches!(error, HostError::WaitTimeout(_)) {
        return of(host, None, error).await;
    }
    let causes = causes(error);
    let mut output = Box::pin(addon_evidence(host, name)).await;
    output.truncate(LINES);
    let advice = Some(format!(
        "correct add-on {name} in cluster.yaml, or raise its timeout if its pods are only slow"
    ));
    let diagnostic = diagnostic("step-failed", &causes, advice.as_deref());
    Failure { causes, output, advice, diagnostic, ..Failure::default() }
}

/// Returns the name of the add-on that a goal installs or waits for.
fn addon(goal: &Goal) -> Option<&str> {
    if let Goal::Cluster(ClusterGoal::AddonInstalled(addon)) = goal {
        Some(&addon.name)
    } else if let Goal::Cluster(ClusterGoal::AddonReady(addon)) = goal {
        Some(&addon.name)
    } else {
        None
    }
}

/// Returns the texts of a failure as data.
fn diagnostic(
    kind: &'static str,
    causes: &[String],
    advice: Option<&str>,
) -> Option<Box<Diagnostic>> {
    let (message, causes) = causes.split_first()?;
    let diagnostic = causes.iter().fold(Diagnostic::new(kind, message), Diagnostic::because);
    Some(Box::new(advice.into_iter().fold(diagnostic, Diagnostic::hint)))
}

/// Returns the first error of apt, dpkg or dnf, with the next line if it announces one. Their exit
/// status is the same for all errors, and their last line only sums up.
fn of_packages(output: &[String]) -> Option<String> {
    const ERRORS: [&str; 8] = [
        "E: ",
        "dpkg: error",
        "dpkg: dependency problems",
        "The following packages have unmet",
        "Error:",
        "Failed to download",
        "Failed to resolve",
        "Transaction failed",
    ];
    let lines = output.iter().map(|line| line.trim());
    let mut lines = lines.skip_while(|line| !ERRORS.iter().any(|error| line.starts_with(error)));
    let first = lines.next()?;
    let detail = lines.next().filter(|_| first.ends_with(':'));
    Some(detail.map_or_else(|| first.to_owned(), |detail| format!("{first} {detail}")))
}

const FIX_AND_REPEAT: &str = "fix that, then run the same command again, which continues from here";

/// Returns the failure of a goal whose code panicked.
pub(crate) fn of_panic(payload: &(dyn std::any::Any + Send)) -> Failure {
    let advice = "this is a bug of quorate, not of your machine: please report it with the lines of \
                  `journalctl -u quorate-executor` on this node";
    let causes = vec![panicked(payload)];
    let diagnostic = diagnostic("panic", &causes, Some(advice));
    Failure { causes, advice: Some(advice.to_owned()), diagnostic, ..Failure::default() }
}

/// Returns the message of a panic.
pub(crate) fn panicked(payload: &(dyn std::any::Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().copied();
    let text = text.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    format!("our bug: the agent's code panicked: {}", text.unwrap_or("without a message"))
}

/// Returns the failure of an operation that ended with the agent. Only its systemd units survive a
/// restart or an upgrade.
pub(crate) fn of_restart() -> Failure {
    let causes = vec!["the agent was restarted during the operation".to_owned()];
    let diagnostic = diagnostic("agent-restarted", &causes, None);
    Failure { causes, transient: true, diagnostic, ..Failure::default() }
}

fn output(error: &HostError) -> &[String] {
    if let HostError::Failed { output, .. } | HostError::CommandTimeout { output, .. } = error {
        output
    } else {
        &[]
    }
}

fn last_lines(lines: &[String]) -> Vec<String> {
    lines.iter().skip(lines.len().saturating_sub(LINES)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn failed_phase_shows_output_journal_and_cause() {
        let host = FakeHost::bare();
        let line = "E1123 08:14:41.000001    11 run.go:74] \"command failed\" err=\"swap is on\"";
        host.state().systemd.journal = format!("Started kubelet.service\n{line}\n");
        let said = "failed to run Kubelet: running with swap on is not supported";
        let error = HostError::Failed {
            command: "kubeadm init phase kubelet-start".to_owned(),
            status: 1,
            output: vec!["[kubelet-start] Starting the kubelet".to_owned(), said.to_owned()],
        };
        let failure = of(&host, Some(ActivityKind::Kubeadm), &error).await;
        assert_eq!(failure.causes, ["`kubeadm init phase kubelet-start` ended with status 1"]);
        assert_eq!(failure.output.last().map(String::as_str), Some(said));
        assert_eq!(failure.journal, [line]);
        assert_eq!(failure.advice, Some(Cause::SwapOn.advice()));
    }

    #[tokio::test]
    async fn wait_for_an_addon_quotes_no_kubelet() {
        let host = FakeHost::bare();
        host.state().systemd.journal = "E1123 08:14:41.000001 11 a.go:74] \"failed\"\n".to_owned();
        let (activity, error) = (Some(ActivityKind::Wait), HostError::WaitTimeout("late".into()));
        assert_eq!(of(&host, activity, &error).await.journal.len(), 1);
        let ready = quorate_proto::goal::AddonReadiness { name: "web".to_owned(), timeout_s: 60 };
        let goal = Goal::Cluster(ClusterGoal::AddonReady(ready));
        let failure = of_goal(&host, &goal, activity, &error).await;
        assert_eq!(failure.journal, [""; 0]);
        assert_eq!(failure.output, addon_evidence(&host, "web").await);
        assert_eq!(failure.output.len(), 1, "this host has no API server");
    }

    #[tokio::test]
    async fn join_is_retried_if_the_endpoint_did_not_answer() {
        let is_retried = async |why: &str| {
            let read = "error execution phase etcd-join: unable to fetch the kubeadm-config ConfigMap: \
                        failed to get config map";
            let error = HostError::Failed {
                command: "kubeadm join phase etcd-join".to_owned(),
                status: 1,
                output: vec![format!("{read}: {why}")],
            };
            of(&FakeHost::bare(), Some(ActivityKind::Kubeadm), &error).await.transient
        };
        let get = |why: &str| format!("Get \"https://10.77.0.100:6443/api\": {why}");
        for why in [
            "context deadline exceeded",
            "net/http: TLS handshake timeout",
            "net/http: request canceled while waiting for connection (Client.Timeout exceeded)",
            "dial tcp 10.77.0.100:6443: connect: connection refused",
            "http2: client connection lost",
        ] {
            assert!(is_retried(&get(why)).await, "{why}");
        }
        assert!(!is_retried(&get("x509: certificate signed by unknown authority")).await);
        assert!(!is_retried("configmaps \"kubeadm-config\" is forbidden").await);
        let cut = "error execution phase mark-control-plane: error patching Node \"cp-2\": Patch \
                   \"https://10.77.0.10:6443/api/v1/nodes/cp-2?timeout=10s\": unexpected EOF";
        assert!(got_no_answer(&[cut.to_owned()]));
    }

    #[tokio::test]
    async fn log_of_etcd_explains_failed_start() {
        let host = FakeHost::bare();
        let panic =
            r#"{"level":"panic","msg":"failed to create WAL","error":"no space left on device"}"#;
        let log = "/var/log/pods/kube-system_etcd-cp-3_f1ec/etcd/0.log";
        host.state().put(log, &format!("2026-11-23T12:25:22.9Z stderr F {panic}\n"));
        let error = HostError::Failed {
            command: "kubeadm join phase etcd-join".to_owned(),
            status: 1,
            output: vec!["error: the etcd member 65587b0117cf817e is not started".to_owned()],
        };
        let failure = of(&host, Some(ActivityKind::Kubeadm), &error).await;
        assert_eq!(failure.journal, ["etcd: failed to create WAL: no space left on device"]);
        assert_eq!(failure.advice, Some(Cause::DiskFull.advice()));
    }

    #[tokio::test]
    async fn killed_program_is_reported() {
        let (command, output) = ("kubeadm join phase preflight".to_owned(), Vec::new());
        let error = HostError::Failed { command, status: 137, output };
        let failure = of(&FakeHost::bare(), Some(ActivityKind::Kubeadm), &error).await;
        insta::assert_snapshot!(failure.advice.unwrap());
    }

    #[tokio::test]
    async fn first_error_of_apt_is_a_cause() {
        let output = [
            "Setting up vendor (1) ...",
            "dpkg: error processing package vendor (--configure):",
            " installed vendor package post-installation script subprocess returned error exit status 1",
            "E: Sub-process /usr/bin/dpkg returned an error code (1)",
        ];
        let cause = output[1..3].concat();
        let (command, output) = ("apt-get install".to_owned(), output.map(str::to_owned).into());
        let error = HostError::Failed { command, status: 100, output };
        let failure = of(&FakeHost::bare(), Some(ActivityKind::Packages), &error).await;
        assert_eq!(failure.causes, [cause, error.to_string()]);
    }

    #[tokio::test]
    async fn refusal_advises_no_log() {
        let error = HostError::Refused("ask for another version".to_owned());
        let failure = of(&FakeHost::bare(), Some(ActivityKind::Packages), &error).await;
        assert_eq!(failure.advice.as_deref(), Some(FIX_AND_REPEAT));
    }

    /// The wait has used its whole time, so a retry would not help.
    #[tokio::test]
    async fn timed_out_wait_is_not_retried() {
        let worth = async |error| of(&FakeHost::bare(), None, &error).await.transient;
        assert!(worth(HostError::NotYet("dpkg is locked".to_owned())).await);
        assert!(!worth(HostError::WaitTimeout("waited 30 s".to_owned())).await);
    }

    #[test]
    fn failure_keeps_last_lines() {
        let lines: Vec<_> = (0..100).map(|number| number.to_string()).collect();
        let last = last_lines(&lines);
        assert_eq!(last.len(), LINES);
        assert_eq!(last.last(), lines.last());
        assert_eq!(last_lines(&lines[..3]), lines[..3]);
    }
}
