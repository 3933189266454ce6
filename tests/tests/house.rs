//! Rules for the source code that no lint checks: file sizes, comments, dependencies between
//! modules.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_proto::goal::Kind;

/// A source file, with its path relative to the repository.
pub(crate) struct Source {
    pub(crate) path: String,
    pub(crate) text: String,
}

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

pub(crate) fn sources() -> Vec<Source> {
    let mut folders: Vec<PathBuf> =
        ["proto", "trust", "agent", "coordinator", "packaging", "tests"]
            .iter()
            .map(|member| root().join(member))
            .collect();
    let mut sources = Vec::new();
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = std::fs::read_to_string(&path).unwrap();
                let path = path.strip_prefix(root()).unwrap().display().to_string();
                sources.push(Source { path, text });
            }
        }
    }
    assert!(sources.len() > 20, "the sources were not found");
    sources
}

/// Returns the lines that are not comments, with their numbers.
fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_comment = |line: &str| line.trim_start().starts_with("//");
    (1..).zip(text.lines()).filter(move |(_, line)| !is_comment(line))
}

/// Returns all places where files that match contain one of the words.
fn named(applies: impl Fn(&str) -> bool, words: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    for source in sources().iter().filter(|source| applies(&source.path)) {
        for (number, line) in code(&source.text) {
            let words = words.iter().filter(|word| line.contains(*word));
            found.extend(words.map(|word| format!("{}:{number} names {word}", source.path)));
        }
    }
    found
}

const NONE: Vec<String> = Vec::new();

