//! Machines that cannot satisfy a goal. The error names the cause and the remedy, and nothing is
//! left incomplete.

use insta::assert_snapshot;
use quorate_proto::goal::{
    HostGoal, KernelModules, Package, Packages, RuntimeGoal, Service, Sysctls,
};
use quorate_proto::{Finding, Goal};

use super::conformance::{apply, archives, images, package_source};
use crate::goal::of;
use crate::host::HostError;
use crate::host::fake::FakeHost;

fn refusal(error: HostError) -> String {
    let HostError::Refused(why) = error else { panic!("{error:?}") };
    why
}

fn package(name: &str, version: &str) -> Goal {
    let packages = vec![Package::pinned(name, version)];
    Goal::Host(HostGoal::Packages(Packages { packages }))
}

#[tokio::test]
async fn missing_version_lists_available_ones() {
    let host = FakeHost::bare();
    let error = apply(&package("kubeadm", "1.35.9-1.1"), &host).await.unwrap_err();
    assert_snapshot!(refusal(error));
    assert_eq!(host.history(), ["apt-get update"]);
}

#[tokio::test]
async fn newer_package_is_not_downgraded() {
    let host = FakeHost::with_packages(&["kubeadm"]);
    let error = apply(&package("kubeadm", "1.35.3-1.1"), &host).await.unwrap_err();
    assert_snapshot!(refusal(error));
    assert_eq!(host.changes(), 0);
}

#[tokio::test]
async fn kubeadm_goes_back_as_far_as_the_kubelet() {
    let host = FakeHost::with_packages(&["kubeadm", "kubelet"]);
    host.state().apt.offered.get_mut("kubeadm").unwrap().push("1.36.0-1.1".to_owned());
    for version in ["1.36.0", "1.35.4"] {
        apply(&package("kubeadm", version), &host).await.unwrap();
        assert_eq!(host.state().apt.installed("kubeadm"), Some(format!("{version}-1.1*")));
    }
    refusal(apply(&package("kubeadm", "1.35.3"), &host).await.unwrap_err());
}

#[tokio::test]
async fn conflicting_package_is_not_installed() {
    let host = FakeHost::with_packages(&["containerd"]);
    host.state().apt.conflicts.insert("kubelet".to_owned(), "containerd".to_owned());
    let error = apply(&package("kubelet", "1.35.4-1.1"), &host).await.unwrap_err();
    assert_snapshot!(refusal(error));
    assert_eq!(host.history(), ["apt-get update", "writing /run/quorate/package-lists-refreshed"]);
    assert!(host.state().apt.installed("containerd").is_some());
}

#[tokio::test]
async fn held_package_is_upgraded_and_held() {
    let host = FakeHost::with_packages(&["containerd"]);
    let newer = "1.7.24~ds1-1";
    host.state().apt.offered.get_mut("containerd").unwrap().push(newer.to_owned());
    apply(&package("containerd", newer), &host).await.unwrap();
    assert_eq!(host.state().apt.installed("containerd").unwrap(), format!("{newer}*"));
}

#[tokio::test]
async fn locked_package_database_is_transient() {
    let host = FakeHost::bare();
    host.state().apt.locked = true;
    let error = apply(&package("kubeadm", "1.35.4-1.1"), &host).await.unwrap_err();
    assert!(matches!(error, HostError::NotYet(_)), "{error:?}");
    host.state().apt.locked = false;
    apply(&package("kubeadm", "1.35.4-1.1"), &host).await.unwrap();
    assert_eq!(host.state().apt.installed("kubeadm").unwrap(), "1.35.4-1.1*");
}

#[tokio::test]
async fn unreachable_source_is_not_installed() {
    let host = FakeHost::bare();
    host.state().apt.repositories.clear();
    let error = apply(&package_source(), &host).await.unwrap_err();
    assert!(matches!(error, HostError::Failed { status: 100, .. }), "{error:?}");
    assert_eq!(host.changes(), 0);
}

