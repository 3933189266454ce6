//! A temporary etcd with the data of a snapshot. It listens on a Unix socket in a folder that only
//! root can enter, because it needs no certificates, and has all Secrets of the cluster.

use std::time::Duration;

use quorate_proto::{Restore, Version, VersionError};

use super::{FOLDER, RESTORED, image, remove, servers, service};
use crate::etcd_data::wal;
use crate::host::{Command, Host, HostError, OWN_MEMBER, Result};
use crate::kubeadm::external_etcd;
use crate::kubeadm::manifest::StaticPod;
use crate::kubeadm::{ETCD_CA, ETCD_SERVER, manifest};

pub(super) const UNIT: &str = "quorate-temporary-etcd.service";
const DATA: &str = "/var/lib/quorate-backup/work/data";
pub(super) const SOCKET: &str = "unix:///var/lib/quorate-backup/work/socket";
/// No other member exists, so nothing connects to it.
const NOWHERE: &str = "http://127.0.0.1:1";
/// For 8 GiB, the largest database that etcd recommends, on a slow disk.
const DEADLINE: Duration = Duration::from_mins(30);

/// The programs of the release that the node's member runs.
pub(super) struct Programs {
    pub(super) version: Version,
    etcd: String,
    etcdctl: String,
    etcdutl: String,
}

/// The contents of a database.
pub(super) struct Contents {
    pub(super) revision: u64,
    pub(super) keys: u64,
}

impl Programs {
    /// Returns the installed programs of an external etcd, or copies those in the image of a static
    /// pod to the work folder.
    pub(super) async fn of_member(host: &dyn Host) -> Result<Self> {
        let pod = manifest::read(host, "etcd").await?;
        if let Some(version) = external_version(host, pod.is_none()).await? {
            let program = |name: &str| format!("/usr/local/bin/{name}");
            let [etcd, etcdctl, etcdutl] =
                [program(&format!("etcd-{version}")), program("etcdctl"), program("etcdutl")];
            return Ok(Self { version, etcd, etcdctl, etcdutl });
        }
        let image = match pod {
            Some(pod) => pod.image,
            None => newest_image(host).await?,
        };
        Self::of_image(host, &image).await
    }

    /// Returns the programs that the member had before a restore. An upgrade may have fetched a
    /// newer image, whose data the member would not read.
    pub(super) async fn before(host: &dyn Host, restore: &Restore) -> Result<Self> {
        let manifest = servers::manifest(host, Some(restore), "etcd").await?;
        match manifest.and_then(|text| StaticPod::parse(text.as_bytes())) {
            Some(pod) => Self::of_image(host, &pod.image).await,
            None => Self::of_member(host).await,
        }
    }

    /// Returns the programs that the member had when it made the backup that was read, if the node
    /// still has their image. Those of a newer minor version would upgrade the data.
    pub(super) async fn of_backup(host: &dyn Host) -> Result<Self> {
        let manifest = host.read(&format!("{RESTORED}{}", manifest::path("etcd"))).await?;
        match manifest.and_then(|text| StaticPod::parse(&text)) {
            Some(pod) if images(host).await?.contains(&pod.image) => {
                Self::of_image(host, &pod.image).await
            }
            _ => Self::of_member(host).await,
        }
    }

    /// Returns them with the external etcd of the backup's older minor version, if the node has it.
    /// The rollback of an upgrade starts that one with the data.
    pub(super) async fn not_newer_than(
        self,
        host: &dyn Host,
        saved: Option<Version>,
    ) -> Result<Self> {
        let Some(version) = saved.filter(|saved| saved.minor < self.version.minor) else {
            return Ok(self);
        };
        let name = format!("etcd-{version}");
        if !host.list("/usr/local/bin").await?.contains(&name) {
            return Ok(self);
        }
        Ok(Self { version, etcd: format!("/usr/local/bin/{name}"), ..self })
    }

    /// Copies the programs in an image to the work folder.
    pub(super) async fn of_image(host: &dyn Host, image: &str) -> Result<Self> {
        let version = version_of(image).map_err(|error| {
            HostError::Refused(format!("the image of etcd is {image:?}: {error}"))
        })?;
        let names = |found: &[String]| ["etcd", "etcdctl", restoring(found)].map(str::to_owned);
        let [etcd, etcdctl, etcdutl] = image::programs(host, image, names).await?;
        Ok(Self { version, etcd, etcdctl, etcdutl })
    }
}

