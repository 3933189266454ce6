//! Files of packages and of the agent that a node has lost, and units that would not start at boot.

use quorate_proto::Goal;
use quorate_proto::goal::{HostGoal, Package, Packages};

use super::conformance::{apply, archives, backed_up, images, with_backup_units};
use super::packages::runtime;
use super::shown;
use crate::goal::of;
use crate::host::HostError;
use crate::host::fake::FakeHost;

const RUNC: &str = "/usr/sbin/runc";
const BRIDGE: &str = "/opt/cni/bin/bridge";
const DROP_IN: &str = "/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf";
const VARIABLES: &str = "/etc/default/kubelet";
const FILES: [(&str, &str); 6] = [
    ("containerd", "/lib/systemd/system/containerd.service"),
    ("kubeadm", DROP_IN),
    ("kubelet", VARIABLES),
    ("kubernetes-cni", BRIDGE),
    ("libseccomp2", "/usr/lib/x86_64-linux-gnu/libseccomp.so.2.5.4"),
    ("runc", RUNC),
];
/// Every package lists these, and the node has none of them.
const NOT_NEEDED: &str = "/.\n/usr/share/doc/a\n/etc/containerd/config.toml\n/opt/cni/bin/LICENSE";

fn goal() -> Goal {
    let packages =
        vec![Package::any("containerd"), Package::any("kubeadm"), Package::held("kubelet")];
    Goal::Host(HostGoal::Packages(Packages { packages }))
}

async fn node_without(lost: &[&str]) -> FakeHost {
    let host = FakeHost::with_packages(&["containerd", "kubeadm", "kubelet"]);
    for name in ["runc", "kubernetes-cni", "libseccomp2"] {
        host.state().apt.offered.insert(name.to_owned(), vec!["1.1".to_owned()]);
        let packages = vec![Package::any(name)];
        apply(&Goal::Host(HostGoal::Packages(Packages { packages })), &host).await.unwrap();
    }
    for (name, path) in FILES {
        let list = format!("{NOT_NEEDED}\n{path}\n");
        host.state().put(&format!("/var/lib/dpkg/info/{name}.list"), &list);
        if !lost.contains(&path) {
            host.state().put(path, "replaced by an administrator");
        }
    }
    host
}

/// Asserts that the goal differs without an interruption, and returns the changes that satisfy it.
async fn mended(goal: &Goal, host: &FakeHost) -> Vec<String> {
    let finding = of(goal).check(host).await.unwrap();
    assert!(!finding.is_satisfied() && !finding.is_in_use(), "{finding:?}");
    let before = host.changes();
    apply(goal, host).await.unwrap();
    assert_eq!(shown(goal, host).await, "");
    host.history().split_off(before)
}

#[tokio::test]
async fn only_the_lost_file_is_restored() {
    for (_, path) in FILES {
        let host = node_without(&[path]).await;
        assert_eq!(mended(&goal(), &host).await, [format!("restoring {path}")]);
    }
}

#[tokio::test]
async fn empty_program_gets_the_installed_version() {
    let host = node_without(&[]).await;
    host.state().put(RUNC, "");
    host.state().apt.offered.get_mut("runc").unwrap().insert(0, "1.2".to_owned());
    mended(&goal(), &host).await;
    assert_eq!(host.state().text(RUNC), "1.1");
}

#[tokio::test]
async fn lost_file_drains_no_node() {
    let host = node_without(&[RUNC]).await;
    assert_eq!(shown(&runtime("containerd", "1.6.20~ds1-1"), &host).await, "");
}

#[tokio::test]
async fn deliberate_absence_is_no_drift() {
    let filters = "/etc/dpkg/dpkg.cfg.d/small";
    for (lost, file, text, is_deliberate) in [
        (RUNC, "/usr/local/bin/runc", "newer", true),
        (DROP_IN, "/etc/systemd/system/kubelet.service.d/10-kubeadm.conf", "", true),
        (RUNC, "/var/lib/dpkg/diversions", "/usr/sbin/runc\n/usr/sbin/runc.distrib\n:\n", true),
        (BRIDGE, filters, "path-exclude /opt/*/[a-c]r?dge\n", true),
        (BRIDGE, filters, "path-exclude=/opt/*\npath-include=*/bridge\n", false),
        (BRIDGE, filters, "#path-exclude=/opt/*\npath-exclude=/usr/*\n", false),
    ] {
        let host = node_without(&[lost]).await;
        host.state().put(file, text);
        assert_eq!(shown(&goal(), &host).await.is_empty(), is_deliberate, "{file}: {text}");
    }
}

#[tokio::test]
async fn dropped_version_is_not_upgraded() {
    let host = node_without(&[BRIDGE, RUNC, VARIABLES]).await;
    for name in ["kubernetes-cni", "kubelet"] {
        host.state().apt.offered.insert(name.to_owned(), vec!["2".to_owned()]);
    }
    assert!(matches!(apply(&goal(), &host).await, Err(HostError::Refused(_))));
    let exists = |path| host.state().files.contains_key(path);
    assert_eq!([BRIDGE, RUNC, VARIABLES].map(exists), [false, true, true]);
    assert_eq!(host.state().apt.installed("kubernetes-cni").unwrap(), "1.1");
}

#[tokio::test]
async fn link_of_iptables_is_restored() {
    let host = FakeHost::with_packages(&["iptables"]);
    host.state().put("/etc/alternatives/iptables", "legacy");
    let goal =
        Goal::Host(HostGoal::Packages(Packages { packages: vec![Package::any("iptables")] }));
    assert_eq!(mended(&goal, &host).await, ["linking /usr/sbin/iptables"]);
}

#[tokio::test]
async fn agent_restores_its_units() {
    let host = node_without(&[]).await;
    let unit = |name| format!("/usr/lib/systemd/system/quorate-{name}");
    host.state().put("/usr/bin/quorate-agent", "program");
    host.state().put(&unit("agent.service"), "edited");
    mended(&goal(), &host).await;
    assert!(host.state().text(&unit("executor.socket")).contains("[Socket]"));
    assert_eq!(host.state().text(&unit("agent.service")), "edited");
}

#[tokio::test]
async fn disabled_unit_is_enabled_without_a_restart() {
    for (unit, goal, host) in [
        ("quorate-agent", goal(), node_without(&[]).await),
        ("quorate-backup.timer", backed_up(), with_backup_units()),
        ("chrony", Goal::Host(HostGoal::TimeSync), FakeHost::bare()),
        ("quorate-images", images(true), archives()),
    ] {
        apply(&goal, &host).await.unwrap();
        host.state().systemd.services.entry(unit.to_owned()).or_default().enabled = false;
        assert_eq!(mended(&goal, &host).await, [format!("enabling {unit}")]);
    }
}
