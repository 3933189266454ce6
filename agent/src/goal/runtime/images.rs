//! Goal: containerd has every image that the node needs, so that no pod waits for a registry.
//!
//! Missing images are imported from archives, whose digest is checked before the import, or pulled
//! if the goal has no archives. `kept` protects imported ones from the kubelet.

mod kept;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{OptionFuture, join};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use quorate_proto::goal::{Archive, Images};
use quorate_proto::{ActivityKind, Drift, Finding, image_names};

use super::registries;
use crate::goal::{Work, archive, download};
use crate::host::{Command, Host, HostError, Profile, Result, Unit};
use crate::kubeadm::KUBELET_CONF;

/// Half an hour: an image has some hundred megabytes, and the disk may be slow.
const DEADLINE: Duration = Duration::from_secs(1800);
/// Simultaneous pulls, so that one image downloads while another one is unpacked.
const PULLS: usize = 3;
/// What ctr reports if an archive has no image for the platform of the node.
const FILTERED: &str = "might be filtered out";

pub(super) async fn check(host: &dyn Host, goal: &Images) -> Result<Finding> {
    let lacking = match missing(goal, host).await {
        Ok(lacking) => lacking,
        Err(error) if error.program_missing() => {
            let what = format!("images of {}", goal.release.version);
            let found = "kubeadm or containerd is not installed";
            return Ok(Finding::from_drifts(vec![Drift::new(what, found, "present")]));
        }
        Err(HostError::Unreachable { service, source }) => {
            return Ok(Finding::Unknown { why: format!("{service} does not answer: {source}") });
        }
        Err(error) => return Err(error),
    };
    // The kubelet collects CoreDNS on nodes that do not run it, and pulls it when they do.
    let is_collected = lacking.iter().all(|name| image_names::base(name) == "coredns");
    if is_collected && goal.archives.is_empty() && host.read(KUBELET_CONF).await?.is_some() {
        return Ok(Finding::Satisfied);
    }
    let drift = |name| Drift::new(format!("image {name}"), "missing", "present");
    let of_service = kept::service_drifts(host).await?;
    Ok(Finding::from_drifts(lacking.into_iter().map(drift).chain(of_service)))
}

pub(in crate::goal) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &Images) -> Result<()> {
    let lacking = missing(goal, host).await?;
    if goal.archives.is_empty() {
        let pull = |name| pull(host, work, name);
        stream::iter(lacking).map(Ok).try_for_each_concurrent(PULLS, pull).await?;
        return kept::only(host, &BTreeSet::new()).await;
    }
    if !kept::service_drifts(host).await?.is_empty() {
        kept::install_service(host).await?;
    }
    import_all(host, work, goal, &lacking).await?;
    match missing(goal, host).await?.into_iter().reduce(|all, name| format!("{all}, {name}")) {
        None => protect(host, goal).await,
        Some(names) => Err(HostError::Refused(format!(
            "none of the archives in spec.images contains {names}: add one that does"
        ))),
    }
}

pub(in crate::goal) async fn pull(host: &dyn Host, work: &Work<'_>, name: String) -> Result<()> {
    let credentials = registries::credentials(host, &name).await?;
    let pull = || {
        work.progress.doing(ActivityKind::Images, format!("pulling {name}"));
        host.pull_image(&name, credentials.as_ref())
    };
    download::patiently(host, work, ActivityKind::Images, pull).await
}

/// Imports the archives that can help, each while the next one downloads.
async fn import_all(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &Images,
    lacking: &BTreeSet<String>,
) -> Result<()> {
    let mut fetched: Option<(&Archive, String)> = None;
    for next in goal.archives.iter().filter(|archive| can_help(archive, lacking)) {
        let previous = fetched.take();
        // Entries with the same digest share one file.
        let is_same = previous.as_ref().is_some_and(|(archive, _)| archive.sha256 == next.sha256);
        let installed = previous.map(|it| Box::pin(install(host, work, goal, lacking, it)));
        let installed = OptionFuture::from(installed);
        let fetch = Box::pin(archive::fetch(host, work, &next.url, &next.sha256));
        // Neither is dropped after an error of the other: its unit would keep running.
        let (installed, path) =
            if is_same { (installed.await, fetch.await) } else { join(installed, fetch).await };
        if let (Some(Err(HostError::Refused(_))), Ok(path)) = (&installed, &path) {
            kept::remove_unless_kept(host, path).await?;
        }
        installed.transpose()?;
        fetched = Some((next, path?));
    }
    let Some(last) = fetched else { return Ok(()) };
    install(host, work, goal, lacking, last).await
}

/// Imports a fetched archive, and keeps or removes its file.
async fn install(
    host: &dyn Host,
    work: &Work<'_>,
    goal: &Images,
    lacking: &BTreeSet<String>,
    (archive, path): (&Archive, String),
) -> Result<()> {
    let keeps_archives = !kept::can_pin(host).await?;
    // Before the import: afterwards the goal may be satisfied, and is not applied again.
    if keeps_archives {
        let names = archive.names.iter().map(|name| image_names::full(name));
        let names =
            if archive.names.is_empty() { missing(goal, host).await? } else { names.collect() };
        kept::add(host, &path, names).await?;
    }
    let imported = async {
        import(host, archive, &path, work).await?;
        reject_foreign(host, archive, lacking).await
    };
    match imported.await {
        Ok(()) if keeps_archives => kept::limit(host, &path, &existing(host).await?).await,
        ended @ (Ok(()) | Err(HostError::Refused(_))) => kept::remove(host, &path).await.and(ended),
        Err(error) => Err(error),
    }
}

