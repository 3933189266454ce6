//! `quorate trust`: manages certificates and the trust bundle.

use std::time::SystemTime;

use quorate_proto::{Diagnostic, NodeName, Sha256, unhex};
use quorate_trust::{KeyDigest, OperatorName};
use serde_json::json;

use super::args::{RootKeysArgs, StrictArgs, operator_name};
use super::confirm::Consent;
use super::renew::RenewArgs;
use super::rotate::RotateArgs;
use super::{CliError, ClusterArgs, Exit, SiteArgs, denial};
use crate::fleet::{FleetError, Pushed, TrustCalls};
use crate::site::{Deny, Site, TrustReport};
use crate::spec::first_few;
use crate::ui::{self, Console, trust_text};
use crate::workflow::catch_up;
use crate::workflow::team::Shared;

#[derive(Debug, clap::Subcommand)]
pub(super) enum TrustCommand {
    Status(StatusArgs),
    /// Revoke the certificates of an operator, a node or a key on all nodes
    ///
    /// Nodes reject a denied operator from the next call on. A denied node gets no operations until
    /// it is enrolled again.
    #[command(subcommand)]
    Deny(DenyTarget),
    Push(PushArgs),
    Renew(RenewArgs),
    Rotate(RotateArgs),
    Reissue(ReissueArgs),
}

/// Show all issued certificates, their expiry, and the trust bundle of each node
#[derive(Debug, clap::Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Print expiry times as Prometheus metrics, for the textfile collector of node_exporter
    #[arg(long)]
    metrics: bool,
    #[command(flatten)]
    strict: StrictArgs,
}

#[derive(Debug, clap::Subcommand)]
pub(super) enum DenyTarget {
    /// Revoke all certificates of an operator
    Operator {
        /// Name of the operator
        #[arg(value_parser = operator_name)]
        name: OperatorName,
        #[command(flatten)]
        with: DenyWith,
    },
    /// Revoke all operator certificates issued so far, including those of active runs
    Operators {
        #[command(flatten)]
        with: DenyWith,
    },
    /// Revoke all certificates of a node; enrol it again with `quorate node token`
    Node {
        /// Name of the node
        name: NodeName,
        #[command(flatten)]
        with: DenyWith,
    },
    /// Revoke one key
    Key {
        /// Digest of the key, as shown by `quorate trust status`
        #[arg(value_parser = digest)]
        digest: KeyDigest,
        #[command(flatten)]
        with: DenyWith,
    },
}

