//! Creates the data of a stacked member before its pod exists.
//!
//! Arguments with which etcd can start without data would do so again after the loss of a disk, and
//! any later change of them restarts the pod. So a container of the pod's image makes the first
//! start, and the manifest is sealed from the beginning.

use std::net::IpAddr;
use std::time::Duration;

use quorate_proto::{ActivityKind, Drift, EtcdMember, Finding, NodeName, image_names};
use serde_json::Value;

use super::etcd_member::loading;
use super::learner;
use crate::backup::restore::{make_folder, remove, rename};
use crate::backup::{image, service};
use crate::etcd_data::witness;
use crate::goal::{Work, own_file};
use crate::host::{Command, Host, HostError, Result};
use crate::kubeadm::manifest::{self, StaticPod};
use crate::kubeadm::{etcd_folder, variables};

pub(crate) const UNIT: &str = "quorate-first-start.service";
/// The kubelet does not see it, as it lacks the labels of the CRI.
const CONTAINER: &str = "quorate-first-start";
/// The data directory in the container.
const DATA: &str = "/first-start";
/// Exists beside the data from their first start until the manifest is written.
const MARKER: &str = "in-progress";
/// The pod's arguments that the first start replaces or omits. Without the loopback address, no API
/// server connects to a member that is about to stop.
const REPLACED: [&str; 8] = [
    "data-dir",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "listen-client-urls",
    "listen-client-http-urls",
    "listen-metrics-urls",
    "log-outputs",
];
/// etcd exits if the member that it asks does not list the new one yet.
const ATTEMPTS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(180);
/// The database that etcd creates before it gives up has only zeros after so many bytes.
const EMPTY_DATABASE: u64 = 64 << 10;

/// The member that starts.
pub(super) struct Member<'a> {
    pub(super) name: &'a NodeName,
    pub(super) address: IpAddr,
    /// Its static pod.
    pub(super) manifest: &'a str,
}

/// Creates the data of a new cluster with this member alone.
pub(super) async fn initialise(
    host: &dyn Host,
    work: &Work<'_>,
    member: &Member<'_>,
) -> Result<()> {
    discard(host).await?;
    let own = format!("--initial-cluster={}={}", member.name, EtcdMember::peer_url(member.address));
    // etcd derives the cluster ID from the token and the address, so no later cluster has the same.
    let token = format!("--initial-cluster-token={}", host.clock_ms().await);
    create(host, work, member, &[own, token]).await
}

/// Adds the member as a learner, and fetches the data of the members at `peers`. Continues an
/// earlier attempt, whose progress the leader remembers.
pub(super) async fn join(
    host: &dyn Host,
    work: &Work<'_>,
    member: &Member<'_>,
    peers: &[String],
) -> Result<()> {
    if learner::at(&host.etcd_at(peers).await?, member.address).is_none() {
        discard(host).await?;
    }
    let members = learner::add(host, work, member.name, member.address, peers).await?;
    let existing = "--initial-cluster-state=existing".to_owned();
    create(host, work, member, &[format!("--initial-cluster={members}"), existing]).await
}

/// Returns whether the node's data come from a first start whose manifest may still be missing.
pub(super) async fn is_under_way(host: &dyn Host) -> Result<bool> {
    Ok(host.read(&format!("{}/{MARKER}", etcd_folder::first_start(host).await?)).await?.is_some())
}

/// Ends a first start, and removes what it has left beside the member's data.
pub(super) async fn end(host: &dyn Host) -> Result<()> {
    let staged = etcd_folder::first_start(host).await?;
    if host.list(&staged).await?.is_empty() {
        return Ok(());
    }
    stop(host).await?;
    remove(host, &staged).await
}

/// Forgets an earlier attempt, and the cluster that the node has been in.
async fn discard(host: &dyn Host) -> Result<()> {
    end(host).await?;
    witness::forget(host).await
}

