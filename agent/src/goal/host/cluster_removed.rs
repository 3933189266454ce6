//! Goal: the machine has no part of its cluster, which is removed from all nodes.
//!
//! Unlike a reset, it asks the cluster nothing. Packages, settings of the system, the agent's
//! identity and the local repository of backups stay.

use quorate_proto::{Drift, Finding};

use super::reset::{self, STARTED};
use crate::backup::{PASSWORD, RECORD, SETTINGS, SPEC};
use crate::goal::Work;
use crate::goal::own_file::{self, BACKUP};
use crate::host::{Host, HostError, Result};
use crate::kubeadm::{
    ADMIN_CONF, BOOTSTRAP_CONF, CA, CA_KEY, ETCD_CA, KUBELET_CONF, KUBELET_CONFIG, MANIFESTS,
    etcd_folder, manifest,
};
use crate::node::balancers::{HAPROXY_CONFIG, NGINX_CONFIG};
use crate::node::keepalived;

/// With one of them, the etcd on the machine is that of the cluster. The key of a member or a client
/// of an external etcd comes before the authority.
const OF_ETCD: [&str; 3] = [
    ETCD_CA,
    "/etc/kubernetes/pki/etcd/server.key",
    "/etc/kubernetes/pki/apiserver-etcd-client.key",
];
const OF_CLUSTER: [&str; 12] = [
    STARTED,
    ADMIN_CONF,
    BOOTSTRAP_CONF,
    KUBELET_CONF,
    KUBELET_CONFIG,
    "/etc/kubernetes/pki/sa.key",
    SETTINGS,
    PASSWORD,
    RECORD,
    SPEC,
    "/var/lib/quorate-executor/restore.json",
    "/var/lib/quorate-executor/watched.json",
];

pub(super) async fn check(host: &dyn Host) -> Result<Finding> {
    let parts = parts(host).await?;
    let Some(first) = parts.first() else { return Ok(Finding::Satisfied) };
    if let Some(why) = reset::foreign_member(host).await? {
        return Ok(Finding::Refused { why });
    }
    let mut drifts = vec![Drift::new("the cluster", format!("present in {first}"), "removed")];
    for (path, copy) in foreign_pods(host, "destroy").await? {
        let wanted = format!("removed, with a copy in {copy}");
        drifts.push(Drift::new(path, "not written by quorate", wanted).foreign());
    }
    Ok(Finding::Drifted(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>) -> Result<()> {
    let parts = parts(host).await?;
    if parts.is_empty() {
        return Ok(());
    }
    if let Some(why) = reset::foreign_member(host).await? {
        return Err(HostError::Refused(why));
    }
    copy_foreign_pods(host, "destroy").await?;
    let is_member = parts.iter().any(|part| OF_ETCD.contains(&part.as_str()));
    reset::run(host, work, is_member, "cluster").await
}

/// Returns the files that show a part of a cluster, also of one whose bring-up was interrupted.
async fn parts(host: &dyn Host) -> Result<Vec<String>> {
    let of_etcd = if etcd_folder::is_unmanaged(host).await? { &[][..] } else { &OF_ETCD };
    let mut paths =
        Vec::from_iter(of_etcd.iter().chain(&OF_CLUSTER).map(|path| (*path).to_owned()));
    paths.extend(manifest::COMPONENTS.map(manifest::path));
    // With its key, the authority may be one that the administrator has prepared.
    paths.extend(host.read(CA_KEY).await?.is_none().then(|| CA.to_owned()));
    let mut found = Vec::new();
    for path in paths {
        found.extend(host.read(&path).await?.map(|_| path));
    }
    for path in [HAPROXY_CONFIG, NGINX_CONFIG, keepalived::PATH] {
        let is_own = host.text(path).await?.is_some_and(|text| own_file::is_own(&text));
        found.extend(is_own.then(|| path.to_owned()));
    }
    Ok(found)
}

/// Copies the administrator's static pods. The names of the copies end with the occasion.
pub(in crate::goal) async fn copy_foreign_pods(host: &dyn Host, occasion: &str) -> Result<()> {
    for (path, copy) in foreign_pods(host, occasion).await? {
        host.write(&copy, &host.read(&path).await?.unwrap_or_default(), 0o600).await?;
    }
    Ok(())
}

/// Returns the administrator's static pods, which kubeadm deletes too, with the paths of their
/// copies.
async fn foreign_pods(host: &dyn Host, occasion: &str) -> Result<Vec<(String, String)>> {
    let (own, mut found) = (manifest::COMPONENTS.map(manifest::path), Vec::new());
    for name in host.list(MANIFESTS).await?.iter().filter(|name| !name.starts_with('.')) {
        let path = format!("{MANIFESTS}/{name}");
        // The kubelet skips folders.
        if !own.contains(&path)
            && host
                .text(&path)
                .await
                .is_ok_and(|text| !text.is_some_and(|it| own_file::is_own(&it)))
        {
            found.push((path, format!("/etc/quorate/{name}{BACKUP}{occasion}")));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use quorate_proto::Goal;
    use quorate_proto::goal::HostGoal;

    use super::*;
    use crate::goal::tests::apply;
    use crate::host::fake::FakeHost;

    const GOAL: Goal = Goal::Host(HostGoal::ClusterRemoved);

    #[tokio::test]
    async fn machine_without_the_cluster_is_left_alone() {
        let host = FakeHost::bare();
        for path in [CA, CA_KEY, HAPROXY_CONFIG, "/var/lib/etcd/member/snap/db"] {
            host.state().put(path, "of the administrator");
        }
        apply(&GOAL, &host).await.unwrap();
        assert_eq!(host.history(), [""; 0]);
    }

    #[tokio::test]
    async fn static_pod_of_the_administrator_is_copied() {
        let host = FakeHost::bare();
        host.state().put(KUBELET_CONF, "");
        host.state().put("/etc/kubernetes/manifests/kube-vip.yaml", "pod");
        apply(&GOAL, &host).await.unwrap();
        assert_eq!(host.state().text("/etc/quorate/kube-vip.yaml.quorate-backup-destroy"), "pod");
    }
}