#[test]
fn every_file_starts_with_a_doc_comment() {
    let undocumented: Vec<_> =
        sources().into_iter().filter(|source| !source.text.starts_with("//! ")).collect();
    assert_eq!(undocumented.iter().map(|source| &source.path).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn files_have_at_most_600_lines() {
    let long = |source: &Source| source.text.lines().count() > 600;
    let long: Vec<_> = sources().into_iter().filter(long).map(|source| source.path).collect();
    assert_eq!(long, NONE);
}

#[test]
fn plan_engine_and_run_are_pure() {
    let folders = ["plan/", "procedure/", "engine", "run/machine"];
    let pure = |path: &str| {
        let path =
            path.strip_prefix("coordinator/src/").filter(|path| !path.ends_with("/tests.rs"));
        path.is_some_and(|path| folders.iter().any(|folder| path.starts_with(folder)))
    };
    let impure = [
        "tokio",
        "async ",
        "std::time",
        "std::fs",
        "std::env",
        "std::process",
        "std::thread",
        "TcpStream",
        "UdpSocket",
        "SystemTime",
        "Instant",
        "rand::",
        "println!",
    ];
    assert_eq!(named(pure, &impure), NONE);
}

#[test]
fn only_host_and_clients_use_the_machine() {
    let agent = |path: &str| {
        let folders = ["agent/src/host/linux", "agent/src/clients/"];
        let may = folders.iter().any(|folder| path.starts_with(folder))
            || ["/tests.rs", "/fake.rs"].iter().any(|name| path.ends_with(name));
        path.starts_with("agent/src/") && !may
    };
    let effects = [
        "std::fs",
        "tokio::fs",
        "process::Command",
        "use nix",
        "sysinfo",
        "SystemTime",
        "Instant",
        "TcpStream",
        "UdpSocket",
        "UnixStream",
    ];
    assert_eq!(named(agent, &effects), NONE);
}

#[test]
fn todo_comments_name_an_issue() {
    let any = |path: &str| path != "tests/tests/house.rs";
    assert_eq!(named(any, &["todo!", "unimplemented!"]), NONE);
    let loose = |line: &&str| line.contains("TODO") && !line.contains("TODO(#");
    for source in sources().iter().filter(|source| any(&source.path)) {
        assert_eq!(source.text.lines().find(loose), None, "{}", source.path);
    }
}

#[test]
fn file_names_are_specific() {
    let vague = [
        "util", "utils", "helper", "helpers", "manager", "handler", "handlers", "common", "misc",
        "context", "task", "job", "action", "stage",
    ];
    let is_vague = |source: &Source| {
        Path::new(&source.path).components().any(|part| {
            let part = Path::new(part.as_os_str()).file_stem().and_then(|stem| stem.to_str());
            part.is_some_and(|part| vague.contains(&part))
        })
    };
    let found: Vec<_> = sources().into_iter().filter(is_vague).map(|source| source.path).collect();
    assert_eq!(found, NONE);
}

/// Returns the names of all test functions.
pub(crate) fn tests_of(text: &str) -> impl Iterator<Item = &str> {
    let mut is_test = false;
    text.lines().filter_map(move |line| {
        let line = line.trim_start();
        if line.starts_with("#[test]") || line.starts_with("#[tokio::test") {
            is_test = true;
            return None;
        }
        let name = line.trim_start_matches("async ").strip_prefix("fn ")?.split('(').next()?;
        std::mem::take(&mut is_test).then_some(name)
    })
}

#[test]
fn tables_name_existing_tests() {
    let sources = sources();
    let tests: BTreeSet<&str> = sources.iter().flat_map(|source| tests_of(&source.text)).collect();
    let makefile = std::fs::read_to_string(root().join("Makefile")).unwrap();
    let read = |name| std::fs::read_to_string(root().join("docs").join(name)).unwrap();
    let (security, comparison) = (read("SECURITY.md"), read("COMPARISON.md"));
    let mut unknown = Vec::new();
    for row in rows(&security).chain(rows(&comparison)) {
        let shown_by = row.rsplit('|').next().unwrap();
        for name in shown_by.split('`').skip(1).step_by(2) {
            let exists = match name.strip_prefix("make ") {
                Some(target) => makefile.contains(&format!("\n{target}:")),
                None => tests.contains(name),
            };
            unknown.extend((!exists).then_some(name));
        }
    }
    assert_eq!(unknown, [""; 0], "neither a test nor a target of make");
    let cases = rows(&security).flat_map(|row| cases_of(row.split('|').next().unwrap()));
    assert_eq!(cases.collect::<BTreeSet<_>>(), (1..=142).collect(), "every case has a row");
}

/// Returns the rows of the tables in a document.
fn rows(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter_map(|line| line.strip_prefix("| ")?.strip_suffix('|'))
}

/// Returns the numbers in a cell such as `B1, B3 to B5`.
fn cases_of(cell: &str) -> Vec<u32> {
    let number = |text: &str| text.trim().strip_prefix('B').and_then(|rest| rest.parse().ok());
    let ranges = cell.split(',').filter_map(|range| {
        let (first, last) = range.split_once(" to ").unwrap_or((range, range));
        Some(number(first)?..=number(last)?)
    });
    ranges.flatten().collect()
}

/// Folders where any goal can be named: its data and table row, its module and sample, and the
/// steps of procedures.
const OF_GOALS: [&str; 3] = ["proto/src/goal/", "agent/src/goal/", "coordinator/src/procedure/"];

/// Other files that name certain goals, such as joins and removals.
const OF_SOME_GOALS: [(&str, &[Kind]); 17] = [
    ("coordinator/src/plan/hooks.rs", &[Kind::HookRun, Kind::NodeReturned]),
    ("coordinator/src/plan/membership.rs", &[Kind::EtcdMember, Kind::EtcdHealthy]),
    ("coordinator/src/plan/membership/removal.rs", &[Kind::EtcdMember, Kind::EtcdMemberRemoved]),
    (
        "coordinator/src/plan/mod.rs",
        &[Kind::EtcdMemberRemoved, Kind::NodeRemoved, Kind::NodeDrained, Kind::DnsSpread],
    ),
    ("coordinator/src/plan/pending.rs", &[Kind::BootstrapToken, Kind::RemovedApisUnused]),
    (
        "coordinator/src/plan/rolling.rs",
        &[
            Kind::BackendDrained,
            Kind::BackendUp,
            Kind::EtcdMember,
            Kind::ApiServerReady,
            Kind::StaticPods,
            Kind::NodeDrained,
        ],
    ),
    ("tests/src/sim/agent.rs", &[Kind::EtcdMember, Kind::KubeletCertificate]),
    (
        "tests/src/sim/change.rs",
        &[
            Kind::Rebooted,
            Kind::Containerd,
            Kind::Certificates,
            Kind::KubeletStarted,
            Kind::StaticPods,
            Kind::KubeletCertificate,
            Kind::EtcdMember,
        ],
    ),
    (
        "tests/src/sim/edit.rs",
        &[
            Kind::Containerd,
            Kind::Certificates,
            Kind::Kubeconfigs,
            Kind::KubeletStarted,
            Kind::StaticPods,
            Kind::KubeletCertificate,
            Kind::EtcdMember,
        ],
    ),
    ("tests/src/lab/matrix.rs", &[Kind::StaticPods, Kind::KubeletStarted]),
    ("tests/src/sim/etcd.rs", &[Kind::EtcdMember]),
    (
        "tests/src/sim/settings.rs",
        &[
            Kind::Containerd,
            Kind::Certificates,
            Kind::KubeletStarted,
            Kind::StaticPods,
            Kind::EtcdMember,
        ],
    ),
    (
        "tests/src/sim/facts.rs",
        &[Kind::StaticPods, Kind::KubeletStarted, Kind::KubeletCertificate, Kind::EtcdKey],
    ),
    ("tests/src/sim/rules.rs", &[Kind::StaticPods, Kind::NodeDrained]),
    (
        "tests/src/sim/invariants.rs",
        &[Kind::EtcdMember, Kind::KubeletStarted, Kind::KubeletCertificate, Kind::StaticPods],
    ),
    (
        "tests/src/sim/world.rs",
        &[
            Kind::LoadBalancer,
            Kind::KubeletCertificate,
            Kind::StaticPods,
            Kind::ClusterConfig,
            Kind::JoinAccess,
            Kind::Addons,
            Kind::Network,
        ],
    ),
    (
        "tests/src/sim/truth.rs",
        &[
            Kind::Rebooted,
            Kind::BackendDrained,
            Kind::BackendUp,
            Kind::EtcdMember,
            Kind::EtcdHealthy,
            Kind::EtcdMemberRemoved,
            Kind::EtcdCertificateIssued,
            Kind::EtcdCertificate,
            Kind::StaticPods,
            Kind::Certificates,
            Kind::Kubeconfigs,
            Kind::KubeletStarted,
            Kind::ApiServerReady,
            Kind::ControllersReady,
            Kind::KubeletCertificate,
            Kind::ControlPlaneMarked,
            Kind::ClusterConfig,
            Kind::Addons,
            Kind::Network,
            Kind::BootstrapToken,
            Kind::BootstrapTokenDeleted,
            Kind::NodesReady,
            Kind::SystemPodsReady,
            Kind::ClusterDns,
            Kind::EndpointReady,
            Kind::NodeRemoved,
            Kind::NodeDrained,
            Kind::NodeReturned,
            Kind::RemovedApisUnused,
            Kind::KubeletServing,
            Kind::Inspected,
            Kind::Proxy,
            Kind::Registries,
            Kind::PodNetwork,
        ],
    ),
];

/// Returns the kinds of goals in code, written as `HostGoal::SwapOff` or `Kind::SwapOff`.
fn goals_of(text: &str) -> BTreeSet<Kind> {
    let mut found = BTreeSet::new();
    for (_, line) in code(text) {
        let paths = line.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
        let names = paths.filter_map(|path| path.rsplit_once("::"));
        let names = names.filter(|(of, _)| *of == "Kind" || of.ends_with("Goal"));
        let names: Vec<&str> = names.map(|(_, name)| name).collect();
        found.extend(Kind::ALL.iter().filter(|kind| names.contains(&&*format!("{kind:?}"))));
    }
    found
}

#[test]
fn new_goal_touches_no_other_file() {
    let is_test =
        |path: &str| ["/tests/", "/benches/", "tests.rs"].iter().any(|part| path.contains(part));
    let mut found = Vec::new();
    for Source { path, text } in sources() {
        if is_test(&path) || OF_GOALS.iter().any(|place| path.starts_with(place)) {
            continue;
        }
        let code = text.split("#[cfg(test)]").next().unwrap();
        let allowed = OF_SOME_GOALS.iter().find(|(place, _)| *place == path);
        let named = goals_of(code);
        let other = named.into_iter().filter(|kind| !allowed.is_some_and(|it| it.1.contains(kind)));
        found.extend(other.map(|kind| format!("{path} names {kind:?}")));
    }
    assert_eq!(found, NONE);
}
