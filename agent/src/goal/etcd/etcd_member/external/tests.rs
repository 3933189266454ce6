//! The service of an external etcd member on fake machines.

use insta::assert_snapshot;
use quorate_proto::Goal;
use quorate_proto::goal::{EtcdGoal, ExternalEtcd};

use super::*;
use crate::goal::of;
use crate::goal::tests::apply;
use crate::goal::tests::etcd::FILES;
use crate::host::fake::FakeHost;
use crate::host::fake::cluster::Cluster;
use crate::kubeadm::sample;

/// Returns etcd-1 as one of the first members, or etcd-2 as a further one.
fn node(entry: Entry, version: &str) -> KubeNode {
    let member = |entry| {
        let KubeNode { node, address, .. } = sample::node(entry);
        Peer { node, address }
    };
    let members = [Entry::FirstMember, Entry::Member].map(member).into();
    let mut node = sample::node(entry);
    node.cluster.external_etcd = Some(ExternalEtcd { version: version.parse().unwrap(), members });
    node
}

fn machine(cluster: &Cluster) -> FakeHost {
    let host = FakeHost::bare();
    host.state().cluster = cluster.clone();
    host.state().put("/etc/kubernetes/pki/etcd/server.crt", "certificate");
    host
}

async fn is_satisfied(goal: &Goal, host: &FakeHost) -> bool {
    of(goal).check(host).await.unwrap().is_satisfied()
}

#[test]
fn configuration_depends_on_the_version() {
    let files = ["v3.5.26", "v3.6.11"].map(|version| {
        let node = node(Entry::FirstMember, version);
        text(&node, &Start::first(&node.cluster))
    });
    let unit = unit(&node(Entry::FirstMember, "v3.6.11"));
    assert_snapshot!([&files[..], &[unit]].concat().join("\n"));
}

#[tokio::test]
async fn further_member_joins_as_learner() {
    let cluster = Cluster::default();
    let (first, second) = (machine(&cluster), machine(&cluster));
    let goal = |entry| Goal::Etcd(EtcdGoal::EtcdMember(node(entry, "v3.6.11")));
    apply(&goal(Entry::FirstMember), &first).await.unwrap();
    assert!(is_satisfied(&goal(Entry::FirstMember), &first).await);
    for changes in 0..20 {
        second.interrupt_after(changes);
        let ended = apply(&goal(Entry::Member), &second).await;
        if !second.revive() {
            ended.unwrap();
            break;
        }
    }
    assert!(is_satisfied(&goal(Entry::Member), &second).await);
    let added = MemberChange::Add {
        peer_url: EtcdMember::peer_url(node(Entry::Member, "v3.6.11").address),
    };
    let learners = second.history().iter().filter(|it| **it == added.to_string()).count();
    assert_eq!((learners, cluster.shared().members.len()), (1, 2));
}

#[tokio::test]
async fn interrupted_learner_joins_with_other_arguments() {
    let mut edited = node(Entry::Member, "v3.6.11");
    edited.cluster.extra_args.etcd.set("snapshot-count", "5000");
    let edited = Goal::Etcd(EtcdGoal::EtcdMember(edited));
    let goal = |entry| Goal::Etcd(EtcdGoal::EtcdMember(node(entry, "v3.6.11")));
    for changes in 0..20 {
        let cluster = Cluster::default();
        let (first, second) = (machine(&cluster), machine(&cluster));
        apply(&goal(Entry::FirstMember), &first).await.unwrap();
        second.interrupt_after(changes);
        let _interrupted = apply(&goal(Entry::Member), &second).await;
        second.revive();
        apply(&edited, &second).await.unwrap();
        assert!(is_satisfied(&edited, &second).await, "interrupted after {changes} changes");
    }
}

/// An alarm makes all members unhealthy, until a greater quota allows to disarm it.
#[tokio::test]
async fn quota_changes_while_an_alarm_is_active() {
    let cluster = Cluster::default();
    let host = machine(&cluster);
    let mut node = node(Entry::FirstMember, "v3.6.11");
    apply(&Goal::Etcd(EtcdGoal::EtcdMember(node.clone())), &host).await.unwrap();
    node.cluster.extra_args.etcd.set("quota-backend-bytes", "8589934592");
    node.entry = Entry::Member;
    cluster.shared().members[0].healthy = false;
    apply(&Goal::Etcd(EtcdGoal::EtcdMember(node)), &host).await.unwrap();
    assert!(host.state().text(ETCD_CONFIG).contains("8589934592"));
}

#[tokio::test]
async fn member_without_free_ports_is_not_added() {
    let cluster = Cluster::default();
    let goal = |entry| Goal::Etcd(EtcdGoal::EtcdMember(node(entry, "v3.6.11")));
    apply(&goal(Entry::FirstMember), &machine(&cluster)).await.unwrap();
    let host = machine(&cluster);
    host.state().put("/fake/listening", "LISTEN 0 4096 *:2380 *:*\n");
    let error = apply(&goal(Entry::Member), &host).await.unwrap_err();
    assert!(matches!(error, HostError::Refused(_)), "{error}");
    assert_eq!((host.changes(), cluster.shared().members.len()), (0, 1));
}

