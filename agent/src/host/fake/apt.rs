//! The fake package system. A package is unpacked and then configured, which are two changes. After
//! an interruption between them it has to be repaired, as with dpkg.

use std::collections::{BTreeMap, BTreeSet};

use super::{State, failed, printed};
use crate::host::{Command, HostError, Output};

/// dpkg's journal is not empty while a package is unpacked and not configured.
const JOURNAL: &str = "/var/lib/dpkg/updates/0001";

const BUSY: &str = "Failed to fetch http://repository/file  429  Too Many Requests\n";

/// Repositories and packages.
#[derive(Debug, Clone, Default)]
pub struct Apt {
    /// Available versions by package.
    pub offered: BTreeMap<String, Vec<String>>,
    /// URLs of the repositories that are reachable.
    pub repositories: BTreeSet<String>,
    /// Installed packages that apt would remove, by the package that conflicts with them.
    pub conflicts: BTreeMap<String, String>,
    /// Packages that another one depends on.
    pub needed: BTreeSet<String>,
    /// Another program has locked the package database.
    pub locked: bool,
    /// The package lists name files that the mirror no longer has.
    pub stale: bool,
    /// The source of another vendor fails.
    pub has_broken_source: bool,
    /// A package whose script postinst fails.
    pub half_configured: Option<String>,
    /// Files of repositories by their URLs.
    pub served: BTreeMap<String, String>,
    /// The number of requests for such files.
    pub requests: usize,
    known: BTreeMap<String, Vec<String>>,
    installed: BTreeMap<String, Installed>,
}

#[derive(Debug, Clone)]
struct Installed {
    version: String,
    configured: bool,
    held: bool,
}

impl Apt {
    /// Returns whether a program exists. Programs of packages exist once these are installed.
    pub(super) fn has_program(&self, program: &str) -> bool {
        let package = match program {
            "ctr" => "containerd",
            other => other,
        };
        let packaged =
            ["containerd", "haproxy", "keepalived", "kubeadm", "kubelet", "kubectl", "nginx"];
        let of_docker = package == "containerd" && self.installed.contains_key("containerd.io");
        !packaged.contains(&package) || of_docker || self.installed.contains_key(package)
    }

    /// Returns whether the fetched package lists contain a package.
    pub fn knows(&self, name: &str) -> bool {
        self.known.contains_key(name)
    }

    /// Returns the installed version, with a `*` if it is held.
    pub fn installed(&self, name: &str) -> Option<String> {
        let found = self.installed.get(name).filter(|found| found.configured)?;
        Some(format!("{}{}", found.version, if found.held { "*" } else { "" }))
    }
}

/// Adds the packages of a cluster to the repositories. The package lists are not fetched yet.
pub(super) fn install(state: &mut State) {
    let offers = [
        ("containerd", "1.6.20~ds1-1"),
        ("haproxy", "2.6.12-1"),
        ("nginx", "1.22.1-9"),
        ("keepalived", "1:2.2.7-1"),
        ("restic", "0.14.0-1"),
        ("chrony", "4.3-2"),
        ("policycoreutils-python-utils", "3.4-1"),
        ("kubeadm", "1.35.4-1.1"),
        ("kubeadm", "1.35.3-1.1"),
        ("kubelet", "1.35.4-1.1"),
        ("kubectl", "1.35.4-1.1"),
    ];
    for (name, version) in offers {
        state.apt.offered.entry(name.to_owned()).or_default().push(version.to_owned());
    }
    state.apt.repositories.insert("http://repository/".to_owned());
    state.put("/etc/apt/sources.list", "deb http://mirror/debian bookworm main\n");
}

/// Installs available packages without counting changes.
pub(super) fn preinstall(state: &mut State, names: &[&str]) {
    for name in names {
        let offered = state.apt.offered.get(*name).and_then(|versions| versions.first());
        let version = offered.cloned().unwrap_or_default();
        let installed = Installed { version, configured: true, held: true };
        state.apt.installed.insert((*name).to_owned(), installed);
        state.systemd.installed(name, &state.files, state.uptime_ms);
    }
}

