//! apt and dpkg. Each repository has its own file, /etc/apt/sources.list.d/NAME.sources.

mod contents;
mod kernels;
mod sources;
mod updates;

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::goal::{DebRepository, Package, PackageSource, Upstream};
use quorate_proto::inquiry::PendingUpdate;
use quorate_proto::{ActivityKind, Secret};

use super::package_manager::{
    Contents, Fetch, PackageManager, RUNTIMES, SourceFile, State, Versions, is_runtime, os_release,
    with_alternatives,
};
use super::proxy;
use crate::goal::{Work, download};
use crate::host::{Command, Host, HostError, Profile, Result, Unit, shared};

/// Half an hour, for slow mirrors.
const DEADLINE: Duration = Duration::from_secs(1800);
/// Package lists take seconds to fetch. A mirror that needs longer than this cannot deliver
/// packages either.
const LISTS_DEADLINE: Duration = Duration::from_secs(600);

/// After a boot, automatic upgrades hold the locks for some minutes.
const LOCK_TIMEOUT: Duration = Duration::from_secs(600);

/// Releases whose apt is older than 2.4, and so reads no key within a source: ID and `VERSION_ID`.
const TOO_OLD: [(&str, &str); 4] =
    [("debian", "10"), ("debian", "11"), ("ubuntu", "18.04"), ("ubuntu", "20.04")];

const STATUS: &str = "/var/lib/dpkg/status";
/// It has files while dpkg runs, and after an interruption.
const JOURNAL: &str = "/var/lib/dpkg/updates";
/// Debian and Ubuntu do not have these packages.
const OF_VENDORS: [&str; 2] = ["kubeadm", "containerd.io"];
/// Parts of the URLs of their archives.
const ARCHIVES: [&str; 3] = [".debian.org/", ".ubuntu.com/", "/etc/apt/mirrors/debian"];

pub(super) struct Apt;

#[async_trait]
impl PackageManager for Apt {
    async fn states(&self, host: &dyn Host, of: &[Package]) -> Result<BTreeMap<String, State>> {
        let names = with_alternatives(of);
        let runtime = of.iter().find(|package| is_runtime(&package.name));
        let mut states = parse_states(&all_packages(host).await?, |name| names.contains(&name));
        let installed =
            RUNTIMES.iter().find(|name| states.get(**name).is_some_and(|it| it.installed));
        if let Some((wanted, state)) = runtime.zip(installed.and_then(|name| states.remove(*name)))
        {
            states.insert(wanted.name.clone(), state);
        }
        Ok(states)
    }

    async fn repair(
        &self,
        host: &dyn Host,
        states: &BTreeMap<String, State>,
        work: &Work<'_>,
    ) -> Result<bool> {
        // apt refuses to run until an interrupted dpkg has finished.
        let journal = host.list(JOURNAL).await?;
        if journal.is_empty() && states.values().all(|state| state.installed) {
            return Ok(false);
        }
        let activity = "dpkg --configure -a, after an interruption";
        work.progress.doing(ActivityKind::Packages, activity);
        configure_pending(host, work, DEADLINE).await?;
        let command = with_sources(host, apt_get(&["--fix-broken", "install"])).await?;
        let unit = Unit::new(Profile::Packages, command);
        download::patiently(host, work, ActivityKind::Packages, || run(host, &unit, work)).await?;
        Ok(true)
    }

    async fn obstacle(&self, host: &dyn Host) -> Result<Option<String>> {
        let listed = all_packages(host).await?;
        let (mut names, mut why) = (with_status(&listed, 'F'), "its script postinst has failed");
        let unpacked = with_status(&listed, 'U');
        if names.is_empty() && !unpacked.is_empty() {
            let trial = Command::new("dpkg", &["--no-act", "--configure", "--pending"]);
            let errors = host.run(&trial).await?.stderr;
            names = unpacked;
            names.retain(|name| errors.contains(&format!("prevent configuration of {name}:")));
            why = "a package that it depends on is missing";
        }
        if names.is_empty() || !host.list(JOURNAL).await?.is_empty() {
            return Ok(None);
        }
        let names = names.join(" ");
        Ok(Some(format!(
            "dpkg cannot configure {names}, so every installation fails: {why}. `dpkg --configure \
             {names}` shows the error; fix it and run `apt-get --fix-broken install`, or run \
             `apt-get remove {names}`"
        )))
    }

