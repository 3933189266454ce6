//! `quorate logs`.

use super::{CliError, ClusterArgs, Exit};

/// Print the log of a component of a node
#[derive(Debug, clap::Args)]
pub(super) struct LogsArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl LogsArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        self.cluster.open()?;
        Err(CliError::message(Exit::Usage, "this command is not available yet"))
    }
}