#[tokio::test]
async fn changed_argument_restarts_the_member() {
    let host = machine(&Cluster::default());
    let mut node = node(Entry::FirstMember, "v3.6.11");
    apply(&Goal::Etcd(EtcdGoal::EtcdMember(node.clone())), &host).await.unwrap();
    node.cluster.extra_args.etcd.set("quota-backend-bytes", "4294967296");
    node.entry = Entry::Member;
    let goal = Goal::Etcd(EtcdGoal::EtcdMember(node));
    assert!(of(&goal).check(&host).await.unwrap().is_in_use());
    apply(&goal, &host).await.unwrap();
    assert!(is_satisfied(&goal, &host).await);
    let state = host.state();
    assert_eq!(state.systemd.services["etcd"].read.as_ref(), state.files.get(ETCD_CONFIG));
    assert!(state.text(ETCD_CONFIG).contains("\"quota-backend-bytes\": 4294967296"));
}

#[tokio::test]
async fn member_restarts_with_another_version() {
    let host = machine(&Cluster::default());
    let goal = |entry, version| {
        let node = node(Entry::FirstMember, version);
        Goal::Etcd(EtcdGoal::EtcdMember(KubeNode { entry, ..node }))
    };
    apply(&goal(Entry::FirstMember, "v3.5.36"), &host).await.unwrap();
    assert_eq!(used_version(&host).await.unwrap(), "v3.5.36".parse().ok());
    let newer = goal(Entry::Member, "v3.6.14");
    let finding = of(&newer).check(&host).await.unwrap();
    assert!(finding.is_in_use(), "{finding:?}");
    apply(&newer, &host).await.unwrap();
    assert!(is_satisfied(&newer, &host).await);
    assert_eq!(used_version(&host).await.unwrap(), "v3.6.14".parse().ok());
}

#[test]
fn arguments_have_the_types_of_the_file() {
    let typed = |name, value| typed(name, value).to_string();
    assert_eq!(typed("cipher-suites", "TLS_A,TLS_B"), r#"["TLS_A","TLS_B"]"#);
    assert_eq!(typed("grpc-keepalive-interval", "1m30s"), "90000000000");
    assert_eq!(typed("auto-compaction-retention", "8h"), "\"8h\"");
    assert_eq!(typed("snapshot-count", "5000"), "5000");
    assert_eq!(typed("log-level", "debug"), "\"debug\"");
}

/// Returns a running member whose key was replaced since its start, and its goal.
async fn with_replaced_key() -> (FakeHost, Goal) {
    let host = machine(&Cluster::default());
    let goal = Goal::Etcd(EtcdGoal::EtcdMember(node(Entry::FirstMember, "v3.6.11")));
    apply(&goal, &host).await.unwrap();
    host.state().uptime_ms += 1;
    host.state().put(&format!("{ETCD_SERVER}.key"), &FILES[0]);
    (host, goal)
}

#[tokio::test]
async fn replaced_key_restarts_the_member_only_with_its_certificate() {
    let (host, goal) = with_replaced_key().await;
    assert!(is_satisfied(&goal, &host).await);
    host.state().put(&format!("{ETCD_SERVER}.crt"), &FILES[2]);
    assert!(!is_satisfied(&goal, &host).await);
    apply(&goal, &host).await.unwrap();
    assert_eq!(host.state().systemd.etcd_key.as_ref(), Some(&FILES[0]));
    assert!(is_satisfied(&goal, &host).await);
}

#[tokio::test]
async fn replaced_key_restarts_no_member_that_could_not_rejoin() {
    let (host, goal) = with_replaced_key().await;
    host.state().put(&format!("{ETCD_SERVER}.crt"), &FILES[2]);
    host.state().cluster.shared().members.clear();
    let finding = of(&goal).check(&host).await.unwrap();
    assert!(
        matches!(&finding, Finding::Refused { why } if why.contains("together")),
        "{finding:?}"
    );
}

#[tokio::test]
async fn voter_without_its_data_is_not_started() {
    let cluster = Cluster::default();
    let host = machine(&cluster);
    let first = Goal::Etcd(EtcdGoal::EtcdMember(node(Entry::FirstMember, "v3.6.11")));
    apply(&first, &machine(&cluster)).await.unwrap();
    let goal = Goal::Etcd(EtcdGoal::EtcdMember(node(Entry::Member, "v3.6.11")));
    apply(&goal, &host).await.unwrap();
    assert!(host.state().text(ETCD_CONFIG).contains("\"initial-cluster\": \"etcd-2=https"));

    host.state().files.retain(|path, _| !path.starts_with("/var/lib/etcd/member/wal"));
    let url = EtcdMember::peer_url(node(Entry::Member, "v3.6.11").address);
    for member in &mut cluster.shared().members {
        member.healthy &= !member.peer_urls.contains(&url);
    }
    assert_snapshot!(apply(&goal, &host).await.unwrap_err());
}

#[tokio::test]
async fn changed_address_of_member_is_refused() {
    let host = machine(&Cluster::default());
    let mut node = node(Entry::FirstMember, "v3.6.11");
    apply(&Goal::Etcd(EtcdGoal::EtcdMember(node.clone())), &host).await.unwrap();
    node.address = "10.0.0.99".parse().unwrap();
    let goal = Goal::Etcd(EtcdGoal::EtcdMember(node));
    let Finding::Refused { why } = of(&goal).check(&host).await.unwrap() else { panic!("valid") };
    assert_snapshot!(why);
}

#[tokio::test]
async fn first_member_with_data_of_a_cluster_is_refused() {
    let cluster = Cluster::default();
    let host = machine(&cluster);
    cluster.shared().objects.insert("/api/v1/nodes/cp-1".to_owned(), Value::Null);
    let goal = Goal::Etcd(EtcdGoal::EtcdMember(node(Entry::FirstMember, "v3.6.11")));
    assert_snapshot!(apply(&goal, &host).await.unwrap_err());
}
