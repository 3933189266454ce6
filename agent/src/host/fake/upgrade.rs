//! The fake quorate-agent-upgrade.service.

use super::{State, printed};
use crate::host::Output;

/// A copy of the installed package.
pub const INSTALLED: &str = "/fake/agent-package";
/// The agent of a package that contains this text does not start.
pub const BROKEN: &str = "0.9.9-1";

const SERVICE: &str = "quorate-agent-upgrade";
const FOLDER: &str = "/var/lib/quorate-executor/upgrade";
const CACHED: &str = "/var/cache/quorate-agent/installed.deb";

/// Loads the unit.
pub(super) fn reload(state: &mut State) {
    if state.files.contains_key(&format!("/etc/systemd/system/{SERVICE}.service")) {
        state.systemd.services.entry(SERVICE.to_owned()).or_default();
    }
}

/// Runs `upgrade.sh describe`.
pub(super) fn describe(state: &State) -> Output {
    let Some(package) = state.files.get(INSTALLED) else { return printed("") };
    let files = [CACHED.to_owned(), format!("{FOLDER}/received")];
    let installed = files.into_iter().filter(|file| state.files.get(file) == Some(package));
    printed(Vec::from_iter(["0.2.0-1".to_owned()].into_iter().chain(installed)).join("\n"))
}

/// Lets the running service continue until it waits for a confirmation, or has ended.
pub(super) fn proceed(state: &mut State) {
    if !state.systemd.active(SERVICE) {
        return;
    }
    let (stage, new) = (|name| format!("{FOLDER}/stage/{name}"), format!("{FOLDER}/new"));
    let package = state.files.get(&new).cloned().unwrap_or_default();
    if state.files.remove(&stage("requested")).is_some() {
        if state.text(&new).contains(BROKEN) {
            state.put(&format!("{FOLDER}/why"), "quorate-executor.service did not start");
            state.put(&stage("returned"), "");
        } else {
            state.store(INSTALLED, package.clone());
            state.put(&stage("trial"), "");
        }
    }
    if state.files.contains_key(&stage("confirmed")) {
        state.store(CACHED, package);
    }
    if !state.files.contains_key(&stage("trial")) {
        state.files.remove(&new);
        state.systemd.services.entry(SERVICE.to_owned()).or_default().active = false;
    }
}
