//! apt and dpkg. Each repository has its own file, /etc/apt/sources.list.d/NAME.sources.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use quorate_proto::goal::{DebRepository, Package, PackageSource};
use quorate_proto::{ActivityKind, Secret};

use super::package_manager::{PackageManager, SourceFile, State, Versions, os_release};
use super::proxy;
use crate::goal::Work;
use crate::host::{Command, Host, HostError, Profile, Result, Unit};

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

/// The packages of containerd, of the distribution and of Docker. One replaces the other, so an
/// installed one is used whichever is requested.
const RUNTIMES: [&str; 2] = ["containerd", "containerd.io"];

pub(super) struct Apt;

#[async_trait]
impl PackageManager for Apt {
    async fn states(&self, host: &dyn Host, of: &[Package]) -> Result<BTreeMap<String, State>> {
        let format = "--showformat=${Package}\\t${Version}\\t${db:Status-Abbrev}\\n";
        let names = of.iter().map(|package| package.name.as_str());
        let runtime = of.iter().find(|package| RUNTIMES.contains(&package.name.as_str()));
        let names = names.chain(RUNTIMES.into_iter().filter(|_| runtime.is_some()));
        let args: Vec<&str> = ["--show", format, "--"].into_iter().chain(names).collect();
        // Status 1 means that a package is unknown. The output then lacks it.
        let output = host.run(&Command::new("dpkg-query", &args)).await?;
        let mut states = parse_states(&output.stdout);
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
        let journal = host.list("/var/lib/dpkg/updates").await?;
        if journal.is_empty() && states.values().all(|state| state.installed) {
            return Ok(false);
        }
        let activity = "dpkg --configure -a, after an interruption";
        work.progress.doing(ActivityKind::Packages, activity);
        let options = ["--force-confdef", "--force-confold", "--configure", "--pending"];
        let mut command = Command::new("dpkg", &options).within(DEADLINE);
        command.env = environment();
        match run(host, &Unit::new(Profile::Packages, command), work).await {
            // apt repairs packages whose dependencies were never unpacked.
            Ok(()) | Err(HostError::Failed { .. }) => {}
            Err(error) => return Err(error),
        }
        let command = with_sources(host, apt_get(&["--fix-broken", "install"])).await?;
        run(host, &Unit::new(Profile::Packages, command), work).await?;
        Ok(true)
    }

    async fn is_newer(&self, host: &dyn Host, version: &str, than: &str) -> Result<bool> {
        let compare = ["--compare-versions", version, "gt", than];
        Ok(host.run(&Command::new("dpkg", &compare)).await?.status == 0)
    }

    async fn versions(&self, host: &dyn Host, of: &[&Package]) -> Result<Versions> {
        let names = of.iter().map(|package| package.name.as_str());
        let args: Vec<&str> = ["madison", "--"].into_iter().chain(names).collect();
        let command = with_sources(host, Command::new("apt-cache", &args)).await?;
        Ok(parse_madison(&host.run(&command).await?.stdout))
    }

    async fn refresh(&self, host: &dyn Host, work: &Work<'_>) -> Result<()> {
        work.progress.doing(ActivityKind::Packages, "apt-get update");
        run(
            host,
            &Unit::new(Profile::Packages, with_sources(host, apt_get(&["update"])).await?),
            work,
        )
        .await
    }

    async fn install(&self, host: &dyn Host, missing: &[&Package], work: &Work<'_>) -> Result<()> {
        let named = |package: &&Package| match &package.version {
            Some(version) => format!("{}={version}", package.name),
            None => package.name.clone(),
        };
        let names: Vec<String> = missing.iter().map(named).collect();
        work.progress.doing(ActivityKind::Packages, format!("apt-get install {}", names.join(" ")));
        let mut args =
            vec!["--no-install-recommends", "--allow-change-held-packages", "install", "--"];
        args.extend(names.iter().map(String::as_str));
        run(host, &Unit::new(Profile::Packages, with_sources(host, apt_get(&args)).await?), work)
            .await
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
        let own = file.path();
        let is_read = |name: &String| name.ends_with(".list") || name.ends_with(".sources");
        let files = host.list(file.folder).await?.into_iter().filter(is_read);
        let files = files.map(|name| format!("{}/{name}", file.folder));
        for path in files.chain(["/etc/apt/sources.list".to_owned()]).filter(|path| *path != own) {
            let text = host.text(&path).await?.unwrap_or_default();
            let mut words = text
                .lines()
                .filter(|line| !line.trim_start().starts_with('#'))
                .flat_map(str::split_whitespace);
            if words.any(|word| word.trim_end_matches('/') == file.url.trim_end_matches('/')) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn source_file(&self, source: &PackageSource) -> Option<SourceFile> {
        let repository = source.deb.as_ref()?;
        Some(SourceFile {
            folder: "/etc/apt/sources.list.d",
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

fn parse_states(listed: &str) -> BTreeMap<String, State> {
    let state = |line: &str| -> Option<(String, State)> {
        let mut fields = line.split('\t');
        let (name, version) = (fields.next()?, fields.next()?);
        let mut abbrev = fields.next()?.chars(); // wanted, status, and error if there is one
        let (held, status) = (abbrev.next() == Some('h'), abbrev.next()?);
        let known = !matches!(status, 'n' | 'c'); // not installed; only its configuration is left
        let installed = status == 'i' && abbrev.all(|error| error == ' ');
        known.then(|| (name.to_owned(), State { version: version.to_owned(), installed, held }))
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
        work.progress.doing(ActivityKind::Packages, activity);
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

fn is_lock_error(line: &str) -> bool {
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
        let states = parse_states(listed);
        let state =
            |version: &str, installed, held| State { version: version.to_owned(), installed, held };
        assert_eq!(states["kubelet"], state("1.35.4-1.1", true, true));
        assert_eq!(states["kubeadm"], state("1.35.4-1.1", true, false));
        assert_eq!(states["haproxy"], state("2.6", false, false));
        assert_eq!(states["broken"], state("1", false, false));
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
