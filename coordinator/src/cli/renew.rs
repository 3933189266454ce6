//! `quorate trust renew`: renews the keys and certificates of nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::SystemTime;

use quorate_proto::NodeName;
use serde_json::json;

use super::{CliError, ClusterArgs, Exit};
use crate::site::{RenewalMode, renew_all};
use crate::ui::{self, trust_text};

/// Renew agent certificates: those past a third of their lifetime, or the named ones
///
/// Nothing is restarted, and running operations continue. If the command was interrupted, run it
/// again.
#[derive(Debug, clap::Args)]
#[command(arg = super::confirm::ignored_yes_arg())]
pub(super) struct RenewArgs {
    /// Names of nodes to renew regardless of the expiry of their certificates
    #[arg(value_name = "NODE")]
    nodes: Vec<NodeName>,
    /// Renew all nodes of the specification, regardless of expiry
    #[arg(long, conflicts_with = "nodes")]
    all: bool,
    /// Accept expired certificates: the node is identified by its last known key
    #[arg(long, requires = "nodes")]
    recover: bool,
    /// Accept unknown keys, after the state directory was restored from a backup
    #[arg(long, conflicts_with = "recover")]
    restored: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl RenewArgs {
    /// Returns exit code 1 if a renewal failed.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let site = Arc::new(self.cluster.site()?);
        let calls = self.cluster.trust_calls(&site)?;
        let known: BTreeSet<NodeName> = calls.nodes().cloned().collect();
        if let Some(unknown) = self.nodes.iter().find(|node| !known.contains(node)) {
            let message = format!("the specification has no node {unknown}");
            return Err(CliError::message(Exit::Usage, message)
                .hint("check the name; `quorate trust status` lists all nodes"));
        }
        let call = if self.recover {
            RenewalMode::Recover
        } else if self.restored {
            RenewalMode::Restored
        } else if self.all || !self.nodes.is_empty() {
            RenewalMode::Now
        } else {
            RenewalMode::WhenDue
        };
        let nodes =
            if self.nodes.is_empty() { known } else { self.nodes.iter().cloned().collect() };
        let renewed = renew_all(&site, &calls, nodes, call, SystemTime::now()).await;
        let value = json!({ "nodes": ui::json::renewed(&renewed) });
        self.cluster.output.print_result(&value, || trust_text::renewed(&renewed));
        let whole = renewed.iter().all(|(_, answer)| answer.is_ok());
        Ok(if whole { Exit::Success } else { Exit::Failed })
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use clap::Parser as _;
    use insta::assert_snapshot;

    use super::*;
    use crate::cli::{Cli, SPEC, masked};
    use crate::site::Site;

    #[tokio::test]
    async fn renewal_of_unknown_node_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let (file, state) = (folder.path().join("cluster.yaml"), folder.path().join("state"));
        Site::create(&state, SystemTime::now()).unwrap();
        std::fs::write(&file, SPEC).unwrap();
        let parse = |words: &[&str]| {
            let words = ["quorate", "trust", "renew"].iter().chain(words).map(OsString::from);
            let tail = [
                "-f".into(),
                file.clone().into_os_string(),
                "--state".into(),
                state.clone().into_os_string(),
            ];
            Cli::try_parse_from(words.chain(tail))
        };
        let error = parse(&["cp-9"]).unwrap().run().await.unwrap_err();
        assert_eq!(error.exit, Exit::Usage);
        assert_snapshot!(masked(&error.text(), folder.path()));
        for wrong in [&["--all", "cp-1"][..], &["--recover"], &["--recover", "--restored", "cp-1"]]
        {
            assert!(parse(wrong).is_err(), "{wrong:?}");
        }
    }
}
