//! dnf 4 and rpm. Each repository has its own file, /etc/yum.repos.d/NAME.repo.
//!
//! The plugin versionlock holds packages. A version in cluster.yaml is that of a Debian package:
//! only the part before its first `-` counts, since the releases of rpm packages differ.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::ActivityKind;
use quorate_proto::Secret;
use quorate_proto::goal::{Package, PackageSource};

use super::package_manager::{PackageManager, SourceFile, State, Versions};
use super::proxy;
use crate::goal::Work;
use crate::host::{Command, Host, Profile, Result, Unit};

/// Half an hour, for slow mirrors.
const DEADLINE: Duration = Duration::from_secs(1800);
const LOCKS: &str = "/etc/dnf/plugins/versionlock.list";
/// The repository file of the Kubernetes documentation excludes the packages of Kubernetes.
const EXCLUDED: &str = "--disableexcludes=all";
const PLUGIN: &str = "/etc/dnf/plugins/versionlock.conf";

pub(super) struct Dnf;

#[async_trait]
impl PackageManager for Dnf {
    async fn states(&self, host: &dyn Host, of: &[Package]) -> Result<BTreeMap<String, State>> {
        let locks = host.text(LOCKS).await?.unwrap_or_default();
        let mut states = BTreeMap::new();
        for package in of {
            let found = installed(host, &package.name).await?;
            if let Some(state) = state(package, &found, &locks) {
                states.insert(package.name.clone(), state);
            }
        }
        Ok(states)
    }

    async fn repair(
        &self,
        host: &dyn Host,
        states: &BTreeMap<String, State>,
        work: &Work<'_>,
    ) -> Result<bool> {
        let mut repaired = false;
        for (name, _) in states.iter().filter(|(_, state)| !state.installed) {
            let found = installed(host, name).await?;
            for older in found.iter().rev().skip(1) {
                let package = &older.package;
                work.progress.doing(ActivityKind::Packages, format!("rpm --erase {package}"));
                // Files of the newer version stay.
                let erase = Command::new("rpm", &["--erase", "--nodeps", "--", package]);
                let unit = Unit::new(Profile::Packages, erase.within(DEADLINE));
                host.run_unit(&unit, work.progress).await?;
                repaired = true;
            }
        }
        Ok(repaired)
    }

    async fn is_newer(&self, host: &dyn Host, version: &str, than: &str) -> Result<bool> {
        let (version, than) = (upstream(version), upstream(than));
        let compare = format!("%{{lua: print(rpm.vercmp('{version}', '{than}'))}}");
        let output = host.output_of(&Command::new("rpm", &["--eval", &compare])).await?;
        Ok(output.trim() == "1")
    }

    async fn versions(&self, host: &dyn Host, of: &[&Package]) -> Result<Versions> {
        let format = "--queryformat=%{name} %{version}";
        let names = of.iter().map(|package| package.name.as_str());
        let query = ["--quiet", "repoquery", "--showduplicates", EXCLUDED, format, "--"];
        let args: Vec<&str> = query.into_iter().chain(names).collect();
        let listed = host.run(&dnf(host, &args).await?).await?.stdout;
        Ok(of.iter().map(|package| (package.name.clone(), versions(package, &listed))).collect())
    }

    async fn refresh(&self, host: &dyn Host, work: &Work<'_>) -> Result<()> {
        run(host, work, &["makecache", "--refresh"], Vec::new()).await
    }

    async fn install(&self, host: &dyn Host, packages: &[&Package], work: &Work<'_>) -> Result<()> {
        let named = |package: &&Package| match &package.version {
            Some(version) => format!("{}-{}", package.name, upstream(version)),
            None => rpm_name(&package.name).to_owned(),
        };
        let names: Vec<String> = packages.iter().map(named).collect();
        let options = ["install", "--setopt=install_weak_deps=False", EXCLUDED, "--"];
        let args: Vec<&str> = options.into_iter().chain(names.iter().map(String::as_str)).collect();
        let pinned = packages.iter().filter(|package| package.version.is_some());
        let pinned: Vec<&str> = pinned.map(|package| package.name.as_str()).collect();
        // dnf installs no other version of a locked package.
        let locked = unlock(host, &pinned).await?;
        let installed = run(host, work, &args, Vec::new()).await;
        if installed.is_err() && !locked.is_empty() {
            self.hold(host, &locked, work).await?;
        }
        installed
    }

