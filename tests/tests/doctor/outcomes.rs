//! Work that a cluster does not do, although its components run.

use quorate_proto::diagnosis::Malfunction;

use super::*;

fn reported(cause: Cause, subject: &str) -> Vec<Malfunction> {
    vec![Malfunction::new(cause, subject, "its message".to_owned())]
}

#[test]
fn missing_plugin_explains_pods_that_do_not_start() {
    let mut examined = Examined::healthy();
    let mut stuck = reported(Cause::PodsDoNotStart, "");
    stuck[0].node = Some("worker-1".to_owned());
    for plane in PLANES {
        examined.node(plane).outcomes.cluster = Some(stuck.clone());
    }
    assert_eq!(examined.findings(), ["pods-do-not-start worker-1"]);
    assert_eq!(examined.report().findings[0].evidence, ["worker-1: its message"]);
    facts_mut(&mut examined.gathered.survey.observed, "worker-1").machine.up_ms = 30_000;
    assert_eq!(examined.findings(), [""; 0], "it is booting");
    examined.node("worker-1").outcomes.machine = reported(Cause::PluginMissing, "flannel");
    assert_eq!(examined.findings(), ["plugin-missing worker-1"]);
}

#[test]
fn objects_of_others_are_peripheral() {
    for cause in [Cause::WebhookDown, Cause::ApiServiceDown] {
        let mut examined = Examined::healthy();
        examined.node("cp-2").outcomes.cluster = Some(reported(cause, "policy"));
        let report = examined.report();
        assert!(
            matches!(&report.findings[..], [only] if only.cause == cause && only.is_peripheral)
        );
    }
}

#[test]
fn slow_runtime_counts_only_on_a_node_that_suffers() {
    let mut examined = Examined::healthy();
    examined.node("worker-1").outcomes.machine = reported(Cause::RuntimeHangs, "containerd");
    assert_eq!(examined.findings(), [""; 0]);
    examined.set_not_ready("worker-1");
    assert_eq!(examined.findings(), ["runtime-hangs worker-1"]);
}

#[test]
fn database_of_containerd_is_no_etcd_member() {
    let mut examined = Examined::healthy();
    examined.set(
        "worker-1",
        "containerd",
        RunState::Exited,
        &["go.etcd.io/bbolt.(*page).fastCheck"],
    );
    assert_eq!(examined.findings(), ["runtime-database-damaged worker-1"]);
}

#[test]
fn outcome_hides_no_node_that_is_not_ready() {
    let mut examined = Examined::healthy();
    facts_mut(&mut examined.gathered.survey.observed, "cp-1").kubernetes.api_server_up_ms =
        Some(600_000);
    examined.node("cp-1").outcomes.cluster =
        Some(reported(Cause::ControllerIdle, "kube-scheduler"));
    examined.set_not_ready("worker-1");
    let causes = Vec::from_iter(examined.report().findings.iter().map(|finding| finding.cause));
    assert_eq!(causes, [Cause::ControllerIdle, Cause::NodeNotReady]);
}
