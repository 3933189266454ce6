//! Repairs of nodes that have joined, and changes of their settings.

use insta::assert_snapshot;
use quorate_proto::{Drift, EtcdMember, Redactor};

use super::*;
use crate::host::Commands as _;
use crate::kubeadm::{
    KUBELET_CONF, KUBELET_CONFIG, KUBELET_FLAGS, KUBELET_PEM, MANIFESTS, manifest,
};
use crate::node::facts;

/// Returns a node that has joined, and the join material of its run.
pub(super) async fn joined(entry: Entry) -> (FakeHost, JoinMaterial) {
    let init_node = initialised().await;
    prepared(&joining(entry), Some(&init_node)).await
}

pub(super) async fn drifts(goal: &Goal, host: &FakeHost) -> Vec<Drift> {
    match check(goal, host).await {
        Finding::Satisfied => Vec::new(),
        Finding::Drifted(drifts) => drifts,
        other @ (Finding::Unknown { .. } | Finding::Refused { .. }) => panic!("{other:?}"),
    }
}

/// Applies a goal without join material, as if the cluster had no bootstrap token.
pub(super) async fn apply_alone(goal: &Goal, host: &FakeHost) -> Result<(), HostError> {
    let (events, _) = mpsc::unbounded_channel();
    let progress = Progress::new(events);
    of(goal).apply(host, &Work { progress: &progress, material: None }).await
}

#[tokio::test]
async fn missing_manifest_is_restored() {
    let (host, _) = joined(Entry::ControlPlane).await;
    let goal = Goal::Kubeadm(KubeadmGoal::StaticPods, sample::node(Entry::ControlPlane));
    host.state().files.remove(&format!("{MANIFESTS}/kube-scheduler.yaml"));
    let found = drifts(&goal, &host).await;
    assert_eq!((found.len(), found[0].in_use), (1, false));
    apply_alone(&goal, &host).await.unwrap();
    assert_satisfied(&goal, &host).await;
}

/// A wrong argument may have stopped the first bring-up.
#[tokio::test]
async fn control_plane_without_etcd_takes_other_arguments() {
    let host = machine();
    let goals = init_goals();
    bring_up(&goals[..3], &host, &sample::material()).await;
    apply_alone(&goals[4], &host).await.unwrap();
    host.state().cluster.shared().ready_from_ms = u64::MAX;
    let other = |node: &mut KubeNode| {
        node.cluster.extra_args.api_server.set("event-ttl", "2h");
    };
    let goal = Goal::Kubeadm(KubeadmGoal::StaticPods, node_with(other));
    apply_alone(&goal, &host).await.unwrap();
    assert_satisfied(&goal, &host).await;

    let path = format!("{MANIFESTS}/etcd.yaml");
    // Earlier releases wrote the manifest before the member had data, and without the seal.
    let sealed = initialised().await.state().text(&path);
    let wrong = sealed.replace("--initial-cluster-state=existing", "--wrong=1");
    assert_ne!(wrong, sealed);
    host.state().put(&path, &wrong);
    apply_alone(&goals[3], &host).await.unwrap();
    assert_satisfied(&goals[3], &host).await;
    assert!(!host.state().text(&path).contains("--wrong"));
}

#[tokio::test]
async fn control_plane_signs_lost_certificate() {
    for entry in [Entry::Init, Entry::ControlPlane] {
        let host = if entry == Entry::Init { initialised().await } else { joined(entry).await.0 };
        let goal = Goal::Kubeadm(KubeadmGoal::KubeletCertificate, sample::node(entry));
        host.state().files.remove(KUBELET_PEM);
        assert!(!check(&goal, &host).await.is_satisfied());
        apply_alone(&goal, &host).await.unwrap();
        assert_satisfied(&goal, &host).await;
    }
}

#[tokio::test]
async fn worker_requests_lost_certificate() {
    let (host, material) = joined(Entry::Worker).await;
    let goal = Goal::Kubeadm(KubeadmGoal::KubeletCertificate, sample::node(Entry::Worker));
    host.state().files.remove(KUBELET_PEM);
    apply(&goal, &host, &material).await.unwrap();
    assert_satisfied(&goal, &host).await;
    let state = host.state();
    assert!(!state.files.contains_key(BOOTSTRAP_CONF), "the token is left on the disk");
    assert!(state.text(KUBELET_CONF).contains(KUBELET_PEM));
}