    async fn hold(&self, host: &dyn Host, names: &[&str], work: &Work<'_>) -> Result<()> {
        if host.read(PLUGIN).await?.is_none() {
            run(host, work, &["install", "--", "dnf-command(versionlock)"], Vec::new()).await?;
        }
        unlock(host, names).await?;
        let args: Vec<&str> = ["versionlock", "add", "--"].iter().chain(names).copied().collect();
        host.output_of(&dnf(host, &args).await?).await.map(drop)
    }

    async fn is_as_packaged(&self, host: &dyn Host, path: &str) -> Result<bool> {
        let verified = host.run(&Command::new("rpm", &["--verify", "--file", "--", path])).await?;
        // It names changed files, and one that belongs to no package.
        Ok(!verified.stdout.contains(path))
    }

    fn source_file(&self, source: &PackageSource) -> Option<SourceFile> {
        let (name, repository) = (&source.name, source.rpm.as_ref()?);
        let key = format!("/etc/pki/rpm-gpg/quorate-{name}");
        let url = &repository.url;
        // Many vendors have signed the packages of a bundle. Its signed list has their digests.
        let checks_packages = u8::from(name != PackageSource::BUNDLE);
        Some(SourceFile {
            folder: "/etc/yum.repos.d",
            name: format!("{name}.repo"),
            text: format!(
                "# Written by quorate: changes are overwritten.\n[{name}]\nname={name}\n\
                 baseurl={url}\nenabled=1\ngpgcheck={checks_packages}\nrepo_gpgcheck=1\ngpgkey=file://{key}\n\
                 exclude=kubelet kubeadm kubectl cri-tools kubernetes-cni\n"
            ),
            url: url.clone(),
            url_prefix: "baseurl=",
            key: Some((key, repository.key.clone())),
        })
    }

    async fn try_source(
        &self,
        host: &dyn Host,
        source: &PackageSource,
        file: &SourceFile,
        work: &Work<'_>,
    ) -> Result<()> {
        let enabled = format!("--repo={}", source.name);
        let args = ["makecache", "--refresh", "--setopt=reposdir={dir}", &enabled];
        let mut files = vec![(file.name.clone(), file.text.clone())];
        if let Some((path, key)) = &file.key {
            files = vec![
                (file.name.clone(), file.text.replace(path, "{dir}/key")),
                ("key".to_owned(), key.clone()),
            ];
        }
        let files = files.into_iter().map(|(name, text)| (name, Secret::new(text))).collect();
        run(host, work, &args, files).await
    }
}

/// A package in the database of rpm.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Installed {
    /// In seconds since 1970.
    time: u64,
    /// Name and architecture.
    name: String,
    /// Version and release.
    version: String,
    /// All of that, as `rpm --erase` needs it.
    package: String,
}

/// Returns the installed versions of a package, the newest installation last. There are two after
/// an interrupted upgrade.
async fn installed(host: &dyn Host, name: &str) -> Result<Vec<Installed>> {
    let format = "--queryformat=%{INSTALLTIME} %{NAME}.%{ARCH} %{VERSION}-%{RELEASE} %{NVRA}\\n";
    // Some names are only provided, such as containerd by containerd.io.
    let query = ["--query", "--whatprovides", format, "--", rpm_name(name)];
    let output = host.run(&Command::new("rpm", &query)).await?;
    Ok(if output.status == 0 { parse_installed(&output.stdout) } else { Vec::new() })
}

fn parse_installed(listed: &str) -> Vec<Installed> {
    let package = |line: &str| {
        let mut words = line.split(' ').map(str::to_owned);
        let time = words.next()?.parse().ok()?;
        Some(Installed {
            time,
            name: words.next()?,
            version: words.next()?,
            package: words.next()?,
        })
    };
    let mut found: Vec<Installed> = listed.lines().filter_map(package).collect();
    found.sort();
    if let Some(newest) = found.last().map(|package| package.name.clone()) {
        found.retain(|package| package.name == newest);
    }
    found
}

/// Returns the state of a package; `None` if it is not installed.
fn state(package: &Package, found: &[Installed], locks: &str) -> Option<State> {
    let found_version = &found.last()?.version;
    let lock = format!("{}-0:{found_version}.", package.name);
    let is_same = |wanted: &&String| upstream(wanted) == upstream(found_version);
    Some(State {
        version: package.version.as_ref().filter(is_same).unwrap_or(found_version).clone(),
        installed: found.len() == 1,
        held: locks.lines().any(|line| line.starts_with(&lock)),
    })
}

