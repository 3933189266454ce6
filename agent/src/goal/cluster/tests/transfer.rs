//! The transfer of the authorities before an API server runs.

use quorate_proto::goal::{HostGoal, Transfer};
use quorate_proto::{Machine, Term};

use super::*;
use crate::kubeadm::kubeconfig::Kubeconfig;
use crate::kubeadm::{CA_KEY, KUBELET_CONF, transfer};
use crate::node::facts;

pub(super) fn goals() -> [Goal; 3] {
    let (sender, recipient) = (sample::node(Entry::Init), sample::node(Entry::ControlPlane));
    let sealed = Transfer::new(sender.clone(), recipient.node.clone());
    [
        HostGoal::AuthoritiesRequested,
        HostGoal::AuthoritiesSealed(Box::new(sealed)),
        HostGoal::AuthoritiesReceived(Box::new(Transfer::new(recipient, sender.node))),
    ]
    .map(Goal::Host)
}

/// Adds the message of the peer, as the coordinator does.
pub(super) async fn completed(goal: &Goal, peer: &FakeHost) -> Goal {
    let facts = json!({
        "node": "peer",
        "agent_version": "",
        "machine": Machine::default(),
        "term": Term::default(),
        "kubernetes": facts::kubernetes(peer).await.unwrap(),
    });
    let mut goal = goal.clone();
    goal.complete(&serde_json::from_value(facts).unwrap());
    goal.validate().unwrap();
    goal
}

/// Returns a sender that has encrypted its authorities, their recipient, and its goal.
async fn sealed() -> (FakeHost, FakeHost, Goal) {
    let (sender, material) = prepared(&init_goals()[..2], None).await;
    let (recipient, [requested, sealed, received]) = (machine(), goals());
    bring_up(&[requested], &recipient, &material).await;
    bring_up(&[completed(&sealed, &recipient).await], &sender, &material).await;
    let received = completed(&received, &sender).await;
    (sender, recipient, received)
}

#[tokio::test]
async fn credentials_need_no_api_server() {
    let (sender, recipient, received) = sealed().await;
    let key = sender.state().text(CA_KEY);
    assert!(!serde_json::to_string(&received).unwrap().contains(key.lines().nth(1).unwrap()));
    let goals = [&[received], &joining(Entry::ControlPlane)[..2]].concat();
    bring_up(&goals, &recipient, &material(&sender)).await;
    assert_eq!(recipient.state().text(CA_KEY), key);
    assert_eq!(recipient.state().modes[CA_KEY], 0o600);
    assert_eq!(transfer::facts(&recipient).await.unwrap(), None);
}

#[tokio::test]
async fn kubelet_starts_without_a_token() {
    let (sender, host, received) = sealed().await;
    let (goals, material) = (joining(Entry::ControlPlane), material(&sender));
    let server = || Kubeconfig::parse(host.state().text(KUBELET_CONF).as_bytes()).unwrap().server;
    bring_up(&[&[received], &goals[..2]].concat(), &host, &material).await;
    bring_up_interrupted(&goals[2..3], &host, &material).await;
    assert_eq!(server(), "https://10.77.0.10:6443");
    bring_up_interrupted(&goals[6..7], &host, &material).await;
    assert_eq!(server(), "https://10.77.0.12:6443");
}

#[tokio::test]
async fn interrupted_receipt_is_completed() {
    for changes in 0.. {
        let (sender, recipient, received) = sealed().await;
        recipient.interrupt_after(changes);
        if apply(&received, &recipient, &material(&sender)).await.is_ok() {
            return assert!(changes > 8, "{changes}");
        }
        recipient.revive();
        // With this key, the node could become the init control plane.
        if !recipient.state().text(CA_KEY).is_empty() {
            assert_satisfied(&received, &recipient).await;
        }
        bring_up(&[received], &recipient, &material(&sender)).await;
    }
}

#[tokio::test]
async fn recipient_after_reboot_writes_nothing() {
    let (sender, recipient, received) = sealed().await;
    transfer::end(&recipient).await.unwrap();
    bring_up(&goals()[..1], &recipient, &material(&sender)).await;
    let history = recipient.history();
    apply(&received, &recipient, &material(&sender)).await.unwrap_err();
    assert_eq!(recipient.history(), history);
}

#[tokio::test]
async fn other_authority_is_not_replaced() {
    let (sender, recipient, received) = sealed().await;
    let (other, _) = prepared(&init_goals()[..1], None).await;
    let own = other.state().text(CA);
    assert_ne!(own, sender.state().text(CA));
    recipient.state().put(CA, &own);
    apply(&received, &recipient, &material(&sender)).await.unwrap_err();
    assert_eq!(recipient.state().text(CA), own);
}