    async fn is_newer(&self, host: &dyn Host, version: &str, than: &str) -> Result<bool> {
        let compare = ["--compare-versions", version, "gt", than];
        Ok(host.run(&Command::new("dpkg", &compare)).await?.status == 0)
    }

    async fn versions(&self, host: &dyn Host, of: &[&Package]) -> Result<Versions> {
        let names = with_alternatives(of.iter().copied());
        let args: Vec<&str> = ["madison", "--"].into_iter().chain(names).collect();
        let command = with_sources(host, Command::new("apt-cache", &args)).await?;
        Ok(parse_madison(&host.run(&command).await?.stdout))
    }

    /// Lists may be old, so only a package without any version counts.
    async fn lacking(&self, host: &dyn Host, of: &[&Package]) -> Result<Versions> {
        let (sources, lists) =
            (sources::all(host, None).await?, host.list("/var/lib/apt/lists").await?);
        let is_certain = |package: &&Package| {
            let of_vendor = OF_VENDORS.contains(&package.name.as_str());
            let cannot_have = |url: &str| of_vendor && ARCHIVES.iter().any(|it| url.contains(it));
            sources.iter().all(|it| cannot_have(&it.url) || it.is_fetched(&lists))
        };
        let certain: Vec<&Package> = of.iter().copied().filter(is_certain).collect();
        if certain.is_empty() {
            return Ok(Versions::new());
        }
        let args = [vec!["madison", "--"], with_alternatives(certain.iter().copied())].concat();
        let known = parse_madison(&host.output_of(&Command::new("apt-cache", &args)).await?);
        // containerd.io provides containerd.
        let lacks = |it: &&Package| !known.keys().any(|name| name.starts_with(&it.name));
        Ok(certain.into_iter().filter(lacks).map(|it| (it.name.clone(), Vec::new())).collect())
    }

    /// apt's own downloader needs no curl, and uses apt's proxies and passwords.
    async fn fetch_key(&self, host: &dyn Host, minor: &str) -> Result<String> {
        let url = format!("{minor}/{}", Upstream::DEB_KEY);
        let url = url.strip_prefix("file:").map_or_else(|| url.clone(), |it| format!("copy:{it}"));
        // A check and an operation may fetch several simultaneously.
        let version = minor.rsplit('/').next().unwrap_or_default();
        let path = format!("/var/lib/quorate-executor/key-{version}-{}", host.uptime_ms());
        // The executor lacks the capability to change its user.
        let options = ["-oAPT::Sandbox::User=root", "-oAcquire::Retries=0"];
        let args = [&options[..], &["download-file", &url, &path]].concat();
        let mut command = Command::new("/usr/lib/apt/apt-helper", &args);
        command.env = proxy::variables(host).await?;
        let fetched = host.output_of(&command).await;
        let text = host.read_part(&path, 0, 1 << 20).await;
        host.remove(&path).await?;
        fetched.and(text).map(|text| String::from_utf8_lossy(&text).into_owned())
    }

    async fn refresh(&self, host: &dyn Host, work: &Work<'_>) -> Result<()> {
        work.progress.doing(ActivityKind::Packages, "apt-get update");
        run(host, &Unit::new(Profile::Packages, self.refreshing(host).await?), work).await
    }

    async fn refreshing(&self, host: &dyn Host) -> Result<Command> {
        // apt only warns of a busy server, whose packages would then seem not to exist.
        with_sources(host, apt_get(&["-o", "APT::Update::Error-Mode=any", "update"])).await
    }

    async fn updates(&self, host: &dyn Host) -> Result<Vec<PendingUpdate>> {
        updates::pending(host).await
    }

    async fn upgrade(&self, host: &dyn Host, work: &Work<'_>, due: &[PendingUpdate]) -> Result<()> {
        updates::upgrade(host, work, due).await
    }

    async fn old_kernels(
        &self,
        host: &dyn Host,
        used: &[String],
        _updates: &[PendingUpdate],
    ) -> Result<Vec<String>> {
        kernels::old(host, used).await
    }