/// Keeps the kubelet from deleting the images of a satisfied goal that has archives.
pub(in crate::goal) async fn protect(host: &dyn Host, goal: &Images) -> Result<()> {
    if goal.archives.is_empty() {
        return Ok(());
    }
    kept::only(host, &needed(goal, host).await?).await
}

async fn needed(goal: &Images, host: &dyn Host) -> Result<BTreeSet<String>> {
    let mut needed = of_release(goal, host).await?;
    needed.extend(goal.names.iter().map(|name| image_names::full(name)));
    Ok(needed)
}

/// Returns the images that the node needs and containerd lacks.
async fn missing(goal: &Images, host: &dyn Host) -> Result<BTreeSet<String>> {
    Ok(&needed(goal, host).await? - &existing(host).await?)
}

/// Returns the images of a version of Kubernetes that the node's role needs, from kubeadm.
async fn of_release(goal: &Images, host: &dyn Host) -> Result<BTreeSet<String>> {
    let release = &goal.release;
    let version = release.version.to_string();
    let mut args = vec!["config", "images", "list", "--kubernetes-version", &version];
    if let Some(repository) = &release.image_repository {
        args.extend(["--image-repository", repository]);
    }
    let command = Command::new("kubeadm", &args);
    let listed = host.run_remembered(&command).await?.success(&command)?;
    let of_workers = ["kube-proxy", "coredns", "pause"];
    let needed =
        |name: &&str| release.control_plane || of_workers.contains(&image_names::base(name));
    let names = listed.lines().map(str::trim).filter(|name| !name.is_empty());
    let used = names.filter(needed).filter_map(|name| release.dns.instead_of(name));
    Ok(used.map(|name| image_names::full(&name)).collect())
}

/// Returns the images that containerd has for Kubernetes.
async fn existing(host: &dyn Host) -> Result<BTreeSet<String>> {
    Ok(host.image_names().await?.into_iter().collect())
}

/// Returns whether an archive can contain a missing image. One without a list of names can contain
/// any.
fn can_help(archive: &Archive, missing: &BTreeSet<String>) -> bool {
    let mut names = archive.names.iter().map(|name| image_names::full(name));
    !missing.is_empty() && (archive.names.is_empty() || names.any(|name| missing.contains(&name)))
}

async fn import(host: &dyn Host, archive: &Archive, path: &str, work: &Work<'_>) -> Result<()> {
    let name = archive.url.rsplit('/').next().unwrap_or(&archive.url);
    work.progress.doing(ActivityKind::Images, format!("importing {name}"));
    let args = ["--namespace=k8s.io", "images", "import", path];
    let command = Command::new("ctr", &args).within(DEADLINE);
    match host.run_unit(&Unit::new(Profile::Client, command), work.progress).await {
        Err(HostError::Failed { output, .. }) if output.iter().any(|it| it.contains(FILTERED)) => {
            Err(of_other_architecture(archive, &architecture(host).await?))
        }
        imported => imported,
    }
}

/// Removes new images of another architecture, which ctr imports from an OCI archive without an
/// error. They would count as present, and no pod could start with them.
async fn reject_foreign(host: &dyn Host, archive: &Archive, new: &BTreeSet<String>) -> Result<()> {
    let own = architecture(host).await?;
    let ctr =
        |args: &[&str]| Command::new("ctr", &[&["--namespace=k8s.io", "images"], args].concat());
    let table = host.output_of(&ctr(&["ls"]).within(DEADLINE)).await?;
    let foreign = Vec::from_iter(table.lines().filter_map(|row| {
        let mut columns = row.split_whitespace();
        let name = columns.next().filter(|name| new.contains(*name))?;
        let platforms = columns.find(|column| column.starts_with("linux/"))?;
        (!platforms.contains(&own)).then_some(name)
    }));
    if foreign.is_empty() {
        return Ok(());
    }
    host.output_of(&ctr(&[&["rm"], &foreign[..]].concat())).await?;
    Err(of_other_architecture(archive, &own))
}

/// Returns the architecture of the node, as images name it.
async fn architecture(host: &dyn Host) -> Result<String> {
    Ok(host.machine().await?.architecture.replace("x86_64", "amd64").replace("aarch64", "arm64"))
}

fn of_other_architecture(Archive { url, .. }: &Archive, own: &str) -> HostError {
    HostError::Refused(format!(
        "{url} has images for another architecture than {own}: add archives with \
         `architecture: {own}` to spec.images"
    ))
}

#[cfg(test)]
mod tests {
    use quorate_proto::Sha256;

    use super::*;
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn image_of_another_architecture_is_removed() {
        let host = FakeHost::with_packages(&["containerd"]);
        host.state().images.held = ["new:1", "older:1"].map(str::to_owned).into();
        let names = BTreeSet::from(["new:1".to_owned()]);
        let archive = Archive { url: "http://a/b".to_owned(), sha256: Sha256::of(b""), names };
        for (architecture, fits, left) in [("x86_64", true, 2), ("aarch64", false, 1)] {
            host.state().machine.architecture = architecture.to_owned();
            assert_eq!(reject_foreign(&host, &archive, &archive.names).await.is_ok(), fits);
            assert_eq!(host.state().images.held.len(), left);
        }
    }

    #[test]
    fn archive_is_fetched_only_if_it_helps() {
        let archive = |names: &[&str]| Archive {
            url: "http://mirror/a.tar".to_owned(),
            sha256: Sha256::of(b""),
            names: names.iter().map(|&name| name.to_owned()).collect(),
        };
        let missing = BTreeSet::from(["docker.io/library/a:latest".to_owned()]);
        assert!(can_help(&archive(&["b:1", "a"]), &missing));
        assert!(!can_help(&archive(&["b:1"]), &missing));
        assert!(can_help(&archive(&[]), &missing));
        assert!(!can_help(&archive(&[]), &BTreeSet::new()));
    }
}
