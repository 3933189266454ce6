//! The API servers as a running HAProxy reports them on its socket.

use std::collections::BTreeMap;

use crate::host::{Host, Result};

/// The path in kubeadm's guide for highly available clusters. Not every distribution has a folder
/// /run/haproxy.
pub(crate) const SOCKET: &str = "/run/haproxy.sock";
pub(crate) const BACKEND: &str = "kubernetes-backend";

/// Returns the API servers by node, with the state that HAProxy reports.
pub(crate) async fn read_servers(host: &dyn Host) -> Result<BTreeMap<String, Server>> {
    Ok(servers(&host.ask_socket(SOCKET, "show stat").await?))
}

/// Returns the status of each API server at HAProxy, such as `UP`; nothing if it does not run.
pub(crate) async fn backends(host: &dyn Host) -> BTreeMap<String, String> {
    let servers = read_servers(host).await.unwrap_or_default().into_iter();
    servers.map(|(name, it)| (name, it.status)).collect()
}

/// An API server as HAProxy reports it.
pub(crate) struct Server {
    /// The status as the program prints it.
    pub status: String,
    pub state: ServerState,
    /// Open connections.
    pub sessions: u64,
    /// Seconds since the last change of the state.
    pub unchanged_s: u64,
}

/// Whether an API server gets new connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServerState {
    Up,
    /// The health check fails. The server may also be drained.
    Down,
    Drained,
    /// A person disabled the server.
    Maintenance,
}

/// Returns the servers of quorate's backend from the output of `show stat`, which is CSV. Only
/// later columns can have quotes.
fn servers(table: &str) -> BTreeMap<String, Server> {
    let mut lines = table.lines().map(|line| line.split(',').collect::<Vec<_>>());
    let heading = lines.next().unwrap_or_default();
    let column = |name: &str| heading.iter().position(|field| *field == name);
    let server = |row: Vec<&str>| -> Option<(String, Server)> {
        let field = |name: &str| row.get(column(name)?).copied();
        let number = |name: &str| field(name)?.parse().ok();
        let status = field("status")?;
        let server = Server {
            state: state(status),
            status: status.to_owned(),
            sessions: number("scur").unwrap_or_default(),
            unchanged_s: number("lastchg").unwrap_or_default(),
        };
        let name = field("svname")?;
        // The last row has the sums, and is UP while any server is.
        (field("# pxname")? == BACKEND && name != "BACKEND").then(|| (name.to_owned(), server))
    };
    lines.filter_map(server).collect()
}

/// Parses a status. `UP 2/3` is up after one failed check, and `MAINT (via ...)` names the cause.
fn state(status: &str) -> ServerState {
    match status.split(' ').next().unwrap_or_default() {
        "UP" => ServerState::Up,
        "DRAIN" => ServerState::Drained,
        "MAINT" => ServerState::Maintenance,
        _ => ServerState::Down,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "# pxname,svname,scur,status,lastchg,last_chk,\n\
        kubernetes-frontend,FRONTEND,9,OPEN,,,\n\
        other,cp-1,0,DOWN,3,,\n\
        kubernetes-backend,cp-1,7,UP,60,\"Layer7, wrong \"\"status\"\"\",\n\
        kubernetes-backend,cp-2,0,DOWN 1/2,0,,\n\
        kubernetes-backend,cp-3,0,UP 2/3,0,,\n\
        kubernetes-backend,cp-4,2,DRAIN,4,,\n\
        kubernetes-backend,cp-5,0,MAINT (resolution),0,,\n\n";

    #[test]
    fn server_that_failed_one_check_is_up() {
        use ServerState::{Down, Drained, Maintenance, Up};
        let found = servers(TABLE);
        let states: Vec<ServerState> = found.values().map(|server| server.state).collect();
        assert_eq!(states, [Up, Down, Up, Drained, Maintenance]);
        let sessions: Vec<_> =
            found.values().map(|server| (server.sessions, server.unchanged_s)).collect();
        assert_eq!(sessions, [(7, 60), (0, 0), (0, 0), (2, 4), (0, 0)]);
        assert_eq!(servers("nonsense").len(), 0);
    }
}
