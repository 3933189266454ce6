//! Runs long commands as transient units of systemd. They survive a restart of the agent, which
//! then follows them again.
//!
//! Each unit has a folder in /run/quorate/units with its input and output. systemd removes the
//! folder when the unit ends, also without an agent. The agent holds the output open, notices the
//! removal, and asks systemd for the result: systemd keeps failed units and forgets successful
//! ones.

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_proto::{Redactor, Secret};
use tokio::{task, time};

use super::output::{Forwarder, Lines};
use super::{LinuxHost, PATH, command, files};
use crate::host::progress::Progress;
use crate::host::{
    Command, Commands as _, Files as _, HostError, PROXY_VARIABLES, Profile, Result, Unit, systemd,
};

/// It must not match the agent's own unit, quorate-agent.service.
const PREFIX: &str = "quorate-run-";
const FOLDER: &str = "/run/quorate/units";

/// A look takes a few microseconds, and kubeadm's shortest phase takes ten times this interval.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Runs a command as a unit and follows it to its end.
pub(super) async fn run(host: &LinuxHost, unit: &Unit, progress: &Progress) -> Result<()> {
    let line = unit.command.line();
    if !command::program(&unit.command, &host.path).is_absolute() {
        let source = std::io::ErrorKind::NotFound.into();
        return Err(HostError::Io { attempt: format!("running {line}"), source });
    }
    let name = new_name(&unit.command.program);
    let folder = prepare(host, &name, unit).await?;
    let lines = open(host, &name, progress.redactor()).await?;
    let started = host.run(&systemd_run(&name, unit)).await.and_then(|ran| {
        // The error names the unit's command, and not that of systemd-run.
        ran.success(&unit.command)
    });
    if let Err(error) = started {
        remove(folder).await?;
        return Err(error);
    }
    watch(host, &name, &line, lines, progress).await
}

/// Follows a unit that an earlier agent started, or whose connection to systemd was interrupted.
pub(super) async fn follow(host: &LinuxHost, name: &str, progress: &Progress) -> Result<()> {
    let lines = open(host, name, progress.redactor()).await?;
    watch(host, name, name, lines, progress).await
}

/// Returns the running units, and removes the remains of others. It must not run while a unit is
/// being started.
pub(super) async fn under_way(host: &LinuxHost) -> Result<Vec<String>> {
    let pattern = format!("{PREFIX}*.service");
    let args = ["list-units", "--all", "--plain", "--full", "--no-legend", "--no-pager", &pattern];
    let listed = host.output_of(&Command::new("systemctl", &args)).await?;
    let (mut running, mut failed) = (Vec::new(), Vec::new());
    for line in listed.lines() {
        let mut words = line.split_whitespace();
        let (name, state) = (words.next(), words.nth(1));
        match (name, state) {
            (Some(name), Some("failed")) => failed.push(name.to_owned()),
            (Some(name), Some("active" | "activating" | "deactivating")) => {
                running.push(name.to_owned());
            }
            _ => {}
        }
    }
    for name in failed {
        forget(host, &name).await?;
    }
    for name in host.list(FOLDER).await?.into_iter().filter(|name| !running.contains(name)) {
        remove(host.at(FOLDER).join(name)).await?;
    }
    Ok(running)
}

fn new_name(program: &str) -> String {
    let short = program.rsplit('/').next().unwrap_or(program);
    // Equal names would need two starts in the same nanosecond. systemd would reject the second
    // one.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    format!("{PREFIX}{short}-{now:x}.service")
}

/// Returns the unit's folder as its program sees it.
fn folder_of(name: &str) -> String {
    format!("{FOLDER}/{name}")
}

/// Creates the unit's folder and files.
async fn prepare(host: &LinuxHost, name: &str, unit: &Unit) -> Result<PathBuf> {
    let folder = host.at(FOLDER).join(name);
    let placed = |text: &Secret| Secret::new(text.expose().replace("{dir}", &folder_of(name)));
    let files = unit.files.iter().map(|(path, text)| (path.clone(), placed(text)));
    let stdin = unit.command.stdin.clone().map(|stdin| ("stdin".to_owned(), stdin));
    let secret = unit.command.env.iter().filter(|variable| has_password(variable));
    let secret =
        secret.map(|(name, value)| format!("{name}={value}\n")).reduce(|all, it| all + &it);
    let secret = secret.map(|text| ("environment".to_owned(), Secret::new(text)));
    let contents: Vec<(String, Secret)> = files.chain(stdin).chain(secret).collect();
    let into = folder.clone();
    files::blocking(format!("preparing the unit {name}"), move || {
        files::private_folder(&into)?;
        files::private_file(&into.join("output"), b"")?;
        for (path, content) in &contents {
            files::private_file(&into.join(path), content.expose().as_bytes())?;
        }
        Ok(())
    })
    .await?;
    Ok(folder)
}

/// Every user of the machine can read the arguments of systemd-run, and the properties of a unit.
fn has_password((name, value): &(String, String)) -> bool {
    PROXY_VARIABLES.contains(&name.as_str()) && value.contains('@')
}

