//! The rotation of the keys that control planes share.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use quorate_proto::goal::KeyStage::{Complete, Renewed, Retired, Signing, Trusted};
use quorate_proto::goal::{HostGoal, KeyChange, KeyStage, NextKeys, Transfer, encryption_path};
use quorate_proto::unhex;

use super::transfer::completed;
use super::*;
use crate::kubeadm::keyring::{Keyring, Part, SA_KEY};
use crate::kubeadm::{ETCD_CA, etcd_origin, pki};

const STAGES: [KeyStage; 5] = [Trusted, Signing, Renewed, Retired, Complete];
const PARTS: [Part; 3] = [Part::ServiceAccounts, Part::FrontProxy, Part::Etcd];

pub(super) fn goals() -> [Goal; 5] {
    let id = Sha256::of(b"next");
    [
        creation(),
        sealing(&sample::node(Entry::ControlPlane)),
        change(&id, Trusted),
        Goal::Host(HostGoal::TokensRenewed(id)),
        Goal::Cluster(ClusterGoal::RetiredAuthoritiesRemoved),
    ]
}

fn creation() -> Goal {
    Goal::Host(HostGoal::NextKeys(Box::new(NextKeys::created(sample::node(Entry::Init)))))
}

fn sealing(recipient: &KubeNode) -> Goal {
    let transfer = Transfer::new(sample::node(Entry::Init), recipient.node.clone());
    Goal::Host(HostGoal::NextKeysSealed(Box::new(transfer)))
}

fn change(id: &Sha256, stage: KeyStage) -> Goal {
    let change = KeyChange::new(sample::node(Entry::Init), id.clone(), stage);
    Goal::Host(HostGoal::KeysChanged(Box::new(change)))
}

/// Creates the keys of a rotation, and returns its ID.
async fn begin(host: &FakeHost) -> Sha256 {
    bring_up(&[creation()], host, &sample::material()).await;
    Keyring::read(host).await.unwrap().progress().unwrap().id.clone()
}

async fn send(sender: &FakeHost, recipient: &FakeHost, on: KubeNode) -> Result<(), HostError> {
    let material = sample::material();
    let id = begin(sender).await;
    bring_up(&[Goal::Host(HostGoal::AuthoritiesRequested)], recipient, &material).await;
    bring_up(&[completed(&sealing(&on), recipient).await], sender, &material).await;
    let next = NextKeys::received(Transfer::new(on, sample::name("cp-1")), id);
    let goal = completed(&Goal::Host(HostGoal::NextKeys(Box::new(next))), sender).await;
    apply(&goal, recipient, &material).await
}

#[tokio::test]
async fn keys_are_trusted_before_they_are_used() {
    let host = initialised().await;
    let material = sample::material();
    let [configured, rewritten] = encryption::goals(1);
    bring_up(&encryption::goals(1), &host, &material).await;
    let previous = PARTS.map(|part| host.state().text(part.public_path()));
    let origin = etcd_origin::read(&host).await.unwrap();
    let id = begin(&host).await;
    assert!(matches!(check(&change(&id, Signing), &host).await, Finding::Refused { .. }));
    for stage in STAGES {
        bring_up(&[change(&id, stage)], &host, &material).await;
        for (part, previous) in PARTS.iter().zip(&previous) {
            let file = host.state().text(part.public_path());
            assert_eq!(file.starts_with(previous), stage < Signing, "{stage:?} {part:?}");
            assert_eq!(file.contains(previous), stage < Retired, "{stage:?} {part:?}");
        }
        let file: Value =
            serde_json::from_str(&host.state().text(&encryption_path(&[1, 0]))).unwrap();
        let keys = file.pointer("/resources/0/providers/0/secretbox/keys").unwrap();
        let are_previous =
            Vec::from_iter(keys.as_array().unwrap().iter().map(|key| key["name"] == "key-1"));
        assert_eq!(are_previous, [stage < Signing, stage >= Signing]);
        assert_eq!(check(&rewritten, &host).await.is_satisfied(), stage < Renewed);
        assert_eq!(etcd_origin::read(&host).await.unwrap(), origin);
        assert_satisfied(&configured, &host).await;
        assert_satisfied(&init_goals()[0], &host).await;
    }
}

