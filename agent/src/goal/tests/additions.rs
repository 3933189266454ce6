//! Goals that undo their changes when cluster.yaml no longer has them.

use quorate_proto::Goal;
use quorate_proto::goal::{
    ConfigFile, Entry, EtcdFolder, FurtherPods, Hardening, HostGoal, KernelModules, Package,
    Packages, Sysctls,
};
use serde_json::json;

use super::{apply, shown};
use crate::host::fake::FakeHost;
use crate::kubeadm::{KUBELET_CONFIG, sample};

const POD: &str = "/etc/kubernetes/manifests/vip.yaml";

pub(super) fn packages(names: &[&str]) -> Goal {
    let packages = names.iter().map(|name| Package::any(name)).collect();
    Goal::Host(HostGoal::FurtherPackages(Packages { packages }))
}

/// Returns the goal for no pod, or for one with this version of its image.
pub(super) fn pods(versions: &[u8]) -> Goal {
    let pod = |version: &u8| {
        let containers = json!([{"name": "vip", "image": format!("vip:{version}")}]);
        let pod =
            json!({"kind": "Pod", "metadata": {"name": "vip"}, "spec": {"containers": containers}});
        ConfigFile { name: "vip.yaml".to_owned(), content: format!("{pod:#}\n") }
    };
    let goal =
        FurtherPods { on: sample::node(Entry::Init), pods: versions.iter().map(pod).collect() };
    Goal::Host(HostGoal::FurtherPods(Box::new(goal)))
}

pub(super) fn etcd_folder(path: Option<&str>) -> Goal {
    Goal::Host(HostGoal::EtcdFolder(EtcdFolder { path: path.map(str::to_owned) }))
}

pub(super) fn hardened(is_on: bool) -> Goal {
    let setting = is_on.then(|| ("4.2.13".to_owned(), "kubelet podPidsLimit=16384".to_owned()));
    Goal::Host(HostGoal::Hardened(Hardening { values: setting.into_iter().collect() }))
}

pub(super) fn with_open_files() -> FakeHost {
    let host = FakeHost::bare();
    for path in [KUBELET_CONFIG, "/etc/cni/net.d/10-a.conflist", "/etc/kubernetes/pki/ca.crt"] {
        host.state().put(path, "");
    }
    host
}

/// Applies a goal, which has to be satisfied afterwards.
async fn reach(goal: &Goal, host: &FakeHost) {
    apply(goal, host).await.unwrap();
    assert_eq!(shown(goal, host).await, "");
}

#[tokio::test]
async fn removed_sysctl_gets_its_former_value_unless_others_have_changed_it() {
    let goal = |names: &[&str], value: &str| {
        let values = names.iter().map(|name| (format!("vm.{name}"), value.to_owned())).collect();
        Goal::Host(HostGoal::Sysctls(Sysctls { values }))
    };
    let (host, file) = (FakeHost::bare(), |name: &str| format!("/proc/sys/vm/{name}"));
    for (name, value) in [("own", "1\n"), ("changed", "1\n"), ("kept", "1\n")] {
        host.state().put(&file(name), value);
    }
    for value in ["2", "3"] {
        reach(&goal(&["own", "changed", "kept"], value), &host).await;
    }
    host.state().put(&file("changed"), "9\n");
    let rest = goal(&["kept"], "3");
    let plan = shown(&rest, &host).await;
    assert!(plan.contains("vm.changed: 3 -> not set by quorate\nvm.own: 3 -> 1"), "{plan}");
    reach(&rest, &host).await;
    let values = ["own", "changed", "kept"].map(|name| host.state().text(&file(name)));
    assert_eq!(values, ["1\n", "9\n", "3\n"]);
    assert!(!host.state().text("/etc/sysctl.d/k8s.conf").contains("vm.own"));
}

#[tokio::test]
async fn removed_module_is_unloaded_if_it_is_own_and_unused() {
    let goal = |names: &[&str]| {
        let modules = names.iter().map(|name| (*name).to_owned()).collect();
        Goal::Host(HostGoal::KernelModules(KernelModules { modules }))
    };
    let (host, users) = (FakeHost::bare(), |name: &str| format!("/sys/module/{name}/refcnt"));
    let known = "a/overlay.ko:\na/own.ko:\na/used.ko:\na/earlier.ko:\n";
    host.state().put("/lib/modules/6.1.0-fake/modules.dep", known);
    host.state().put(&users("earlier"), "0\n");
    reach(&goal(&["overlay", "own", "used", "earlier"]), &host).await;
    host.state().put(&users("used"), "1\n");
    reach(&goal(&["overlay"]), &host).await;
    let is_loaded = |name| host.state().files.contains_key(&users(name));
    assert_eq!(["overlay", "own", "used", "earlier"].map(is_loaded), [true, false, true, true]);
}

#[tokio::test]
async fn removed_package_is_uninstalled_if_it_is_own_and_not_needed() {
    let (host, all) = (FakeHost::with_packages(&["haproxy"]), ["haproxy", "keepalived", "nginx"]);
    reach(&packages(&all), &host).await;
    host.state().apt.needed.insert("keepalived".to_owned());
    assert!(shown(&packages(&[]), &host).await.contains("package nginx: installed by quorate"));
    reach(&packages(&[]), &host).await;
    assert_eq!(all.map(|name| host.state().apt.installed(name).is_some()), [true, true, false]);
}

#[tokio::test]
async fn static_pod_that_does_not_become_ready_gets_its_former_manifest() {
    let host = FakeHost::bare();
    host.state()
        .cluster
        .shared()
        .api_servers
        .extend(["10.77.0.11:6443", "10.77.0.10:6443"].map(str::to_owned));
    reach(&pods(&[1]), &host).await;
    let former = host.state().text(POD);
    apply(&pods(&[2]), &host).await.unwrap_err();
    assert_eq!(host.state().text(POD), former);
    assert!(shown(&pods(&[2]), &host).await.contains("vip:2"));
    reach(&pods(&[]), &host).await;
    assert!(!host.state().files.contains_key(POD));
}

#[tokio::test]
async fn static_pod_of_the_administrator_stays() {
    let host = FakeHost::bare();
    host.state().put(POD, "kind: Pod\n");
    reach(&pods(&[]), &host).await;
    assert_eq!(host.changes(), 0);
}

#[tokio::test]
async fn folder_of_etcd_with_data_is_not_changed() {
    let host = FakeHost::bare();
    reach(&etcd_folder(Some("/data/etcd")), &host).await;
    host.state().put("/data/etcd/member/snap/db", "");
    let other = etcd_folder(Some(EtcdFolder::DEFAULT));
    assert!(shown(&other, &host).await.contains("refused: etcd has its data in /data/etcd"));
    apply(&other, &host).await.unwrap_err();
}

#[tokio::test]
async fn files_get_their_former_modes_without_hardening() {
    let host = with_open_files();
    let plan = shown(&hardened(true), &host).await;
    assert!(plan.contains("CIS 4.2.13: not managed -> kubelet podPidsLimit=16384"), "{plan}");
    assert!(!plan.contains("ca.crt"), "{plan}");
    for (is_on, mode) in [(true, 0o600), (false, 0o644)] {
        reach(&hardened(is_on), &host).await;
        assert_eq!(host.state().modes[KUBELET_CONFIG], mode);
    }
}