pub(super) fn run(
    state: &mut State,
    command: &Command,
    args: &[&str],
) -> Result<Output, HostError> {
    let operands: Vec<&str> = match args.iter().position(|arg| *arg == "--") {
        Some(at) => args.iter().skip(at + 1).copied().collect(),
        None => Vec::new(),
    };
    match command.program.as_str() {
        "dpkg-query" => Ok(query(&state.apt, &operands)),
        "apt-cache" => Ok(madison(&state.apt, &operands)),
        "dpkg" if args.starts_with(&["--compare-versions"]) => {
            let newer = matches!(args, [_, installed, "gt", wanted] if installed > wanted);
            Ok(if newer { printed("") } else { failed(1, "") })
        }
        _ if state.apt.locked => {
            Ok(failed(100, "E: Could not get lock /var/lib/dpkg/lock-frontend\n"))
        }
        "dpkg" if args.contains(&"--remove") => remove(state, args, &operands),
        "dpkg" => configure(state),
        "apt-mark" => hold(state, args),
        _ if args.ends_with(&["upgrade"]) => Ok(simulate_upgrade(&state.apt)),
        _ if args.contains(&"update") => update(state, args),
        _ => get(state, args, &operands),
    }
}

pub(super) fn download(state: &mut State, args: &[&str]) -> Output {
    state.apt.requests += 1;
    if state.is_server_busy("key") {
        return failed(100, format!("E: {BUSY}"));
    }
    let [.., url, path] = args else { return failed(100, "E: Must specify at least one pair\n") };
    let Some(text) = state.apt.served.get(*url).cloned() else {
        return failed(100, format!("E: Failed to fetch {url}  404  Not Found\n"));
    };
    state.put(path, &text);
    printed("")
}

fn simulate_upgrade(apt: &Apt) -> Output {
    let line = |(name, found): (&String, &Installed)| {
        let newest =
            apt.known.get(name)?.iter().max().filter(|it| **it > found.version && !found.held)?;
        Some(format!("Inst {name} [{}] ({newest} stable [amd64])\n", found.version))
    };
    printed(String::from_iter(apt.installed.iter().filter_map(line)))
}

fn query(apt: &Apt, names: &[&str]) -> Output {
    let mut output = printed("");
    let all = Vec::from_iter(apt.installed.keys().map(String::as_str));
    if let (Some(name), []) = (&apt.half_configured, names) {
        output.stdout = format!("{name}\t1\tiF \n");
    }
    for name in if names.is_empty() { &all } else { names } {
        if let Some(found) = apt.installed.get(*name) {
            let wanted = if found.held { 'h' } else { 'i' };
            let status = if found.configured { 'i' } else { 'U' };
            let depends = if *name == "runc" { "libc6 (>= 2.34), libseccomp2" } else { "" };
            let line = format!("{name}\t{}\t{wanted}{status} \t{name}\t{depends}\n", found.version);
            output.stdout.push_str(&line);
        } else {
            output.status = 1;
            let line = format!("dpkg-query: no packages found matching {name}\n");
            output.stderr.push_str(&line);
        }
    }
    output
}

fn madison(apt: &Apt, names: &[&str]) -> Output {
    let mut output = printed("");
    for name in names {
        for version in apt.known.get(*name).into_iter().flatten() {
            let line = format!("{name:>10} | {version} | http://repository ./ Packages\n");
            output.stdout.push_str(&line);
        }
    }
    output
}

/// Fetches the package lists. A source on the command line must be reachable.
fn update(state: &mut State, args: &[&str]) -> Result<Output, HostError> {
    let list = args.iter().find_map(|arg| arg.strip_prefix("Dir::Etc::SourceList="));
    if let Some(list) = list.map(|list| state.text(list)) {
        let url = list.lines().find_map(|line| line.strip_prefix("URIs: ")).unwrap_or_default();
        if !state.apt.repositories.contains(url) {
            return Ok(failed(100, format!("E: Failed to fetch {url}InRelease\n")));
        }
    }
    if state.is_server_busy("lists") {
        let is_strict = args.contains(&"APT::Update::Error-Mode=any");
        return Ok(if is_strict { failed(100, format!("E: {BUSY}")) } else { printed(BUSY) });
    }
    state.change("apt-get update")?;
    state.apt.known = state.apt.offered.clone();
    state.apt.stale = false;
    if state.apt.has_broken_source {
        return Ok(failed(100, "E: The repository 'http://vendor' is not signed.\n"));
    }
    Ok(printed("Reading package lists...\n"))
}

