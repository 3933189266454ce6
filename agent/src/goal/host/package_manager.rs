//! The trait that a package manager implements, and the selection of the one that a node has.

use std::collections::BTreeMap;

use async_trait::async_trait;
use quorate_proto::goal::{Package, PackageSource};
use quorate_proto::inquiry::PendingUpdate;

use super::apt::Apt;
use super::dnf::Dnf;
use crate::goal::Work;
use crate::host::{Command, Host, Result};

/// Distributions that use dnf, by their ID or the ID of a similar one (os-release(5)).
const WITH_DNF: [&str; 2] = ["fedora", "rhel"];

/// Returns the package manager of the node.
pub(in crate::goal) async fn package_manager(
    host: &dyn Host,
) -> Result<&'static dyn PackageManager> {
    if !has_dnf(host).await? {
        return Ok(&Apt);
    }
    let version = match host.run_remembered(&Command::new("dnf", &["--version"])).await {
        Err(error) if error.program_missing() => {
            host.run_remembered(&Command::new("dnf5", &["--version"])).await.or(Err(error))?
        }
        version => version?,
    };
    Ok(if version.stdout.starts_with("dnf5") { &Dnf::V5 } else { &Dnf::V4 })
}

pub(super) async fn has_dnf(host: &dyn Host) -> Result<bool> {
    let ids = os_release(host, ["ID", "ID_LIKE"]).await?;
    Ok(ids.iter().flat_map(|ids| ids.split(' ')).any(|id| WITH_DNF.contains(&id)))
}

/// The packages of containerd, of the distribution and of Docker. One replaces the other, so an
/// installed one is used whichever is requested.
pub(super) const RUNTIMES: [&str; 2] = ["containerd", "containerd.io"];

pub(super) fn is_runtime(name: &str) -> bool {
    RUNTIMES.contains(&name)
}

/// Returns the names of packages, and of those that can replace them.
pub(super) fn with_alternatives<'a>(of: impl IntoIterator<Item = &'a Package>) -> Vec<&'a str> {
    let names =
        |it: &'a Package| if is_runtime(&it.name) { RUNTIMES.to_vec() } else { vec![&*it.name] };
    of.into_iter().flat_map(names).collect()
}

/// Returns fields of /etc/os-release without their quotes. Missing ones are empty.
pub(super) async fn os_release<const N: usize>(
    host: &dyn Host,
    names: [&str; N],
) -> Result<[String; N]> {
    let text = host.text("/etc/os-release").await?.unwrap_or_default();
    Ok(names.map(|name| {
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        value.unwrap_or_default().trim_matches(['"', '\'']).to_owned()
    }))
}

/// The state of a known package.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::goal) struct State {
    /// Of the installed package, which may replace the requested one.
    pub name: String,
    pub version: String,
    /// Unpacked and configured.
    pub installed: bool,
    pub held: bool,
}

/// Files of an installed package.
pub(in crate::goal) struct Contents {
    pub name: String,
    /// In full, as a download names it.
    pub version: String,
    pub paths: Vec<String>,
}

/// What happens with downloaded packages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::goal) enum Fetch {
    Install,
    /// They stay in the cache.
    Download,
}

/// Installable versions by package.
pub(super) type Versions = BTreeMap<String, Vec<String>>;

#[async_trait]
pub(in crate::goal) trait PackageManager: Sync {
    /// Returns the states of the known packages among these.
    async fn states(&self, host: &dyn Host, of: &[Package]) -> Result<BTreeMap<String, State>>;

    /// Completes an interrupted installation, and returns whether there was one.
    async fn repair(
        &self,
        host: &dyn Host,
        states: &BTreeMap<String, State>,
        work: &Work<'_>,
    ) -> Result<bool>;

    /// Returns why no package can be installed until a person repairs another one.
    async fn obstacle(&self, _host: &dyn Host) -> Result<Option<String>> {
        Ok(None)
    }

    async fn is_newer(&self, host: &dyn Host, version: &str, than: &str) -> Result<bool>;

    /// Returns the versions that the repositories had at the last [`Self::refresh`].
    async fn versions(&self, host: &dyn Host, of: &[&Package]) -> Result<Versions>;

    /// Returns those of the packages that certainly no repository has, with their other versions.
    /// It does not fetch the large lists of the distribution.
    async fn lacking(&self, host: &dyn Host, of: &[&Package]) -> Result<Versions>;

