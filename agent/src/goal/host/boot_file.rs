//! The files that set kernel parameters and load modules at boot.
//!
//! The documentation of Kubernetes names them k8s.conf, and administrators add their own lines to
//! them. quorate leaves such a file alone, and writes one that sorts after all others.

use quorate_proto::Drift;

use crate::goal::own_file;
use crate::host::{Host, Result};

/// It sorts after the `zz-` of hardening guides.
pub(super) const LAST: &str = "zzz-quorate.conf";
const USUAL: &str = "k8s.conf";

/// The settings of quorate in a folder.
pub(super) struct BootFile {
    pub folder: &'static str,
    pub lines: Vec<String>,
    /// The keys that quorate has written before.
    pub former: Vec<String>,
}

impl BootFile {
    /// `is_overridden`: a file that sorts after k8s.conf has other values.
    pub(super) async fn drifts(
        &self,
        host: &dyn Host,
        is_overridden: bool,
        summary: &str,
    ) -> Result<Vec<Drift>> {
        let mut drifts = Vec::new();
        for path in self.paths(host, is_overridden).await? {
            drifts.extend(own_file::drift(host, &path, &self.text(), summary).await?);
        }
        Ok(drifts)
    }

    pub(super) async fn put(&self, host: &dyn Host, is_overridden: bool) -> Result<()> {
        for path in self.paths(host, is_overridden).await? {
            own_file::put(host, &path, &self.text()).await?;
        }
        Ok(())
    }

    fn text(&self) -> String {
        format!("# Written by quorate: changes are overwritten.\n{}\n", self.lines.join("\n"))
    }

    async fn paths(&self, host: &dyn Host, is_overridden: bool) -> Result<Vec<String>> {
        let [usual, last] = [USUAL, LAST].map(|name| format!("{}/{name}", self.folder));
        let is_ours =
            |line: &str| self.lines.iter().chain(&self.former).any(|own| key(own) == key(line));
        let is_free = host
            .text(&usual)
            .await?
            .is_none_or(|found| own_file::is_own(&found) && found.lines().skip(1).all(is_ours));
        let needs_last = !is_free || is_overridden || host.read(&last).await?.is_some();
        Ok(is_free.then_some(usual).into_iter().chain(needs_last.then_some(last)).collect())
    }
}

fn key(line: &str) -> &str {
    line.split('=').next().unwrap_or(line).trim()
}
