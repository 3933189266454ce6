//! Upgrades of a control plane.

use std::time::Duration;

use quorate_proto::goal::{ClusterGoal, EtcdGoal, HostGoal, KubeadmGoal, Package, Packages};
use quorate_proto::{EtcdMember, Finding, Goal};
use serde_json::json;

use super::{apply, bring_up, check, edit, initialised, material, node_with};
use crate::host::fake::FakeHost;
use crate::host::{Clock as _, Commands as _, HostError};

/// Returns the goals that change a running control plane to v1.35.5.
fn goals() -> Vec<Goal> {
    let node = || {
        node_with(|node| {
            node.cluster.version = "v1.35.5".parse().unwrap();
            node.cluster.package_version = "1.35.5-1.1".to_owned();
        })
    };
    vec![
        Goal::Cluster(ClusterGoal::ClusterConfig(node())),
        Goal::Kubeadm(KubeadmGoal::StaticPods, node()),
        Goal::Kubeadm(KubeadmGoal::KubeletStarted, node()),
    ]
}

/// Returns a control plane of v1.35.4 whose repository has a newer kubelet.
async fn outdated() -> FakeHost {
    let host = initialised().await;
    let newer = "1.35.5-1.1".to_owned();
    host.state().apt.offered.entry("kubelet".to_owned()).or_default().push(newer);
    host
}

#[tokio::test]
async fn newer_version_is_a_change_in_use() {
    let host = outdated().await;
    for goal in &goals()[1..] {
        let Finding::Drifted(drifts) = check(goal, &host).await else { panic!("{}", goal.id()) };
        assert!(drifts.iter().all(|drift| drift.in_use), "{drifts:?}");
    }
}

#[tokio::test]
async fn etcd_is_unknown_until_kubeadm_is_upgraded() {
    let host = outdated().await;
    let node = node_with(|node| node.cluster.version = "v1.35.5".parse().unwrap());
    let member = Goal::Etcd(EtcdGoal::EtcdMember(node));
    let finding = check(&member, &host).await;
    assert!(matches!(finding, Finding::Unknown { .. }), "{finding:?}");

    let newer = "1.35.5-1.1";
    host.state().apt.offered.entry("kubeadm".to_owned()).or_default().push(newer.to_owned());
    let packages = Packages { packages: vec![Package::pinned("kubeadm", newer)] };
    apply(&Goal::Host(HostGoal::Packages(packages)), &host, &material(&host)).await.unwrap();
    assert_eq!(check(&member, &host).await, Finding::Satisfied);
}

#[tokio::test]
async fn api_server_is_killed_after_etcd_is_requested() {
    let host = initialised().await;
    let node = node_with(|node| node.cluster.extra_args.etcd.set("log-level", "debug"));
    apply(&Goal::Etcd(EtcdGoal::EtcdMember(node)), &host, &material(&host)).await.unwrap();
    let history = host.history();
    let at = |change: &str| history.iter().position(|it| it == change);
    let requested = at("recreating /etc/kubernetes/manifests/etcd.yaml");
    assert!(requested.is_some() && requested < at("killing kube-apiserver"), "{history:#?}");
}

/// Returns the static pods and the member of the next minor version, which changes both.
fn next_minor(flag_of_api_server: &str) -> [Goal; 2] {
    let mut node = node_with(|node| node.cluster.version = "v1.36.3".parse().unwrap());
    node.cluster.extra_args.etcd.set("log-level", "debug");
    node.cluster.extra_args.api_server.set(flag_of_api_server, "2");
    [Goal::Kubeadm(KubeadmGoal::StaticPods, node.clone()), Goal::Etcd(EtcdGoal::EtcdMember(node))]
}

/// Requires that a node has made these changes in this order.
fn assert_order(host: &FakeHost, changes: &[&str]) {
    let history = host.history();
    let mut rest = history.iter();
    assert!(changes.iter().all(|change| rest.any(|made| made == change)), "{history:#?}");
}

#[tokio::test]
async fn minor_upgrade_starts_the_api_server_once() {
    let host = initialised().await;
    let [pods, member] = next_minor("v");
    apply(&pods, &host, &material(&host)).await.unwrap();
    assert_eq!(check(&member, &host).await, Finding::Satisfied);
    let etcd = "recreating /etc/kubernetes/manifests/etcd.yaml";
    assert_order(&host, &[etcd, "recreating /etc/kubernetes/manifests/kube-apiserver.yaml"]);
}

#[tokio::test]
async fn failed_api_server_is_rolled_back_without_etcd() {
    let host = initialised().await;
    let [pods, _] = next_minor("broken");
    apply(&pods, &host, &material(&host)).await.unwrap_err();
    let state = host.state();
    assert!(state.text("/etc/kubernetes/manifests/kube-apiserver.yaml").contains("v1.35.4"));
    assert!(state.text("/etc/kubernetes/manifests/etcd.yaml").contains("--log-level=debug"));
}

