//! The files of installed packages, from dpkg's database. Reading them starts no further program.

use std::collections::BTreeMap;

use crate::goal::host::package_manager::Contents;
use crate::host::{Host, Result};

const OPTIONS: &str = "/etc/dpkg/dpkg.cfg";

/// Returns the files of packages, and of the libraries that they load.
pub(super) async fn of(host: &dyn Host, names: &[&str]) -> Result<Vec<Contents>> {
    let listed = super::all_packages(host).await?;
    let mut unread = BTreeMap::from_iter(listed.lines().filter_map(installed));
    let mut due = names.to_vec();
    let mut all = Vec::new();
    while let Some(name) = due.pop() {
        let Some([version, qualified, depends]) = unread.remove(name) else { continue };
        due.extend(depends.split([' ', ',']).filter(|word| word.starts_with("lib")));
        let list = host.text(&format!("/var/lib/dpkg/info/{qualified}.list")).await?;
        let paths = list.unwrap_or_default().lines().map(str::to_owned).collect();
        all.push(Contents { name: qualified.to_owned(), version: version.to_owned(), paths });
    }
    all.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(all)
}

/// Returns the name of an installed package, with its version, qualified name and dependencies.
fn installed(line: &str) -> Option<(&str, [&str; 3])> {
    let [name, version, status, qualified, depends] = Vec::from_iter(line.split('\t'))[..] else {
        return None;
    };
    // A node runs no 32-bit program, and such a library would take the place of the native one.
    let is_foreign = qualified.ends_with(":i386") || qualified.ends_with(":armhf");
    (status.ends_with("i ") && !is_foreign).then_some((name, [version, qualified, depends]))
}

/// Returns whether a path is diverted or excluded. dpkg lists it nevertheless.
pub(super) async fn is_omitted(host: &dyn Host, path: &str) -> Result<bool> {
    // A diversion has three lines: the path, its new place, and its owner.
    let diversions = host.text("/var/lib/dpkg/diversions").await?.unwrap_or_default();
    if diversions.lines().step_by(3).any(|diverted| diverted == path) {
        return Ok(true);
    }
    let mut names = host.list(&format!("{OPTIONS}.d")).await?;
    // dpkg ignores copies such as `excludes.dpkg-old`.
    names.retain(|name| !name.contains(['.', '~']));
    let mut files = Vec::from_iter(names.iter().map(|name| format!("{OPTIONS}.d/{name}")));
    files.push(OPTIONS.to_owned());
    let mut is_excluded = false;
    for file in files {
        let options = host.text(&file).await?.unwrap_or_default();
        // The last filter that matches decides.
        is_excluded =
            options.lines().rev().find_map(|line| excludes(line, path)).unwrap_or(is_excluded);
    }
    Ok(is_excluded)
}

/// Returns `None` unless the line is a filter that matches the path.
fn excludes(line: &str, path: &str) -> Option<bool> {
    let (option, pattern) = line.strip_prefix("path-")?.split_once(['=', ' ', '\t'])?;
    let pattern = pattern.trim_matches(['=', ' ', '\t', '"', '\'']);
    matches(pattern.as_bytes(), path.as_bytes()).then_some(option == "exclude")
}

/// Matches as fnmatch(3) without flags, where `*` includes slashes.
fn matches(pattern: &[u8], path: &[u8]) -> bool {
    match (pattern, path) {
        ([b'*', rest @ ..], []) => matches(rest, path),
        ([b'*', rest @ ..], [_, tail @ ..]) => matches(rest, path) || matches(pattern, tail),
        ([b'[', rest @ ..], [found, tail @ ..]) => {
            let mut parts = rest.splitn(2, |byte| *byte == b']');
            let class = parts.next().unwrap_or_default();
            is_in(class, *found) && parts.next().is_some_and(|rest| matches(rest, tail))
        }
        ([b'?', rest @ ..], [_, tail @ ..]) => matches(rest, tail),
        ([b'\\', wanted, rest @ ..] | [wanted, rest @ ..], [found, tail @ ..]) => {
            wanted == found && matches(rest, tail)
        }
        _ => pattern.is_empty() && path.is_empty(),
    }
}

fn is_in(class: &[u8], byte: u8) -> bool {
    match class {
        [b'!' | b'^', rest @ ..] => !is_in(rest, byte),
        [first, b'-', last, rest @ ..] => (*first..=*last).contains(&byte) || is_in(rest, byte),
        [single, rest @ ..] => *single == byte || is_in(rest, byte),
        [] => false,
    }
}
