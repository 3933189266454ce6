//! Archives that cluster.yaml names by URL and digest.

use std::time::Duration;

use quorate_proto::{ActivityKind, Sha256, Version};

use super::host::proxy;
use super::{Work, download};
use crate::host::{Command, Host, HostError, Profile, Result, Unit};

/// Half an hour: an archive has some hundred megabytes, and the network may be slow.
const DEADLINE: Duration = Duration::from_secs(1800);
/// Unpacking takes seconds, or minutes on a busy disk.
const UNPACK_DEADLINE: Duration = Duration::from_secs(600);

pub(super) const FOLDER: &str = "/var/lib/quorate-executor/archives";
pub(super) const PROGRAMS: &str = "/usr/local/bin";

/// Fetches an archive, checks its digest, and returns its path. The caller removes it.
///
/// # Errors
/// If the digest is another one. The archive is removed then.
pub(super) async fn fetch(
    host: &dyn Host,
    work: &Work<'_>,
    url: &str,
    sha256: &Sha256,
) -> Result<String> {
    let path = format!("{FOLDER}/{sha256}.tar.part");
    // An agent that stopped before it used the archive may have fetched all of it.
    if host.sha256(&path).await?.as_ref() == Some(sha256) {
        return Ok(path);
    }
    let name = url.rsplit('/').next().unwrap_or(url);
    work.progress.doing(ActivityKind::Images, format!("fetching {name}"));
    let unit = Unit::new(Profile::Client, curl(host, url, &path).await?.within(DEADLINE));
    download::patiently(host, work, ActivityKind::Images, || host.run_unit(&unit, work.progress))
        .await?;
    verified(host, url, sha256, path).await
}

/// Does the same outside of an operation, to this path: in one attempt, within a minute.
pub(super) async fn fetch_now(
    host: &dyn Host,
    url: &str,
    sha256: &Sha256,
    path: String,
) -> Result<String> {
    host.output_of(&curl(host, url, &path).await?.within(Duration::from_secs(60))).await?;
    verified(host, url, sha256, path).await
}

async fn curl(host: &dyn Host, url: &str, path: &str) -> Result<Command> {
    let mut args = vec!["--fail", "--silent", "--show-error", "--location", "--proto"];
    args.extend(["=http,https,file", "--proto-redir", "=http,https", "--connect-timeout", "10"]);
    // curl stops if it receives nothing for a minute.
    args.extend(["--speed-limit", "1", "--speed-time", "60", "--create-dirs"]);
    args.extend(["--output", path, "--url", url]);
    Ok(Command { env: proxy::variables(host).await?, ..Command::new("curl", &args) })
}

async fn verified(host: &dyn Host, url: &str, sha256: &Sha256, path: String) -> Result<String> {
    let found = host.sha256(&path).await?;
    if found.as_ref() == Some(sha256) {
        return Ok(path);
    }
    host.remove(&path).await?;
    let found = found.map_or_else(|| "that of no file".to_owned(), |sha256| sha256.to_string());
    Err(HostError::Refused(format!(
        "the archive {url} is damaged or another one: its SHA-256 is {found}, and cluster.yaml has \
         {sha256}. It was not used: replace the archive, or correct cluster.yaml"
    )))
}

/// Unpacks programs from the folder in a fetched archive, and removes it. The name of the first one
/// gets the version, so that it replaces none that runs.
pub(super) async fn unpack_programs(
    host: &dyn Host,
    work: &Work<'_>,
    path: &str,
    names: &[&str],
    version: Version,
) -> Result<()> {
    let mut args = vec!["--extract", "--gzip", "--file", path, "--directory", PROGRAMS];
    let rename = names.first().map(|name| format!("--transform=s|/{name}$|/{name}-{version}|"));
    args.extend(rename.as_deref());
    args.extend(["--no-same-owner", "--strip-components=1", "--wildcards"]);
    let patterns = Vec::from_iter(names.iter().map(|name| format!("*/{name}")));
    args.extend(patterns.iter().map(String::as_str));
    let command = Command::new("tar", &args).within(UNPACK_DEADLINE);
    host.run_unit(&Unit::new(Profile::Client, command), work.progress).await?;
    host.remove(path).await
}