#[tokio::test]
async fn interrupted_minor_upgrade_continues() {
    for changes in 0.. {
        let host = initialised().await;
        let goals = next_minor("v");
        host.interrupt_after(changes);
        apply(&goals[0], &host, &material(&host)).await.ok();
        let was_interrupted = host.revive();
        for goal in &goals {
            apply(goal, &host, &material(&host)).await.unwrap();
            assert_eq!(check(goal, &host).await, Finding::Satisfied, "after {changes} changes");
        }
        if !was_interrupted {
            return;
        }
    }
}

#[tokio::test]
async fn clients_leave_before_etcd_ends() {
    let host = initialised().await;
    let node = node_with(|node| node.cluster.extra_args.etcd.set("log-level", "debug"));
    apply(&Goal::Etcd(EtcdGoal::EtcdMember(node)), &host, &material(&host)).await.unwrap();
    assert_order(
        &host,
        &["terminating kube-apiserver", "writing /etc/kubernetes/manifests/etcd.yaml"],
    );
}

#[tokio::test]
async fn api_server_may_use_its_shutdown_delay() {
    let host = initialised().await;
    let node = node_with(|node| node.cluster.extra_args.etcd.set("log-level", "debug"));
    let port = ((node.address, node.cluster.api_port).into(), "/".to_owned());
    host.state().pages.insert(port, String::new());
    let began_ms = host.uptime_ms();
    apply(&Goal::Etcd(EtcdGoal::EtcdMember(node)), &host, &material(&host)).await.unwrap();
    assert!(host.uptime_ms() - began_ms > 30_000, "it was killed while it listened");
}

#[tokio::test]
async fn clients_leave_only_for_a_new_minor_kubelet() {
    for (running, leave) in [("v1.34.3", true), ("v1.35.4", false), ("v1.36.3", true)] {
        let host = outdated().await;
        edit(&host, "/api/v1/nodes/cp-1", |node| {
            node["status"]["nodeInfo"]["kubeletVersion"] = running.into();
        });
        apply(&goals()[2], &host, &material(&host)).await.unwrap();
        let has_made = |change: &str| host.history().iter().any(|made| made == change);
        assert_eq!(has_made("terminating kube-apiserver"), leave, "{running}");
        assert!(!has_made("terminating etcd"), "the fake kubelet creates no successor");
    }
}

#[tokio::test]
async fn endpoint_outlives_a_kubelet_that_does_not_start() {
    let host = outdated().await;
    edit(&host, "/api/v1/nodes/cp-1", |node| {
        node["status"]["nodeInfo"]["kubeletVersion"] = "v1.34.3".into();
    });
    let Goal::Kubeadm(kind, mut node) = goals().remove(2) else { unreachable!() };
    let balancer = node.cluster.endpoint.to_string();
    node.cluster.endpoint.host = node.address.to_string();
    node.cluster.endpoint.port = node.cluster.api_port;
    let admin = host.state().text(crate::kubeadm::ADMIN_CONF);
    let admin = admin.replace(&balancer, &node.cluster.endpoint.to_string());
    host.state().put(crate::kubeadm::ADMIN_CONF, &admin);
    host.state().systemd.services.get_mut("kubelet").unwrap().exits_with = Some("");
    apply(&Goal::Kubeadm(kind, node), &host, &material(&host)).await.unwrap_err();
    assert!(host.history().contains(&"stopping kubelet".to_owned()));
    assert!(!host.history().iter().any(|change| change.ends_with("ing kube-apiserver")));
}

#[tokio::test]
async fn only_control_plane_frees_ports_for_successors() {
    let host = outdated().await;
    edit(&host, "/api/v1/nodes/cp-1", |node| {
        node["status"]["nodeInfo"]["kubeletVersion"] = "v1.34.3".into();
    });
    let Goal::Kubeadm(kind, mut node) = goals().remove(2) else { unreachable!() };
    node.cluster.control_planes.truncate(1);
    let (goal, material) = (Goal::Kubeadm(kind, node), material(&host));
    let kubelet = async {
        while !host.history().contains(&"stopping kubelet".to_owned()) {
            tokio::task::yield_now().await;
        }
        assert!(!host.history().iter().any(|change| change.ends_with("ing kube-apiserver")));
        for name in ["etcd", "kube-apiserver"] {
            host.state()
                .put(&format!("/var/log/pods/kube-system_{name}-cp-1_new/{name}/0.log"), "");
        }
    };
    futures_util::future::join(apply(&goal, &host, &material), kubelet).await.0.unwrap();
    assert_order(&host, &["stopping kubelet", "terminating etcd", "killing kube-apiserver"]);
}

