//! The goals of a repair.

use quorate_proto::goal::{Action, Component, HostGoal, Mending, Vacated, Vacating};

use super::*;
use crate::goal::record_working;

const EXTRA: &str = "/etc/default/kubelet";
const SCHEDULER: &str = "/etc/kubernetes/manifests/kube-scheduler.yaml";

fn mended(action: Action) -> Goal {
    let goal = Mending::new("1".to_owned(), sample::node(Entry::Init), action);
    Goal::Host(HostGoal::Mended(Box::new(goal)))
}

fn vacated(part: Vacated) -> Goal {
    Goal::Host(HostGoal::Vacated(Box::new(Vacating::new(sample::node(Entry::ControlPlane), part))))
}

pub(super) fn goals() -> [Goal; 2] {
    [mended(Action::PutBack(Component::Kubelet)), vacated(Vacated::Node)]
}

fn copies(host: &FakeHost) -> Vec<String> {
    let files = host.state().files.clone();
    let copies = files.keys().filter(|path| path.starts_with("/etc/quorate/"));
    copies.map(|path| host.state().text(path)).collect()
}

/// Returns a control plane whose kubelet has worked with one flag, and has another now.
async fn with_wrong_flag() -> FakeHost {
    let host = initialised().await;
    host.state().put(EXTRA, "KUBELET_EXTRA_ARGS=--root-dir=/data");
    record_working(&host, &[]).await.unwrap();
    host.state().put(EXTRA, "KUBELET_EXTRA_ARGS=--no-such-flag");
    host
}

#[tokio::test]
async fn file_is_put_back_whenever_it_is_interrupted() {
    let goal = mended(Action::PutBack(Component::Kubelet));
    for changes in 0.. {
        let host = with_wrong_flag().await;
        host.interrupt_after(changes);
        let has_ended = apply(&goal, &host, &sample::material()).await.is_ok();
        host.revive();
        bring_up(std::slice::from_ref(&goal), &host, &sample::material()).await;
        assert_eq!(host.state().text(EXTRA), "KUBELET_EXTRA_ARGS=--root-dir=/data");
        assert_eq!(copies(&host), ["KUBELET_EXTRA_ARGS=--no-such-flag"]);
        let history = host.history();
        let last = |part| history.iter().rposition(|it| it.contains(part));
        assert!(last("starting kubelet") > last(EXTRA), "{history:?}");
        if has_ended {
            return;
        }
    }
}

#[tokio::test]
async fn file_without_a_record_stays() {
    let host = initialised().await;
    host.state().put(EXTRA, "KUBELET_EXTRA_ARGS=--no-such-flag");
    assert_satisfied(&mended(Action::PutBack(Component::Kubelet)), &host).await;
}

#[tokio::test]
async fn only_copies_of_a_manifest_are_moved() {
    let host = initialised().await;
    let other = "/etc/kubernetes/manifests/vip.yaml";
    host.state().put(&format!("{SCHEDULER}.bak"), "metadata: {name: kube-scheduler}");
    host.state().put(other, "metadata: {name: kube-vip}");
    let goal = mended(Action::PutBack(Component::Scheduler));
    let Finding::Drifted(drifts) = check(&goal, &host).await else { panic!("no difference") };
    assert_eq!(Vec::from_iter(drifts.into_iter().map(|it| it.what)), [format!("{SCHEDULER}.bak")]);
}

#[tokio::test]
async fn servers_that_have_recovered_are_not_restarted() {
    let host = initialised().await;
    for component in [Component::ApiServer, Component::Etcd] {
        assert_satisfied(&mended(Action::Restart(component)), &host).await;
    }
}

#[tokio::test]
async fn member_keeps_its_data_while_etcd_lists_it() {
    let init_node = initialised().await;
    let (host, _) = prepared(&joining(Entry::ControlPlane), Some(&init_node)).await;
    for part in [Vacated::Member, Vacated::Node] {
        let refused = apply(&vacated(part), &host, &sample::material()).await.unwrap_err();
        assert!(refused.to_string().contains("still a member"), "{refused}");
    }
    let cluster = host.state().cluster.clone();
    cluster.shared().members.retain(|member| member.name != "cp-2");
    bring_up(&[vacated(Vacated::Node)], &host, &sample::material()).await;
    assert!(cluster.shared().objects.contains_key("/api/v1/nodes/cp-2"));
}

#[tokio::test]
async fn api_server_that_hangs_without_its_member_does_not_hold_up_the_kubelet() {
    let init_node = initialised().await;
    let (host, _) = prepared(&joining(Entry::ControlPlane), Some(&init_node)).await;
    let cluster = host.state().cluster.clone();
    cluster.shared().members.retain(|member| member.name != "cp-2");
    cluster.shared().ready_from_ms = u64::MAX;
    apply(&vacated(Vacated::Member), &host, &sample::material()).await.unwrap();
    let history = host.history();
    let last = |what: &str| history.iter().rposition(|it| it.contains(what)).unwrap();
    assert!(last("killing kube-apiserver") < last("starting kubelet"), "{history:?}");
}

#[tokio::test]
async fn node_whose_kubelet_reports_is_not_released() {
    let host = initialised().await;
    let found = check(&mended(Action::Release(sample::name("cp-1"))), &host).await;
    assert!(matches!(found, Finding::Refused { .. }), "{found:?}");
}
