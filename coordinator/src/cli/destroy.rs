//! `quorate destroy`.

use super::{CliError, ClusterArgs, Exit};

/// Reset all nodes, after a last backup
#[derive(Debug, clap::Args)]
pub(super) struct DestroyArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl DestroyArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        self.cluster.open()?;
        Err(CliError::message(Exit::Usage, "this command is not available yet"))
    }
}
