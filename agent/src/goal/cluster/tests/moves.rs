//! The files of a control plane follow its address.

use quorate_proto::EtcdMember;
use quorate_proto::goal::ServerMove;

use super::repairs::apply_alone;
use super::*;
use crate::kubeadm::{CONTROLLER_MANAGER_CONF, manifest};

const NEXT: [u8; 4] = [198, 51, 100, 11];

fn moved() -> Goal {
    let on = KubeNode { address: NEXT.into(), ..sample::node(Entry::Init) };
    Goal::Host(HostGoal::ServersMoved(Box::new(ServerMove { on, restore: None })))
}

#[tokio::test]
async fn interrupted_move_keeps_edits_and_the_issuer() {
    let previous = sample::node(Entry::Init).address;
    let issuer = format!("# --service-account-issuer=https://{previous}\n");
    for changes in 0.. {
        let host = initialised().await;
        for (component, edit) in
            [("kube-apiserver", &issuer), ("kube-scheduler", &format!("# {previous}\n"))]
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
