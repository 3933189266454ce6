//! The calls before an upgrade: which package is installed, and the transfer of another one.

use quorate_proto::{InstalledAgent, PackageForm, Secret, Sha256};

use super::{RECEIVED, SCRIPT, Stage};
use crate::goal::host::package_manager::has_dnf;
use crate::host::{Command, Host, HostError, Result};

/// Returns the entry of the agent in the package database.
///
/// # Errors
/// Also if no package has installed the agent.
pub(crate) async fn installed(host: &dyn Host) -> Result<InstalledAgent> {
    let mut forms = [PackageForm::Deb, PackageForm::Rpm];
    if has_dnf(host).await? {
        forms.reverse();
    }
    for form in forms {
        let describe = Command::new("sh", &["-s", "describe", form.as_str()]);
        let describe = Command { stdin: Some(Secret::new(SCRIPT.to_owned())), ..describe };
        let output = host.output_of(&describe).await?;
        let mut lines = output.lines();
        let Some(version) = lines.next().map(str::to_owned) else { continue };
        let received = host.sha256(RECEIVED).await?;
        let mut agent = InstalledAgent { form, version, installed: [].into(), received };
        if Stage::read(host).await?.is_none_or(Stage::is_last) {
            for path in lines {
                agent.installed.extend(host.sha256(path).await?);
            }
        }
        return Ok(agent);
    }
    Err(HostError::Refused("neither dpkg nor rpm has installed its agent".to_owned()))
}

/// Stores a part of a package. The first one replaces what was received before.
///
/// # Errors
/// If the part does not have the signed digest, or does not follow the former one.
pub(crate) async fn receive(
    host: &dyn Host,
    offset: u64,
    digest: &Sha256,
    part: &[u8],
) -> Result<()> {
    if Sha256::of(part) != *digest {
        return Err(HostError::Refused("the part differs from the one that was signed".to_owned()));
    }
    let Some(last) = offset.checked_sub(1) else { return host.write(RECEIVED, part, 0o600).await };
    if host.read_part(RECEIVED, last, 2).await?.len() != 1 {
        return Err(HostError::Refused("another command is sending a package".to_owned()));
    }
    host.append(RECEIVED, part).await
}
