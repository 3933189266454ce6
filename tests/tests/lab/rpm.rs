//! A control plane with rpm packages, dnf and firewalld, beside a worker with Debian packages and
//! ufw.

use quorate_tests::lab::{FIRST, NEXT_MINOR, text};

use crate::cluster::Cluster;

/// Adds the repositories with containerd and restic, with dnf 4.
pub(crate) const ADD_REPOSITORIES: &str = "dnf install -y epel-release \
    && dnf config-manager --add-repo http://10.77.0.1:8080/rpm/docker-ce/docker-ce.repo";
/// Adds the repository of Kubernetes to cluster.yaml.
pub(crate) const RPM_REPOSITORY: (&str, &str) = (
    "  packages:\n",
    "  packages:
    rpmRepository: {url: 'http://10.77.0.1:8080/core:/stable:/v{minor}/rpm/', keyFile: key.asc}\n",
);

#[test]
#[ignore = "needs the lab"]
fn nodes_with_rpm_and_deb_packages_share_a_cluster() {
    let cluster = Cluster::bare(&["lb-1", "rpm-1", "worker-1"], &[]);
    let blocked = cluster.quorate(&["plan"]);
    assert_eq!(blocked.status.code(), Some(4));
    for missing in ["rpmRepository", "docker-ce.repo", "epel-release"] {
        assert!(text(&blocked).contains(missing), "the plan does not name {missing}");
    }
    cluster.edit(&[RPM_REPOSITORY]);
    cluster.in_node("rpm-1", ADD_REPOSITORIES);
    cluster.must(&["apply"]);
    cluster.is_as_specified();
    let installed = cluster.in_node("rpm-1", "rpm --query --whatprovides kubelet containerd");
    assert_eq!(installed.lines().count(), 2, "{installed}");
    let upgrade = cluster.in_node("rpm-1", "dnf --assumeyes upgrade");
    assert!(upgrade.contains("Nothing to do"), "{upgrade}");
    // An upgrade of the system keeps a held package, and `apply` holds it again.
    cluster.in_node("rpm-1", "dnf versionlock delete kubelet");
    assert!(!cluster.quorate(&["verify"]).status.success());
    cluster.must(&["apply"]);
    cluster.is_as_specified();
    // An interrupted upgrade leaves two versions.
    let install = "cd /tmp \
                   && dnf --disableplugin=versionlock --disableexcludes=all download kubelet-1.2.3 kubelet-1.33.4 \
                   && rpm --install --nodeps --force kubelet-1.2.3-*.rpm \
                   && rpm --install --nodeps --force kubelet-1.33.4-*.rpm";
    cluster.in_node("rpm-1", install);
    cluster.must(&["apply"]);
    cluster.is_as_specified();
    let installed = cluster.in_node("rpm-1", "rpm --query kubelet");
    assert_eq!(installed.trim(), "kubelet-1.33.4-150500.1.1.x86_64");
    let enable = "apt-get install --yes ufw && ufw allow 7443/tcp && ufw --force enable";
    cluster.in_node("worker-1", enable);
    assert!(!cluster.quorate(&["verify"]).status.success());
    cluster.must(&["apply"]);
    cluster.is_as_specified();
    cluster.lab.lab(&["kill", "rpm-1"]);
    cluster.lab.lab(&["boot", "rpm-1"]);
    cluster.must(&["apply"]);
    cluster.is_as_specified();
    // The next kubelet is in dnf's cache, and the running one is still locked.
    cluster.edit(&[(FIRST, NEXT_MINOR)]);
    cluster.must(&["upgrade", "--prepare"]);
    let next = format!("kubelet-{}", NEXT_MINOR.trim_start_matches('v'));
    let cached = cluster.in_node("rpm-1", "find /var/cache -name 'kubelet*.rpm'");
    assert!(cached.contains(&next), "{cached}");
    let upgrade = cluster.in_node("rpm-1", "dnf --assumeyes upgrade && kubelet --version");
    assert!(upgrade.ends_with(&format!("{FIRST}\n")), "{upgrade}");
}
