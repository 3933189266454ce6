//! Kubelets get serving certificates that the cluster has signed.

use insta::assert_snapshot;
use quorate_proto::goal::Kubelet;

use super::repairs::apply_alone;
use super::*;
use crate::host::fake::cluster::serving::{path, request};
use crate::kubeadm::{KUBELET_CONFIG, KUBELET_SERVER_PEM};
use crate::node::facts;

/// The clock of a fake machine is at its start.
const NOW: &str = "1970-01-01T00:00:00Z";

fn kubelet(node: &str, address: &str) -> Kubelet {
    let (address, second_address) = (address.parse().unwrap(), "fd00::21".parse().ok());
    Kubelet { node: sample::name(node), address, second_address, port: 10_250 }
}

/// Returns the goals of a cluster with two workers, of which the first gets its certificate.
pub(super) fn goals() -> [Goal; 2] {
    let kubelets = [kubelet("worker-1", "10.77.0.21"), kubelet("worker-2", "10.77.0.22")];
    [
        Goal::Cluster(ClusterGoal::KubeletServing(kubelets[0].clone())),
        Goal::Cluster(ClusterGoal::KubeletRequests(kubelets.into())),
    ]
}

pub(super) fn recorded() -> Goal {
    let others = vec![kubelet("worker-2", "10.77.0.22"), kubelet("worker-3", "10.77.0.23")];
    Goal::Cluster(ClusterGoal::KubeletsRecorded(others))
}

/// Returns a control plane with these requests.
async fn with_requests(requests: &[Value]) -> FakeHost {
    let host = initialised().await;
    let cluster = host.state().cluster.clone();
    for request in requests {
        let path = path(request["metadata"]["name"].as_str().unwrap());
        cluster.shared().objects.insert(path, request.clone());
    }
    host
}

fn approved(host: &FakeHost) -> Vec<String> {
    let cluster = host.state().cluster.clone();
    let objects = cluster.shared().objects.clone();
    let approved = objects.values().filter(|it| it.pointer("/status/conditions").is_some());
    approved.map(|it| it["metadata"]["name"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn interrupted_approval_continues() {
    for goal in goals() {
        for changes in 0.. {
            let names = ["worker-1", "10.77.0.21", "fd00::21"];
            let host = with_requests(&[
                request("csr-1", "worker-1", &names, NOW),
                request("csr-2", "worker-2", &["worker-2", "10.77.0.22"], NOW),
            ])
            .await;
            assert!(!check(&goal, &host).await.is_satisfied());
            host.interrupt_after(changes);
            let done = apply_alone(&goal, &host).await.is_ok();
            host.revive();
            apply_alone(&goal, &host).await.unwrap();
            assert_satisfied(&goal, &host).await;
            if done {
                assert!(changes > 0);
                break;
            }
        }
    }
}

#[tokio::test]
async fn only_request_of_own_node_is_approved() {
    let own = || request("csr-1", "worker-1", &["worker-1", "10.77.0.21"], NOW);
    let with = |change: &dyn Fn(&mut Value)| {
        let mut request = own();
        change(&mut request);
        request
    };
    let wrong = [
        request("csr-1", "worker-1", &["worker-1", "10.77.0.11"], NOW),
        request("csr-1", "worker-1", &["worker-1", "kubernetes.default.svc"], NOW),
        with(&|it| {
            let other = request("csr-1", "worker-2", &["worker-1"], NOW);
            it["spec"]["request"] = other["spec"]["request"].clone();
        }),
        with(&|it| it["spec"]["groups"] = json!(["system:authenticated"])),
        with(&|it| it["spec"]["usages"] = json!(["digital signature", "client auth"])),
        with(&|it| it["spec"]["request"] = "AAAA".into()),
    ];
    let mut reasons = Vec::new();
    for wrong in wrong {
        let beside = request("csr-2", "worker-2", &["worker-2", "10.77.0.22"], NOW);
        let host = with_requests(&[wrong, beside]).await;
        let [serving, requests] = goals();
        let error = apply_alone(&serving, &host).await.unwrap_err();
        assert!(matches!(error, HostError::Refused(_)), "{error}");
        assert_eq!(approved(&host), [""; 0]);
        let error = apply_alone(&requests, &host).await.unwrap_err();
        assert_eq!(approved(&host), ["csr-2"], "{error}");
        reasons.push(error.to_string());
    }
    reasons.dedup();
    assert_snapshot!(reasons.join("\n"));
}

#[tokio::test]
async fn one_step_approves_the_requests_of_all_recorded_kubelets() {
    let host = with_requests(&[
        request("csr-1", "worker-1", &["worker-1", "10.77.0.21"], NOW),
        request("csr-2", "worker-2", &["worker-2", "10.77.0.22"], NOW),
        request("csr-3", "worker-3", &["worker-3", "10.77.0.11"], NOW),
        request("csr-4", "worker-4", &["worker-4", "10.77.0.24"], NOW),
    ])
    .await;
    let recorded = recorded();
    assert!(!check(&recorded, &host).await.is_satisfied());
    apply_alone(&recorded, &host).await.unwrap();
    assert_satisfied(&recorded, &host).await;
    let [serving, _] = goals();
    apply_alone(&serving, &host).await.unwrap();
    assert_eq!(approved(&host), ["csr-1", "csr-2"]);
}

#[tokio::test]
async fn request_for_a_previous_address_is_ignored() {
    for (reported, is_satisfied) in [("10.244.251.1", false), ("10.77.0.21", true)] {
        let host = with_requests(&[request("csr-1", "worker-1", &["10.244.251.1"], NOW)]).await;
        let status = json!({"addresses": [{"type": "InternalIP", "address": reported}]});
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "worker-1"}, "status": status});
        let cluster = host.state().cluster.clone();
        cluster.shared().objects.insert("/api/v1/nodes/worker-1".to_owned(), node);
        let [_, requests] = goals();
        assert_eq!(apply_alone(&requests, &host).await.is_ok(), is_satisfied, "{reported}");
        assert_eq!(check(&requests, &host).await.is_satisfied(), is_satisfied, "{reported}");
        assert_eq!(approved(&host), [""; 0]);
    }
}