#[tokio::test]
async fn interrupted_certificate_repair_continues() {
    for changes in 0.. {
        let (host, material) = joined(Entry::Worker).await;
        let goal = Goal::Kubeadm(KubeadmGoal::KubeletCertificate, sample::node(Entry::Worker));
        host.state().files.remove(KUBELET_PEM);
        host.interrupt_after(changes);
        if apply(&goal, &host, &material).await.is_ok() {
            assert!(changes > 3);
            return;
        }
        host.revive();
        // The preceding goals are satisfied first, as in a plan.
        for goal in joining(Entry::Worker) {
            apply(&goal, &host, &material).await.unwrap();
            assert_satisfied(&goal, &host).await;
        }
    }
}

#[tokio::test]
async fn edit_of_a_specified_argument_is_in_use() {
    let host = initialised().await;
    let goal = Goal::Kubeadm(KubeadmGoal::StaticPods, sample::node(Entry::Init));
    let path = format!("{MANIFESTS}/kube-apiserver.yaml");
    let edited = host.state().text(&path).replace("--profiling=false", "--profiling=true");
    host.state().put(&path, &edited);
    let found = drifts(&goal, &host).await;
    let added = Drift::new(format!("--profiling in {path}"), "true", "false").in_use().foreign();
    assert_eq!(found, [added]);
}

#[tokio::test]
async fn removed_argument_is_in_use() {
    let host = initialised().await;
    let node = node_with(|node| node.cluster.extra_args.api_server = Default::default());
    let found = drifts(&Goal::Kubeadm(KubeadmGoal::StaticPods, node), &host).await;
    let (what, values) = (&found[0].what, (&*found[0].found, &*found[0].wanted));
    assert!(what.starts_with("--profiling in ") && found[0].in_use, "{what}");
    assert_eq!(values, ("false", "not set"));
}

#[tokio::test]
async fn changed_files_of_the_api_server_are_in_use() {
    let host = initialised().await;
    let node = |folder: &str| {
        let node = node_with(|node| node.cluster.api_server_files = Some(folder.to_owned()));
        Goal::Kubeadm(KubeadmGoal::StaticPods, node)
    };
    apply_alone(&node("/etc/kubernetes/files/1"), &host).await.unwrap();
    assert_satisfied(&node("/etc/kubernetes/files/1"), &host).await;
    let found = drifts(&node("/etc/kubernetes/files/2"), &host).await;
    let found: Vec<_> = found.iter().map(|it| (&*it.found, &*it.wanted, it.in_use)).collect();
    assert_eq!(found, [("/etc/kubernetes/files/1", "/etc/kubernetes/files/2", true)]);
}

#[tokio::test]
async fn changed_kubelet_setting_is_in_use() {
    let host = initialised().await;
    let node = node_with(|node| {
        node.cluster.kubelet.insert("maxPods".to_owned(), 50.into());
        node.cluster.extra_args.kubelet.set("v", "4");
    });
    let found = drifts(&Goal::Kubeadm(KubeadmGoal::KubeletStarted, node), &host).await;
    let found: Vec<_> = found.iter().map(|it| (&*it.found, &*it.wanted, it.in_use)).collect();
    assert_eq!(found, [("not set", "50", true), ("not set", "4", true)]);
}

#[tokio::test]
async fn edited_kubelet_config_is_in_use() {
    let host = initialised().await;
    let mut config = manifest::yaml(host.state().text(KUBELET_CONFIG).as_bytes());
    config["maxPods"] = 50.into();
    host.state().put(KUBELET_CONFIG, &config.to_string());
    let goal = Goal::Kubeadm(KubeadmGoal::KubeletStarted, sample::node(Entry::Init));
    let added = Drift::new(format!("maxPods in {KUBELET_CONFIG}"), "50", "not set").in_use();
    assert_eq!(drifts(&goal, &host).await, [added]);
}