#[derive(Debug, clap::Args)]
#[command(mut_arg(super::cluster::TAKE_OVER, |arg| arg.hide(true)))]
pub(super) struct DenyWith {
    /// Show what would be revoked, and on which nodes, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    keys: RootKeysArgs,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Send the newest trust bundle to all nodes
///
/// Denials from another copy of the site are kept. If both copies have changed the bundle, this needs
/// the root keys.
#[derive(Debug, clap::Args)]
#[command(arg = super::confirm::ignored_yes_arg())]
pub(super) struct PushArgs {
    #[command(flatten)]
    keys: RootKeysArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Reissue both intermediate CAs for one year; existing certificates stay valid
#[derive(Debug, clap::Args)]
pub(super) struct ReissueArgs {
    #[command(flatten)]
    keys: RootKeysArgs,
    #[command(flatten)]
    site: SiteArgs,
}

impl TrustCommand {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        match self {
            Self::Status(args) => args.run().await,
            Self::Deny(args) => args.run().await,
            Self::Push(args) => args.run().await,
            Self::Renew(args) => args.run().await,
            Self::Rotate(args) => args.run().await,
            Self::Reissue(args) => args.run(),
        }
    }
}

impl StatusArgs {
    async fn run(&self) -> Result<Exit, CliError> {
        let site = self.cluster.site()?;
        let calls = self.cluster.trust_calls(&site)?;
        let statuses = calls.statuses().await;
        let report = TrustReport::of(&site, statuses, SystemTime::now())?;
        if self.metrics {
            ui::print(&trust_text::metrics(&report));
        } else if self.cluster.output.is_structured() {
            self.cluster.output.print_json(&ui::json::trust(&report));
        } else {
            self.cluster.output.print_report(&trust_text::text(&report));
        }
        Ok(self.strict.exit(report.reported.iter().all(|node| node.generation.is_some())))
    }
}

impl DenyTarget {
    async fn run(&self) -> Result<Exit, CliError> {
        let (deny, with, what) = match self {
            Self::Operator { name, with } => {
                (Deny::Operator(name.clone()), with, format!("operator {name}"))
            }
            Self::Operators { with } => (Deny::Operators, with, "all operators".to_owned()),
            Self::Node { name, with } => (Deny::Node(name.clone()), with, format!("node {name}")),
            Self::Key { digest, with } => (Deny::Key(*digest), with, format!("key {digest}")),
        };
        let site = with.cluster.site()?;
        // Read first: without it the bundle could not be sent to any node.
        let spec = with.cluster.load()?.spec;
        let keys = with.keys.root_keys.as_deref();
        // It is denied anyway, because a recovered store lacks earlier certificates.
        let is_known = site.has_issued(&deny)?;
        if !is_known {
            let unknown = Diagnostic::new(
                "unknown-certificate",
                "this site has no record of such a certificate",
            );
            with.cluster
                .output
                .print_warning(&unknown.hint("compare the spelling with `quorate trust status`"));
        }
        let output = &with.cluster.output;
        if with.dry_run {
            let nodes = Vec::from_iter(spec.nodes.iter().map(|node| node.name.to_string()));
            let text =
                || format!("would revoke the certificates of {what} on {}\n", first_few(&nodes, 8));
            output
                .print_result(&json!({ "revokes": what, "known": is_known, "nodes": nodes }), text);
            return Ok(Exit::Success);
        }
        with.consent.confirm(
            &with.cluster,
            &spec.name,
            &format!("revoke the certificates of {what}"),
        )?;
        catch_up(&site, &site.run_calls(&spec, SystemTime::now())?, keys).await?;
        // Afterwards the record may be invalid. A denial must not depend on it.
        let record = match with.cluster.open_tolerantly() {
            Ok(session) if !matches!(deny, Deny::Node(_)) => Box::pin(session.shared(None)).await,
            _ => Shared::default(),
        };
        let bundle = site.deny(&deny, keys, SystemTime::now())?;
        output.print_text(&format!("revoked in trust bundle generation {}\n", bundle.generation));
        let exit = push(&site, &site.run_calls(&spec, SystemTime::now())?, output).await?;
        let denied = denial::operators(&site, &deny)?;
        output.print_text(&denial::effect(&denied));
        denial::of_admin(&denied).iter().for_each(|warning| output.print_warning(warning));
        Box::pin(denial::review_record(&with.cluster, &record)).await?;
        let others = site.enrolled_beside(&spec, SystemTime::now())?;
        if others.is_empty() {
            return Ok(exit);
        }
        let others = first_few(&Vec::from_iter(others.iter().map(NodeName::to_string)), 8);
        let file = with.cluster.file.display();
        Err(CliError::message(Exit::Failed, format!("enrolled nodes that are not in {file} lack the denial: {others}")).hint(
            "run `quorate trust push -f FILE` with their specification, or `quorate trust deny node NAME` for a \
             node that is gone",
        ))
    }
}

impl PushArgs {
    async fn run(&self) -> Result<Exit, CliError> {
        let site = self.cluster.site()?;
        catch_up(&site, &self.cluster.trust_calls(&site)?, self.keys.root_keys.as_deref()).await?;
        push(&site, &self.cluster.trust_calls(&site)?, &self.cluster.output).await
    }
}

impl ReissueArgs {
    fn run(&self) -> Result<Exit, CliError> {
        let keys = self.keys.root_keys.as_deref();
        let mut site = self.site.site()?;
        site.reissue(keys, SystemTime::now())?;
        let text =
            "both intermediate CAs reissued for one year; existing certificates stay valid\n";
        self.site.output.print_result(&json!({ "site": site.id() }), || text.to_owned());
        Ok(Exit::Success)
    }
}

/// Sends the newest bundle to all nodes. Returns exit code 1 if a node was not updated.
async fn push(site: &Site, calls: &TrustCalls, output: &Console) -> Result<Exit, CliError> {
    let (bundle, signed) = site.bundle()?;
    let pushed = calls.push_exactly(bundle.generation, &signed.to_json()).await;
    let value = json!({ "generation": bundle.generation, "nodes": ui::json::pushed(&pushed) });
    output.print_result(&value, || trust_text::pushed(bundle.generation, &pushed));
    let current = |(_, answer): &(NodeName, Result<Pushed, FleetError>)| {
        matches!(answer, Ok(Pushed::Updated(_) | Pushed::Current(_)))
    };
    Ok(if pushed.iter().all(current) { Exit::Success } else { Exit::Failed })
}

fn digest(text: &str) -> Result<KeyDigest, String> {
    let known = Sha256::try_from(text.to_owned()).map_err(|error| error.to_string())?;
    let bytes = unhex(known.as_str()).and_then(|bytes| bytes.try_into().ok());
    bytes.map(KeyDigest).ok_or_else(|| "a digest has 64 hexadecimal digits".to_owned())
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::Cli;

    #[tokio::test]
    async fn deny_with_invalid_spec_changes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let (file, state) = (folder.path().join("cluster.yaml"), folder.path().join("state"));
        let site = Site::create(&state, SystemTime::now()).unwrap();
        std::fs::write(&file, "spec: [").unwrap();
        let words = ["quorate", "trust", "deny", "operator", "alice", "-f"].map(Into::into);
        let state = ["--state".into(), state.into_os_string()];
        let words: Vec<std::ffi::OsString> =
            words.into_iter().chain([file.into_os_string()]).chain(state).collect();
        let error = Cli::try_parse_from(words).unwrap().run().await.unwrap_err();
        assert_eq!(error.exit, Exit::Spec);
        assert_eq!(site.bundle().unwrap().0.generation, 1);
    }

    #[test]
    fn key_digest_is_parsed_as_printed() {
        let key = KeyDigest([0xa7; 32]);
        assert_eq!(digest(&key.to_string()), Ok(key));
        assert!(digest("a7").is_err());
    }
}
