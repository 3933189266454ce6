//! The mounts of the machine.

use std::path::Path;

use quorate_proto::diagnosis::RestrictedFolder;

use crate::host::{Host, Result};

/// A mounted file system, or a bind mount.
pub(crate) struct Mount {
    pub path: String,
    is_noexec: bool,
    is_read_only: bool,
}

/// Returns the mounts in their order (`proc_pid_mountinfo(5)`).
pub(crate) async fn of(host: &dyn Host) -> Result<Vec<Mount>> {
    // The executor has a namespace of its own: `mount -o remount` does not change the options
    // there, and its sandbox adds `ro`. With hidepid, it may not see the first process.
    let (text, is_sandboxed) = match host.text("/proc/1/mountinfo").await {
        Ok(Some(text)) => (text, false),
        Ok(None) | Err(_) => (host.text("/proc/self/mountinfo").await?.unwrap_or_default(), true),
    };
    let mount = |line: &str| {
        let has = |options: &str, wanted| options.split(',').any(|option| option == wanted);
        let mut fields = line.split(' ').skip(4);
        let (path, own, of_disk) = (fields.next()?.to_owned(), fields.next()?, fields.last()?);
        let is_read_only = has(of_disk, "ro") || (has(own, "ro") && !is_sandboxed);
        Some(Mount { path, is_noexec: has(own, "noexec"), is_read_only })
    };
    Ok(text.lines().filter_map(mount).collect())
}

/// Returns the folders that their mounts restrict, for all roles of nodes.
pub(crate) async fn restricted(host: &dyn Host) -> Result<Vec<RestrictedFolder>> {
    let mounts = of(host).await?;
    let restricted = RestrictedFolder::candidates().filter_map(|(folder, has_programs)| {
        let above = mounts.iter().filter(|mount| Path::new(folder).starts_with(&mount.path));
        let mount = above.max_by_key(|mount| mount.path.len())?;
        (mount.is_read_only || (mount.is_noexec && has_programs)).then(|| RestrictedFolder {
            folder: folder.to_owned(),
            mount: mount.path.clone(),
            is_read_only: mount.is_read_only,
        })
    });
    Ok(restricted.collect())
}