async fn remove(folder: PathBuf) -> Result<()> {
    let attempt = format!("removing {}", folder.display());
    files::blocking(attempt, move || files::remove_folder(&folder)).await
}

/// Returns the command that starts the unit. It exits once the unit's program is running.
fn systemd_run(name: &str, unit: &Unit) -> Command {
    let folder = folder_of(name);
    let mut args = vec![
        format!("--unit={name}"),
        format!("--description=quorate: {}", unit.command.program),
        "--property=Type=exec".to_owned(),
        "--property=WorkingDirectory=/".to_owned(),
        format!("--property=StandardOutput=append:{folder}/output"),
        format!("--property=StandardError=append:{folder}/output"),
        format!("--property=RuntimeMaxSec={}", unit.command.deadline.as_secs()),
        format!("--setenv=PATH={PATH}"),
        "--setenv=HOME=/root".to_owned(),
        "--setenv=LC_ALL=C.UTF-8".to_owned(),
    ];
    // Units inherit the DefaultEnvironment of systemd. Goals read English messages, and kubeadm
    // would copy a proxy into the static pods.
    let is_set = |name: &&str| unit.command.env.iter().any(|(own, _)| own == name);
    let inherited = ["LANGUAGE"].into_iter().chain(PROXY_VARIABLES).filter(|name| !is_set(name));
    args.push(format!("--property=UnsetEnvironment={}", Vec::from_iter(inherited).join(" ")));
    // With the dash, systemd also runs the next command if this one fails.
    let afterwards =
        unit.afterwards.iter().map(|line| format!("-{}", line.replace("{dir}", &folder)));
    let at_end = afterwards.chain([format!("/bin/rm -rf {folder}")]);
    args.extend(at_end.map(|line| format!("--property=ExecStopPost={line}")));
    args.extend(restrictions(unit.profile).map(|property| format!("--property={property}")));
    let public = unit.command.env.iter().filter(|variable| !has_password(variable));
    args.extend(public.map(|(name, value)| format!("--setenv={name}={value}")));
    if unit.command.env.iter().any(has_password) {
        args.push(format!("--property=EnvironmentFile={folder}/environment"));
    }
    if unit.command.stdin.is_some() {
        args.push(format!("--property=StandardInput=file:{folder}/stdin"));
    }
    let program = &unit.command.program;
    let arguments = unit.command.args.iter().map(|arg| arg.replace("{dir}", &folder));
    // The policy of SELinux has domains for package managers, which label the files they create.
    if unit.profile == Profile::Packages {
        return systemd::transient(args, program, arguments);
    }
    systemd::transient(args, Unit::LAUNCHER, [program.clone()].into_iter().chain(arguments))
}

/// Returns the restrictions of a unit. Units are children of PID 1, so those of the agent do not
/// apply to them.
fn restrictions(profile: Profile) -> impl Iterator<Item = &'static str> {
    const EVERY: &[&str] = &["LimitCORE=0", "LockPersonality=yes", "RestrictRealtime=yes"];
    let more: &[&str] = match profile {
        // systemd starts the kubelet, so these restrictions do not apply to it.
        Profile::Kubeadm => &["NoNewPrivileges=yes", "ProtectHome=yes", "PrivateTmp=yes"],
        // Maintainer scripts may use anything. dpkg gets time to complete its current step.
        Profile::Packages => &["KillMode=mixed", "TimeoutStopSec=120"],
        Profile::Reset | Profile::Fault | Profile::Hook => &[],
        Profile::Client => &["NoNewPrivileges=yes", "ProtectHome=read-only"],
    };
    EVERY.iter().chain(more).copied()
}

/// Opens the output of a unit; `None` if its folder was removed, which means that it has ended.
async fn open(host: &LinuxHost, name: &str, redactor: &Redactor) -> Result<Option<Lines>> {
    let (path, redactor) = (host.at(FOLDER).join(name).join("output"), redactor.clone());
    let attempt = format!("opening the output of {name}");
    files::blocking(attempt, move || Lines::open(&path, redactor)).await
}

/// Passes on the lines of a unit until it ends, and returns its result.
async fn watch(
    host: &LinuxHost,
    name: &str,
    command: &str,
    lines: Option<Lines>,
    progress: &Progress,
) -> Result<()> {
    let mut forwarder = Forwarder::default();
    if let Some(mut lines) = lines {
        loop {
            let ended = lines.is_removed(); // checked before reading, so that no line is missed
            while let Some(read) = lines.read() {
                read.into_iter().for_each(|line| forwarder.take(line, progress));
                // A program with continuous output must not block the other tasks of the agent.
                task::yield_now().await;
            }
            if ended {
                lines.finish().into_iter().for_each(|line| forwarder.take(line, progress));
                break;
            }
            time::sleep(POLL_INTERVAL).await;
        }
    }
    let output = forwarder.finish(progress);
    let end = end_of(host, name).await?;
    if end != End::Succeeded {
        forget(host, name).await?;
    }
    let command = command.to_owned();
    match end {
        End::Succeeded => Ok(()),
        End::Failed { status } => Err(HostError::Failed { command, status, output }),
        End::TimedOut { deadline } => Err(HostError::CommandTimeout { command, deadline, output }),
    }
}

