//! The files and the enablement without which the agent would not return after a reboot.
//!
//! Its package is usually in no repository, so the running agent is the source of its files.

use quorate_proto::deviation::{Change, Subject};
use quorate_proto::{ActivityKind, Drift};

use crate::goal::Work;
use crate::goal::host::package_files::{Directories, script};
use crate::host::systemd::ServiceState;
use crate::host::{Command, Host, Result};

const SERVICE: &str = "quorate-agent";
const PROGRAM: &str = "/usr/bin/quorate-agent";

/// A path, and its text; `None` for the program.
type Part = (&'static str, Option<&'static str>);

macro_rules! packaged {
    ($unit:literal) => {
        packaged!(concat!("/usr/lib/systemd/system/", $unit), $unit)
    };
    ($path:expr, $source:literal) => {
        ($path, Some(include_str!(concat!("../../../../../packaging/", $source))))
    };
}

const FRONT_END: Part = packaged!("quorate-agent.service");
const EXECUTOR: Part = packaged!("quorate-executor.service");
const FENCE: Part = packaged!("quorate-fence.service");
const USERS: Part = packaged!("/usr/lib/sysusers.d/quorate-agent.conf", "quorate-agent.sysusers");
const OF_ALL_NODES: [Part; 8] = [
    (PROGRAM, None),
    FRONT_END,
    EXECUTOR,
    packaged!("quorate-executor.socket"),
    packaged!("quorate-backup.service"),
    packaged!("quorate-backup.timer"),
    USERS,
    packaged!("/usr/lib/tmpfiles.d/quorate-agent.conf", "quorate-agent.tmpfiles"),
];

pub(in crate::goal::host) async fn drifts(host: &dyn Host, fences: bool) -> Result<Vec<Drift>> {
    let missing = |(path, _): Part| {
        Drift::new(path, "missing", "as in package quorate-agent")
            .about(Subject::Agent, Change::Missing)
    };
    let mut drifts = Vec::from_iter(lost(host, fences).await?.into_iter().map(missing));
    let disabled = ServiceState::of(host, SERVICE).await?.disabled();
    drifts.extend(disabled.map(|drift| drift.about(Subject::Agent, Change::Differs)));
    Ok(drifts)
}

pub(in crate::goal::host) async fn restore(
    host: &dyn Host,
    work: &Work<'_>,
    fences: bool,
) -> Result<()> {
    for (path, text) in lost(host, fences).await? {
        work.progress.doing(ActivityKind::Own, format!("restoring {path}"));
        let unit = match text {
            Some(text) => script(&["file", "{dir}/text", "644", path], "text", text),
            None => script(&["file", &running_program(host).await?, "755", path], "text", ""),
        };
        host.run_unit(&unit, work.progress).await?;
    }
    let service = ServiceState::of(host, SERVICE).await?;
    if service.disabled().is_some() { service.enable(host).await } else { Ok(()) }
}

async fn lost(host: &dyn Host, fences: bool) -> Result<Vec<Part>> {
    let mut directories = Directories::default();
    let mut lost = Vec::new();
    if !is_packaged(host, &mut directories).await? {
        return Ok(lost);
    }
    for part in [OF_ALL_NODES.as_slice(), fences.then_some(FENCE).as_slice()].concat() {
        if directories.is_lost(host, part.0).await? {
            lost.push(part);
        }
    }
    Ok(lost)
}

/// An agent that was installed by hand has its units elsewhere.
async fn is_packaged(host: &dyn Host, directories: &mut Directories) -> Result<bool> {
    Ok(directories.has(host, FRONT_END.0).await?
        || directories.has(host, EXECUTOR.0).await?
        || (directories.has(host, USERS.0).await?
            && !directories.has(host, "/etc/systemd/system/quorate-agent.service").await?))
}

/// Returns the path at which the kernel keeps the executor's program, also after its deletion.
async fn running_program(host: &dyn Host) -> Result<String> {
    let show = ["show", "--property=MainPID", "--value", "--", "quorate-executor.service"];
    Ok(format!("/proc/{}/exe", host.output_of(&Command::new("systemctl", &show)).await?.trim()))
}