/// Returns the release of the external etcd on this node: that of its member or, on a new machine,
/// the newest one; `None` on a control plane.
async fn external_version(host: &dyn Host, is_new: bool) -> Result<Option<Version>> {
    let used = external_etcd::used_version(host).await?;
    if used.is_some() || !is_new {
        return Ok(used);
    }
    let programs = host.list("/usr/local/bin").await?;
    Ok(programs.iter().filter_map(|name| name.strip_prefix("etcd-")?.parse().ok()).max())
}

/// Returns the newest image of etcd that containerd has: during a restore there is no static pod.
async fn newest_image(host: &dyn Host) -> Result<String> {
    let newest = images(host).await?.into_iter().max_by_key(|image| version_of(image).ok());
    newest.ok_or_else(|| {
        HostError::Refused("the node has no image of etcd: run `quorate apply`".to_owned())
    })
}

/// Returns the images of etcd that containerd has.
async fn images(host: &dyn Host) -> Result<Vec<String>> {
    Ok(host.image_names().await?.into_iter().filter(|image| image.contains("/etcd:")).collect())
}

/// Returns the version in a tag such as `3.6.6-0`.
pub(super) fn version_of(image: &str) -> std::result::Result<Version, VersionError> {
    let tag = image.rsplit(':').next().unwrap_or_default();
    tag.split('-').next().unwrap_or_default().parse()
}

/// Returns the program that restores snapshots. Images of Kubernetes up to etcd 3.6.4 have no
/// `etcdutl`, but an `etcdctl` of v3.5, which restores snapshots of v3.6 too.
fn restoring(programs: &[String]) -> &str {
    let is_old = |name: &&String| name.starts_with("etcdctl-3.5.");
    let has_etcdutl = programs.iter().any(|name| name == "etcdutl");
    let old = programs.iter().rfind(is_old);
    if has_etcdutl { "etcdutl" } else { old.map_or("etcdctl", String::as_str) }
}

/// A member of etcd whose data a snapshot becomes.
pub(super) struct Member<'a> {
    pub(super) name: &'a str,
    pub(super) peer_url: &'a str,
    /// The folder of its data.
    pub(super) data: &'a str,
}

const TEMPORARY: Member<'static> = Member { name: "temporary", peer_url: NOWHERE, data: DATA };

impl Programs {
    /// Creates the data of a cluster with a single member from a snapshot, whose digest is
    /// compared.
    pub(super) async fn restore(
        &self,
        host: &dyn Host,
        snapshot: &str,
        member: &Member<'_>,
        options: &[&str],
    ) -> Result<()> {
        let Member { name, peer_url, data } = member;
        let cluster = format!("{name}={peer_url}");
        let mut args = vec!["snapshot", "restore", snapshot, "--data-dir", data, "--name", name];
        args.extend(["--initial-cluster", &cluster, "--initial-advertise-peer-urls", peer_url]);
        args.extend(options);
        host.output_of(&Command::new(&self.etcdutl, &args).within(DEADLINE)).await.map(drop)
    }
}

/// Starts a temporary etcd with the data of a snapshot, and returns what it has.
pub(super) async fn contents(
    host: &dyn Host,
    programs: &Programs,
    snapshot: &str,
) -> Result<Contents> {
    serve(host, programs, snapshot).await?;
    let contents = served(host, programs).await;
    stop(host).await?;
    contents
}

/// Starts a temporary etcd with the data of a snapshot, which runs until [`stop`].
pub(super) async fn serve(host: &dyn Host, programs: &Programs, snapshot: &str) -> Result<()> {
    remove(host, DATA).await?;
    programs.restore(host, snapshot, &TEMPORARY, &[]).await?;
    start(host, programs, &[]).await
}

/// Starts a temporary etcd with a copy of a member that has stopped, which runs until [`stop`]. Its
/// database alone would lack the last writes, which are only in its log.
pub(super) async fn serve_member(host: &dyn Host, programs: &Programs, member: &str) -> Result<()> {
    remove(host, DATA).await?;
    host.output_of(&Command::new("mkdir", &["--parents", "--mode=0700", "--", DATA])).await?;
    let copy = Command::new("cp", &["--archive", "--", member, DATA]);
    host.output_of(&copy.within(DEADLINE)).await?;
    wal::commit_all(host, &format!("{DATA}/member/wal")).await?;
    start(host, programs, &["--force-new-cluster"]).await
}