    async fn remove_kernels(&self, host: &dyn Host, work: &Work<'_>, old: &[String]) -> Result<()> {
        kernels::remove(host, work, old).await
    }

    async fn lock_holder(&self, host: &dyn Host) -> Result<Option<String>> {
        let check = Command::new("apt-get", &["--quiet", "-o", "DPkg::Lock::Timeout=0", "check"]);
        let errors = super::updated::query(host, check).await?.stderr;
        Ok(errors.lines().find(|line| is_lock_error(line)).map(str::to_owned))
    }

    async fn permits(&self, host: &dyn Host, name: &str, version: &str) -> Result<bool> {
        let policy = with_sources(host, Command::new("apt-cache", &["policy", "--", name])).await?;
        let forbidden = format!("{version} -");
        Ok(!host
            .output_of(&policy)
            .await?
            .lines()
            .any(|line| line.trim_start().starts_with(&forbidden)))
    }

    async fn fetch(
        &self,
        host: &dyn Host,
        missing: &[&Package],
        how: Fetch,
        work: &Work<'_>,
    ) -> Result<()> {
        let named = |package: &&Package| match &package.version {
            Some(version) => format!("{}={version}", package.name),
            None => package.name.clone(),
        };
        let names: Vec<String> = missing.iter().map(named).collect();
        let only = if how == Fetch::Download { "--download-only " } else { "" };
        let shown = format!("apt-get {only}install {}", names.join(" "));
        work.progress.doing(ActivityKind::Packages, shown);
        let mut args =
            vec!["--no-install-recommends", "--allow-change-held-packages", "install", "--"];
        args.extend(names.iter().map(String::as_str));
        args.splice(..0, only.split_whitespace());
        if missing.iter().any(|it| it.may_downgrade || matches!(&*it.name, "kubeadm" | "kubectl")) {
            // The goal has decided whether these may go back.
            args.insert(0, "--allow-downgrades");
        }
        let pins_runtime = missing.iter().any(|it| is_runtime(&it.name) && it.version.is_some());
        if pins_runtime && replaces_only_runtime(host, &args).await? {
            args.splice(..0, ALLOW_REMOVAL);
        }
        run(host, &Unit::new(Profile::Packages, with_sources(host, apt_get(&args)).await?), work)
            .await
    }

    async fn contents(&self, host: &dyn Host, names: &[&str]) -> Result<Vec<Contents>> {
        contents::of(host, names).await
    }

    async fn omits(&self, host: &dyn Host, path: &str) -> Result<bool> {
        contents::is_omitted(host, path).await
    }

    async fn downloading(
        &self,
        host: &dyn Host,
        package: &Contents,
    ) -> Result<(&'static str, Command)> {
        let named = format!("{}={}", package.name, package.version);
        // Only root can enter the directory.
        let download = apt_get(&["-oAPT::Sandbox::User=root", "download", "--", &named]);
        let mut command = with_sources(host, download).await?;
        command.env.extend(proxy::variables(host).await?);
        Ok(("deb", command))
    }

    async fn hold(&self, host: &dyn Host, names: &[&str], work: &Work<'_>) -> Result<()> {
        let args: Vec<&str> = std::iter::once(&"hold").chain(names).copied().collect();
        run(host, &Unit::new(Profile::Packages, Command::new("apt-mark", &args)), work).await
    }

    async fn rejects_source(&self, host: &dyn Host) -> Result<Option<String>> {
        let [id, version] = os_release(host, ["ID", "VERSION_ID"]).await?;
        Ok(TOO_OLD.contains(&(&id, &version)).then(|| {
            format!(
                "apt of {id} {version} cannot read the source that quorate writes: use Debian 12, \
                 Ubuntu 22.04 or newer"
            )
        }))
    }

    /// apt rejects a repository that two files have with different keys.
    async fn has_other_source(&self, host: &dyn Host, file: &SourceFile) -> Result<bool> {
        let others = sources::all(host, Some(&file.path())).await?;
        Ok(others.iter().any(|it| it.url.trim_end_matches('/') == file.url.trim_end_matches('/')))
    }

    fn source_file(&self, source: &PackageSource) -> Option<SourceFile> {
        let repository = source.deb.as_ref()?;
        Some(SourceFile {
            folder: sources::FOLDER,
            name: format!("{}.sources", source.name),
            text: stanza(repository),
            url: repository.url.clone(),
            url_prefix: "URIs: ",
            key: None,
        })
    }

