//! The files of nodes follow their addresses.

use quorate_proto::EtcdMember;
use quorate_proto::goal::{HostGoal, ServerMove};

use super::repairs::{apply_alone, joined};
use super::*;
use crate::kubeadm::{CONTROLLER_MANAGER_CONF, KUBELET_CONF, KUBELET_FLAGS, manifest};

const NEXT: [u8; 4] = [198, 51, 100, 11];

fn moved() -> Goal {
    let on = KubeNode { address: NEXT.into(), ..sample::node(Entry::Init) };
    Goal::Host(HostGoal::ServersMoved(Box::new(ServerMove { on, restore: None })))
}

/// Returns the goals of a cluster with another endpoint, whose worker has moved.
pub(super) fn goals() -> [Goal; 4] {
    let [mut plane, mut worker] = [Entry::Init, Entry::Worker].map(sample::node);
    for node in [&mut plane, &mut worker] {
        "api.example.org".clone_into(&mut node.cluster.endpoint.host);
    }
    worker.address = NEXT.into();
    [
        moved(),
        Goal::Host(HostGoal::MoveNoted(true)),
        Goal::Cluster(ClusterGoal::ProxyRedirected(plane)),
        Goal::Kubeadm(KubeadmGoal::KubeletMoved, worker),
    ]
}

#[tokio::test]
async fn control_plane_notes_the_move_and_redirects_kube_proxy() {
    let (host, [_, noted, redirected, _]) = (initialised().await, goals());
    for goal in [noted, redirected] {
        assert!(!check(&goal, &host).await.is_satisfied(), "{}", goal.id());
        apply_alone(&goal, &host).await.unwrap();
        assert_satisfied(&goal, &host).await;
    }
    let kubeconfig = object(&host, KUBE_PROXY_CONFIG)["data"]["kubeconfig.conf"].to_string();
    assert!(kubeconfig.contains("https://api.example.org:6443"), "{kubeconfig}");
}

#[tokio::test]
async fn interrupted_kubelet_follows_with_its_node() {
    let [.., goal] = goals();
    for changes in 0.. {
        let (host, _) = joined(Entry::Worker).await;
        host.state().cluster.shared().api_servers.insert("api.example.org:6443".to_owned());
        host.state().put(KUBELET_FLAGS, "KUBELET_KUBEADM_ARGS=\"--node-ip=10.77.0.21 --v=2\"\n");
        host.interrupt_after(changes);
        let is_done = apply_alone(&goal, &host).await.is_ok();
        assert_eq!(check(&goal, &host).await.is_satisfied(), is_done, "{changes}");
        host.revive();
        apply_alone(&goal, &host).await.unwrap();
        assert_satisfied(&goal, &host).await;
        assert!(host.state().text(KUBELET_FLAGS).contains("--node-ip=198.51.100.11 --v=2"));
        assert!(host.state().text(KUBELET_CONF).contains("https://api.example.org:6443"));
        let reported = &object(&host, "/api/v1/nodes/worker-1")["status"]["addresses"][0];
        assert_eq!(reported["address"], "198.51.100.11");
        if is_done {
            assert!(changes > 0);
            break;
        }
    }
}

#[tokio::test]
async fn interrupted_move_keeps_edits_and_the_issuer() {
    let previous = sample::node(Entry::Init).address;
    let issuer = format!("\n# --service-account-issuer=https://{previous}\n");
    for changes in 0.. {
        let host = initialised().await;
        for (component, edit) in
            [("kube-apiserver", &issuer), ("kube-scheduler", &format!("\n# {previous}\n"))]
        {
            let edited = host.state().text(&manifest::path(component)) + edit;
            host.state().put(&manifest::path(component), &edited);
        }
        // The other member has swapped its address with this one.
        let peer_urls = vec![EtcdMember::peer_url(NEXT.into())];
        let other =
            EtcdMember { id: 9, name: "cp-2".to_owned(), peer_urls, learner: false, healthy: true };
        let cluster = host.state().cluster.clone();
        cluster.shared().members.push(other.clone());

        host.interrupt_after(changes);
        let is_done = apply_alone(&moved(), &host).await.is_ok();
        host.revive();
        apply_alone(&moved(), &host).await.unwrap();
        assert_satisfied(&moved(), &host).await;
        assert_eq!(cluster.shared().members[0].peer_urls, other.peer_urls);
        assert!(host.state().text(&manifest::path("kube-apiserver")).ends_with(&issuer));
        assert!(
            host.state().text(&manifest::path("kube-scheduler")).ends_with("# 198.51.100.11\n")
        );
        for path in [&manifest::path("etcd"), CONTROLLER_MANAGER_CONF] {
            assert!(!host.state().text(path).contains(&previous.to_string()), "{path}");
        }
        if is_done {
            assert!(changes > 0);
            break;
        }
    }
}
