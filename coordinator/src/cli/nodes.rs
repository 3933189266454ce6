//! `quorate node list` and `quorate node approve`.

use std::time::SystemTime;

use quorate_proto::NodeName;
use serde_json::json;

use super::{CliError, Exit, SiteArgs};
use crate::store::{Approved, seconds};
use crate::ui::{self, nodes_text};

/// List nodes with the state of their enrolment, and those that wait for approval
#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    site: SiteArgs,
}

/// Approve the enrolment of a node by the six words that it displays
///
/// The words identify the key of the node. Read them on the node itself: on its console, in
/// /run/quorate-agent/enrol-code, or in its journal. After five wrong codes the enrolment is
/// rejected, and the node needs a new token.
#[derive(Debug, clap::Args)]
#[command(arg = super::confirm::ignored_yes_arg())]
pub(super) struct ApproveArgs {
    /// Name of the node
    name: NodeName,
    /// Compare the key of the node with these six words
    #[arg(long, value_name = "WORDS")]
    code: String,
    #[command(flatten)]
    site: SiteArgs,
}

impl ListArgs {
    pub(super) fn run(&self, now: SystemTime) -> Result<Exit, CliError> {
        let store = self.site.site()?.store()?;
        let tokens = store.newest_tokens()?;
        let text = || nodes_text::text(&tokens, seconds(now));
        self.site.output.print_result(&ui::json::enrolments(&tokens, seconds(now)), text);
        Ok(Exit::Success)
    }
}

impl ApproveArgs {
    pub(super) fn run(&self, now: SystemTime) -> Result<Exit, CliError> {
        let Self { name, code, site } = self;
        let approved = site.site()?.store()?.approve(name, code, now)?;
        if approved != Approved::Yes {
            return Err(not_approved(name, approved));
        }
        site.output.print_result(&json!({ "node": name, "enrolment": "approved" }), || {
            format!("{name} approved; it receives its certificate within seconds\n")
        });
        Ok(Exit::Success)
    }
}

/// Returns the error for a failed approval.
pub(super) fn not_approved(name: &NodeName, approved: Approved) -> CliError {
    let failed = |message: String| CliError::message(Exit::Failed, message);
    match approved {
        Approved::Wrong { remaining } => failed(format!(
            "wrong code: it does not match the machine that enrols as {name}"
        ))
        .hint(format!(
            "read the words on {name} itself; {remaining} more wrong codes reject the enrolment. If the \
                 words are right, another machine has used the token: revoke it with `quorate node \
                 token {name}`, which creates a new one"
        )),
        Approved::Rejected => failed(format!(
            "too many wrong codes: the enrolment of {name} is rejected"
        ))
        .hint(format!(
            "create a new token with `quorate node token {name}`; `quorate node list` shows the \
                     address from which the old one was used"
        )),
        Approved::Expired => {
            failed(format!("the enrolment of {name} expired after waiting for a day"))
                .hint(format!("create a new token with `quorate node token {name}`"))
        }
        Approved::Yes | Approved::NotWaiting => {
            failed(format!("{name} is not waiting for approval"))
                .hint("run `quorate node list` to see the state of each enrolment")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use insta::assert_snapshot;
    use quorate_trust::{EnrolCode, KeyDigest};

    use super::*;
    use crate::site::{Site, TokenTerms};
    use crate::spec::Role;
    use crate::store::{Approval, Claimant};

    #[test]
    fn right_code_approves_waiting_node() {
        let folder = tempfile::tempdir().unwrap();
        let state = folder.path().join("state");
        let now = SystemTime::UNIX_EPOCH + Duration::from_hours(24);
        let site = Site::create(&state, now).unwrap();
        let name = NodeName::try_from("cp-1").unwrap();
        let key = KeyDigest([3; 32]);
        let approve = |code: &str| {
            ApproveArgs {
                name: name.clone(),
                code: code.to_owned(),
                site: SiteArgs::at(state.clone()),
            }
            .run(now)
        };
        let right = EnrolCode::of(&key).to_string();
        let early = approve(&right).unwrap_err();

        let ttl = Duration::from_hours(1);
        let terms = TokenTerms { role: Role::ControlPlane, approval: Approval::Code, ttl };
        site.issue_token(&name, &terms, now).unwrap();
        let mut store = site.store().unwrap();
        let id = store.newest_tokens().unwrap()[0].id;
        let from = "10.0.0.11".to_owned();
        let claimant = Claimant { at: seconds(now), from, facts_json: "{}".to_owned() };
        store.claim(&id, &key, &claimant).unwrap();
        let wrong = approve("acid acid acid acid acid acid").unwrap_err();
        assert_eq!((early.exit, wrong.exit), (Exit::Failed, Exit::Failed));
        assert_snapshot!([early, wrong].map(|error| error.text()).join("\n"));
        assert_eq!(approve(&right.to_uppercase()).unwrap(), Exit::Success);
        ListArgs { site: SiteArgs::at(state.clone()) }.run(now).unwrap();
    }
}
