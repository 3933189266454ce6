//! What the user's configuration of ssh says about a host, according to `ssh -G`.

use std::ffi::OsString;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use nix::unistd::{User, getuid};

use crate::spec::NodeSpec;

const OF_SYSTEM: &str = "/etc/ssh/ssh_config";

/// The settings with which ssh would log in to a host.
#[derive(Debug, Default)]
pub(super) struct Settings {
    /// For ssh, which finds the same settings by it.
    pub(super) destination: String,
    printed: String,
}

impl Settings {
    /// Returns those of a node: of its `ssh.host`, of its name if that is an alias of its address, or
    /// else of its address. It waits for ssh.
    pub(super) fn of_node(node: &NodeSpec) -> Self {
        let (user, address) = (node.ssh.user.as_deref(), node.agent().ip());
        let by_name = || {
            let named = Self::of(node.name.as_str(), user).ok()?;
            (named.get("hostname")?.parse() == Ok(address)).then_some(named)
        };
        let found = if node.ssh.host.is_none() { by_name() } else { None };
        found.unwrap_or_else(|| {
            let destination = node.ssh.host.clone().unwrap_or_else(|| address.to_string());
            // The login reports what is wrong with the configuration.
            Self::of(&destination, user)
                .unwrap_or_else(|_why| Self { destination, ..Self::default() })
        })
    }

    /// Without the program ssh, a host has no settings.
    fn of(host: &str, user: Option<&str>) -> Result<Self, String> {
        let mut command = Command::new("ssh");
        command.args(options()).args(user.iter().flat_map(|user| ["-l", user]));
        let printed = match command.args(["-G", "--", host]).stdin(Stdio::null()).output() {
            Ok(output) if output.status.success() => String::from_utf8_lossy(&output.stdout).into(),
            Ok(output) => {
                return Err(super::error::last_lines(&String::from_utf8_lossy(&output.stderr)));
            }
            Err(_) => String::new(),
        };
        Ok(Self { destination: host.to_owned(), printed })
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.printed.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
    }

    pub(super) fn jump_hosts(&self) -> Option<&str> {
        self.get("proxyjump").filter(|hosts| *hosts != "none")
    }
}

/// Returns the addresses of a host name or an alias, or why it has none.
pub(crate) fn addresses(host: &str, user: Option<&str>) -> Result<Vec<IpAddr>, String> {
    let settings =
        Settings::of(host, user).map_err(|why| format!("`ssh -G {host}` fails: {why}"))?;
    let name = settings.get("hostname").unwrap_or(host);
    let found = (name, 0).to_socket_addrs().map_err(|error| {
        if name.eq_ignore_ascii_case(host) {
            format!("{host} is not an SSH alias, and does not resolve: {error}")
        } else {
            format!("{name}, the HostName of {host}, does not resolve: {error}")
        }
    })?;
    Ok(found.map(|found| found.ip()).collect())
}

/// Returns the options that replace ~/.ssh/config.
pub(super) fn options() -> Vec<OsString> {
    replacement().into_iter().flat_map(|path| ["-F".into(), path]).collect()
}

fn replacement() -> Option<OsString> {
    std::env::var_os("QUORATE_SSH_CONFIG").filter(|path| !path.is_empty())
}

/// Returns whether a `ProxyJump` may be configured. Otherwise no command has to ask ssh about nodes.
pub(super) fn may_jump() -> bool {
    let mentions = |path: PathBuf, words: &[&str]| {
        let text = String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).to_lowercase();
        text.lines().any(|line| words.iter().any(|word| line.trim_start().starts_with(word)))
    };
    let of_user = |path| mentions(path, &["proxyjump", "include"]);
    if let Some(path) = replacement() {
        return of_user(path.into());
    }
    // ssh ignores $HOME.
    let home = User::from_uid(getuid()).ok().flatten().map(|user| user.dir);
    let parts = std::fs::read_dir(format!("{OF_SYSTEM}.d")).into_iter().flatten().flatten();
    let mut of_system = parts.map(|entry| entry.path()).chain([OF_SYSTEM.into()]);
    home.or_else(std::env::home_dir).is_some_and(|home| of_user(home.join(".ssh/config")))
        || of_system.any(|path| mentions(path, &["proxyjump"]))
}

/// Returns the settings of a node without blocking the runtime, for few nodes at a time.
pub(super) async fn of_node(node: &NodeSpec) -> Option<Settings> {
    static PERMITS: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(super::PARALLEL);
    let (_permit, node) = (PERMITS.acquire().await, node.clone());
    tokio::task::spawn_blocking(move || Settings::of_node(&node)).await.ok()
}
