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
    for cause in [Cause::WebhookDown, Cause::ApiServiceDown, Cause::IssuerUnusable] {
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

#[test]
fn slow_api_servers_prove_no_health() {
    let mut examined = Examined::healthy();
    for plane in PLANES {
        let outcomes = &mut examined.node(plane).outcomes;
        outcomes.cluster = Some(Vec::new());
        outcomes.is_partial = true;
    }
    assert!(!examined.report().is_healthy());
    examined.node("cp-2").outcomes.is_partial = false;
    assert!(examined.report().is_healthy());
}

#[test]
fn unknown_cause_quotes_recent_errors_once() {
    let mut examined = Examined::healthy();
    examined.set_not_ready("worker-1");
    let log = [
        "1969-12-31T23:00:00+0000 w kubelet[7]: E1231 23:00:00.1 7 a.go:1] old",
        "1969-12-31T23:59:50+0000 w kubelet[7]: E1231 23:59:50.1 7 b.go:2] forbidden, try 1",
        "1970-01-01T00:59:51+01:00 w kubelet[7]: E1231 23:59:51.1 7 b.go:2] forbidden, try 2",
        "1969-12-31T23:59:52+0000 w kubelet[7]: I1231 23:59:52.1 7 c.go:3] information",
        "1969-12-31T23:59:53+0000 w kubelet[7]: E1231 23:59:53.1 7 d.go:4] Error syncing pod",
        "1969-12-31T23:59:54+0000 w kubelet[7]: E1231 23:59:54.1 7 e.go:5] no lease",
    ];
    examined.set("worker-1", "kubelet", RunState::Running, &log);
    let expected = ["no status", "kubelet logs: no lease", "kubelet logs: forbidden, try 2"];
    let expected = expected.map(|line| format!("worker-1: {line}"));
    assert_eq!(examined.report().findings[0].evidence, expected);
}

#[test]
fn rules_and_routes_count_only_for_lost_packets() {
    let mut examined = Examined::healthy();
    let outcomes = &mut examined.node("worker-1").outcomes;
    outcomes.dropping_rules = vec!["-A FORWARD -j DROP".to_owned()];
    outcomes.machine = reported(Cause::RoutesMissing, "");
    assert_eq!(examined.findings(), [""; 0]);
    examined.node("worker-1").dns.values_mut().for_each(|answer| *answer = DnsAnswer::Never);
    assert_eq!(examined.findings(), ["routes-missing worker-1"]);
    examined.node("worker-1").outcomes.machine.clear();
    assert!(examined.report().findings[0].evidence[1].ends_with("-A FORWARD -j DROP"));
}

#[test]
fn only_a_taint_of_the_start_is_a_finding() {
    let mut examined = Examined::healthy();
    let nodes = &mut examined.gathered.objects.as_mut().unwrap().nodes;
    nodes[0].taints = vec!["node.cloudprovider.kubernetes.io/uninitialized".to_owned()];
    nodes[1].taints = vec!["dedicated".to_owned()];
    assert_eq!(examined.findings(), ["startup-taint-left cp-1"]);
    facts_mut(&mut examined.gathered.survey.observed, "cp-1").machine.up_ms = 30_000;
    assert_eq!(examined.findings(), [""; 0], "it is booting");
}

#[test]
fn control_plane_with_another_key_is_named() {
    let mut examined = Examined::healthy();
    for (plane, keys) in PLANES.into_iter().zip(["a", "b", "c a"]) {
        let keys = keys.split(' ').map(str::to_owned).collect();
        examined.node(plane).outcomes.shared_keys.insert("sa.pub".to_owned(), keys);
    }
    assert_eq!(examined.findings(), ["shared-keys-differ cp-2"]);
}

#[test]
fn empty_service_explains_all_nodes_without_dns() {
    let mut examined = Examined::healthy();
    for node in PLANES {
        examined.node(node).dns.insert(DNS_SERVICE.into(), DnsAnswer::Never);
        examined.node(node).outcomes.cluster = Some(reported(Cause::DnsNotSelected, ""));
    }
    assert_eq!(examined.findings(), ["dns-not-selected"]);
}

#[test]
fn lost_authority_is_named() {
    let mut examined = Examined::healthy();
    facts_mut(&mut examined.gathered.survey.observed, "worker-1").kubernetes.ca = None;
    assert_eq!(examined.findings(), ["foreign-authority worker-1"]);
}

#[test]
fn changed_host_name_explains_a_node_that_is_not_ready() {
    let mut examined = Examined::healthy();
    examined.node("worker-1").outcomes.machine = reported(Cause::HostNameChanged, "");
    assert_eq!(examined.findings(), [""; 0], "its kubelet has not restarted yet");
    examined.set_not_ready("worker-1");
    assert_eq!(examined.findings(), ["host-name-changed worker-1"]);
}
