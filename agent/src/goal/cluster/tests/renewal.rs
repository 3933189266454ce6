//! Renewals of certificates that expire soon, on a running control plane.

use quorate_proto::Drift;

use super::repairs::{apply_alone, drifts};
use super::*;
use crate::kubeadm::PKI;
use crate::node::facts;

const DAY_MS: u64 = 86_400_000;

/// Returns a control plane whose certificates expire in 65 days.
async fn aged() -> FakeHost {
    let host = initialised().await;
    host.state().machine.clock_ms += 300 * DAY_MS;
    host
}

fn goals() -> [Goal; 2] {
    [KubeadmGoal::Certificates, KubeadmGoal::Kubeconfigs]
        .map(|phase| Goal::Kubeadm(phase, sample::node(Entry::Init)))
}

fn restarts(host: &FakeHost) -> Vec<String> {
    host.history().into_iter().filter(|change| change.starts_with("killing")).collect()
}

#[tokio::test]
async fn expiring_certificates_are_renewed() {
    let host = aged().await;
    let authority = host.state().text(CA);
    let [certificates, kubeconfigs] = goals();
    assert_eq!(drifts(&certificates, &host).await.len(), 7);
    assert!(check(&kubeconfigs, &host).await.is_in_use(), "two components have to restart");
    for goal in goals() {
        apply_alone(&goal, &host).await.unwrap();
        assert_satisfied(&goal, &host).await;
    }
    assert_eq!(restarts(&host), ["killing kube-controller-manager", "killing kube-scheduler"]);
    assert_eq!(host.state().text(CA), authority);
    let held = facts::kubernetes(&host).await.unwrap().certificates;
    let expiry = |file: &str| held.iter().find(|held| held.path.ends_with(file)).unwrap().expires_s;
    assert_eq!(expiry("/apiserver.crt"), expiry("/scheduler.conf"));
}

#[tokio::test]
async fn valid_certificates_are_renewed_on_request() {
    let host = initialised().await;
    let [certificates, _] = goals();
    assert_satisfied(&certificates, &host).await;
    let now_s = i64::try_from(host.state().machine.clock_ms / 1000).unwrap();
    let until_s = now_s + 364 * 86_400;
    let node = node_with(|node| node.cluster.renew_before_s = Some(until_s));
    let requested = Goal::Kubeadm(KubeadmGoal::Certificates, node);
    assert_satisfied(&requested, &host).await;
    host.state().machine.clock_ms += 2 * DAY_MS;
    let node = node_with(|node| node.cluster.renew_before_s = Some(until_s + 2 * 86_400));
    let requested = Goal::Kubeadm(KubeadmGoal::Certificates, node);
    assert!(!check(&requested, &host).await.is_satisfied());
    apply_alone(&requested, &host).await.unwrap();
    assert_satisfied(&requested, &host).await;
}

/// A component that was not restarted would use its former certificate until that expires.
#[tokio::test]
async fn interrupted_renewal_restarts_components() {
    for changes in 0.. {
        let host = aged().await;
        let [_, kubeconfigs] = goals();
        host.interrupt_after(changes);
        let done = apply_alone(&kubeconfigs, &host).await.is_ok();
        host.revive();
        apply_alone(&kubeconfigs, &host).await.unwrap();
        assert_satisfied(&kubeconfigs, &host).await;
        let restarts = restarts(&host);
        for component in ["kube-controller-manager", "kube-scheduler"] {
            let name = format!("killing {component}");
            assert!(restarts.contains(&name), "{component}, aborted after {changes} changes");
        }
        if done {
            assert!(changes > 3);
            return;
        }
    }
}

#[tokio::test]
async fn former_certificate_of_running_api_server_differs() {
    let host = initialised().await;
    let [certificates, _] = goals();
    let server = "10.77.0.11:6443".parse().unwrap();
    let former = host.state().text(CA);
    host.state().served_certificates.insert(server, former);
    let expected =
        Drift::new("certificate of the API server", "a former one", format!("{PKI}/apiserver.crt"));
    assert_eq!(drifts(&certificates, &host).await, [expected]);
}
