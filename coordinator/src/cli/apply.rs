//! `quorate apply`: creates the cluster, or updates it to match its specification.

use tokio::time::Instant;

use super::procedure::carry_out;
use super::{CliError, ClusterArgs, Exit, warn};
use crate::procedure::Procedure;

/// Create or update the cluster to match its specification
#[derive(Debug, clap::Args)]
pub(super) struct ApplyArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Print the duration of each step at the end
    #[arg(long)]
    timings: bool,
}

impl ApplyArgs {
    /// Plans and runs the pending steps.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let began = Instant::now();
        let session = self.cluster.open()?;
        warn(&session.loaded);
        carry_out(&self.cluster, session, Procedure::BringUp, began, self.timings).await
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::SystemTime;

    use clap::Parser as _;
    use insta::assert_snapshot;
    use quorate_proto::RunId;

    use super::*;
    use crate::cli::{Cli, SPEC};
    use crate::run::driver::{LockHolder, RunLock, now_ms};
    use crate::site::Site;

    /// Returns the error of `quorate apply` with this specification, without contacting a node.
    async fn applied(folder: &Path, text: &str) -> CliError {
        let (file, state) = (folder.join("cluster.yaml"), folder.join("state"));
        std::fs::write(&file, text).unwrap();
        Site::create(&state, SystemTime::now()).unwrap();
        let holder = LockHolder {
            pid: 4711,
            run: RunId("run-1".to_owned()),
            since_ms: now_ms() - 3_600_000,
        };
        let _lock = RunLock::take(&state, &holder).unwrap();
        let words = ["quorate".as_ref(), "apply".as_ref(), "-f".as_ref(), file.as_os_str()];
        let cli =
            Cli::try_parse_from(words.into_iter().chain(["--state".as_ref(), state.as_os_str()]));
        cli.unwrap().run().await.unwrap_err()
    }

    #[tokio::test]
    async fn second_apply_names_active_run() {
        let folder = tempfile::tempdir().unwrap();
        let error = applied(folder.path(), SPEC).await;
        assert_eq!(error.exit, Exit::Blocked);
        assert_snapshot!(error.text());
    }

    #[tokio::test]
    async fn invalid_specification_ends_apply_early() {
        for bad in [SPEC.replace("spec:", "spec: ["), SPEC.replace("v1.35.4", "v1.20.1")] {
            let folder = tempfile::tempdir().unwrap();
            let error = applied(folder.path(), &bad).await;
            assert_eq!(error.exit, Exit::Spec);
        }
    }
}