#[tokio::test]
async fn changed_manifest_is_shown_by_digest() {
    let host = initialised().await;
    apply_alone(&Goal::Cluster(ClusterGoal::Network(flannel())), &host).await.unwrap();
    let yaml = format!("{FLANNEL}spec: {{}}\n");
    let sha256 = Sha256::of(yaml.as_bytes());
    let goal =
        Goal::Cluster(ClusterGoal::Network(Manifest { name: "flannel".to_owned(), yaml, sha256 }));
    let shown = Redactor::default().finding(check(&goal, &host).await);
    let Finding::Drifted(drifts) = shown else { panic!("{shown:?}") };
    let [drift] = &drifts[..] else { panic!("{drifts:?}") };
    assert!(drift.found.starts_with("sha256 ") && drift.found != drift.wanted, "{drift:?}");
}

#[tokio::test]
async fn active_settings_are_read_from_files() {
    let (worker, _) = joined(Entry::Worker).await;
    let facts = facts::kubernetes(&initialised().await).await.unwrap().in_force;
    let owned = |text: &str| Some(text.to_owned());
    assert_eq!(facts.version, "v1.35.4".parse().ok());
    assert_eq!((facts.endpoint, facts.api_port), (owned("10.77.0.10:6443"), owned("6443")));
    assert_eq!(facts.kubelet_node, owned("cp-1"));
    let facts = facts::kubernetes(&worker).await.unwrap().in_force;
    assert_eq!((facts.version, facts.kubelet_node), (None, owned("worker-1")));
}

#[tokio::test]
async fn only_a_control_plane_has_the_age_of_an_api_server() {
    let (plane, (worker, _)) = (initialised().await, joined(Entry::Worker).await);
    let before = facts::kubernetes(&plane).await.unwrap().api_server_up_ms.unwrap();
    plane.state().uptime_ms += 7_000;
    assert_eq!(facts::kubernetes(&plane).await.unwrap().api_server_up_ms, Some(before + 7_000));
    assert_eq!(facts::kubernetes(&worker).await.unwrap().api_server_up_ms, None);
}

#[tokio::test]
async fn changed_etcd_argument_is_in_use() {
    let host = initialised().await;
    let node = node_with(|node| {
        let args = &mut node.cluster.extra_args.etcd;
        args.set("snapshot-count", "5000");
    });
    let found = drifts(&Goal::Etcd(EtcdGoal::EtcdMember(node)), &host).await;
    assert_eq!((found.len(), &*found[0].wanted, found[0].in_use), (1, "5000", true));
}

#[tokio::test]
async fn young_etcd_3_5_is_snapshot_before_3_6() {
    let restored = "/var/lib/etcd/member/snap/0000000000000001-0000000000000001.snap";
    let regular = "/var/lib/etcd/member/snap/0000000000000002-0000000000002711.snap";
    for (running, snapshot, is_padded) in
        [("3.5.21", restored, true), ("3.5.21", regular, false), ("3.6.5", restored, false)]
    {
        let host = initialised().await;
        host.state().put(snapshot, "");
        host.state().cluster.shared().keys.version = running;
        let node = node_with(|node| node.cluster.extra_args.etcd.set("log-level", "warn"));
        apply_alone(&Goal::Etcd(EtcdGoal::EtcdMember(node)), &host).await.unwrap();
        let entries = host.state().cluster.shared().keys.entries;
        assert_eq!(entries > 10_000, is_padded, "{running} with {snapshot}");
    }
}

#[tokio::test]
async fn worker_settings_need_no_token() {
    let (host, _) = joined(Entry::Worker).await;
    let mut node = sample::node(Entry::Worker);
    node.cluster.kubelet.insert("maxPods".to_owned(), 50.into());
    node.cluster.extra_args.kubelet.set("v", "4");
    let goal = Goal::Kubeadm(KubeadmGoal::KubeletStarted, node);
    for changes in 0.. {
        host.interrupt_after(changes);
        let done = apply_alone(&goal, &host).await.is_ok();
        host.revive();
        if done {
            break;
        }
        let runs = host.state().systemd.active("kubelet");
        let satisfied = check(&goal, &host).await.is_satisfied();
        assert!(runs || !satisfied, "aborted after {changes} changes");
    }
    assert_satisfied(&goal, &host).await;
    assert!(host.state().systemd.active("kubelet"));
}