    async fn try_source(
        &self,
        host: &dyn Host,
        _source: &PackageSource,
        file: &SourceFile,
        work: &Work<'_>,
    ) -> Result<()> {
        let text = format!("apt-get update, from {}", file.url);
        work.progress.doing(ActivityKind::Packages, text);
        let list = format!("Dir::Etc::SourceList={{dir}}/{}", file.name);
        // Fetches only the lists of this source, and keeps those of all others.
        let command = apt_get(&[
            "-o",
            &list,
            "-o",
            "Dir::Etc::SourceParts=-",
            "-o",
            "APT::Get::List-Cleanup=0",
            "-o",
            "APT::Update::Error-Mode=any",
            "update",
        ]);
        let files = vec![(file.name.clone(), Secret::new(file.text.clone()))];
        let command = command.within(LISTS_DEADLINE);
        run(host, &Unit::new(Profile::Packages, command).with_files(files), work).await
    }
}

/// Completes an interrupted dpkg. apt repairs, or reports again, the packages that fail here.
async fn configure_pending(host: &dyn Host, work: &Work<'_>, deadline: Duration) -> Result<()> {
    let options = ["--force-confdef", "--force-confold", "--configure", "--pending"];
    let command = Command { env: environment(), ..Command::new("dpkg", &options) };
    match run(host, &Unit::new(Profile::Packages, command.within(deadline)), work).await {
        Ok(()) | Err(HostError::Failed { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

/// The package to replace is held.
const ALLOW_REMOVAL: [&str; 3] = ["-o", "APT::Get::Remove=true", "--ignore-hold"];

/// Returns whether an installation removes the other package of containerd, and nothing else but
/// runc, which Docker's contains.
async fn replaces_only_runtime(host: &dyn Host, install: &[&str]) -> Result<bool> {
    let trial = apt_get(&[&ALLOW_REMOVAL[..], &["--simulate"], install].concat());
    let actions = host.run(&with_sources(host, trial).await?).await?.stdout;
    let removed = actions.lines().filter_map(|line| line.strip_prefix("Remv ")?.split(' ').next());
    let removed: Vec<&str> = removed.collect();
    Ok(!removed.is_empty() && removed.iter().all(|name| is_runtime(name) || *name == "runc"))
}

/// Returns the packages in the output of dpkg-query that have a status.
fn with_status(listed: &str, status: char) -> Vec<&str> {
    let has =
        |line: &&str| line.split('\t').nth(2).and_then(|it| it.chars().nth(1)) == Some(status);
    listed.lines().filter(has).filter_map(|line| line.split('\t').next()).collect()
}

/// Returns a line with the name, the version and the status of each package that dpkg knows.
/// Its name with the architecture, if it needs one, and its dependencies follow.
async fn all_packages(host: &dyn Host) -> Result<String> {
    let format = "--showformat=${Package}\\t${Version}\\t${db:Status-Abbrev}\\t\
                  ${binary:Package}\\t${Depends}\\n";
    let command = Command::new("dpkg-query", &["--show", format]);
    let query =
        async { host.query_database(&command, &[STATUS, JOURNAL]).await?.success(&command) };
    shared::once(command.line(), query).await
}

fn parse_states(listed: &str, is_wanted: impl Fn(&str) -> bool) -> BTreeMap<String, State> {
    let state = |line: &str| -> Option<(String, State)> {
        let mut fields = line.split('\t');
        let (name, version) = (fields.next().filter(|it| is_wanted(it))?, fields.next()?);
        let mut abbrev = fields.next()?.chars(); // wanted, status, and error if there is one
        let (held, status) = (abbrev.next() == Some('h'), abbrev.next()?);
        let known = !matches!(status, 'n' | 'c'); // not installed; only its configuration is left
        let installed = status == 'i' && abbrev.all(|error| error == ' ');
        known.then(|| {
            (
                name.to_owned(),
                State { name: name.to_owned(), version: version.to_owned(), installed, held },
            )
        })
    };
    listed.lines().filter_map(state).collect()
}

/// Parses lines such as `kubeadm | 1.35.4-1.1 | https://pkgs.k8s.io/... Packages`.
fn parse_madison(listed: &str) -> Versions {
    let mut versions = Versions::new();
    for line in listed.lines() {
        let mut columns = line.split('|').map(str::trim);
        if let (Some(name), Some(version), Some(from)) =
            (columns.next(), columns.next(), columns.next())
            && from.ends_with("Packages")
        {
            let known = versions.entry(name.to_owned()).or_default();
            if !known.iter().any(|seen| seen == version) {
                known.push(version.to_owned());
            }
        }
    }
    versions
}

/// Returns an apt-get command that asks no questions: it waits for the lock, keeps changed
/// configuration files, and fails before it would remove a package.
fn apt_get(args: &[&str]) -> Command {
    let ours = [
        "--assume-yes",
        "--quiet",
        "-o",
        "DPkg::Lock::Timeout=300",
        "-o",
        "Dpkg::Use-Pty=0",
        // An installation must not remove a container runtime or systemd.
        "-o",
        "APT::Get::Remove=false",
        "-o",
        "Dpkg::Options::=--force-confdef",
        "-o",
        "Dpkg::Options::=--force-confold",
    ];
    let args: Vec<&str> = ours.into_iter().chain(args.iter().copied()).collect();
    let mut command = Command::new("apt-get", &args).within(DEADLINE);
    command.env = environment();
    command
}

/// Restricts a command to the source of a bundle, if the node has one: it reaches no others.
async fn with_sources(host: &dyn Host, mut command: Command) -> Result<Command> {
    let bundle = format!("/etc/apt/sources.list.d/{}.sources", PackageSource::BUNDLE);
    if host.read(&bundle).await?.is_some() {
        let list = format!("Dir::Etc::SourceList={bundle}");
        let options = [&list, "Dir::Etc::SourceParts=-", "APT::Get::List-Cleanup=0"];
        command.args.splice(..0, options.map(|option| format!("--option={option}")));
    }
    Ok(command)
}

fn environment() -> Vec<(String, String)> {
    let set = [
        ("DEBIAN_FRONTEND", "noninteractive"),
        ("NEEDRESTART_MODE", "l"), // Ubuntu's needrestart would restart services of the cluster
    ];
    set.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

/// Runs apt or dpkg.
///
/// # Errors
/// `NotYet` if another program keeps the package database locked, and `Refused` with the names of
/// the packages that apt would have to remove.
async fn run(host: &dyn Host, unit: &Unit, work: &Work<'_>) -> Result<()> {
    let mut unit = unit.clone();
    unit.command.env.extend(proxy::variables(host).await?);
    let started_ms = host.uptime_ms();
    // apt itself waits only for the locks of dpkg, and not for that of its lists.
    loop {
        let result = run_once(host, &unit, work).await;
        let waited = Duration::from_millis(host.uptime_ms().saturating_sub(started_ms));
        if !matches!(result, Err(HostError::NotYet(_))) || waited >= LOCK_TIMEOUT {
            return result;
        }
        let activity = "waiting for another program that uses the package database";
        work.progress.stalled(ActivityKind::Packages, activity);
        host.pause(Duration::from_secs(5)).await;
    }
}

async fn run_once(host: &dyn Host, unit: &Unit, work: &Work<'_>) -> Result<()> {
    match host.run_unit(unit, work.progress).await {
        Err(HostError::Failed { output, .. }) if output.iter().any(|line| is_lock_error(line)) => {
            let line =
                output.iter().rfind(|line| is_lock_error(line)).map_or("", |line| line.as_str());
            Err(HostError::NotYet(format!(
                "another program uses the package database, such as an automatic upgrade ({line}): \
                 run the same command again when it has finished"
            )))
        }
        Err(HostError::Failed { output, .. })
            if output.iter().any(|line| is_removal_error(line)) =>
        {
            Err(HostError::Refused(format!(
                "apt would have to remove {}, and quorate has no package removed; no package was \
                 installed. Request another package or version in cluster.yaml, or remove the \
                 conflicting package with `apt-get remove`",
                packages_to_remove(&output)
            )))
        }
        other => other,
    }
}

/// Returns whether a line is apt's error for a removal that is not allowed.
fn is_removal_error(line: &str) -> bool {
    line.contains("Packages need to be removed but remove is disabled")
}

/// Returns the packages that apt would remove: the indented lines below their heading.
fn packages_to_remove(output: &[String]) -> String {
    let lists = output.iter().skip_while(|line| !line.contains("packages will be REMOVED"));
    let names = lists.skip(1).take_while(|line| line.starts_with("  "));
    let names: Vec<&str> = names.flat_map(|line| line.split_whitespace()).collect();
    if names.is_empty() { "other packages".to_owned() } else { names.join(", ") }
}

pub(super) fn is_lock_error(line: &str) -> bool {
    line.contains("Could not get lock") || line.contains("lock was locked by another process")
}

/// Returns the source in apt's deb822 format, with the key in it (sources.list(5), apt 2.4 and
/// later).
fn stanza(source: &DebRepository) -> String {
    let DebRepository { url, suite, .. } = source;
    let components = if suite.ends_with('/') {
        String::new()
    } else {
        format!("Components: {}\n", source.components.join(" "))
    };
    let lines = source.key.trim().lines().map(str::trim_end);
    let key: String =
        lines.map(|line| format!(" {}\n", if line.is_empty() { "." } else { line })).collect();
    format!(
        "# Written by quorate: changes are overwritten.\n\
         Types: deb\nURIs: {url}\nSuites: {suite}\n{components}Signed-By:\n{key}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dpkg_output_has_version_state_and_hold() {
        let listed = "kubelet\t1.35.4-1.1\thi \nkubeadm\t1.35.4-1.1\tii \nhaproxy\t2.6\tiF \n\
                      gone\t\tun \nold\t1.0\trc \nbroken\t1\tiiR\nno tabs here\n";
        let states = parse_states(listed, |_| true);
        let state = |name: &str, version: &str, installed, held| State {
            name: name.to_owned(),
            version: version.to_owned(),
            installed,
            held,
        };
        assert_eq!(states["kubelet"], state("kubelet", "1.35.4-1.1", true, true));
        assert_eq!(states["kubeadm"], state("kubeadm", "1.35.4-1.1", true, false));
        assert_eq!(states["haproxy"], state("haproxy", "2.6", false, false));
        assert_eq!(states["broken"], state("broken", "1", false, false));
        assert_eq!(states.len(), 4);
    }

    #[test]
    fn packages_to_remove_are_parsed() {
        let text = "Suggested packages:\n  bootchart2\nThe following packages will be REMOVED:\n  \
                    containerd.io docker-ce\n  systemd-sysv\nThe following NEW packages will be \
                    installed:\n  containerd\n";
        let lines = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(packages_to_remove(&lines(text)), "containerd.io, docker-ce, systemd-sysv");
        assert_eq!(packages_to_remove(&lines("E: it did not say")), "other packages");
    }

    #[test]
    fn madison_versions_are_unique() {
        let listed = "   kubeadm | 1.35.4-1.1 | https://pkgs.k8s.io/core:/stable:/v1.35/deb  Packages\n\
                      kubeadm | 1.35.4-1.1 | http://mirror ./ Packages\n\
                      kubeadm | 1:1.34.0~rc1-1.1 | http://mirror ./ Packages\n\
                      kubeadm | 1.33.0 | http://mirror ./ Sources\nN: nonsense\n\n";
        let versions = parse_madison(listed);
        assert_eq!(versions["kubeadm"], ["1.35.4-1.1", "1:1.34.0~rc1-1.1"]);
        assert_eq!(versions.len(), 1);
    }

    #[test]
    fn flat_repository_has_no_components() {
        let mut source = DebRepository {
            url: "https://pkgs.k8s.io/core:/stable:/v1.35/deb/".to_owned(),
            suite: "/".to_owned(),
            components: Vec::new(),
            key:
                "-----BEGIN PGP PUBLIC KEY BLOCK-----\n\nmQEN\n-----END PGP PUBLIC KEY BLOCK-----\n"
                    .to_owned(),
        };
        let flat = stanza(&source);
        source.suite = "bookworm".to_owned();
        source.components = vec!["main".to_owned(), "contrib".to_owned()];
        insta::assert_snapshot!([flat, stanza(&source)].join("\n"));
    }
}