async fn create(
    host: &dyn Host,
    work: &Work<'_>,
    member: &Member<'_>,
    initial: &[String],
) -> Result<()> {
    work.progress.doing(ActivityKind::Own, "creating the data of the etcd member");
    let staged = etcd_folder::first_start(host).await?;
    let line = command_line(host, member, &staged, initial).await?;
    make_folder(host, &staged).await?;
    host.write(&format!("{staged}/{MARKER}"), b"", 0o600).await?;
    let mut result = Ok(());
    for _ in 0..ATTEMPTS {
        stop(host).await?;
        if !etcd_folder::has_log(host, &format!("{staged}/member")).await? {
            remove(host, &format!("{staged}/member")).await?;
        }
        result = run(host, work, member, &line).await;
        if !matches!(result, Err(HostError::Refused(_))) {
            break;
        }
        host.pause(Duration::from_secs(1)).await;
    }
    stop(host).await?;
    result?;
    // A patch may run the pod as another user.
    let directory = etcd_folder::path(host).await?;
    let owner = ["--recursive", "--reference", &directory, "--", &staged];
    host.output_of(&Command::new("chown", &owner)).await?;
    let data = etcd_folder::member(host).await?;
    move_remains(host, &directory, &data).await?;
    rename(host, &format!("{staged}/member"), &data).await
}

/// Runs etcd until it serves, which it does when it has the data.
async fn run(host: &dyn Host, work: &Work<'_>, member: &Member<'_>, line: &[String]) -> Result<()> {
    let since_s = host.clock_s().await;
    service::start(host, UNIT, &[], &Vec::from_iter(line.iter().map(String::as_str))).await?;
    let serves = async || {
        if !service::is_active(host, UNIT).await? {
            let ended = HostError::Refused("etcd has exited".to_owned());
            return Err(service::failure(host, UNIT, since_s, &ended).await);
        }
        let drift = Drift::new("etcd member", "starting", "serving");
        Ok(Finding::from_drifts((!learner::serves(host, member.address).await).then_some(drift)))
    };
    let what = format!("the etcd member {} has its data", member.name);
    loading::until(serves, host, work, &what, TIMEOUT).await
}

async fn stop(host: &dyn Host) -> Result<()> {
    // Each fails if there is nothing to end. A power failure leaves the container without its unit.
    host.run(&Command::new("systemctl", &["stop", "--", UNIT])).await?;
    host.run(&image::ctr(&["tasks", "delete", "--force", CONTAINER])).await?;
    host.run(&image::ctr(&["containers", "rm", CONTAINER])).await.map(drop)
}

/// Clears the place of the data. A database whose log was lost is kept.
async fn move_remains(host: &dyn Host, directory: &str, data: &str) -> Result<()> {
    if host.list(data).await?.is_empty() {
        return Ok(());
    }
    let end = host.read_part(&format!("{data}/snap/db"), EMPTY_DATABASE, 64 << 10).await;
    if end.is_ok_and(|end| end.iter().all(|byte| *byte == 0)) {
        return remove(host, data).await;
    }
    let aside = format!("{directory}/before-{}", own_file::timestamp(host).await);
    make_folder(host, &aside).await?;
    rename(host, data, &format!("{aside}/member")).await
}

