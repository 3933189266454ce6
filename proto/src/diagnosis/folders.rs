//! Folders whose mounts forbid what a node does in them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A folder on a mount with an option that prevents its use.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RestrictedFolder {
    pub folder: String,
    /// Where its file system is mounted.
    pub mount: String,
    /// Otherwise the mount has `noexec`.
    pub is_read_only: bool,
}

impl RestrictedFolder {
    /// Programs of the network plugin.
    pub const PLUGINS: &str = "/opt/cni/bin";
    /// Programs in the volumes of images and of pods. The root of a container is not affected with
    /// overlayfs, which ignores `noexec` of its layers.
    pub const VOLUMES: [&str; 2] = ["/var/lib/containerd", "/var/lib/kubelet"];
    /// The other folders that a node with a kubelet writes.
    pub const WRITTEN: [&str; 3] = ["/etc/kubernetes", "/etc/cni", "/var/log/pods"];
    /// The data of etcd.
    pub const ETCD: &str = "/var/lib/etcd";
    /// Programs of an external etcd.
    pub const ETCD_PROGRAMS: &str = "/usr/local/bin";
    /// Programs that verify and restore backups.
    pub const BACKUPS: &str = "/var/lib/quorate-backup/work";

    /// Returns each folder, and whether programs run from it.
    pub fn candidates() -> impl Iterator<Item = (&'static str, bool)> {
        let executed = [Self::PLUGINS, Self::ETCD_PROGRAMS, Self::BACKUPS];
        let executed = executed.into_iter().chain(Self::VOLUMES).map(|it| (it, true));
        executed.chain(Self::WRITTEN.into_iter().chain([Self::ETCD]).map(|it| (it, false)))
    }

    /// Returns whether every node with a kubelet needs the folder.
    pub fn is_of_kubelet(&self) -> bool {
        ![Self::ETCD, Self::ETCD_PROGRAMS, Self::BACKUPS].contains(&self.folder.as_str())
    }

    /// Returns whether only those pods fail that run programs from their volumes.
    pub fn affects_only_volumes(&self) -> bool {
        !self.is_read_only && Self::VOLUMES.contains(&self.folder.as_str())
    }
}

/// Prints the cause and its remedy.
impl fmt::Display for RestrictedFolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { folder, mount, is_read_only } = self;
        if *is_read_only {
            return write!(
                f,
                "{folder} cannot be written, because {mount} is mounted read-only: unless `dmesg` \
                 shows errors of the disk, run `mount -o remount,rw {mount}`, and correct /etc/fstab"
            );
        }
        let place = if self.affects_only_volumes() { "volumes below " } else { "" };
        write!(
            f,
            "programs in {place}{folder} cannot run, because {mount} is mounted with noexec: run \
             `mount -o remount,exec {mount}`, and remove the option from /etc/fstab"
        )
    }
}
