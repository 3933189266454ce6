//! `quorate certs rotate-keys`.

use quorate_proto::goal::KeyStage;
use tokio::time::Instant;

use super::certs::rotates_before_s;
use super::confirm::Consent;
use super::procedure::show_or_carry_out;
use super::{CliError, ClusterArgs, Exit};
use crate::procedure::{KeyRotation, Procedure, Source};
use crate::ui::plan_text::Detail;
use crate::workflow::key_risks;

/// Rotate the service account key, the encryption keys, and the etcd and front-proxy CAs
///
/// It lists the legacy token Secrets and outside verifiers that it would break, and asks. Control
/// planes and etcd members then restart up to three times, and kubelets once, one node at a time.
/// Pods keep running. If the command was interrupted, run it again.
#[derive(Debug, clap::Args)]
#[command(arg = super::cluster::skip_gates_arg())]
pub(super) struct RotateKeysArgs {
    /// Pause after this stage
    #[arg(long, value_name = "STAGE")]
    until: Option<Pause>,
    /// Begin a rotation although the last one has ended within a day; an open one is only completed
    #[arg(long)]
    again: bool,
    /// Show what would break, and the next steps, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Pause {
    /// The new public key is published, and signs nothing yet
    Trusted,
    /// The new keys sign, and the previous ones are still trusted
    Signing,
}

impl RotateKeysArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let began = Instant::now();
        let Self { dry_run, cluster, .. } = self;
        let until = match self.until {
            Some(Pause::Trusted) => KeyStage::Trusted,
            Some(Pause::Signing) => KeyStage::Signing,
            None => KeyStage::Complete,
        };
        // A rotation with a pause has not ended.
        let before_s = rotates_before_s(self.again || self.until.is_some());
        let file = cluster.open()?;
        file.require_role(quorate_proto::Role::Admin)?;
        let session = cluster.applied(&file, Source::Everything).await?;
        let observed = session.observe().await;
        let rotation = KeyRotation::of(&observed, before_s, until);
        let risks = key_risks::of(&session, &observed, &rotation).await?;
        risks.iter().for_each(|risk| cluster.output.print_warning(risk));
        let name = &session.loaded.spec.name;
        if !dry_run && (rotation.is_pending(&observed) || self.consent.is_needed(cluster)) {
            self.consent.ask(&format!(
                "Cluster {name}: restart the control planes, and invalidate all service account tokens and etcd certificates outside the cluster?"
            ))?;
        }
        let procedure = Procedure::RotateKeys(rotation);
        show_or_carry_out(cluster, session, procedure, Detail::Grouped, *dry_run, began).await
    }
}