/// The kubelet runs on with settings such as too much reserved memory, but the node does not serve.
#[tokio::test]
async fn kubelet_without_ready_node_is_rolled_back() {
    let host = initialised().await;
    apply_alone(&Goal::Cluster(ClusterGoal::Network(flannel())), &host).await.unwrap();
    let former = host.state().text(KUBELET_FLAGS);
    let node = node_with(|node| {
        node.cluster.extra_args.kubelet.set("broken", "1");
    });
    let goal = Goal::Kubeadm(KubeadmGoal::KubeletStarted, node);
    let error = apply_alone(&goal, &host).await.unwrap_err();
    assert!(matches!(error, HostError::WaitTimeout(_)), "{error}");
    assert_eq!(host.state().text(KUBELET_FLAGS), former);
    assert!(!keeps_files(&host));
}

/// Otherwise the next run would change the next node, too.
#[tokio::test]
async fn node_that_stays_down_keeps_its_change_pending() {
    let host = initialised().await;
    apply_alone(&Goal::Cluster(ClusterGoal::Network(flannel())), &host).await.unwrap();
    let node = node_with(|node| {
        node.cluster.extra_args.kubelet.set("v", "1");
    });
    let goal = Goal::Kubeadm(KubeadmGoal::KubeletStarted, node);
    host.state().cluster.shared().lost.insert("cp-1".to_owned());
    // It was Ready before.
    let note = format!("{KEPT}kubelet/open");
    host.state().put(&note, "ready");
    for _ in 0..2 {
        apply_alone(&goal, &host).await.unwrap_err();
        assert!(check(&goal, &host).await.is_in_use());
    }
}

#[tokio::test]
async fn process_of_a_pod_is_not_the_kubelet() {
    let host = initialised().await;
    host.state().in_pods.push(("kubelet".to_owned(), vec!["infinity".to_owned()]));
    assert_satisfied(&init_goals()[2], &host).await;
}

#[tokio::test]
async fn lost_kubeconfig_of_the_kubelet_is_restored() {
    for entry in [Entry::ControlPlane, Entry::Worker] {
        let (host, _) = joined(entry).await;
        host.state().files.remove(KUBELET_CONF);
        for goal in [KubeadmGoal::KubeletStarted, KubeadmGoal::KubeletCertificate] {
            let goal = Goal::Kubeadm(goal, sample::node(entry));
            if !check(&goal, &host).await.is_satisfied() {
                apply_alone(&goal, &host).await.unwrap();
            }
            assert_satisfied(&goal, &host).await;
        }
    }
}

/// etcd would raise an alarm, and the former quota would not end it.
#[tokio::test]
async fn quota_below_the_database_is_refused() {
    let host = initialised().await;
    for (quota, is_allowed) in [("8", false), ("0", true), ("-1", true), ("8589934592", true)] {
        let node = node_with(|node| {
            node.cluster.extra_args.etcd.set("quota-backend-bytes", quota);
        });
        let finding = check(&Goal::Etcd(EtcdGoal::EtcdMember(node)), &host).await;
        assert_eq!(!matches!(finding, Finding::Refused { .. }), is_allowed, "{quota}: {finding:?}");
    }
}

#[tokio::test]
async fn check_refuses_removed_member() {
    let (host, _) = joined(Entry::ControlPlane).await;
    let cluster = host.state().cluster.clone();
    cluster.shared().members.retain(|member| member.name != "cp-2");
    let finding =
        check(&Goal::Etcd(EtcdGoal::EtcdMember(sample::node(Entry::ControlPlane))), &host).await;
    let Finding::Refused { why } = finding else { panic!("{finding:?}") };
    assert_snapshot!(why);
}

