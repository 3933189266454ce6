//! Changes of a running kubelet: its certificates, its checkpoints and its Node.

use std::time::Duration;

use super::repairs::{apply_alone, joined};
use super::*;
use crate::goal::difference;
use crate::host::Clock as _;
use crate::host::systemd::systemctl;
use crate::kubeadm::{CA_KEY, KUBELET_CONFIG, KUBELET_PEM, KUBELET_SELF_SIGNED};

fn of_worker(goal: KubeadmGoal) -> Goal {
    Goal::Kubeadm(goal, sample::node(Entry::Worker))
}

#[tokio::test]
async fn young_setting_is_spared_unless_the_kubelet_exits() {
    for (verb, exits, is_spared) in
        [("restart", false, true), ("stop", false, true), ("restart", true, false)]
    {
        let ((host, _), goal) =
            (joined(Entry::Worker).await, of_worker(KubeadmGoal::KubeletStarted));
        host.state().systemd.services.entry("containerd".to_owned()).or_default().active = true;
        host.pause(Duration::from_secs(60)).await;
        let config = host.state().text(KUBELET_CONFIG);
        host.state().put(KUBELET_CONFIG, &config.replacen('{', r#"{"maxPods": 200, "#, 1));
        systemctl(&host, verb, "kubelet").await.unwrap();
        let judged = difference::collected(check(&goal, &host));
        let crash_loop = async {
            loop {
                if exits {
                    systemctl(&host, "restart", "kubelet").await.unwrap();
                }
                tokio::task::yield_now().await;
            }
        };
        // In this order, the kubelet restarts during each pause of the check.
        let (_, noted) = tokio::select! {
            biased;
            never = crash_loop => never,
            judged = judged => judged,
        };
        assert_eq!(noted[0].is_working_addition, is_spared, "{verb} {exits}: {:?}", noted[0].lines);
    }
}

#[tokio::test]
async fn certificate_stays_until_its_successor_works() {
    let ((host, _), next) = (joined(Entry::Worker).await, initialised().await);
    let (cluster, goal) =
        (host.state().cluster.clone(), of_worker(KubeadmGoal::KubeletCertificate));
    host.state().put(CA, &next.state().text(CA));
    let former = host.state().text(KUBELET_PEM);
    assert!(check(&goal, &host).await.is_in_use());
    // The second attempt gets a certificate of the former authority.
    for dead in ["certificatesigningrequests", "pods"] {
        cluster.shared().behind_dead_webhook = [dead].into();
        apply_alone(&goal, &host).await.unwrap_err();
        assert_eq!(host.state().text(KUBELET_PEM), former);
    }
    cluster.shared().signing_key = next.state().text(CA_KEY).into();
    for changes in 0..20 {
        if check(&goal, &host).await.is_satisfied() {
            break;
        }
        host.interrupt_after(changes);
        apply_alone(&goal, &host).await.ok();
        host.revive();
    }
    assert_satisfied(&goal, &host).await;
    assert!(host.state().systemd.active("kubelet"));
}

#[tokio::test]
async fn only_another_policy_removes_the_checkpoint() {
    const STATE: &str = "/var/lib/kubelet/cpu_manager_state";
    let host = initialised().await;
    for (policy, is_kept) in [("none", true), ("static", false), ("none", false)] {
        host.state().put(STATE, "{}");
        let setting = ("cpuManagerPolicy".to_owned(), policy.into());
        let node = node_with(|node| node.cluster.kubelet.extend([setting]));
        bring_up(&[Goal::Kubeadm(KubeadmGoal::KubeletStarted, node)], &host, &material(&host))
            .await;
        assert_eq!(host.state().files.contains_key(STATE), is_kept, "{policy}");
    }
}

#[tokio::test]
async fn only_a_workers_report_ends_the_probation() {
    for (entry, is_shorter) in [(Entry::Worker, true), (Entry::ControlPlane, false)] {
        let (init_node, _) = prepared(&init_goals()[..14], None).await;
        let (host, material) = prepared(&joining(entry), Some(&init_node)).await;
        let (mut node, started_ms) = (sample::node(entry), host.state().uptime_ms);
        node.cluster.kubelet.insert("maxPods".to_owned(), 99.into());
        bring_up(&[Goal::Kubeadm(KubeadmGoal::KubeletStarted, node)], &host, &material).await;
        assert_eq!(host.state().uptime_ms - started_ms < 8_000, is_shorter, "{entry:?}");
    }
}

#[tokio::test]
async fn expiring_self_signed_certificate_is_renewed() {
    let ((host, _), goal) = (joined(Entry::Worker).await, of_worker(KubeadmGoal::KubeletStarted));
    for (year, is_valid) in [(1971, true), (1970, false)] {
        let mut certificate = rcgen::CertificateParams::default();
        certificate.not_after = rcgen::date_time_ymd(year, 1, 2);
        let certificate = certificate
            .self_signed(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
            .unwrap();
        host.state().put(KUBELET_SELF_SIGNED, &certificate.pem());
        assert_eq!(check(&goal, &host).await.is_in_use(), !is_valid);
        apply_alone(&goal, &host).await.unwrap();
        assert_eq!(host.state().files.contains_key(KUBELET_SELF_SIGNED), is_valid);
    }
}

#[tokio::test]
async fn deleted_node_registers_with_a_new_bridge() {
    const BRIDGE: &str = "/sys/class/net/cni0";
    let goal = of_worker(KubeadmGoal::NodeRegistered);
    for changes in 0..5 {
        let (host, _) = joined(Entry::Worker).await;
        host.state().cluster.shared().objects.remove("/api/v1/nodes/worker-1").unwrap();
        // It has no static pods.
        host.state().cluster.shared().lost.insert("worker-1".to_owned());
        host.state().put("/run/flannel/subnet.env", "FLANNEL_SUBNET=10.244.9.1/24\n");
        host.state().put(BRIDGE, "10.244.3.1");
        host.interrupt_after(changes);
        let is_done = apply_alone(&goal, &host).await.is_ok();
        assert_eq!(check(&goal, &host).await.is_satisfied(), is_done);
        host.revive();
        apply_alone(&goal, &host).await.unwrap();
        assert_satisfied(&goal, &host).await;
        assert!(!host.state().files.contains_key(BRIDGE));
    }
}

#[tokio::test]
async fn pods_outside_of_the_new_subnet_restart() {
    let ((host, _), goal) = (joined(Entry::Worker).await, of_worker(KubeadmGoal::NodeRegistered));
    host.state().put("/run/quorate/registered-again", "");
    edit(&host, "/api/v1/nodes/worker-1", |it| {
        it["metadata"]["creationTimestamp"] = "2026-03-02T12:00:00Z".into();
        it["spec"]["podCIDRs"] = json!(["10.244.9.0/24"]);
    });
    for (name, address, is_on_host) in [
        ("outside", "10.244.3.7", false),
        ("inside", "10.244.9.7", false),
        ("host", "10.77.0.21", true),
    ] {
        edit(&host, &format!("/api/v1/namespaces/shop/pods/{name}"), |it| {
            let spec = json!({"nodeName": "worker-1", "hostNetwork": is_on_host});
            *it = json!({"spec": spec, "status": {"podIPs": [{"ip": address}]}});
        });
    }
    let (sender, mut events) = mpsc::unbounded_channel();
    let work = Work { progress: &Progress::new(sender), material: None };
    of(&goal).apply(&host, &work).await.unwrap();
    let texts = std::iter::from_fn(|| events.try_recv().ok()).map(|it| format!("{it:?}"));
    let restarts = Vec::from_iter(texts.filter(|it| it.contains("restarting pod")));
    assert!(matches!(&restarts[..], [only] if only.contains("shop/outside")), "{restarts:?}");
}
