//! The replacement of the certificate authority on a single node. `tests/ca_rotation` plays it on a
//! whole cluster.

use quorate_proto::goal::{CaRotation, CaStage};

use super::repairs::drifts;
use super::*;
use crate::kubeadm::{CA_KEY, CROSS_CA};
use crate::node::facts;

const PHASES: [KubeadmGoal; 4] = [
    KubeadmGoal::NextAuthority,
    KubeadmGoal::NextAuthoritySealed,
    KubeadmGoal::KubeletClientUsed,
    KubeadmGoal::TrustedAuthorities,
];

/// Returns the goals of a replacement.
pub(super) fn goals() -> [Goal; 4] {
    PHASES.map(|phase| goal(phase, Some(rotation("PEM", "PEM"))))
}

fn goal(phase: KubeadmGoal, rotation: Option<CaRotation>) -> Goal {
    Goal::Kubeadm(phase, node_with(|node| node.cluster.ca_rotation = rotation))
}

fn rotation(authority: &str, cross: &str) -> CaRotation {
    CaRotation {
        stage: CaStage::Trusted,
        authority_pem: authority.to_owned(),
        cross_pem: cross.to_owned(),
        holder: sample::name("cp-2"),
        sealed_key: String::new(),
    }
}

/// Returns a control plane with the next authority, and that authority.
async fn with_next_authority() -> (FakeHost, CaRotation) {
    let host = initialised().await;
    let next = goal(KubeadmGoal::NextAuthority, None);
    apply(&next, &host, &material(&host)).await.unwrap();
    assert_satisfied(&next, &host).await;
    let found = facts::ca_rotation(&host).await.unwrap();
    (host, rotation(&found.next.unwrap().pem, &found.cross_pem.unwrap()))
}

#[tokio::test]
async fn authority_that_the_present_one_has_not_signed_is_refused() {
    let (host, ours) = with_next_authority().await;
    let (_, theirs) = with_next_authority().await;
    let ca = host.state().text(CA);
    // The facts of another node may contain anything.
    for forged in [
        theirs.clone(),
        rotation(&theirs.authority_pem, &ours.cross_pem),
        rotation(&ours.authority_pem, &theirs.cross_pem),
    ] {
        let goal = goal(KubeadmGoal::TrustedAuthorities, Some(forged));
        assert!(matches!(check(&goal, &host).await, Finding::Refused { .. }));
        let error = apply(&goal, &host, &material(&host)).await.unwrap_err();
        assert!(matches!(error, HostError::Refused(_)), "{error}");
        assert_eq!(host.state().text(CA), ca);
    }
    let appended = rotation(&(ours.authority_pem.clone() + &theirs.authority_pem), &ours.cross_pem);
    let goal = goal(KubeadmGoal::TrustedAuthorities, Some(appended));
    apply(&goal, &host, &material(&host)).await.unwrap();
    assert_eq!(host.state().text(CA), ca + &ours.authority_pem);
}

#[tokio::test]
async fn external_authority_is_not_replaced() {
    let host = initialised().await;
    host.state().files.remove(CA_KEY);
    let goal = goal(KubeadmGoal::NextAuthority, None);
    let Finding::Refused { why } = check(&goal, &host).await else { panic!("not refused") };
    insta::assert_snapshot!(why);
}

/// Pods that trust only the former authority would reject the API server.
#[tokio::test]
async fn renewed_certificate_of_api_server_keeps_its_chain() {
    let (host, rotation) = with_next_authority().await;
    let goal = goal(KubeadmGoal::Certificates, Some(rotation));
    let path = "/etc/kubernetes/pki/apiserver.crt";
    for _ in 0..2 {
        assert!(!drifts(&goal, &host).await.is_empty());
        apply(&goal, &host, &material(&host)).await.unwrap();
        assert_satisfied(&goal, &host).await;
        let cross = host.state().text(CROSS_CA);
        assert!(host.state().text(path).ends_with(&cross));
        // `kubeadm certs renew` writes the certificate alone.
        let alone = host.state().text(path).replace(&cross, "");
        host.state().put(path, &alone);
    }
}
