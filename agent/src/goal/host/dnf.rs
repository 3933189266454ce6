//! dnf 4, dnf 5 and rpm. Each repository has its own file, /etc/yum.repos.d/NAME.repo.
//!
//! `dnf versionlock` holds packages. A version in cluster.yaml is that of a Debian package:
//! only the part before its first `-` counts, since the releases of rpm packages differ.

mod contents;
mod updates;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::ActivityKind;
use quorate_proto::goal::{Package, PackageSource, Upstream};
use quorate_proto::inquiry::PendingUpdate;
use quorate_proto::{Secret, openpgp};
use toml_edit::{DocumentMut, Item};

use super::package_manager::{
    Contents, Fetch, PackageManager, SourceFile, State, Versions, with_alternatives,
};
use super::proxy;
use crate::goal::{Work, download};
use crate::host::{Command, Host, Profile, Result, Unit};

/// Half an hour, for slow mirrors.
const DEADLINE: Duration = Duration::from_secs(1800);
const REPOSITORIES: &str = "/etc/yum.repos.d";
/// rpm's database before and since Fedora 36. A transaction first writes only SQLite's log.
const DATABASE: [&str; 4] = [
    "/var/lib/rpm/rpmdb.sqlite",
    "/var/lib/rpm/rpmdb.sqlite-wal",
    "/usr/lib/sysimage/rpm/rpmdb.sqlite",
    "/usr/lib/sysimage/rpm/rpmdb.sqlite-wal",
];
const PLUGIN: &str = "/etc/dnf/plugins/versionlock.conf";
/// Without it, dnf may ignore a repository that it cannot fetch or verify.
const STRICT: &str = "--setopt=*.skip_if_unavailable=False";
/// dnf 4 adds a line end of its own.
const FORMAT: &str = "--queryformat=%{name} %{version}\\n";
/// Parts of the IDs of the large repositories of RHEL's family. They have neither Kubernetes nor
/// containerd nor restic.
const OF_DISTRIBUTION: [&str; 2] = ["baseos", "appstream"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dnf {
    V4,
    V5,
}

#[async_trait]
impl PackageManager for Dnf {
    async fn states(&self, host: &dyn Host, of: &[Package]) -> Result<BTreeMap<String, State>> {
        let locks = self.locks(host).await?;
        let mut states = BTreeMap::new();
        for package in of {
            for name in with_alternatives([package]) {
                if let Some(state) = state(package, &installed(host, name).await?, &locks) {
                    states.insert(package.name.clone(), state);
                    break;
                }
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
        for State { name, .. } in states.values().filter(|state| !state.installed) {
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
        self.is_later(host, upstream(version), upstream(than)).await
    }

    async fn is_later(&self, host: &dyn Host, version: &str, than: &str) -> Result<bool> {
        let compare = format!("%{{lua: print(rpm.vercmp('{version}', '{than}'))}}");
        let output = host.output_of(&Command::new("rpm", &["--eval", &compare])).await?;
        Ok(output.trim() == "1")
    }

    async fn versions(&self, host: &dyn Host, of: &[&Package]) -> Result<Versions> {
        let names = with_alternatives(of.iter().copied());
        let query = ["--quiet", "repoquery", self.without_excludes(), FORMAT, "--"];
        let listed =
            host.run(&self.command(host, &[&query, &names[..]].concat()).await?).await?.stdout;
        let mut known = Versions::new();
        for package in of {
            for name in with_alternatives([*package]) {
                let package = Package { name: name.to_owned(), ..(*package).clone() };
                known.insert(name.to_owned(), versions(&package, &listed));
            }
        }
        Ok(known)
    }

    async fn lacking(&self, host: &dyn Host, of: &[&Package]) -> Result<Versions> {
        let provides =
            format!("--whatprovides={}", with_alternatives(of.iter().copied()).join(","));
        let query = [
            "--assumeyes",
            "--quiet",
            "repoquery",
            "--refresh",
            self.without_excludes(),
            FORMAT,
            &provides,
        ];
        let mut command = self.command(host, &query).await?;
        // dnf 5 rejects an option whose pattern matches no repository.
        let ids = repository_ids(host).await?;
        command.args.extend((!ids.is_empty()).then(|| STRICT.to_owned()));
        let is_large =
            |id: &&String| OF_DISTRIBUTION.iter().any(|it| id.to_lowercase().contains(it));
        command
            .args
            .extend(ids.iter().filter(is_large).map(|id| format!("--setopt={id}.enabled=0")));
        let listed = host.output_of(&command).await?;
        Ok(of
            .iter()
            .filter_map(|it| Some((it.name.clone(), other_versions(it, &listed)?)))
            .collect())
    }

    /// rpm depends on curl.
    async fn fetch_key(&self, host: &dyn Host, minor: &str) -> Result<String> {
        let url = format!("{minor}/{}", Upstream::RPM_KEY);
        let args = ["--fail", "--silent", "--show-error", "--location", "--globoff", "--url", &url];
        let mut command = Command::new("curl", &args);
        command.env = proxy::variables(host).await?;
        host.output_of(&command).await
    }

    async fn refresh(&self, host: &dyn Host, work: &Work<'_>) -> Result<()> {
        self.run(host, work, &["makecache", "--refresh"], Vec::new()).await
    }

    async fn refreshing(&self, host: &dyn Host) -> Result<Command> {
        self.command(host, &[self.unattended(), &["makecache", "--refresh", STRICT]].concat()).await
    }

    async fn updates(&self, host: &dyn Host) -> Result<Vec<PendingUpdate>> {
        updates::pending(*self, host).await
    }

    async fn upgrade(&self, host: &dyn Host, work: &Work<'_>, due: &[PendingUpdate]) -> Result<()> {
        updates::upgrade(*self, host, work, due).await
    }

    async fn old_kernels(
        &self,
        host: &dyn Host,
        _used: &[String],
        updates: &[PendingUpdate],
    ) -> Result<Vec<String>> {
        updates::displaced(*self, host, updates).await
    }

    async fn lock_holder(&self, host: &dyn Host) -> Result<Option<String>> {
        updates::lock_holder(host).await
    }

    async fn fetch(
        &self,
        host: &dyn Host,
        packages: &[&Package],
        how: Fetch,
        work: &Work<'_>,
    ) -> Result<()> {
        let named = |package: &&Package| match &package.version {
            Some(version) => format!("{}-{}", package.name, upstream(version)),
            None => rpm_name(&package.name).to_owned(),
        };
        let names: Vec<String> = packages.iter().map(named).collect();
        let options =
            ["install", "--setopt=install_weak_deps=False", self.without_excludes(), "--"];
        let mut args = Vec::from_iter(options.into_iter().chain(names.iter().map(String::as_str)));
        args.splice(1..1, (how == Fetch::Download).then_some("--downloadonly"));
        let pinned = packages.iter().filter(|package| package.version.is_some());
        let pinned = with_alternatives(pinned.copied());
        // dnf installs no other version of a locked package.
        let locked = self.unlock(host, work, &pinned).await?;
        let installed = self.run(host, work, &args, Vec::new()).await;
        if (installed.is_err() || how == Fetch::Download) && !locked.is_empty() {
            self.hold(host, &locked, work).await?;
        }
        installed
    }

    async fn contents(&self, host: &dyn Host, names: &[&str]) -> Result<Vec<Contents>> {
        contents::of(host, names).await
    }

    async fn downloading(
        &self,
        host: &dyn Host,
        package: &Contents,
    ) -> Result<(&'static str, Command)> {
        let action: &[&str] = match self {
            // Its command `download` is a plugin.
            Self::V4 => &["reinstall", "--downloadonly"],
            Self::V5 => &["download"],
        };
        let named = format!("{}-{}", package.name, package.version);
        let rest = ["--destdir=.", self.without_excludes(), "--", &named];
        Ok(("rpm", self.command(host, &[self.unattended(), action, &rest].concat()).await?))
    }

    async fn hold(&self, host: &dyn Host, names: &[&str], work: &Work<'_>) -> Result<()> {
        if *self == Self::V4 && host.read(PLUGIN).await?.is_none() {
            let args = ["install", "--", "dnf-command(versionlock)"];
            let install = || self.run(host, work, &args, Vec::new());
            download::patiently(host, work, ActivityKind::Packages, install).await?;
        }
        self.unlock(host, work, names).await?;
        let args: Vec<&str> = ["versionlock", "add", "--"].iter().chain(names).copied().collect();
        self.run(host, work, &args, Vec::new()).await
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
            folder: REPOSITORIES,
            name: format!("{name}.repo"),
            text: format!(
                "# Written by quorate: changes are overwritten.\n[{name}]\nname={name}\n\
                 baseurl={url}\nenabled=1\ngpgcheck={checks_packages}\nrepo_gpgcheck=1\ngpgkey=file://{key}\n\
                 exclude=kubelet kubeadm kubectl kubernetes-cni\n"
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
        let args = ["makecache", "--refresh", "--setopt=reposdir={dir}", STRICT, &enabled];
        let mut files = vec![(file.name.clone(), file.text.clone())];
        if let Some((path, key)) = &file.key {
            let former = host.text(path).await?;
            if former.as_ref() != Some(key) {
                forget_key(host, work, &source.name, &former.unwrap_or_default()).await?;
            }
            files = vec![
                (file.name.clone(), file.text.replace(path, "{dir}/key")),
                ("key".to_owned(), key.clone()),
            ];
        }
        let files = files.into_iter().map(|(name, text)| (name, Secret::new(text))).collect();
        self.run(host, work, &args, files).await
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
    let output = host.query_database(&Command::new("rpm", &query), &DATABASE).await?;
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
fn state(package: &Package, found: &[Installed], locks: &[(String, String)]) -> Option<State> {
    let found_version = &found.last()?.version;
    let (name, _architecture) = found.last()?.name.rsplit_once('.')?;
    let is_same = |wanted: &&String| upstream(wanted) == upstream(found_version);
    Some(State {
        name: name.to_owned(),
        version: package.version.as_ref().filter(is_same).unwrap_or(found_version).clone(),
        installed: found.len() == 1,
        held: locks.iter().any(|(locked, version)| locked == name && version == found_version),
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

/// Returns the versions of the packages that provide one; `None` if the wanted one is among them.
fn other_versions(package: &Package, listed: &str) -> Option<Vec<String>> {
    let lines = listed.lines().filter_map(|line| line.split_once(' '));
    let found = lines.filter(|(name, _)| name.contains(&package.name));
    let found: BTreeSet<&str> = found.map(|(_, version)| version).collect();
    let is_wanted = |found: &&str| package.version.as_ref().is_none_or(|it| upstream(it) == *found);
    (!found.iter().any(is_wanted)).then(|| found.into_iter().map(str::to_owned).collect())
}

async fn repository_ids(host: &dyn Host) -> Result<Vec<String>> {
    let mut ids = Vec::new();
    for name in host.list(REPOSITORIES).await?.iter().filter(|name| name.ends_with(".repo")) {
        let text = host.text(&format!("{REPOSITORIES}/{name}")).await?.unwrap_or_default();
        let sections = text.lines().filter_map(|it| it.trim().strip_prefix('[')?.strip_suffix(']'));
        ids.extend(sections.map(str::to_owned));
    }
    Ok(ids)
}

/// Removes the copies that dnf and rpm keep of a repository's key. They import a key only if its ID
/// is unknown, and so would keep rejecting one that has been extended.
async fn forget_key(host: &dyn Host, work: &Work<'_>, repository: &str, key: &str) -> Result<()> {
    for cache in ["/var/cache/dnf", "/var/cache/libdnf5"] {
        for folder in host.list(cache).await? {
            if folder.rsplit_once('-').is_some_and(|(id, _hash)| id == repository) {
                let folder = format!("{cache}/{folder}");
                host.output_of(&Command::new("rm", &["-rf", "--", &folder])).await?;
            }
        }
    }
    // rpm 6 names a key by its whole fingerprint, and updates it by itself.
    for key in openpgp::keys(key).unwrap_or_default().iter().filter(|it| it.expires_s.is_some()) {
        let id = key.fingerprint.get(32..).unwrap_or_default().to_lowercase();
        let name = format!("gpg-pubkey-{id}");
        if host.run(&Command::new("rpm", &["--query", &name])).await?.status == 0 {
            let erase = Command::new("rpm", &["--erase", "--allmatches", &name]).within(DEADLINE);
            host.run_unit(&Unit::new(Profile::Packages, erase), work.progress).await?;
        }
    }
    Ok(())
}

/// The name of each locked package, with its version and release.
type Locks = Vec<(String, String)>;

impl Dnf {
    /// The repository file of the Kubernetes documentation excludes the packages of Kubernetes.
    fn without_excludes(self) -> &'static str {
        match self {
            Self::V4 => "--disableexcludes=all",
            Self::V5 => "--setopt=disable_excludes=*",
        }
    }

    async fn locks(self, host: &dyn Host) -> Result<Locks> {
        let path = match self {
            Self::V4 => "/etc/dnf/plugins/versionlock.list",
            Self::V5 => "/etc/dnf/versionlock.toml",
        };
        Ok(self.parse_locks(&host.text(path).await?.unwrap_or_default()))
    }

    fn parse_locks(self, text: &str) -> Locks {
        if self == Self::V4 {
            // A line is NAME-EPOCH:VERSION-RELEASE.ARCHITECTURE.
            let lock = |line: &str| {
                let (name, version) = line.split_once(':')?;
                Some((name.rsplit_once('-')?.0.to_owned(), version.rsplit_once('.')?.0.to_owned()))
            };
            return text.lines().filter_map(lock).collect();
        }
        let lock = |package: &Item| {
            let is_exact = |it: &&Item| {
                ["key", "comparator"].map(|key| it.get(key)?.as_str()) == [Some("evr"), Some("=")]
            };
            let version = items(package, "conditions").find(is_exact)?.get("value")?.as_str()?;
            Some((
                package.get("name")?.as_str()?.to_owned(),
                version.rsplit(':').next()?.to_owned(),
            ))
        };
        let document: DocumentMut = text.parse().unwrap_or_default();
        items(document.as_item(), "packages").filter_map(lock).collect()
    }

    /// Removes the locks of these packages, and returns those that were locked.
    async fn unlock<'a>(
        self,
        host: &dyn Host,
        work: &Work<'_>,
        names: &[&'a str],
    ) -> Result<Vec<&'a str>> {
        let locks = self.locks(host).await?;
        let is_locked = |name: &&str| locks.iter().any(|(locked, _)| locked == name);
        let locked: Vec<&str> = names.iter().copied().filter(is_locked).collect();
        if !locked.is_empty() {
            let args = [&["versionlock", "delete", "--"], &locked[..]].concat();
            self.run(host, work, &args, Vec::new()).await?;
        }
        Ok(locked)
    }

    /// Returns a command with the proxy. A node with the repository of a bundle reaches no others.
    async fn command(self, host: &dyn Host, args: &[&str]) -> Result<Command> {
        let program = if self == Self::V5 { "dnf5" } else { "dnf" };
        let mut command = Command::new(program, args).within(DEADLINE);
        command.env = proxy::variables(host).await?;
        let bundle = PackageSource::BUNDLE;
        let names_one = args.iter().any(|arg| arg.starts_with("--repo="));
        if !names_one && host.read(&format!("{REPOSITORIES}/{bundle}.repo")).await?.is_some() {
            command.args.insert(0, format!("--repo={bundle}"));
        }
        Ok(command)
    }

    /// With `--quiet`, dnf 5 does not say whether a server was busy or a URL is wrong.
    fn unattended(self) -> &'static [&'static str] {
        if self == Self::V5 { &["--assumeyes"] } else { &["--assumeyes", "--quiet"] }
    }

    /// Runs dnf without questions. It waits while another one is running.
    async fn run(
        self,
        host: &dyn Host,
        work: &Work<'_>,
        args: &[&str],
        files: Vec<(String, Secret)>,
    ) -> Result<()> {
        let shown = args.iter().filter(|arg| !arg.starts_with('-')).copied().collect::<Vec<_>>();
        work.progress.doing(ActivityKind::Packages, format!("dnf {}", shown.join(" ")));
        let args = [self.unattended(), args].concat();
        let unit = Unit::new(Profile::Packages, self.command(host, &args).await?);
        host.run_unit(&unit.with_files(files), work.progress).await
    }
}

/// Returns the items of an array in TOML, in either of its notations.
fn items<'a>(table: &'a Item, key: &'a str) -> impl Iterator<Item = &'a Item> {
    (0_usize..).map_while(move |at| table.get(key)?.get(at))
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
        let locks = &Dnf::V4.parse_locks(locks);
        let state =
            |listed: &str| state(&kubelet("1.35.4-1.1"), &parse_installed(listed), locks).unwrap();
        let wanted = State {
            name: "kubelet".to_owned(),
            version: "1.35.4-1.1".to_owned(),
            installed: true,
            held: true,
        };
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
        let state = state(&kubelet("1.35.4-1.1"), &found, &[]).unwrap();
        assert_eq!((state.version.as_str(), state.installed), ("1.35.4-1.1", false));
    }

    #[test]
    fn provider_with_epoch_is_held_by_either_dnf() {
        let of_5 = "version = \"1.0\"\n[[packages]]\nname = \"containerd.io\"\n\
                    [[packages.conditions]]\nkey = \"evr\"\ncomparator = \"=\"\nvalue = \"1:2.2.1-1.el9\"\n";
        let found = parse_installed("1 containerd.io.x86_64 2.2.1-1.el9 x\n");
        let is_held = |dnf: Dnf, locks: &str| {
            state(&Package::any("containerd"), &found, &dnf.parse_locks(locks)).unwrap().held
        };
        assert!(is_held(Dnf::V4, "containerd.io-1:2.2.1-1.el9.*\n"));
        assert!(is_held(Dnf::V5, of_5));
        assert!(!is_held(Dnf::V5, &of_5.replace("\"=\"", "\"!=\"")));
    }

    #[test]
    fn package_lacks_without_provider_or_version() {
        let others = |package| other_versions(&package, "containerd.io 2.2.1\n\nkubelet 1.35.3\n");
        assert_eq!(others(Package::any("containerd")), None);
        assert_eq!(others(kubelet("1.35.3-1.1")), None);
        assert_eq!(others(kubelet("1.35.4")), Some(vec!["1.35.3".to_owned()]));
        assert_eq!(others(Package::any("restic")), Some(Vec::new()));
    }

    #[test]
    fn available_versions_are_listed_once() {
        let listed = "kubelet 1.35.3\n\nkubelet 1.35.4\nkubelet 1.35.4\nkubeadm 1.35.9\n";
        assert_eq!(versions(&kubelet("1.35.4-1.1"), listed), ["1.35.3", "1.35.4-1.1"]);
    }
}
