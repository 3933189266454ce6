//! Writes large files to the disk in small portions.
//!
//! The kernel collects writes for half a minute, and then writes all of them. An etcd on the same
//! disk waits for that in each of its own writes. Priorities of I/O do not apply to such writeback,
//! and restic and etcdutl have no option that limits it.

use std::fs::File;
use std::thread;
use std::time::Duration;

use nix::unistd::syncfs;

/// A program that writes 100 MiB/s fills 10 MiB in this time.
const INTERVAL: Duration = Duration::from_millis(100);

/// Synchronises the file system of a folder at short intervals, until the process ends.
pub fn sync_continuously(folder: &'static str) {
    thread::spawn(move || {
        loop {
            // The folder may not exist yet, and the programs that write report errors of the disk.
            if let Ok(folder) = File::open(folder) {
                syncfs(&folder).ok();
            }
            thread::sleep(INTERVAL);
        }
    });
}
