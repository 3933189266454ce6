//! Decides which files of a package a node needs, and finds those that it has lost.

use std::collections::BTreeMap;

use crate::host::{Host, Result};

/// Like the next two, these are below /usr or, in older packages, below the root.
const PROGRAMS: [&str; 2] = ["/bin", "/sbin"];
const UNITS: &str = "/lib/systemd/system/";
const READ_AT_BOOT: [&str; 4] =
    ["/lib/modules-load.d", "/lib/sysctl.d", "/lib/sysusers.d", "/lib/tmpfiles.d"];
const PLUGINS: &str = "/opt/cni/bin";

fn without_usr(path: &str) -> &str {
    path.strip_prefix("/usr").unwrap_or(path)
}

/// Returns the directory, without /usr, and the name.
fn parts(path: &str) -> (&str, &str) {
    without_usr(path).rsplit_once('/').unwrap_or_default()
}

fn is_program(path: &str) -> bool {
    let (directory, name) = parts(path);
    // kubernetes-cni has a LICENSE and a README.md among its plugins.
    PROGRAMS.contains(&directory) || (directory == PLUGINS && name.starts_with(char::is_lowercase))
}

/// Returns whether the file has the variables for the unit of a package.
pub(super) fn is_environment(package: &str, path: &str) -> bool {
    [("/etc/default", package), ("/etc/sysconfig", package)].contains(&parts(path))
}

/// Returns whether a file is run or loaded. The others in /etc are written by their own goals, or
/// are samples that administrators delete on purpose.
pub(super) fn is_needed(package: &str, path: &str) -> bool {
    let (directory, name) = parts(path);
    let is_unit = without_usr(path).starts_with(UNITS)
        && !directory.ends_with(".wants")
        && [".service", ".socket", ".timer", ".conf"].iter().any(|end| name.ends_with(end));
    let is_module = ["/xtables", "/nginx/modules"].iter().any(|end| directory.ends_with(end));
    let is_library =
        directory.starts_with("/lib") && name.starts_with("lib") && name.contains(".so.");
    is_program(path)
        || is_unit
        || is_library
        || is_module
        || READ_AT_BOOT.contains(&directory)
        || is_environment(package, path)
}

/// Returns the paths at which an administrator's file takes the place of a packaged one.
fn replacements(path: &str) -> Vec<String> {
    let (directory, name) = parts(path);
    if PROGRAMS.contains(&directory) {
        return PROGRAMS.map(|directory| format!("/usr/local{directory}/{name}")).into();
    }
    let Some(rest) = without_usr(path).strip_prefix("/lib/") else { return Vec::new() };
    vec![format!("/etc/{rest}"), format!("/usr/local/lib/{rest}")]
}

/// The directories that a check has listed. Hundreds of files are in a few of them.
#[derive(Default)]
pub(in crate::goal::host) struct Directories(BTreeMap<String, Vec<String>>);

impl Directories {
    /// Returns whether a path exists, also as a link to /dev/null.
    pub(in crate::goal::host) async fn has(&mut self, host: &dyn Host, path: &str) -> Result<bool> {
        let (directory, name) = path.rsplit_once('/').unwrap_or_default();
        if !self.0.contains_key(directory) {
            self.0.insert(directory.to_owned(), host.list(directory).await?);
        }
        Ok(self.0.get(directory).is_some_and(|names| names.iter().any(|found| found == name)))
    }

    /// Returns whether a file is missing without a replacement. Other content is an administrator's.
    pub(in crate::goal::host) async fn is_lost(
        &mut self,
        host: &dyn Host,
        path: &str,
    ) -> Result<bool> {
        if self.has(host, path).await? && !is_empty_program(host, path).await {
            return Ok(false);
        }
        for replacement in replacements(path) {
            // It may be a link to the lost file itself.
            if self.has(host, &replacement).await?
                && host.read_part(&replacement, 0, 1).await.is_ok()
            {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// A loss of power leaves such files. One with a dot, such as `.keep`, may be empty in its package.
async fn is_empty_program(host: &dyn Host, path: &str) -> bool {
    is_program(path)
        && !path.contains('.')
        && host.read_part(path, 0, 1).await.is_ok_and(|start| start.is_empty())
}