#[tokio::test]
async fn interrupted_stage_is_completed() {
    let material = sample::material();
    for changes in 0.. {
        let host = initialised().await;
        let id = begin(&host).await;
        let mut was_interrupted = false;
        for goal in STAGES.map(|stage| change(&id, stage)) {
            host.interrupt_after(changes);
            was_interrupted |= apply(&goal, &host, &material).await.is_err();
            host.revive();
            bring_up(&[goal], &host, &material).await;
            assert_satisfied(&init_goals()[0], &host).await;
        }
        if !was_interrupted {
            return assert!(changes > 10, "{changes}");
        }
    }
}

#[tokio::test]
async fn only_a_control_plane_gets_all_keys() {
    let sender = initialised().await;
    let (plane, _) = prepared(&joining(Entry::ControlPlane), Some(&sender)).await;
    send(&sender, &plane, sample::node(Entry::ControlPlane)).await.unwrap();
    assert_eq!(plane.state().text(SA_KEY), sender.state().text(SA_KEY));

    let member = machine();
    member.state().put(ETCD_CA, &sender.state().text(ETCD_CA));
    let on = KubeNode { entry: Entry::Member, ..sample::node(Entry::Worker) };
    send(&sender, &member, on).await.unwrap();
    let Keyring { signing, seeds, rotation, .. } = Keyring::read(&member).await.unwrap();
    assert!(signing.is_none() && seeds.is_empty());
    assert_eq!(Vec::from_iter(rotation.unwrap().pairs.into_keys()), [Part::Etcd]);
}

#[tokio::test]
async fn later_member_starts_at_the_stage_of_its_ca() {
    let sender = initialised().await;
    let id = begin(&sender).await;
    for stage in [Trusted, Signing] {
        bring_up(&[change(&id, stage)], &sender, &sample::material()).await;
        let member = machine();
        member.state().put(ETCD_CA, &sender.state().text(ETCD_CA));
        send(&sender, &member, KubeNode { entry: Entry::Member, ..sample::node(Entry::Worker) })
            .await
            .unwrap();
        assert_eq!(Keyring::read(&member).await.unwrap().progress().unwrap().stage, stage);
    }
}

#[tokio::test]
async fn keys_of_an_administrator_are_not_replaced() {
    let sender = initialised().await;
    let (plane, _) = prepared(&joining(Entry::ControlPlane), Some(&sender)).await;
    plane.state().put(SA_KEY, "another key");
    send(&sender, &plane, sample::node(Entry::ControlPlane)).await.unwrap_err();
    assert_eq!(plane.state().text(SA_KEY), "another key");

    plane.state().put(ETCD_CA, &sender.state().text(ETCD_CA).repeat(2));
    assert!(matches!(check(&creation(), &plane).await, Finding::Refused { .. }));
}

#[tokio::test]
async fn only_tokens_of_the_previous_key_count() {
    let [.., renewed, _] = goals();
    let finding = async |directory: &str, key: &str, expires_s: i64| {
        let kid = URL_SAFE_NO_PAD.encode(unhex(Sha256::of(key.as_bytes()).as_str()).unwrap());
        let claims = json!({"sub": "system:serviceaccount:a:b", "exp": expires_s, "kubernetes.io": {"pod": {"uid": "1"}}});
        let token =
            [json!({"kid": kid}), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let host = machine();
        host.state().put(&format!("{directory}/token"), &token.join("."));
        check(&renewed, &host).await
    };
    let own = "/var/lib/kubelet/pods/1/volumes/kubernetes.io~projected/access";
    assert!(finding(own, "previous", i64::MAX).await.is_in_use());
    assert!(finding(own, "next", i64::MAX).await.is_satisfied());
    assert!(finding(own, "previous", -1).await.is_satisfied());
    assert!(finding(&own.replace('1', "2"), "previous", i64::MAX).await.is_satisfied());
    assert!(matches!(
        finding("/etc/cni/net.d", "previous", i64::MAX).await,
        Finding::Refused { .. }
    ));
}

#[tokio::test]
async fn only_retired_authorities_are_removed() {
    let host = initialised().await;
    let path = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
    let [previous, other] =
        [Part::FrontProxy, Part::Etcd].map(|part| host.state().text(part.public_path()));
    edit(&host, path, |map| {
        map["data"]["requestheader-client-ca-file"] = (previous + &other).into();
    });
    begin(&host).await;
    bring_up(&goals()[4..], &host, &sample::material()).await;
    assert_eq!(
        object(&host, path)["data"]["requestheader-client-ca-file"],
        pki::first_certificate(&other)
    );
}