/// Asks systemd until the unit has ended. systemd does not answer while it is being upgraded.
async fn end_of(host: &LinuxHost, name: &str) -> Result<End> {
    let mut failures = 0;
    loop {
        match look(host, name).await {
            Ok(Some(end)) => return Ok(end),
            Ok(None) => {}
            Err(error) if failures == MAX_FAILURES => return Err(error),
            Err(_) => failures += 1,
        }
        time::sleep(POLL_INTERVAL).await;
    }
}

/// At least ten seconds. An upgrade of systemd takes one.
const MAX_FAILURES: u32 = 1000;

/// The result of a unit.
#[derive(Debug, PartialEq, Eq)]
enum End {
    Succeeded,
    Failed { status: i32 },
    TimedOut { deadline: String },
}

/// Returns the result of a unit; `None` while it is running.
async fn look(host: &LinuxHost, name: &str) -> Result<Option<End>> {
    let properties = "--property=ActiveState,Result,ExecMainCode,ExecMainStatus,RuntimeMaxUSec";
    let command = Command::new("systemctl", &["show", properties, "--", name]);
    Ok(parse_end(&host.output_of(&command).await?))
}

/// Parses the output of `systemctl show`. Unknown units are inactive there, which is correct here,
/// because systemd forgets successful units.
fn parse_end(shown: &str) -> Option<End> {
    let value = |key: &str| {
        shown.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('=')).unwrap_or_default()
    };
    match value("ActiveState") {
        "active" | "activating" | "deactivating" | "reloading" => return None,
        "failed" => {}
        _ => return Some(End::Succeeded),
    }
    if value("Result") == "timeout" {
        let deadline = value("RuntimeMaxUSec").to_owned();
        return Some(End::TimedOut { deadline });
    }
    let number = value("ExecMainStatus").parse().unwrap_or(-1);
    let killed = matches!(value("ExecMainCode"), "2" | "3"); // CLD_KILLED, CLD_DUMPED
    Some(End::Failed { status: if killed { 128 + number } else { number } })
}

/// Makes systemd forget a failed unit after its result was read.
async fn forget(host: &LinuxHost, name: &str) -> Result<()> {
    // The unit may be forgotten already.
    host.run(&Command::new("systemctl", &["reset-failed", "--", name])).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_of_unit_is_parsed() {
        let state = |active: &str, result: &str, code: &str, status: &str| {
            parse_end(&format!(
                "Result={result}\nActiveState={active}\nExecMainCode={code}\n\
                 ExecMainStatus={status}\nRuntimeMaxUSec=1h 30min 5s\n"
            ))
        };
        assert_eq!(state("deactivating", "success", "1", "0"), None);
        assert_eq!(state("inactive", "success", "0", "0"), Some(End::Succeeded));
        let failed = |status| Some(End::Failed { status });
        assert_eq!(state("failed", "exit-code", "1", "203"), failed(203));
        assert_eq!(state("failed", "signal", "2", "9"), failed(137));
        let deadline = "1h 30min 5s".to_owned();
        let timed_out = Some(End::TimedOut { deadline });
        assert_eq!(state("failed", "timeout", "2", "15"), timed_out);
    }

    #[test]
    fn unit_inherits_no_proxy() {
        let mut command = Command::new("curl", &[]);
        command.env.push(("https_proxy".to_owned(), "http://proxy:3128".to_owned()));
        let args = systemd_run("x.service", &Unit::new(Profile::Client, command)).args;
        let unset = args.iter().find_map(|it| it.strip_prefix("--property=UnsetEnvironment="));
        let unset: Vec<&str> = unset.unwrap().split(' ').collect();
        assert!(unset.contains(&"http_proxy") && !unset.contains(&"https_proxy"), "{unset:?}");
    }

    #[test]
    fn only_package_managers_start_directly() {
        let line = |profile, program| {
            systemd_run("x.service", &Unit::new(profile, Command::new(program, &[]))).line()
        };
        assert!(line(Profile::Hook, "/etc/hook").ends_with(" -- /usr/bin/env /etc/hook"));
        assert!(line(Profile::Client, "haproxy").ends_with(" -- /usr/bin/env haproxy"));
        assert!(line(Profile::Packages, "dnf").ends_with(" -- dnf"));
    }

    #[test]
    fn dollars_in_arguments_are_escaped() {
        let command = Command::new("kubeadm", &["--config={dir}/config.yaml", "a$HOME"]);
        let unit = Unit::new(Profile::Kubeadm, command);
        let line = systemd_run("quorate-run-x.service", &unit).line();
        let end = " kubeadm --config=/run/quorate/units/quorate-run-x.service/config.yaml a$$HOME";
        assert!(line.ends_with(end), "{line}");
        let properties: Vec<&str> =
            line.split(' ').filter_map(|word| word.strip_prefix("--property=")).collect();
        assert!(!properties.iter().any(|it| it.starts_with("StandardInput")), "{line}");
        assert!(
            ["PrivateTmp=yes", "LimitCORE=0"].iter().all(|it| properties.contains(it)),
            "{line}"
        );
    }
}
