//! `quorate agent`.

use super::{CliError, ClusterArgs, Exit};

#[derive(Debug, clap::Subcommand)]
pub(super) enum AgentCommand {
    Upgrade(UpgradeArgs),
}

impl AgentCommand {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let Self::Upgrade(args) = self;
        args.run().await
    }
}

/// Install another version of the agent, one node first
#[derive(Debug, clap::Args)]
pub(super) struct UpgradeArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl UpgradeArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        self.cluster.open()?;
        Err(CliError::message(Exit::Usage, "this command is not available yet"))
    }
}