/// Returns the available versions of a package from lines such as `kubelet 1.35.4`, with the wanted
/// one as it is specified.
fn versions(package: &Package, listed: &str) -> Vec<String> {
    let spelled = |version: &str| match &package.version {
        Some(wanted) if upstream(wanted) == version => wanted.clone(),
        _ => version.to_owned(),
    };
    let lines = listed.lines().filter_map(|line| line.split_once(' '));
    let versions = lines.filter(|(name, _)| *name == package.name).map(|(_, it)| spelled(it));
    versions.collect::<BTreeSet<_>>().into_iter().collect()
}

fn upstream(version: &str) -> &str {
    version.split('-').next().unwrap_or(version)
}

/// Returns the name of a package whose rpm does not provide that of Debian.
fn rpm_name(name: &str) -> &str {
    if name == "libnginx-mod-stream" { "nginx-mod-stream" } else { name }
}

/// Removes the locks of these packages, and returns those that were locked.
async fn unlock<'a>(host: &dyn Host, names: &[&'a str]) -> Result<Vec<&'a str>> {
    let locks = host.text(LOCKS).await?.unwrap_or_default();
    let is_locked = |name: &&str| locks.lines().any(|line| line.starts_with(&format!("{name}-0:")));
    let locked: Vec<&str> = names.iter().copied().filter(is_locked).collect();
    if !locked.is_empty() {
        let args: Vec<&str> =
            ["versionlock", "delete", "--"].iter().chain(&locked).copied().collect();
        host.output_of(&dnf(host, &args).await?).await?;
    }
    Ok(locked)
}

/// Returns a command with the proxy. A node with the repository of a bundle reaches no others.
async fn dnf(host: &dyn Host, args: &[&str]) -> Result<Command> {
    let mut command = Command::new("dnf", args).within(DEADLINE);
    command.env = proxy::variables(host).await?;
    let bundle = PackageSource::BUNDLE;
    let names_one = args.iter().any(|arg| arg.starts_with("--repo="));
    if !names_one && host.read(&format!("/etc/yum.repos.d/{bundle}.repo")).await?.is_some() {
        command.args.insert(0, format!("--repo={bundle}"));
    }
    Ok(command)
}

/// Runs dnf without questions. It waits while another one is running.
async fn run(
    host: &dyn Host,
    work: &Work<'_>,
    args: &[&str],
    files: Vec<(String, Secret)>,
) -> Result<()> {
    let shown = args.iter().filter(|arg| !arg.starts_with('-')).copied().collect::<Vec<_>>();
    work.progress.doing(ActivityKind::Packages, format!("dnf {}", shown.join(" ")));
    let args: Vec<&str> = ["--assumeyes", "--quiet"].iter().chain(args).copied().collect();
    let unit = Unit::new(Profile::Packages, dnf(host, &args).await?);
    host.run_unit(&unit.with_files(files), work.progress).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kubelet(version: &str) -> Package {
        Package::pinned("kubelet", version)
    }

    #[test]
    fn release_of_a_package_does_not_count() {
        let locks = "\n# Added lock on Sun Dec 20\nkubelet-0:1.35.4-150500.1.1.*\n";
        let state =
            |listed: &str| state(&kubelet("1.35.4-1.1"), &parse_installed(listed), locks).unwrap();
        let wanted = State { version: "1.35.4-1.1".to_owned(), installed: true, held: true };
        assert_eq!(
            state("1797744612 kubelet.x86_64 1.35.4-150500.1.1 kubelet-1.35.4-150500.1.1.x86_64\n"),
            wanted
        );
        let older =
            state("1797744612 kubelet.x86_64 1.35.3-150500.1.1 kubelet-1.35.3-150500.1.1.x86_64\n");
        assert_eq!((older.version.as_str(), older.held), ("1.35.3-150500.1.1", false));
    }

    #[test]
    fn two_versions_are_an_interrupted_upgrade() {
        let listed = "1797744616 kubelet.x86_64 1.35.4-1 kubelet-1.35.4-1.x86_64\n\
                      1797744612 kubelet.x86_64 1.35.3-1 kubelet-1.35.3-1.x86_64\n\
                      1797744612 kubelet.i686 1.35.3-1 kubelet-1.35.3-1.i686\n";
        let found = parse_installed(listed);
        assert_eq!(found.len(), 2, "{found:?}");
        let state = state(&kubelet("1.35.4-1.1"), &found, "").unwrap();
        assert_eq!((state.version.as_str(), state.installed), ("1.35.4-1.1", false));
    }

    #[test]
    fn available_versions_are_listed_once() {
        let listed = "kubelet 1.35.3\n\nkubelet 1.35.4\nkubelet 1.35.4\nkubeadm 1.35.9\n";
        assert_eq!(versions(&kubelet("1.35.4-1.1"), listed), ["1.35.3", "1.35.4-1.1"]);
    }
}