    /// Returns the text of the key below the URL of a minor version of pkgs.k8s.io.
    async fn fetch_key(&self, host: &dyn Host, minor: &str) -> Result<String>;

    /// Fetches the package lists of all repositories.
    async fn refresh(&self, host: &dyn Host, work: &Work<'_>) -> Result<()>;

    /// Returns the command that does so.
    async fn refreshing(&self, host: &dyn Host) -> Result<Command>;

    /// Returns the updates of all packages that are not held, and the packages whose script failed.
    async fn updates(&self, host: &dyn Host) -> Result<Vec<PendingUpdate>>;

    /// Compares versions as [`Self::updates`] has them.
    async fn is_later(&self, host: &dyn Host, version: &str, than: &str) -> Result<bool> {
        self.is_newer(host, version, than).await
    }

    /// Installs updates. It asks nothing, and keeps edited configuration.
    async fn upgrade(&self, host: &dyn Host, work: &Work<'_>, due: &[PendingUpdate]) -> Result<()>;

    /// Returns the packages of the kernels that go with these updates. `used` are the releases
    /// that the node runs, first, and has run before.
    async fn old_kernels(
        &self,
        host: &dyn Host,
        used: &[String],
        updates: &[PendingUpdate],
    ) -> Result<Vec<String>>;

    /// Removes them, unless [`Self::upgrade`] does.
    async fn remove_kernels(
        &self,
        _host: &dyn Host,
        _work: &Work<'_>,
        _old: &[String],
    ) -> Result<()> {
        Ok(())
    }

    /// Returns the program that is installing packages now.
    async fn lock_holder(&self, host: &dyn Host) -> Result<Option<String>>;

    /// Returns whether no pin forbids a version, which its installation by name would ignore.
    async fn permits(&self, _host: &dyn Host, _name: &str, _version: &str) -> Result<bool> {
        Ok(true)
    }

    /// Installs or upgrades packages without removing others, or only downloads what that needs.
    async fn fetch(
        &self,
        host: &dyn Host,
        packages: &[&Package],
        how: Fetch,
        work: &Work<'_>,
    ) -> Result<()>;

    /// Returns the files of the installed packages among these; with apt also of their libraries.
    async fn contents(&self, host: &dyn Host, names: &[&str]) -> Result<Vec<Contents>>;

    /// Returns whether it is configured not to write one of these files.
    async fn omits(&self, _host: &dyn Host, _path: &str) -> Result<bool> {
        Ok(false)
    }

    /// Returns the format of a package, `deb` or `rpm`, and the command that downloads it to the
    /// working directory.
    async fn downloading(
        &self,
        host: &dyn Host,
        package: &Contents,
    ) -> Result<(&'static str, Command)>;

    /// Excludes packages from upgrades of the system.
    async fn hold(&self, host: &dyn Host, names: &[&str], work: &Work<'_>) -> Result<()>;

    /// Returns whether a file is as its package has installed it. Only rpm packages have samples
    /// that could be taken for settings of the administrator.
    async fn is_as_packaged(&self, _host: &dyn Host, _path: &str) -> Result<bool> {
        Ok(false)
    }

    /// Returns why the node cannot use the file of [`Self::source_file`].
    async fn rejects_source(&self, _host: &dyn Host) -> Result<Option<String>> {
        Ok(None)
    }

    /// Returns whether another file has the repository, and may not be repeated.
    async fn has_other_source(&self, _host: &dyn Host, _file: &SourceFile) -> Result<bool> {
        Ok(false)
    }

    /// Returns the configuration file of a repository; `None` if there is none for this package
    /// manager.
    fn source_file(&self, source: &PackageSource) -> Option<SourceFile>;

    /// Fetches the package lists of a repository with its file before the file is installed.
    async fn try_source(
        &self,
        host: &dyn Host,
        source: &PackageSource,
        file: &SourceFile,
        work: &Work<'_>,
    ) -> Result<()>;
}

/// The configuration file of a repository.
pub(in crate::goal) struct SourceFile {
    pub folder: &'static str,
    pub name: String,
    pub text: String,
    pub url: String,
    /// Start of the line that contains the repository's URL.
    pub url_prefix: &'static str,
    /// Path and text of the key, unless the file contains it.
    pub key: Option<(String, String)>,
}

impl SourceFile {
    pub(super) fn path(&self) -> String {
        format!("{}/{}", self.folder, self.name)
    }
}
