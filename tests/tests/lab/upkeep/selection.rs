//! Which updates a node gets: pins, phases, advisories and old kernels, beside nodes that cannot
//! list theirs. All nodes have version 3 of the lab's packages.

use super::patches::versions;
use super::{WITH_DNF_5, cordoned, has_all, run};
use crate::cluster::Cluster;

const PIN: &str = r"printf 'Package: lab-tool\nPin: version 5.*\nPin-Priority: -1\n' >/etc/apt/preferences.d/pool";
const BROKEN: &str = "/etc/apt/sources.list.d/broken.list";
const LOCK: &str = "systemd-run --unit=holder apt-get -o 'DPkg::Pre-Invoke::=sleep 1d' install --yes --reinstall lab-tool=3.0.0-1";
/// The first was installed by hand, and the second is held. apt itself keeps the last two.
const APT_KERNELS: &str = "apt-get update && apt-get install -y 'linux-image-1.0.0-.-lab' && apt-mark auto 'linux-image-1.0.0-[2-5]-lab' \
    lab-tool && apt-mark hold linux-image-1.0.0-2-lab";
const DNF_KERNELS: &str =
    "dnf install -y --refresh kernel-lab-1.0.0 kernel-lab-2.0.0 kernel-lab-3.0.0";
const UNATTENDED: &str = "mkdir -p /usr/share/unattended-upgrades/lib && systemctl unmask apt-daily-upgrade.timer \
    && echo 'APT::Periodic::Unattended-Upgrade \"1\";' >/etc/apt/apt.conf.d/20auto-upgrades && systemctl start apt-daily-upgrade.timer";

pub(super) fn follows_apt_and_dnf(cluster: &Cluster) {
    for version in ["4", "5"] {
        cluster.lab.must("supplies", &["publish", version, "ordinary"]);
    }
    cluster.lab.must("supplies", &["kernels"]);
    for node in ["lb-1", "lb-2"] {
        cluster.in_node(node, PIN);
    }
    for node in ["rpm-1", WITH_DNF_5] {
        cluster.in_node(node, DNF_KERNELS);
    }
    cluster.in_node("worker-1", APT_KERNELS);
    cluster.in_node("cp-1", &format!("echo 'deb [trusted=yes] file:/missing ./' >{BROKEN}"));

    let listed = run(cluster, "node updates", 1);
    let listed = Vec::from_iter(listed.split(' ').filter(|word| !word.is_empty())).join(" ");
    has_all(
        &listed,
        &[
            // The advisory is for the installed version, and apt leaves a phased update out.
            "lab-core 3.0.0-1 5.0.0-1 - rpm-1, worker-2\n",
            "lab-tool 3.0.0-1 4.0.0-1 - lb-[1-2]\n",
            "cp-1: unknown",
            " 0 with security updates",
        ],
    );
    for (node, old) in [
        ("worker-1", "linux-image-1.0.0-3-lab"),
        ("rpm-1", "kernel-lab-1.0.0-1"),
        (WITH_DNF_5, "kernel-lab-1.0.0-1"),
    ] {
        has_all(
            &run(cluster, &format!("node maintain {node} --update all --dry-run"), 0),
            &[&format!("old kernels: {old}")],
        );
    }

    cluster.in_node("cp-2", LOCK);
    let update =
        || run(cluster, "node maintain lb-1 lb-2 cp-1 cp-2 worker-1 worker-2 --update all", 1);
    let output = cluster.lab.booting(&[WITH_DNF_5], update);
    has_all(
        &output,
        &[
            "the update leaves out cp-1, cp-2",
            "/missing",
            "another program uses the package database",
        ],
    );
    cluster.in_node("cp-2", "systemctl stop holder");
    cluster.in_node("cp-1", &format!("rm {BROKEN}"));
    for (node, expected) in [
        ("lb-1", "3 1 4"),
        ("lb-2", "3 1 4"),
        ("cp-1", "3 1 3"),
        ("worker-1", "3 1 5"),
        (WITH_DNF_5, "5 1 5"),
    ] {
        assert_eq!(versions(cluster, node), expected, "{node}");
    }
    let left = "dpkg --list 'linux-image-1*' | grep '^.i' | cut -d- -f4 | paste -sd ' '";
    assert_eq!(cluster.in_node("worker-1", left), "1 2 4 5\n");
    assert_eq!(
        cluster.in_node(WITH_DNF_5, r"rpm -q --qf '%{VERSION}\n' kernel-lab | sort"),
        "2.0.0\n3.0.0\n5.0.0\n"
    );
    assert_eq!(cordoned(cluster), "");

    cluster.in_node("lb-1", UNATTENDED);
    has_all(
        &quorate_tests::lab::text(&cluster.quorate(&["doctor", "--output", "json"])),
        &["lb-1: apt-daily-upgrade.timer installs updates"],
    );
    cluster.in_node("lb-1", "systemctl stop apt-daily-upgrade.timer");
}
