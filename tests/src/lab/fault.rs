//! The faults that end a program or a node, and its restart.

use std::fmt;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use super::run::Run;
use super::site::Lab;

/// A fault that ends a program or a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL to `quorate apply`.
    Coordinator,
    /// SIGKILL to the front end and the executor of the node. systemd starts them again.
    Agent,
    /// apt installs a newer version of the agent's package.
    Upgrade,
    /// SIGKILL to a program that the agent runs, this time after its start.
    Program { name: &'static str, after: Duration },
    /// SIGKILL to PID 1 of the node, which is then booted again.
    Node,
}

/// Longest wait for the program to start. apt-get reads its lists before it runs dpkg.
const START_TIMEOUT: Duration = Duration::from_mins(1);

/// Programs that the agent starts many times, mostly for a few milliseconds.
const REPEATED: [&str; 1] = ["dpkg"];

impl Fault {
    /// Kills a program 10 ms after its start.
    pub const fn program(name: &'static str) -> Self {
        Self::Program { name, after: Duration::from_millis(10) }
    }

    /// Causes the fault.
    ///
    /// # Errors
    /// If the program had already ended, or never started.
    pub fn strike(self, lab: &Lab, node: &str, run: &mut Run) -> Result<(), String> {
        match self {
            Self::Coordinator => run.kill(),
            Self::Agent => kill_in(lab, node, "quorate-agent", Duration::ZERO)?,
            Self::Upgrade => {
                lab.lab(&["upgrade", node]);
            }
            Self::Program { name, after } => kill_in(lab, node, name, after)?,
            Self::Node => {
                lab.lab(&["kill", node]);
                lab.lab(&["boot", node]);
            }
        }
        Ok(())
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Coordinator => f.write_str("coordinator killed"),
            Self::Agent => f.write_str("agent killed"),
            Self::Upgrade => f.write_str("agent upgraded"),
            Self::Program { name, after } => {
                write!(f, "{name} killed after {} ms", after.as_millis())
            }
            Self::Node => f.write_str("node killed"),
        }
    }
}

/// Waits until a joining node has the manifest of its member, which etcd lists by then.
pub(super) fn await_etcd_member(lab: &Lab, node: &str) -> Result<(), String> {
    let (manifest, since) =
        (lab.root_of(node, "/etc/kubernetes/manifests/etcd.yaml"), Instant::now());
    while !manifest.exists() {
        if since.elapsed() > START_TIMEOUT {
            return Err(format!("{node} was not added to etcd"));
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    Ok(())
}

/// Kills a program of a node by its process ID on this machine, without a command in the node.
fn kill_in(lab: &Lab, node: &str, name: &str, after: Duration) -> Result<(), String> {
    let init = lab.init_of(node).ok_or_else(|| format!("{node} is down"))?;
    let since = Instant::now();
    loop {
        let pids = processes(init, name);
        if !pids.is_empty() {
            std::thread::sleep(after);
            let killed = pids.into_iter().filter(|pid| kill(*pid)).count();
            if killed > 0 {
                return Ok(());
            }
            if !REPEATED.contains(&name) {
                return Err(format!("{name} had ended within {} ms", after.as_millis()));
            }
        }
        if since.elapsed() > START_TIMEOUT {
            return Err(format!("{name} was not seen to run"));
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn kill(pid: u32) -> bool {
    let kill = Command::new("kill").args(["-KILL", &pid.to_string()]).output();
    kill.is_ok_and(|kill| kill.status.success())
}

/// Returns the process IDs of a program in the node whose PID 1 has the ID `init` on this machine.
fn processes(init: u32, name: &str) -> Vec<u32> {
    // The first start of etcd has a PID namespace of its own, and the network of its node.
    let namespace = |pid: u32| fs::read_link(format!("/proc/{pid}/ns/net")).ok();
    let Some(node) = namespace(init) else { return Vec::new() };
    let here = fs::read_dir("/proc").expect("/proc can be read").flatten();
    let pids = here.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let is_named = |pid: &u32| {
        let program: Option<PathBuf> = fs::read_link(format!("/proc/{pid}/exe")).ok();
        // The path of a replaced program ends with "(deleted)".
        program.is_some_and(|path| {
            let file = path.file_name().map(|file| file.as_bytes().to_vec()).unwrap_or_default();
            file == name.as_bytes() || file == format!("{name} (deleted)").into_bytes()
        })
    };
    pids.filter(is_named).filter(|pid| namespace(*pid).as_ref() == Some(&node)).collect()
}