/// Returns what the running temporary etcd has.
pub(super) async fn served(host: &dyn Host, programs: &Programs) -> Result<Contents> {
    let counted = count(host, programs, &["--endpoints", SOCKET]).await?;
    counted.ok_or_else(|| HostError::Refused("the temporary etcd reports no keys".to_owned()))
}

/// Returns the first keys of the running temporary etcd below a prefix, without it.
pub(super) async fn keys(
    host: &dyn Host,
    programs: &Programs,
    prefix: &str,
    most: usize,
) -> Result<Vec<String>> {
    let query = ["get", prefix, "--prefix", "--keys-only", &format!("--limit={most}")];
    let listed = etcdctl(host, programs, &query).await?;
    Ok(listed.lines().filter_map(|key| key.strip_prefix(prefix)).map(str::to_owned).collect())
}

/// Saves a snapshot of the running temporary etcd.
pub(super) async fn save(host: &dyn Host, programs: &Programs, snapshot: &str) -> Result<()> {
    etcdctl(host, programs, &["snapshot", "save", snapshot]).await.map(drop)
}

/// Frees space in the running temporary etcd if it has an alarm or less than a fifth of a quota
/// left, and returns its size in bytes then. A snapshot keeps both alarms and free pages.
pub(super) async fn make_room(
    host: &dyn Host,
    programs: &Programs,
    quota_bytes: u64,
) -> Result<Option<u64>> {
    let has_alarm = etcdctl(host, programs, &["alarm", "list"]).await?.contains("alarm:");
    if !has_alarm && status(host, programs, "DBSize").await? < quota_bytes / 5 * 4 {
        return Ok(None);
    }
    etcdctl(host, programs, &["alarm", "disarm"]).await?;
    let revision = status(host, programs, "Revision").await?.to_string();
    match etcdctl(host, programs, &["compaction", "--physical", &revision]).await {
        Err(error) if !is_compacted(&error) => return Err(error),
        _ => {}
    }
    etcdctl(host, programs, &["defrag"]).await?;
    status(host, programs, "DBSize").await.map(Some)
}

async fn status(host: &dyn Host, programs: &Programs, name: &str) -> Result<u64> {
    let answer = etcdctl(host, programs, &["endpoint", "status", "--write-out=fields"]).await?;
    let missing = || HostError::Refused(format!("the temporary etcd reports no {name}"));
    field(&answer, name).ok_or_else(missing)
}

pub(super) async fn etcdctl(
    host: &dyn Host,
    programs: &Programs,
    command: &[&str],
) -> Result<String> {
    let args = [command, &["--endpoints", SOCKET, "--command-timeout=30m"]].concat();
    host.output_of(&Command::new(&programs.etcdctl, &args).within(DEADLINE)).await
}

/// Returns a number in the output of `--write-out=fields`.
fn field(answer: &str, name: &str) -> Option<u64> {
    let mut fields = answer.lines().filter_map(|line| line.split_once(':'));
    fields.find(|(found, _)| found.trim().trim_matches('"') == name)?.1.trim().parse().ok()
}

fn is_compacted(error: &HostError) -> bool {
    let HostError::Failed { output, .. } = error else { return false };
    output.iter().any(|line| line.contains("has been compacted"))
}

/// Starts the temporary etcd with the data in its folder.
async fn start(host: &dyn Host, programs: &Programs, options: &[&str]) -> Result<()> {
    // After an interruption it may still be running.
    stop(host).await?;
    let peers = format!("unix://{FOLDER}/peers");
    let cluster = format!("{}={}", TEMPORARY.name, TEMPORARY.peer_url);
    let mut unit = vec!["--service-type=notify", "--property=TimeoutStartSec=30min"];
    unit.extend(["--property=CPUWeight=20", "--property=IOSchedulingClass=idle"]);
    let mut args = vec![&*programs.etcd, "--name", TEMPORARY.name, "--data-dir", DATA];
    args.extend(["--log-level=warn", "--listen-client-urls", SOCKET]);
    args.extend(["--advertise-client-urls", NOWHERE, "--listen-peer-urls", &peers]);
    args.extend(["--initial-advertise-peer-urls", NOWHERE, "--initial-cluster", &cluster]);
    args.extend(options);
    service::start_confined(host, UNIT, &unit, &args).await
}

