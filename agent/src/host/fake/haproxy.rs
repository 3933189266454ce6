//! The fake HAProxy. It validates configurations, loads them some time after a reload, and returns
//! its description and the state of its servers on its socket.

use std::collections::{BTreeMap, BTreeSet};

use super::{State, failed, printed};
use crate::host::{HostError, Output};

/// The state of HAProxy beside its service.
#[derive(Debug, Clone, Default)]
pub struct Haproxy {
    /// Servers whose health check fails.
    pub down: BTreeSet<String>,
    /// Servers that a person has set to maintenance.
    pub maintained: BTreeSet<String>,
    /// End of a server's open connection, in milliseconds of `State::uptime_ms`.
    pub sessions: BTreeMap<String, u64>,
    /// Start of a server's drain, in the same unit.
    pub drained: BTreeMap<String, u64>,
}

/// Runs `haproxy -c -f PATH`.
pub(super) fn validate(state: &State, args: &[&str]) -> Output {
    match args {
        ["-c", "-f", path] if state.text(path).contains("frontend") => printed(""),
        _ => failed(1, "[ALERT] config : no frontend\n"),
    }
}

/// Returns the reply of the socket, which exists if the running configuration has it.
pub(super) fn answer(state: &mut State, path: &str, line: &str) -> Result<String, HostError> {
    let service = state.systemd.services.get("haproxy").filter(|service| service.active);
    let read = service.and_then(|service| service.read.as_deref()).unwrap_or_default();
    let config = String::from_utf8_lossy(read).into_owned();
    if !config.contains(&format!("stats socket {path} ")) {
        let service = format!("the socket {path}");
        return Err(HostError::Unreachable { service, source: "no such file".into() });
    }
    let words = |line: &str, first: &str| line.trim().strip_prefix(first).map(str::to_owned);
    if line == "show info" {
        let description = config.lines().find_map(|line| words(line, "description "));
        let description = description.unwrap_or_default();
        return Ok(format!("Name: HAProxy\ndescription: {}\n\n", description.trim_matches('"')));
    }
    let of_clients = config.lines().take_while(|line| *line != "backend kubernetes-checks");
    let servers = of_clients.filter_map(|line| words(line, "server "));
    let mut servers = servers.filter_map(|line| line.split(' ').next().map(str::to_owned));
    if let Some(set) = words(line, "set server kubernetes-backend/") {
        let Some((name, wanted)) = set.split_once(" state ") else { return Ok("?".to_owned()) };
        return match servers.any(|server| server == name) {
            true => set_state(state, name, wanted),
            false => Ok("No such server.\n\n".to_owned()),
        };
    }
    let mut table = "# pxname,svname,scur,status,lastchg,\n\
                     kubernetes-frontend,FRONTEND,0,OPEN,,\n"
        .to_owned();
    for name in servers {
        let (haproxy, now_ms) = (&state.haproxy, state.uptime_ms);
        let drained = haproxy.drained.get(&name);
        let status = if haproxy.maintained.contains(&name) {
            "MAINT"
        } else if now_ms < state.api_from_ms || haproxy.down.contains(&name) {
            "DOWN"
        } else if drained.is_some() {
            "DRAIN"
        } else {
            "UP"
        };
        let sessions = haproxy.sessions.get(&name).is_some_and(|until_ms| now_ms < *until_ms);
        let unchanged_s = now_ms.saturating_sub(drained.copied().unwrap_or_default()) / 1_000;
        let sessions = usize::from(sessions);
        let row = format!("kubernetes-backend,{name},{sessions},{status},{unchanged_s},\n");
        table.push_str(&row);
    }
    let status = if table.contains(",UP,") { "UP" } else { "DOWN" };
    Ok(format!("{table}kubernetes-backend,BACKEND,0,{status},0,\n"))
}

fn set_state(state: &mut State, name: &str, wanted: &str) -> Result<String, HostError> {
    let now_ms = state.uptime_ms;
    let is_drained = state.haproxy.drained.contains_key(name);
    // Both commands also end a maintenance.
    if is_drained == (wanted == "drain") && !state.haproxy.maintained.contains(name) {
        return Ok("\n".to_owned());
    }
    state.change(format!("setting server {name} to {wanted}"))?;
    state.haproxy.maintained.remove(name);
    match wanted {
        "drain" => state.haproxy.drained.insert(name.to_owned(), now_ms),
        _ => state.haproxy.drained.remove(name),
    };
    Ok("\n".to_owned())
}
