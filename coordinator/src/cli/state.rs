//! `quorate state`: copies the state folder.

use std::path::PathBuf;

use super::{CliError, Exit};
use crate::site::Site;
use crate::ui;

#[derive(Debug, clap::Subcommand)]
pub(super) enum StateCommand {
    Backup(BackupArgs),
}

/// Write a consistent copy of the state folder, also while other commands are running
///
/// The copy has the keys that control every node: keep it secret. To use it, put it in the place of
/// the state folder, and run `quorate trust renew --restored`.
#[derive(Debug, clap::Args)]
pub(super) struct BackupArgs {
    /// Folder for the copy, which must not exist yet
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Copy the state folder at this path
    #[arg(long, value_name = "DIR", default_value = super::STATE, env = "QUORATE_STATE")]
    state: PathBuf,
}

impl StateCommand {
    pub(super) fn run(&self) -> Result<Exit, CliError> {
        let Self::Backup(BackupArgs { folder, state }) = self;
        let site = Site::open(state)?;
        site.copy_to(folder)?;
        ui::print(&format!(
            "copied site {} to {}\nKeep this folder private: its keys control every node of the site.\n",
            site.id(),
            folder.display()
        ));
        Ok(Exit::Success)
    }
}
