//! `quorate node install` and `cloud-init`.

use super::{CliError, ClusterArgs, Exit};

/// Install and enrol agents over SSH
#[derive(Debug, clap::Args)]
pub(super) struct InstallArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl InstallArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        self.cluster.open()?;
        Err(CliError::message(Exit::Usage, "this command is not available yet"))
    }
}

/// Print user-data for cloud-init
#[derive(Debug, clap::Args)]
pub(super) struct CloudInitArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl CloudInitArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        self.cluster.open()?;
        Err(CliError::message(Exit::Usage, "this command is not available yet"))
    }
}
