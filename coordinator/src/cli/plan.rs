//! `quorate plan`: shows the changes that `apply` would make.

use std::path::PathBuf;

use super::cluster::also_as;
use super::procedure::{assess, exit_of, print_plan};
use super::{CliError, ClusterArgs, Exit, warn};
use crate::procedure::Procedure;
use crate::ui::plan_text::{self, Detail};
use crate::ui::{self, Output};
use crate::workflow::SavedPlan;

/// Show the changes that `apply` would make on each node, and why
#[derive(Debug, clap::Args)]
#[command(mut_arg("output", |arg| also_as(arg, Output::Markdown)))]
pub(super) struct PlanArgs {
    /// Show every step of every node instead of grouping equal steps, and the defaults of fields
    #[arg(long)]
    full: bool,
    /// Exit with 6 if steps are pending or blocked, and with 0 only if there is nothing to do
    #[arg(long)]
    detailed_exitcode: bool,
    /// Save the plan in this file, for `quorate apply FILE`; it contains no secrets
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl PlanArgs {
    /// Checks all nodes, and prints the pending steps.
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let Self { cluster, .. } = self;
        let session = cluster.open()?;
        warn(&session.loaded);
        let (spec, procedure) = (&session.loaded.spec, Procedure::BringUp);
        let (plan, verdict) = assess(cluster, &session, &procedure).await?;
        let mut title = procedure.title(&spec.name);
        if let Some(path) = &self.out {
            SavedPlan::of(&session, &plan).write(path)?;
            let path = path.display().to_string();
            title.command =
                format!("quorate apply {}", shlex::try_quote(&path).unwrap_or_default());
        }
        let detail = if self.full { Detail::Full } else { Detail::Grouped };
        let defaults = &session.loaded.defaults;
        if cluster.output.format == Output::Markdown {
            ui::print(&plan_text::markdown(spec, &plan, detail));
        } else {
            if self.full && !defaults.is_empty() && !cluster.output.is_structured() {
                ui::print(&format!("{}\n", plan_text::defaults(defaults).trim_start()));
            }
            print_plan(cluster, &session, &title, (&plan, verdict.as_ref()), defaults, detail);
        }
        let exit = exit_of(&plan);
        let is_pending = self.detailed_exitcode && !plan.is_idle();
        Ok(if exit == Exit::Success && is_pending { Exit::Pending } else { exit })
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use clap::Parser as _;
    use insta::assert_snapshot;
    use quorate_proto::NodeName;
    use quorate_trust::KeyDigest;

    use super::*;
    use crate::cli::{Cli, SPEC, masked};
    use crate::site::{Site, TokenTerms};
    use crate::spec::Role;
    use crate::store::{Approval, Claimant, StoredCertificate, seconds};

    #[tokio::test]
    async fn control_plane_enrolled_as_worker_is_blocked() {
        let folder = tempfile::tempdir().unwrap();
        let (file, state) = (folder.path().join("cluster.yaml"), folder.path().join("state"));
        std::fs::write(&file, SPEC).unwrap();
        let now = SystemTime::now();
        let site = Site::create(&state, now).unwrap();
        let ttl = Duration::from_hours(1);
        let terms = TokenTerms { role: Role::Worker, approval: Approval::Auto, ttl };
        let node = NodeName::try_from("cp-1").unwrap();
        site.issue_token(&node, &terms, now).unwrap();
        let mut store = site.store().unwrap();
        let token = store.newest_tokens().unwrap().remove(0);
        let key = KeyDigest([3; 32]);
        let (at, from) = (seconds(now), "10.0.0.11".to_owned());
        let claimant = Claimant { at, from, facts_json: "{}".to_owned() };
        store.claim(&token.id, &key, &claimant).unwrap();
        let certificate = StoredCertificate { der: Vec::new(), issued_at: at, not_after: i64::MAX };
        assert!(store.sign(&token, &key, &certificate, "{}").unwrap());

        let mut texts = Vec::new();
        for command in [&["plan"][..], &["node", "remove", "cp-9", "--dry-run"]] {
            let words = ["quorate"].iter().chain(command).map(AsRef::as_ref);
            let paths = ["-f".as_ref(), file.as_os_str(), "--state".as_ref(), state.as_os_str()];
            let cli = Cli::try_parse_from(words.chain(paths)).unwrap();
            let error = cli.run().await.unwrap_err();
            assert_eq!(error.exit, Exit::Blocked);
            texts.push(masked(&error.text(), folder.path()));
        }
        assert_snapshot!(texts.join("\n"));
    }
}