/// Returns the command that runs the container of the pod with its data in `staged`.
async fn command_line(
    host: &dyn Host,
    member: &Member<'_>,
    staged: &str,
    initial: &[String],
) -> Result<Vec<String>> {
    let Some(StaticPod { image, mut args, .. }) = StaticPod::parse(member.manifest.as_bytes())
    else {
        return Err(HostError::Refused("the manifest of etcd is not a pod".to_owned()));
    };
    args.retain(|name, value| {
        !REPLACED.contains(&name.as_str()) && !variables::is_unresolved(value)
    });
    let bind = |from: &str, to: &str, mode| {
        format!("--mount=type=bind,src={from},dst={to},options=rbind:{mode}")
    };
    let mut line =
        ["ctr", "--namespace=k8s.io", "run", "--rm", "--net-host"].map(String::from).to_vec();
    line.extend(image::snapshotter_in_use(host).await?.map(|it| format!("--snapshotter={it}")));
    line.push(bind(staged, DATA, "rw"));
    let pod = manifest::yaml(member.manifest.as_bytes());
    let is_used = |(_, to): &(&str, &str)| args.values().any(|value| value.starts_with(to));
    line.extend(host_paths(&pod).filter(is_used).map(|(from, to)| bind(from, to, "ro")));
    line.extend([image_names::full(&image), CONTAINER.to_owned(), "etcd".to_owned()]);
    line.extend(args.iter().map(|(name, value)| format!("--{name}={value}")));
    line.push(format!("--listen-client-urls={}", EtcdMember::client_url(member.address)));
    line.push(format!("--data-dir={DATA}"));
    line.extend_from_slice(initial);
    Ok(line)
}

/// Returns the paths of the node that the container mounts, each with its path in the container.
fn host_paths(pod: &Value) -> impl Iterator<Item = (&str, &str)> {
    let volumes = || pod.pointer("/spec/volumes").and_then(Value::as_array).into_iter().flatten();
    let mounts = manifest::container(pod).and_then(|it| it.get("volumeMounts")?.as_array());
    mounts.into_iter().flatten().filter_map(move |mount| {
        let volume = volumes().find(|volume| volume.get("name") == mount.get("name"))?;
        Some((volume.pointer("/hostPath/path")?.as_str()?, mount.get("mountPath")?.as_str()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    const POD: &str = "
spec:
  containers:
  - image: mirror/etcd:3.6.6-0
    command: [etcd, --name=cp-2, --data-dir=/data, --cert-file=/pki/server.crt, --quota-backend-bytes=$(QUOTA),
      '--listen-client-urls=https://127.0.0.1:2379', --initial-cluster-state=existing, --listen-metrics-urls=$(IP)]
    env: [{name: QUOTA, value: '9'}, {name: IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}]
    volumeMounts: [{name: data, mountPath: /data}, {name: certs, mountPath: /pki}]
  volumes: [{name: data, hostPath: {path: /data}}, {name: certs, hostPath: {path: /etc/pki}}]";

    #[tokio::test]
    async fn container_has_the_settings_of_the_pod() {
        let (host, name) = (FakeHost::with_packages(&["containerd"]), "cp-2".parse().unwrap());
        let member = Member { name: &name, address: [10, 0, 0, 2].into(), manifest: POD };
        let line = command_line(&host, &member, "/data/first-start", &[]).await.unwrap();
        let expected = "--mount=type=bind,src=/data/first-start,dst=/first-start,options=rbind:rw \
                        --mount=type=bind,src=/etc/pki,dst=/pki,options=rbind:ro \
                        docker.io/mirror/etcd:3.6.6-0 quorate-first-start etcd \
                        --cert-file=/pki/server.crt --name=cp-2 --quota-backend-bytes=9 \
                        --listen-client-urls=https://10.0.0.2:2379 --data-dir=/first-start";
        assert!(line.join(" ").ends_with(expected), "{line:?}");
    }

    #[tokio::test]
    async fn database_without_its_log_is_kept() {
        for (bytes, is_kept) in [(20 << 10, false), (2 << 20, true)] {
            let host = FakeHost::bare();
            let mut database = vec![1; bytes];
            database.resize(16 << 20, 0);
            host.state().files.insert("/data/member/snap/db".to_owned(), database);
            move_remains(&host, "/data", "/data/member").await.unwrap();
            let left =
                Vec::from_iter(host.state().files.keys().filter(|it| it.ends_with("/db")).cloned());
            let expected = is_kept.then_some("/data/before-19700101T000000Z/member/snap/db");
            assert_eq!(left, Vec::from_iter(expected));
        }
    }
}