/// Returns the goal of the init control plane with another argument of the API server.
fn with_argument(name: &str) -> Goal {
    let node = node_with(|node| {
        let args = &mut node.cluster.extra_args.api_server;
        args.set(name, "1");
    });
    Goal::Kubeadm(KubeadmGoal::StaticPods, node)
}

const KEPT: &str = "/var/lib/quorate-executor/replaced/";

fn keeps_files(host: &FakeHost) -> bool {
    host.state().files.keys().any(|path| path.starts_with(KEPT))
}

#[tokio::test]
async fn changed_argument_is_applied() {
    let host = initialised().await;
    let goal = with_argument("v");
    apply_alone(&goal, &host).await.unwrap();
    assert_satisfied(&goal, &host).await;
    assert!(!keeps_files(&host));
}

/// The kubelet looks for the end of the former pod only every 10 s or more.
#[tokio::test]
async fn changed_static_pod_starts_without_delay() {
    let host = initialised().await;
    for goal in [with_argument("v"), with_etcd_argument()] {
        let begun_ms = host.state().uptime_ms;
        apply_alone(&goal, &host).await.unwrap();
        assert!(host.state().uptime_ms < begun_ms + 10_000, "{}", goal.id());
    }
}

#[tokio::test]
async fn kubelet_that_keeps_the_former_pod_is_restarted() {
    for is_stuck in [false, true] {
        let host = initialised().await;
        if is_stuck {
            host.state().put(crate::host::fake::KUBELET_WITHOUT_API, "");
        }
        let starts = || host.history().iter().filter(|it| it.ends_with(" kubelet")).count();
        let before = starts();
        apply_alone(&with_argument("v"), &host).await.unwrap();
        assert_eq!(starts() - before, usize::from(is_stuck));
    }
}

#[tokio::test]
async fn failed_request_for_a_pod_restarts_no_kubelet() {
    let host = initialised().await;
    host.state().put(crate::host::fake::NO_ROOM_FOR_COPY, "");
    let starts = || host.history().iter().filter(|it| it.ends_with(" kubelet")).count();
    let before = starts();
    apply_alone(&with_argument("v"), &host).await.unwrap();
    assert_eq!(starts(), before);
}

#[tokio::test]
async fn former_api_server_is_not_awaited() {
    let host = initialised().await;
    let former = host.processes("kube-apiserver").await.unwrap().remove(0);
    host.state().former_api_server = former.arguments;
    apply_alone(&with_argument("v"), &host).await.unwrap();
    assert!(host.history().contains(&"killing kube-apiserver".to_owned()));
    assert!(host.state().uptime_ms < 30_000, "it waited for the kubelet's grace period");
}

#[tokio::test]
async fn changed_controllers_are_awaited() {
    let host = initialised().await;
    let controllers_from_ms = host.state().uptime_ms + 20_000;
    host.state().cluster.shared().controllers_from_ms = controllers_from_ms;
    // Only the API server changes.
    apply_alone(&with_argument("v"), &host).await.unwrap();
    assert!(host.state().uptime_ms < controllers_from_ms);

    let node = node_with(|node| {
        let args = &mut node.cluster.extra_args;
        args.api_server.set("v", "1");
        args.scheduler.set("v", "1");
    });
    apply_alone(&Goal::Kubeadm(KubeadmGoal::StaticPods, node), &host).await.unwrap();
    assert!(host.state().uptime_ms >= controllers_from_ms);
}

#[tokio::test]
async fn invalid_argument_is_rolled_back() {
    let host = initialised().await;
    let path = format!("{MANIFESTS}/kube-apiserver.yaml");
    let former = host.state().text(&path);
    let error = apply_alone(&with_argument("broken"), &host).await.unwrap_err();
    let HostError::WaitTimeout(why) = error else { panic!("{error}") };
    assert_snapshot!(why);
    assert_eq!(host.state().text(&path), former);
    assert!(!keeps_files(&host));
}

