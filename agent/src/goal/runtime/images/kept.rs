//! Keeps imported images on a node, which could not pull them again. Under disk pressure the
//! kubelet deletes each image that is neither in use nor pinned, including that of sandboxes.
//!
//! A containerd that ignores pins keeps the archives instead, and a service imports them again.

use std::collections::BTreeSet;

use quorate_proto::{Drift, image_names};

use crate::goal::archive::FOLDER;
use crate::goal::own_file;
use crate::host::systemd::{ServiceState, reload_units, systemctl};
use crate::host::{Command, Host, Result};

/// Marks the pins of quorate, which it removes when an image is no longer needed.
const OWN_PIN: &str = "quorate.dev/pinned";
const PIN: &str = "io.cri-containerd.pinned";
/// The file beside a kept archive with the names of its needed images, one in each line.
const LIST: &str = ".images-v1";
const SERVICE: &str = "quorate-images";
const UNIT_FILE: &str = "/etc/systemd/system/quorate-images.service";
const SCRIPT_FILE: &str = "/var/lib/quorate-executor/import-images.sh";
const SCRIPT: &str = include_str!("import.sh");

/// Returns whether containerd honours a label that pins an image (containerd/containerd#9328).
pub(super) async fn can_pin(host: &dyn Host) -> Result<bool> {
    let command = Command::new("containerd", &["--version"]);
    Ok(honours_pins(&host.run_remembered(&command).await?.success(&command)?))
}

fn honours_pins(printed: &str) -> bool {
    let version = printed.split_whitespace().nth(2).unwrap_or_default().trim_start_matches('v');
    let numbers = version.split(|it: char| !it.is_ascii_digit()).map_while(|it| it.parse().ok());
    match Vec::<u32>::from_iter(numbers)[..] {
        [1, 6, patch, ..] => patch >= 28,
        [1, 7, patch, ..] => patch >= 13,
        [major, ..] => major >= 2,
        [] => false,
    }
}

/// Records that an archive, which stays at this path, may contain these images.
pub(super) async fn add(host: &dyn Host, archive: &str, names: BTreeSet<String>) -> Result<()> {
    let path = format!("{archive}{LIST}");
    let all = &listed(host, &path).await? | &names;
    own_file::put(host, &path, &lines(&all)).await?;
    install_service(host).await
}

/// Returns the missing parts of the service, if an archive is kept.
pub(super) async fn service_drifts(host: &dyn Host) -> Result<Vec<Drift>> {
    if archives(host).await?.is_empty() {
        return Ok(Vec::new());
    }
    let mut drifts = Vec::from_iter(ServiceState::of(host, SERVICE).await?.disabled());
    for path in [SCRIPT_FILE, UNIT_FILE] {
        // A masked unit is a link to /dev/null, which cannot be read.
        if host.read(path).await.is_ok_and(|content| content.is_none()) {
            drifts.push(Drift::new(path, "missing", "present"));
        }
    }
    Ok(drifts)
}

/// Installs and starts the service that imports the kept archives.
pub(super) async fn install_service(host: &dyn Host) -> Result<()> {
    let unit = format!(
        "# Written by quorate: changes are overwritten.\n[Unit]\n\
         Description=quorate: import the images that the kubelet has deleted\n\
         After=containerd.service\nConditionPathExists={SCRIPT_FILE}\n\n\
         [Service]\nExecStart=/bin/sh {SCRIPT_FILE} {FOLDER}\nRestart=always\nRestartSec=1min\nNice=10\n\n\
         [Install]\nWantedBy=multi-user.target\n"
    );
    let service = ServiceState::of(host, SERVICE).await?;
    let mut is_changed = !service.installed();
    for (path, text) in [(SCRIPT_FILE, SCRIPT), (UNIT_FILE, &unit)] {
        is_changed |= host.text(path).await?.as_deref() != Some(text);
        own_file::put(host, path, text).await?;
    }
    if is_changed {
        reload_units(host).await?;
        if service.active() {
            systemctl(host, "restart", SERVICE).await?;
        }
    }
    ServiceState::of(host, SERVICE).await?.enable_and_start(host).await
}

/// Removes an archive, whether or not it is kept.
pub(super) async fn remove(host: &dyn Host, archive: &str) -> Result<()> {
    host.remove(archive).await?;
    host.remove(&format!("{archive}{LIST}")).await
}

/// Removes an archive that was only downloaded.
pub(super) async fn remove_unless_kept(host: &dyn Host, archive: &str) -> Result<()> {
    let is_kept = host.read(&format!("{archive}{LIST}")).await?.is_some();
    if is_kept { Ok(()) } else { host.remove(archive).await }
}

/// Takes the images that an archive has not brought from its list.
pub(super) async fn limit(host: &dyn Host, archive: &str, to: &BTreeSet<String>) -> Result<()> {
    let path = format!("{archive}{LIST}");
    let names = &listed(host, &path).await? & to;
    if names.is_empty() {
        return remove(host, archive).await;
    }
    own_file::put(host, &path, &lines(&names)).await
}

/// Protects exactly these images, which containerd has, and releases all others.
pub(super) async fn only(host: &dyn Host, needed: &BTreeSet<String>) -> Result<()> {
    let can_pin = can_pin(host).await?;
    if can_pin {
        pin(host, needed).await?;
    }
    let imported_again = if can_pin { &BTreeSet::new() } else { needed };
    for archive in archives(host).await? {
        limit(host, &archive, imported_again).await?;
    }
    if archives(host).await?.is_empty() && host.read(UNIT_FILE).await?.is_some() {
        reload_units(host).await?;
        systemctl(host, "stop", SERVICE).await?;
        systemctl(host, "disable", SERVICE).await?;
        host.remove(SCRIPT_FILE).await?;
        host.remove(UNIT_FILE).await?;
    }
    Ok(())
}

async fn pin(host: &dyn Host, needed: &BTreeSet<String>) -> Result<()> {
    let ctr =
        |args: &[&str]| Command::new("ctr", &[&["--namespace=k8s.io", "images"], args].concat());
    let pinned = BTreeSet::from_iter(host.labelled_images(OWN_PIN).await?);
    for name in needed.difference(&pinned) {
        let labels = [format!("{PIN}=pinned"), format!("{OWN_PIN}=true")];
        host.output_of(&ctr(&["label", name, &labels[0], &labels[1]])).await?;
    }
    // containerd uses the previous image of sandboxes until its restart, and it is small.
    for name in pinned.difference(needed).filter(|it| image_names::base(it) != "pause") {
        // An empty value removes a label.
        host.output_of(&ctr(&["label", name, &format!("{PIN}="), &format!("{OWN_PIN}=")])).await?;
    }
    Ok(())
}

async fn archives(host: &dyn Host) -> Result<Vec<String>> {
    let names = host.list(FOLDER).await?;
    Ok(names.iter().filter_map(|it| Some(format!("{FOLDER}/{}", it.strip_suffix(LIST)?))).collect())
}

async fn listed(host: &dyn Host, path: &str) -> Result<BTreeSet<String>> {
    Ok(host.text(path).await?.unwrap_or_default().lines().map(str::to_owned).collect())
}

fn lines(names: &BTreeSet<String>) -> String {
    names.iter().flat_map(|name| [name.as_str(), "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_patch_versions_ignore_pins() {
        let of = |version| honours_pins(&format!("containerd containerd.io {version} 88bf19b"));
        assert_eq!(["1.6.20~ds1", "1.7.2", "unknown"].map(of), [false; 3]);
        assert_eq!(["1.6.33", "1.7.24~ds1", "v2.0.0-rc.1"].map(of), [true; 3]);
    }
}