/// Its arguments are those of the new one.
#[tokio::test]
async fn former_api_server_is_not_awaited_in_an_upgrade() {
    let host = outdated().await;
    host.pause(Duration::from_secs(10)).await;
    let former = host.processes("kube-apiserver").await.unwrap().remove(0);
    host.state().former_api_server = former.arguments;
    apply(&goals()[1], &host, &material(&host)).await.unwrap();
    assert!(host.history().contains(&"killing kube-apiserver".to_owned()));
    assert!(host.state().uptime_ms < 40_000, "it waited for the kubelet's grace period");
}

#[tokio::test]
async fn missing_package_leaves_the_kubelet_running() {
    let host = initialised().await;
    let error = apply(&goals()[2], &host, &material(&host)).await.unwrap_err();
    assert!(matches!(error, HostError::Refused(_)), "{error:?}");
    assert!(!host.history().contains(&"stopping kubelet".to_owned()));
    let Finding::Drifted(drifts) = check(&goals()[2], &host).await else { panic!("no drift") };
    assert!(drifts.iter().any(|drift| drift.in_use), "{drifts:?}");
}

/// It replaces the pod of etcd, and kills the former one.
#[tokio::test]
async fn etcd_leader_changes_before_the_kubelet() {
    let host = outdated().await;
    let cluster = host.state().cluster.clone();
    let own = cluster.shared().members[0].clone();
    cluster.shared().members.push(EtcdMember { id: 42, name: "cp-2".to_owned(), ..own });
    apply(&goals()[2], &host, &material(&host)).await.unwrap();
    let history = host.history();
    let at = |change: &str| history.iter().position(|it| it == change);
    let led = at("make the member 2a the leader");
    assert!(led.is_some() && led < at("stopping kubelet"), "{history:#?}");
}

#[tokio::test]
async fn replaced_controller_manager_awaits_a_leader() {
    const LEASE: &str =
        "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager";
    let stale = json!({"metadata": {}, "spec": {"renewTime": "2026-12-29T10:00:00.000000Z"}});
    for is_replaced in [true, false] {
        let host = outdated().await;
        edit(&host, LEASE, |it| *it = stale.clone());
        let (goal, material, begun_ms) = (goals().remove(2), material(&host), host.uptime_ms());
        let kubelet = async {
            while !host.history().contains(&"stopping kubelet".to_owned()) {
                tokio::task::yield_now().await;
            }
            if is_replaced {
                let pod = "/var/log/pods/kube-system_kube-controller-manager-cp-1_new";
                host.state().put(&format!("{pod}/kube-controller-manager/0.log"), "");
            }
        };
        // `tokio::join!` rotates its order, and would let the goal pass its only pause.
        futures_util::future::join(apply(&goal, &host, &material), kubelet).await.0.unwrap();
        let took_ms = host.uptime_ms() - begun_ms;
        assert_eq!(took_ms >= 30_000, is_replaced, "{took_ms} ms");
    }
}

#[tokio::test]
async fn interrupted_upgrade_continues() {
    for changes in 0.. {
        let host = outdated().await;
        let material = material(&host);
        host.interrupt_after(changes);
        let mut interrupted = false;
        for goal in goals() {
            interrupted = interrupted || apply(&goal, &host, &material).await.is_err();
        }
        host.revive();
        bring_up(&goals(), &host, &material).await;
        assert_eq!(host.state().apt.installed("kubelet").as_deref(), Some("1.35.5-1.1*"));
        if !interrupted {
            return; // every change was tested
        }
    }
}

/// Returns the goal that clients need no API that a version does not have.
pub(super) fn apis_of(version: &str) -> Goal {
    Goal::Cluster(ClusterGoal::RemovedApisUnused(version.parse().unwrap()))
}

/// The controller manager itself uses Endpoints, whose removal is not planned.
const METRICS: &str = r#"
# TYPE apiserver_requested_deprecated_apis gauge
apiserver_requested_deprecated_apis{group="",removed_release="",resource="endpoints",subresource="",version="v1"} 1
apiserver_requested_deprecated_apis{group="networking.k8s.io",removed_release="1.37",resource="servicecidrs",subresource="",version="v1beta1"} 1
apiserver_request_total{code="200",group="networking.k8s.io",resource="servicecidrs",version="v1beta1"} 2
"#;

#[tokio::test]
async fn requests_for_removed_apis_are_reported() {
    let host = initialised().await;
    let cluster = host.state().cluster.clone();
    cluster.shared().objects.insert("/metrics".to_owned(), json!(METRICS));
    assert_eq!(check(&apis_of("v1.36.4"), &host).await, Finding::Satisfied);
    let Finding::Drifted(drifts) = check(&apis_of("v1.37.0"), &host).await else { panic!() };
    let apis: Vec<&str> = drifts.iter().map(|drift| drift.what.as_str()).collect();
    assert_eq!(apis, ["servicecidrs.v1beta1.networking.k8s.io (removed in 1.37)"]);
}
