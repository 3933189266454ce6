//! `quorate trust rotate`: replaces the root CAs.

use std::collections::BTreeMap;

use quorate_proto::NodeName;

use super::args::RootKeysArgs;
use super::confirm::Consent;
use super::procedure::run;
use super::{CliError, ClusterArgs, Exit, keep_safe};
use crate::site::Phase;
use crate::ui;
use crate::workflow::RotateRootsRequest;

/// Replace both root CAs without downtime
///
/// The old roots stay trusted until the command is run with --retire. Each phase waits for all
/// nodes: run the command again when unreachable nodes are back, or if it was interrupted.
#[derive(Debug, clap::Args)]
pub(super) struct RotateArgs {
    /// Remove the old roots once all nodes use the new ones; this cannot be undone
    #[arg(long)]
    retire: bool,
    /// Show the phase of the rotation and the nodes that it waits for, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Skip this node, which must then be enrolled again; may be repeated
    #[arg(long, value_name = "NODE")]
    without: Vec<NodeName>,
    #[command(flatten)]
    keys: RootKeysArgs,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl RotateArgs {
    /// Returns the exit code for a blocked run while the rotation waits for nodes.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let site = self.cluster.site()?;
        let session = self.cluster.open()?;
        let request = RotateRootsRequest {
            root_keys: self.keys.root_keys.clone(),
            without: self.without.iter().cloned().collect(),
            retire: self.retire,
        };
        if !self.dry_run {
            if self.retire || !self.without.is_empty() {
                let action = if self.retire {
                    "remove the old root CAs for good"
                } else {
                    "rotate the root CAs, and lock out the skipped nodes"
                };
                self.consent.confirm(&self.cluster, &session.loaded.spec.name, action)?;
            }
            let generation = || site.bundle().map(|(bundle, _)| bundle.generation);
            let before = generation()?;
            let exit = run(&self.cluster, &session, &request, false).await;
            // A rotation that waits for nodes has new keys too.
            if generation().is_ok_and(|after| after != before) {
                let why = "earlier copies lack the keys that nodes now trust, and cannot recover the site";
                let moved = request.root_keys.as_deref();
                keep_safe::changed_root_keys(&self.cluster.output, &site, moved, why);
            }
            return exit;
        }
        let (phase, late) = request.status(&session).await?;
        if self.cluster.output.is_structured() {
            self.cluster.output.print_json(&ui::json::rotation(phase, &late));
        } else {
            self.cluster.output.print_report(&format!(
                "{}\nnext: {}\n",
                phase_text(phase),
                next(phase)
            ));
            if !late.is_empty() {
                self.cluster.output.print_report(&format!("waiting for nodes:\n{}", names(&late)));
            }
        }
        Ok(if late.is_empty() { Exit::Success } else { Exit::Blocked })
    }
}

fn phase_text(phase: Phase) -> &'static str {
    match phase {
        Phase::Standby => "no rotation is in progress",
        Phase::Announced => {
            "the new roots are being distributed to the nodes; the old roots still sign"
        }
        Phase::InUse => "the new roots sign; the old roots are still trusted",
    }
}

fn next(phase: Phase) -> &'static str {
    match phase {
        Phase::Standby => {
            "create new roots; enrolment tokens stay valid until all nodes trust the new roots"
        }
        Phase::Announced => {
            "sign with the new roots once all nodes trust them; this revokes existing enrolment tokens and \
             renews the certificate of every node"
        }
        Phase::InUse => {
            "issue new credentials to operators, then run `quorate trust rotate --retire` to remove the \
             old roots"
        }
    }
}

fn names(late: &BTreeMap<NodeName, String>) -> String {
    late.iter().map(|(node, why)| format!("  {node}: {why}\n")).collect()
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use clap::Parser as _;
    use quorate_proto::RunId;

    use super::*;
    use crate::cli::{Cli, SPEC};
    use crate::run::driver::{LockHolder, RunLock, now_ms};
    use crate::site::Site;

    #[tokio::test]
    async fn rotation_is_blocked_by_active_run() {
        let folder = tempfile::tempdir().unwrap();
        let (file, state) = (folder.path().join("cluster.yaml"), folder.path().join("state"));
        let site = Site::create(&state, SystemTime::now()).unwrap();
        let words = ["quorate", "trust", "rotate", "-f"].map(Into::into);
        let tail = [file.clone().into(), "--state".into(), state.clone().into()];
        let words: Vec<std::ffi::OsString> = words.into_iter().chain(tail).collect();
        let cli = Cli::try_parse_from(words).unwrap();
        std::fs::write(&file, "spec: [").unwrap();
        assert_eq!(cli.run().await.unwrap_err().exit, Exit::Spec);
        std::fs::write(&file, SPEC).unwrap();
        let holder = LockHolder { pid: 1, run: RunId("run-1".to_owned()), since_ms: now_ms() };
        let _lock = RunLock::take(&state, &holder).unwrap();
        assert_eq!(cli.run().await.unwrap_err().exit, Exit::Blocked);
        assert_eq!(
            (site.phase().unwrap(), site.bundle().unwrap().0.generation),
            (Phase::Standby, 1)
        );
    }
}
