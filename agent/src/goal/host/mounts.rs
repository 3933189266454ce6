//! The mounts of the machine.

use crate::host::{Host, Result};

/// A mounted file system, or a bind mount.
pub(super) struct Mount {
    pub path: String,
    pub is_noexec: bool,
}

/// Returns the mounts in their order (`proc_pid_mountinfo(5)`).
pub(super) async fn of(host: &dyn Host) -> Result<Vec<Mount>> {
    let mount = |line: &str| {
        let mut fields = line.split(' ').skip(4);
        let path = fields.next()?.to_owned();
        Some(Mount { path, is_noexec: fields.next()?.split(',').any(|option| option == "noexec") })
    };
    let text = host.text("/proc/self/mountinfo").await?.unwrap_or_default();
    Ok(text.lines().filter_map(mount).collect())
}

/// Returns the mount that has a folder.
pub(super) fn with<'a>(mounts: &'a [Mount], folder: &str) -> Option<&'a Mount> {
    let has = |mount: &&Mount| std::path::Path::new(folder).starts_with(&mount.path);
    mounts.iter().filter(has).max_by_key(|mount| mount.path.len())
}