/// Returns the number of keys that the node's member had at a revision; `None` if it has compacted
/// that revision.
pub(super) async fn keys_of_member(
    host: &dyn Host,
    programs: &Programs,
    revision: u64,
) -> Result<Option<u64>> {
    let (member, revision) = (member_options(host).await?, revision.to_string());
    // Without a quorum, a member answers only such queries.
    let mut args = vec!["--consistency=s", "--rev", &revision];
    args.extend(member.iter().map(String::as_str));
    match count(host, programs, &args).await {
        Err(error) if is_compacted(&error) => Ok(None),
        counted => Ok(counted?.map(|contents| contents.keys)),
    }
}

/// Runs a query on the node's member. It fails within seconds if etcd has no quorum.
pub(super) async fn ask_member(
    host: &dyn Host,
    programs: &Programs,
    query: &[&str],
) -> Result<String> {
    let member = member_options(host).await?;
    let args = Vec::from_iter(query.iter().copied().chain(member.iter().map(String::as_str)));
    host.output_of(&Command::new(&programs.etcdctl, &args)).await
}

/// Returns the options with which etcdctl connects to the node's member.
async fn member_options(host: &dyn Host) -> Result<[String; 8]> {
    let (certificate, key) = (format!("{ETCD_SERVER}.crt"), format!("{ETCD_SERVER}.key"));
    let url = own_url(host).await?;
    Ok(["--endpoints", url, "--cacert", ETCD_CA, "--cert", &certificate, "--key", &key]
        .map(str::to_owned))
}

/// Returns the URL of the node's member on the loopback interface. kubeadm lets a member with an
/// IPv6 address listen only on `::1`.
async fn own_url(host: &dyn Host) -> Result<&'static str> {
    let pod = manifest::read(host, "etcd").await?.unwrap_or_default();
    let listened = pod.arg("listen-client-urls").unwrap_or_default();
    let [ipv4, ipv6] = OWN_MEMBER;
    Ok(if listened.split(',').any(|url| url == ipv6) { ipv6 } else { ipv4 })
}

/// Counts all keys of a member.
async fn count(host: &dyn Host, programs: &Programs, at: &[&str]) -> Result<Option<Contents>> {
    // JSON has no counts.
    let query = ["get", "", "--prefix", "--count-only", "--write-out=fields"];
    let args = [&query[..], &["--command-timeout=2m"], at].concat();
    let command = Command::new(&programs.etcdctl, &args).within(Duration::from_mins(2));
    let answer = host.output_of(&command).await?;
    let [revision, keys] = ["Revision", "Count"].map(|name| field(&answer, name));
    Ok(revision.zip(keys).map(|(revision, keys)| Contents { revision, keys }))
}

/// Stops the temporary etcd, if there is one.
pub(super) async fn stop(host: &dyn Host) -> Result<()> {
    // It fails if the unit does not exist.
    host.run(&Command::new("systemctl", &["stop", "--", UNIT])).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::{manifest, own_url, restoring};
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn member_is_asked_where_it_listens() {
        let host = FakeHost::bare();
        assert_eq!(own_url(&host).await.unwrap(), "https://127.0.0.1:2379");
        let urls = "--listen-client-urls=https://[::1]:2379,https://[fd77::11]:2379";
        let etcd = serde_json::json!({"name": "etcd", "image": "etcd:3.5.21-0", "command": ["etcd", urls]});
        let pod = serde_json::json!({"spec": {"containers": [etcd]}});
        host.state().put(&manifest::path("etcd"), &pod.to_string());
        assert_eq!(own_url(&host).await.unwrap(), "https://[::1]:2379");
    }

    #[test]
    fn image_without_etcdutl_restores_with_etcdctl() {
        let restoring_of = |names: &[&str]| {
            restoring(&names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>()).to_owned()
        };
        assert_eq!(restoring_of(&["etcd", "etcdctl", "etcdutl"]), "etcdutl");
        assert_eq!(restoring_of(&["etcd", "etcdctl"]), "etcdctl");
        let v3_6 = ["etcd", "etcdctl", "etcdctl-3.5.21", "etcdctl-3.6.4"];
        assert_eq!(restoring_of(&v3_6), "etcdctl-3.5.21");
    }
}
