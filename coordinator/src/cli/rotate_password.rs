//! `quorate backup rotate-key`.

use std::path::PathBuf;
use std::time::SystemTime;

use quorate_proto::PasswordTag;
use tokio::time::Instant;

use super::backup::remind_of_root_keys;
use super::confirm::Consent;
use super::procedure::show_or_carry_out;
use super::{CliError, ClusterArgs, Exit};
use crate::procedure::{BegunRotation, PasswordRotation, Procedure, Source};
use crate::site::Site;
use crate::store::seconds;
use crate::ui::plan_text::Detail;
use crate::workflow::WorkflowError;

/// Replace the backup password, and copy the backups to a new repository
///
/// Set spec.backup.repository to an unused location first: restic cannot change the key of a
/// repository. The previous repository and its password are kept. If the command was interrupted,
/// run it again.
#[derive(Debug, clap::Args)]
pub(super) struct RotateKeyArgs {
    /// Start with an empty repository, if the previous one is lost or may have been tampered with
    #[arg(long)]
    no_copy: bool,
    /// Also save the password in this directory, if the root CA keys were moved out of the state directory
    #[arg(long, value_name = "DIR")]
    root_keys: Option<PathBuf>,
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl RotateKeyArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let began = Instant::now();
        let Self { dry_run, cluster, .. } = self;
        let site = cluster.site()?;
        let session = cluster.applied(&cluster.open()?, Source::Repository).await?;
        let spec = &session.loaded.spec;
        let observed = session.observe().await;
        let mut password = site.backup_password()?;
        let mut rotation = PasswordRotation {
            tag: PasswordTag::of(&password),
            copies: !self.no_copy,
            is_recorded: session.is_recorded(),
        };
        // Nothing is saved for a rotation that cannot start.
        Procedure::RotatePassword(rotation.clone())
            .desired_steps(spec, &observed)
            .map_err(WorkflowError::from)?;
        let now_s = seconds(SystemTime::now());
        let is_new = rotation.needs_password(
            spec,
            &observed,
            site.begun_rotation()?.as_ref(),
            session.is_moving(),
            now_s,
        );
        let mut begun = None;
        if is_new.map_err(WorkflowError::from)? {
            let used = observed.all_facts().filter_map(|facts| facts.kubernetes.backup_password);
            let from = Vec::from_iter(used);
            password = Site::new_backup_password(&[&from[..], &[rotation.tag]].concat())?;
            rotation.tag = PasswordTag::of(&password);
            begun = Some(BegunRotation { from, to: rotation.tag, at_s: now_s });
        }
        if !dry_run {
            self.consent.confirm(cluster, &spec.name, "replace the backup password")?;
            begun.iter().try_for_each(|begun| site.begin_rotation(begun))?;
            // No backup may have a password that is not saved.
            site.set_backup_password(&password, self.root_keys.as_deref())?;
            remind_of_root_keys(cluster, &site, self.root_keys.as_deref(), true);
        }
        let procedure = Procedure::RotatePassword(rotation);
        let exit =
            show_or_carry_out(cluster, session, procedure, Detail::Full, *dry_run, began).await?;
        if exit == Exit::Success && !dry_run {
            site.end_rotation()?;
        }
        Ok(exit)
    }
}
