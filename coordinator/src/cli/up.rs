//! `quorate up`.

use super::{CliError, ClusterArgs, Exit};

/// Install the agents over SSH, and create or update the cluster
#[derive(Debug, clap::Args)]
pub(super) struct UpArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl UpArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        self.cluster.open()?;
        Err(CliError::message(Exit::Usage, "this command is not available yet"))
    }
}
