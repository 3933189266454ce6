//! Samples of the goals for external etcd that need a real key and its certificate.

use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use quorate_proto::goal::{Entry, EtcdGoal, EtcdIssued, EtcdRelease, EtcdSigning, EtcdSubject};
use quorate_proto::{Goal, Sha256};
use quorate_trust::{EtcdAuthority, NodeKey, certificate_matches};

use super::apply;
use crate::goal::etcd::etcd_certificate::follow_rotation;
use crate::host::HostError;
use crate::host::fake::FakeHost;
use crate::kubeadm::keyring::Pair;
use crate::kubeadm::{ETCD_CA, sample};

/// In January 2027.
const NOW: Duration = Duration::from_secs(1_800_000_000);
const ARCHIVE: &str = "3.6.11";

/// The key of etcd-1, its request, and the certificates of etcd-1 and its authority, as PEM.
pub(in crate::goal) static FILES: LazyLock<[String; 4]> = LazyLock::new(|| {
    let key = NodeKey::generate().unwrap();
    let request = key.request_pem().unwrap();
    let authority = EtcdAuthority::generate(UNIX_EPOCH + NOW).unwrap();
    let hosts = ["etcd-1", "10.0.0.21", "localhost", "127.0.0.1", "::1"].map(str::to_owned);
    let certificate = authority.sign(&request, "etcd-1", &hosts, UNIX_EPOCH + NOW).unwrap();
    [key.to_pem().expose().to_owned(), request, certificate, authority.certificate_pem()]
});

pub(super) fn machine() -> FakeHost {
    let host = FakeHost::bare();
    host.state().machine.clock_ms = 1_800_000_000_000;
    host.state().images.served.insert("http://mirror/etcd.tar.gz".to_owned(), ARCHIVE.to_owned());
    host
}

pub(super) fn with_key() -> FakeHost {
    let host = machine();
    let [key, request, ..] = &*FILES;
    host.state().put("/etc/kubernetes/pki/etcd/server.key", key);
    host.state().put("/etc/kubernetes/pki/etcd/server.csr", request);
    host
}

fn subject() -> EtcdSubject {
    let (node, address) = ("etcd-1".try_into().unwrap(), "10.0.0.21".parse().unwrap());
    EtcdSubject { node, address, member: true, renew_before_s: None }
}

pub(super) fn installed() -> Goal {
    Goal::Etcd(EtcdGoal::EtcdInstalled(EtcdRelease {
        version: "v3.6.11".parse().unwrap(),
        url: "http://mirror/etcd.tar.gz".to_owned(),
        sha256: Sha256::of(ARCHIVE.as_bytes()),
    }))
}

pub(super) fn key() -> Goal {
    Goal::Etcd(EtcdGoal::EtcdKey(subject()))
}

pub(super) fn signing() -> Goal {
    let request_pem = FILES[1].clone();
    let signing = EtcdSigning { subject: subject(), initial: true, request_pem };
    Goal::Etcd(EtcdGoal::EtcdCertificateIssued(signing))
}

pub(super) fn certificate() -> Goal {
    let [_, _, certificate_pem, authority_pem] = FILES.clone();
    let (subject, authority) = (subject(), "etcd-2".try_into().unwrap());
    let issued = EtcdIssued { subject, authority, certificate_pem, authority_pem };
    Goal::Etcd(EtcdGoal::EtcdCertificate(issued))
}

#[tokio::test]
async fn running_etcd_gets_no_second_authority() {
    let Goal::Etcd(EtcdGoal::EtcdCertificateIssued(mut goal)) = signing() else { unreachable!() };
    goal.initial = false;
    let host = machine();
    let error = apply(&Goal::Etcd(EtcdGoal::EtcdCertificateIssued(goal)), &host).await.unwrap_err();
    assert!(matches!(error, HostError::Refused(_)), "{error}");
    assert_eq!(host.changes(), 0);
}

#[tokio::test]
async fn programs_of_unused_releases_are_removed() {
    let host = machine();
    for version in ["v3.5.24", "v3.5.36"] {
        host.state().put(&format!("/usr/local/bin/etcd-{version}"), "program");
    }
    let unit =
        "[Service]\nExecStart=/usr/local/bin/etcd-v3.5.36 --config-file=/etc/etcd/etcd.yaml\n";
    host.state().put("/etc/systemd/system/etcd.service", unit);
    apply(&installed(), &host).await.unwrap();
    let state = host.state();
    let programs = state.files.keys().filter_map(|path| path.strip_prefix("/usr/local/bin/etcd-"));
    assert_eq!(programs.collect::<Vec<_>>(), ["v3.5.36", "v3.6.11"]);
}

#[tokio::test]
async fn rotation_replaces_a_certificate_for_another_key() {
    let authority = EtcdAuthority::generate(UNIX_EPOCH + NOW).unwrap();
    let pair = Pair {
        previous: String::new(),
        public: authority.certificate_pem(),
        key: authority.key_pem(),
    };
    let host = machine();
    let follow = async || {
        follow_rotation(&host, &sample::node(Entry::Member), &pair).await.unwrap();
        host.state().text(&subject().path("crt"))
    };
    let first = follow().await;
    assert_eq!(follow().await, first);
    host.state().put(&subject().path("csr"), &FILES[1]);
    assert_ne!(follow().await, first);
}

#[tokio::test]
async fn certificate_for_a_replaced_key_is_refused() {
    let host = with_key();
    host.state().put(&subject().path("key"), NodeKey::generate().unwrap().to_pem().expose());
    host.state().put(&subject().path("crt"), "renewed by hand");
    let error = apply(&certificate(), &host).await.unwrap_err();
    assert!(matches!(error, HostError::Refused(_)), "{error:?}");
    assert_eq!(host.state().text(&subject().path("crt")), "renewed by hand");
}

#[tokio::test]
async fn key_renewed_by_hand_keeps_its_certificate() {
    let host = with_key();
    let other = NodeKey::generate().unwrap().request_pem().unwrap();
    host.state().put(&subject().path("csr"), &other);
    host.state().put(&subject().path("crt"), &FILES[2]);
    host.state().put(ETCD_CA, &FILES[3]);
    for goal in [key(), certificate()] {
        apply(&goal, &host).await.unwrap();
    }
    assert_eq!(host.changes(), 1);
    assert!(certificate_matches(&FILES[2], &host.state().text(&subject().path("csr"))));
}

#[tokio::test]
async fn key_without_a_certificate_gets_no_request() {
    let host = with_key();
    host.state().put(&subject().path("key"), NodeKey::generate().unwrap().to_pem().expose());
    host.state().put(&subject().path("crt"), &FILES[2]);
    apply(&key(), &host).await.unwrap();
    assert_eq!(host.changes(), 0);
}

#[tokio::test]
async fn running_key_keeps_its_certificate() {
    let host = with_key();
    host.state().systemd.services.entry("etcd".to_owned()).or_default().active = true;
    host.state().systemd.etcd_key = Some("the previous key".to_owned());
    let error = apply(&certificate(), &host).await.unwrap_err();
    assert!(matches!(error, HostError::Refused(_)), "{error:?}");
    assert_eq!(host.changes(), 0);
}