#[tokio::test]
async fn only_latest_requests_are_approved() {
    let names = ["worker-1", "10.77.0.21"];
    let host = with_requests(&[
        request("csr-1", "worker-1", &names, "1970-01-01T23:50:00Z"),
        request("csr-2", "worker-1", &names, "1970-01-01T23:55:00Z"),
        request("csr-3", "worker-2", &["worker-2"], "1970-01-01T20:00:00Z"),
        request("csr-4", "worker-2", &["worker-2"], "1970-01-01T23:55:00Z"),
        request("csr-5", "worker-3", &["worker-3"], "1970-01-01T23:55:00Z"),
    ])
    .await;
    host.state().machine.clock_ms = 86_400_000;
    let [_, requests] = goals();
    apply_alone(&requests, &host).await.unwrap();
    assert_eq!(approved(&host), ["csr-2", "csr-4"]);
    assert_satisfied(&requests, &host).await;
}

#[tokio::test]
async fn unused_serving_certificate_is_not_listed() {
    let host = initialised().await;
    let certificate = host.state().text(CA);
    host.state().put(KUBELET_SERVER_PEM, &certificate);
    for (settings, listed) in [("{}", 0), (r#"{"serverTLSBootstrap": true}"#, 1)] {
        host.state().put(KUBELET_CONFIG, settings);
        let held = facts::kubernetes(&host).await.unwrap().certificates;
        let serving = held.iter().filter(|held| held.path == KUBELET_SERVER_PEM);
        assert_eq!(serving.count(), listed, "{settings}");
    }
}

#[tokio::test]
async fn kubelet_without_request_times_out() {
    let host = initialised().await;
    let [serving, requests] = goals();
    apply_alone(&requests, &host).await.unwrap();
    assert_satisfied(&requests, &host).await;
    let own = host.state().text(CA);
    let server = "10.77.0.21:10250".parse().unwrap();
    host.state().served_certificates.insert(server, own);
    let HostError::WaitTimeout(why) = apply_alone(&serving, &host).await.unwrap_err() else {
        panic!("not timed out")
    };
    assert_snapshot!(why);
}