#[tokio::test]
async fn repository_of_the_administrator_is_used() {
    let host = FakeHost::bare();
    let own = "/etc/apt/sources.list.d/kubernetes.sources";
    host.state().put(own, "from an earlier run");
    let theirs = "/etc/apt/sources.list.d/k8s.list";
    host.state().put(theirs, "# deb http://repository/ /\n");
    apply(&package_source(), &host).await.unwrap();
    assert!(host.state().text(own).contains("http://repository/"));
    host.state().put(theirs, "deb [signed-by=/etc/apt/keyrings/k8s.gpg] http://repository /\n");
    apply(&package_source(), &host).await.unwrap();
    assert!(!host.state().files.contains_key(own));
    assert_eq!(of(&package_source()).check(&host).await.unwrap(), Finding::Satisfied);
}

#[tokio::test]
async fn damaged_archive_is_removed() {
    let host = archives();
    let url = "http://mirror/kubernetes.tar";
    host.state().images.served.insert(url.to_owned(), "damaged".to_owned());
    let error = apply(&images(true), &host).await.unwrap_err();
    assert_snapshot!(refusal(error));
    assert!(host.state().images.held.is_empty());
    let remaining: Vec<String> = host.state().files.keys().cloned().collect();
    assert!(!remaining.iter().any(|path| path.contains("archives")), "{remaining:?}");
}

#[tokio::test]
async fn incomplete_archive_is_refused() {
    let host = archives();
    let Goal::Runtime(RuntimeGoal::Images(mut goal)) = images(true) else { panic!("another goal") };
    goal.archives.pop();
    let error = apply(&Goal::Runtime(RuntimeGoal::Images(goal)), &host).await.unwrap_err();
    assert_snapshot!(refusal(error));
}

#[tokio::test]
async fn images_are_unknown_while_containerd_is_down() {
    let host = archives();
    host.state().systemd.services.get_mut("containerd").unwrap().active = false;
    let finding = of(&images(true)).check(&host).await.unwrap();
    assert!(matches!(finding, Finding::Unknown { .. }), "{finding:?}");
    let finding = of(&images(true)).check(&FakeHost::bare()).await.unwrap();
    assert!(matches!(finding, Finding::Drifted(_)), "{finding:?}");
}

#[tokio::test]
async fn unknown_sysctl_service_or_module_fails() {
    let host = FakeHost::bare();
    let values = [("net.bridge.bridge-nf-call-iptables".to_owned(), "1".to_owned())].into();
    let error = apply(&Goal::Host(HostGoal::Sysctls(Sysctls { values })), &host).await.unwrap_err();
    let sysctl = refusal(error);
    let unit = "kubelet".to_owned();
    let error =
        apply(&Goal::Host(HostGoal::ServiceRunning(Service { unit })), &host).await.unwrap_err();
    assert_snapshot!([sysctl, refusal(error)].join("\n"));
    let modules = ["no_such_module".to_owned()].into();
    let error = apply(&Goal::Host(HostGoal::KernelModules(KernelModules { modules })), &host)
        .await
        .unwrap_err();
    assert!(matches!(&error, HostError::Failed { output, .. } if output[0].contains("FATAL")));
}

#[tokio::test]
async fn swap_unit_of_administrator_is_refused() {
    let host = FakeHost::bare();
    host.state().put("/etc/systemd/system/swapfile.swap", "[Swap]\nWhat=/swapfile\n");
    let error = apply(&Goal::Host(HostGoal::SwapOff), &host).await.unwrap_err();
    assert_snapshot!(refusal(error));
    assert_eq!(host.changes(), 0);
}

#[tokio::test]
async fn kernel_features_count_as_modules() {
    let host = FakeHost::bare();
    host.state().put("/proc/filesystems", "nodev\toverlay\n");
    host.state().put("/proc/sys/net/bridge/bridge-nf-call-iptables", "1\n");
    host.state().put("/lib/modules/6.1.0-fake/modules.dep", "");
    host.state().put("/lib/modules/6.1.0-fake/modules.builtin", "kernel/net/x/nf-nat.ko\n");
    let modules = ["overlay", "br_netfilter", "nf_nat"].map(str::to_owned).into();
    let goal = Goal::Host(HostGoal::KernelModules(KernelModules { modules }));
    apply(&goal, &host).await.unwrap();
    let record = "writing /var/lib/quorate-executor/additions/kernel-modules";
    assert_eq!(host.history(), [record, "writing /etc/modules-load.d/k8s.conf"]);
    assert_eq!(of(&goal).check(&host).await.unwrap(), Finding::Satisfied);
}