/// The plan's information may be minutes old.
#[tokio::test]
async fn change_is_refused_if_peer_is_down() {
    let etcd = Goal::Etcd(EtcdGoal::EtcdMember(node_with(|node| {
        node.cluster.extra_args.etcd.set("v", "1");
    })));
    let mut texts = Vec::new();
    for healthy in [false, true] {
        for goal in [with_argument("v"), etcd.clone()] {
            let host = initialised().await;
            let cluster = host.state().cluster.clone();
            cluster.shared().members.push(EtcdMember {
                id: 2,
                name: "cp-2".to_owned(),
                peer_urls: vec![EtcdMember::peer_url([10, 77, 0, 12].into())],
                learner: false,
                healthy,
            });
            let error = apply_alone(&goal, &host).await.unwrap_err();
            let HostError::WaitTimeout(why) = error else { panic!("{error:?}") };
            texts.push(why);
            assert!(!keeps_files(&host), "files were replaced");

            cluster.shared().members.last_mut().unwrap().healthy = true;
            cluster.shared().api_servers.insert("10.77.0.12:6443".to_owned());
            apply_alone(&goal, &host).await.unwrap();
            assert_satisfied(&goal, &host).await;
        }
    }
    texts.dedup();
    assert_snapshot!(texts.join("\n"));
}

#[tokio::test]
async fn rollback_survives_any_interruption() {
    let path = format!("{MANIFESTS}/kube-apiserver.yaml");
    let former = initialised().await.state().text(&path);
    for changes in 0.. {
        let host = initialised().await;
        host.interrupt_after(changes);
        apply_alone(&with_argument("broken"), &host).await.unwrap_err();
        let was_aborted = host.revive();
        // The specification of the next run is correct.
        let goal = &init_goals()[4];
        if !check(goal, &host).await.is_satisfied() {
            apply_alone(goal, &host).await.unwrap();
        }
        assert_satisfied(goal, &host).await;
        assert_eq!(host.state().text(&path), former, "after {changes} changes");
        if !was_aborted {
            assert!(changes > 5);
            return;
        }
    }
}

/// Returns the goal of the init control plane with another argument of etcd.
fn with_etcd_argument() -> Goal {
    let node = node_with(|node| {
        let args = &mut node.cluster.extra_args.etcd;
        args.set("snapshot-count", "5000");
    });
    Goal::Etcd(EtcdGoal::EtcdMember(node))
}

#[tokio::test]
async fn changed_etcd_argument_is_applied() {
    let host = initialised().await;
    let goal = with_etcd_argument();
    apply_alone(&goal, &host).await.unwrap();
    assert_satisfied(&goal, &host).await;
    assert!(!keeps_files(&host));
}

#[tokio::test]
async fn etcd_restart_waits_for_api_server() {
    let host = initialised().await;
    let ready_from_ms = host.state().uptime_ms + 20_000;
    host.state().cluster.shared().ready_from_ms = ready_from_ms;
    apply_alone(&with_etcd_argument(), &host).await.unwrap();
    assert!(host.state().uptime_ms >= ready_from_ms);
}

#[tokio::test]
async fn reset_node_joins_after_aborted_change() {
    let init_node = initialised().await;
    let goals = joining(Entry::ControlPlane);
    let (host, material) = prepared(&goals[..3], Some(&init_node)).await;
    for change in ["etcd", "static-pods"] {
        host.state().put(&format!("{KEPT}{change}/open"), "");
    }
    // The order of a bring-up.
    for goal in [&goals[4], &goals[3]] {
        apply(goal, &host, &material).await.unwrap();
    }
    let joined = "add the member https://10.77.0.12:2380".to_owned();
    assert!(host.history().contains(&joined), "{:?}", host.history());
    assert!(!keeps_files(&host));
}

/// For example, the alarm of a reached quota makes the member unhealthy until it is disarmed.
#[tokio::test]
async fn unhealthy_member_gets_its_settings() {
    let host = initialised().await;
    let cluster = host.state().cluster.clone();
    cluster.shared().database.alarm = true;
    let goal = with_etcd_argument();
    assert_eq!(drifts(&goal, &host).await.len(), 2);
    apply_alone(&goal, &host).await.unwrap();
    assert!(host.state().text(&format!("{MANIFESTS}/etcd.yaml")).contains("snapshot-count=5000"));
    assert!(!keeps_files(&host));
}
