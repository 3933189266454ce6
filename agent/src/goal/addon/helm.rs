//! Installs Helm from the archive of its release, and runs it.

use std::time::Duration;

use quorate_proto::goal::{Helm, HelmArchive};
use quorate_proto::{ActivityKind, Sha256};

use crate::goal::archive::{self, PROGRAMS};
use crate::goal::host::proxy;
use crate::goal::{Work, download};
use crate::host::{Command, Host, HostError, Profile, Result, Unit};
use crate::kubeadm::ADMIN_CONF;

/// In memory: values may be secret. It is removed when Helm ends.
pub(super) const FOLDER: &str = "/run/quorate/helm";
/// For downloads and for requests to the API, which Helm's own timeout does not cover.
const BESIDE_HOOKS: Duration = Duration::from_secs(600);

/// Its name has the version, so that it replaces no Helm of the administrator.
pub(super) fn program(helm: &Helm) -> String {
    format!("{PROGRAMS}/helm-{}", helm.version)
}

/// Installs the program, unless it runs already.
pub(super) async fn install(host: &dyn Host, work: &Work<'_>, helm: &Helm) -> Result<()> {
    if runs(host, helm).await? {
        return Ok(());
    }
    let source = source(host, helm).await?;
    let path = archive::fetch(host, work, &source.url, &digest(host, work, source).await?).await?;
    work.progress.doing(ActivityKind::Own, format!("unpacking Helm {}", helm.version));
    archive::unpack_programs(host, work, &path, &["helm"], helm.version).await?;
    if runs(host, helm).await? {
        return Ok(());
    }
    Err(HostError::Refused(format!(
        "{} contains no Helm {} for this machine: correct spec.helm",
        source.url, helm.version
    )))
}

/// Returns the path of the program. If it is not installed, it is unpacked into a folder.
pub(super) async fn borrow(
    host: &dyn Host,
    work: &Work<'_>,
    helm: &Helm,
    folder: &str,
) -> Result<String> {
    if runs(host, helm).await? {
        return Ok(program(helm));
    }
    let source = source(host, helm).await?;
    let sha256 = digest(host, work, source).await?;
    let path = archive::fetch_now(host, &source.url, &sha256, format!("{folder}/helm.tgz")).await?;
    let mut args = vec!["--extract", "--gzip", "--file", &path, "--directory", folder];
    args.extend(["--no-same-owner", "--strip-components=1", "--wildcards", "*/helm"]);
    host.output_of(&Command::new("tar", &args)).await?;
    Ok(format!("{folder}/helm"))
}

async fn source<'a>(host: &dyn Host, helm: &'a Helm) -> Result<&'a HelmArchive> {
    let architecture = match host.machine().await?.architecture.as_str() {
        "aarch64" | "arm64" => "arm64",
        _ => "amd64",
    };
    helm.archives.get(architecture).ok_or_else(|| {
        HostError::Refused(format!(
            "cluster.yaml has no Helm for {architecture}: add its digest to spec.helm.sha256"
        ))
    })
}

async fn runs(host: &dyn Host, helm: &Helm) -> Result<bool> {
    match host.run(&Command::new(&program(helm), &["version", "--template={{.Version}}"])).await {
        Err(HostError::Io { .. }) => Ok(false),
        output => Ok(output?.stdout.trim().split('+').next() == Some(&helm.version.to_string())),
    }
}

async fn digest(host: &dyn Host, work: &Work<'_>, source: &HelmArchive) -> Result<Sha256> {
    if let Some(sha256) = &source.sha256 {
        return Ok(sha256.clone());
    }
    let url = source.digest_url();
    let args =
        ["--fail", "--silent", "--show-error", "--location", "--proto", "=https", "--url", &url];
    let mut command = Command::new("curl", &args);
    command.env = proxy::variables(host).await?;
    let text = download::patiently(host, work, ActivityKind::Images, || host.output_of(&command));
    HelmArchive::published_digest(&text.await?).ok_or_else(|| {
        HostError::Refused(format!("{url} contains no digest: write it into spec.helm.sha256"))
    })
}

/// Returns a command as the cluster's administrator, without the repositories and plugins of root.
pub(super) async fn command(
    host: &dyn Host,
    program: &str,
    namespace: &str,
    args: Vec<String>,
    folder: &str,
) -> Result<Command> {
    let mut command = Command { args, ..Command::new(program, &[]) };
    command.args.push(format!("--kubeconfig={ADMIN_CONF}"));
    command.args.push(format!("--namespace={namespace}"));
    command.env = proxy::variables(host).await?;
    for name in ["HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME", "KUBECACHEDIR"] {
        command.env.push((name.to_owned(), format!("{folder}/home")));
    }
    Ok(command)
}

/// Runs a command that changes a release.
pub(super) async fn run(
    host: &dyn Host,
    work: &Work<'_>,
    helm: &Helm,
    namespace: &str,
    args: Vec<String>,
    timeout: Duration,
) -> Result<()> {
    // The timeout applies to the hooks before a change, and again to those after it.
    let deadline = timeout.saturating_mul(2).saturating_add(BESIDE_HOOKS);
    let mut command =
        command(host, &program(helm), namespace, args, FOLDER).await?.within(deadline);
    command.args.push(format!("--timeout={}s", timeout.as_secs()));
    let afterwards = Some(format!("/bin/rm -rf {FOLDER}"));
    host.run_unit(&Unit { afterwards, ..Unit::new(Profile::Client, command) }, work.progress).await
}