fn get(state: &mut State, args: &[&str], operands: &[&str]) -> Result<Output, HostError> {
    if state.files.contains_key(JOURNAL) {
        let message = "E: dpkg was interrupted, you must manually run 'dpkg --configure -a'\n";
        return Ok(failed(100, message));
    }
    if state.is_server_busy("package") {
        return Ok(failed(100, format!("E: {BUSY}")));
    }
    if state.apt.stale {
        return Ok(failed(100, "E: Failed to fetch http://mirror/a.deb  404  Not Found\n"));
    }
    let gone: Vec<String> = operands
        .iter()
        .filter_map(|operand| state.apt.conflicts.get(operand.split('=').next()?))
        .filter(|other| state.apt.installed.contains_key(*other))
        .cloned()
        .collect();
    if args.contains(&"--simulate") {
        let is_held = |name| state.apt.installed.get(name).is_some_and(|it| it.held);
        if gone.iter().any(is_held) && !args.contains(&"--ignore-hold") {
            return Ok(failed(100, "E: you have held broken packages.\n"));
        }
        return Ok(printed(
            Vec::from_iter(gone.iter().map(|it| format!("Remv {it} [1]\n"))).concat(),
        ));
    }
    let removes = args.iter().rev().find_map(|arg| arg.strip_prefix("APT::Get::Remove="));
    if !gone.is_empty() && removes == Some("false") {
        let stdout = format!("The following packages will be REMOVED:\n  {}\n", gone.join(" "));
        let stderr = "E: Packages need to be removed but remove is disabled.\n".to_owned();
        return Ok(Output { status: 100, stdout, stderr });
    }
    for name in &gone {
        state.change(format!("removing {name}"))?;
        state.apt.installed.remove(name);
    }
    for operand in operands {
        let (name, version) = match operand.split_once('=') {
            Some((name, version)) => (name, Some(version)),
            None => (*operand, None),
        };
        let known = state.apt.known.get(name).map(Vec::as_slice).unwrap_or_default();
        let matching = |known: &&String| version.is_none_or(|version| *known == version);
        let Some(version) = known.iter().find(matching).cloned() else {
            return Ok(failed(100, format!("E: Unable to locate package {operand}\n")));
        };
        let is_older = state.apt.installed.get(name).is_some_and(|it| it.version > version);
        if is_older && !args.contains(&"--allow-downgrades") {
            return Ok(failed(100, "E: Packages were downgraded without --allow-downgrades.\n"));
        }
        if args.contains(&"--download-only") {
            state.change(format!("downloading {name} {version}"))?;
            continue;
        }
        state.change(format!("unpacking {name} {version}"))?;
        let installed = Installed { version, configured: false, held: false };
        state.apt.installed.insert(name.to_owned(), installed);
        state.put(JOURNAL, "");
        configure(state)?;
    }
    Ok(printed(""))
}

fn remove(state: &mut State, args: &[&str], names: &[&str]) -> Result<Output, HostError> {
    if names.iter().any(|name| state.apt.needed.contains(*name)) {
        return Ok(failed(1, "dpkg: dependency problems prevent removal\n"));
    }
    for name in names.iter().filter(|_| !args.contains(&"--no-act")) {
        state.change(format!("removing {name}"))?;
        state.apt.installed.remove(*name);
    }
    Ok(printed(""))
}

fn configure(state: &mut State) -> Result<Output, HostError> {
    let pending = state.apt.installed.iter().filter(|(_, found)| !found.configured);
    let pending: Vec<String> = pending.map(|(name, _)| name.clone()).collect();
    for name in pending {
        state.change(format!("configuring {name}"))?;
        if let Some(found) = state.apt.installed.get_mut(&name) {
            found.configured = true;
        }
        if name == "haproxy" && !state.files.contains_key("/etc/haproxy/haproxy.cfg") {
            state.put("/etc/haproxy/haproxy.cfg", "frontend debian\n");
        }
        state.systemd.installed(&name, &state.files, state.uptime_ms);
    }
    state.files.remove(JOURNAL);
    Ok(printed(""))
}

fn hold(state: &mut State, args: &[&str]) -> Result<Output, HostError> {
    for name in args.iter().skip(1) {
        if !state.apt.installed.contains_key(*name) {
            return Ok(failed(100, format!("E: Unable to locate package {name}\n")));
        }
        state.change(format!("holding {name}"))?;
        if let Some(found) = state.apt.installed.get_mut(*name) {
            found.held = true;
        }
    }
    Ok(printed(""))
}
