//! What `quorate trust deny` does after the nodes have the denial: it says what the person may still
//! hold, and deals with a record that they have signed.

use std::io::{self, IsTerminal as _};

use quorate_proto::{Diagnostic, Role};

use super::confirm::Consent;
use super::terminal::Terminal;
use super::{CliError, ClusterArgs};
use crate::site::{Deny, Site};
use crate::spec::first_few;
use crate::store::StoredOperator;
use crate::workflow::team::Shared;

/// Returns the operator certificates that a denial revokes.
pub(super) fn operators(site: &Site, deny: &Deny) -> Result<Vec<StoredOperator>, CliError> {
    let is_denied = |held: &StoredOperator| match deny {
        Deny::Operator(name) => held.name == *name,
        Deny::Operators => true,
        Deny::Key(key) => held.key == *key,
        Deny::Node(_) => false,
    };
    Ok(site.issued_operators()?.into_iter().filter(is_denied).collect())
}

fn names<'a>(operators: impl IntoIterator<Item = &'a StoredOperator>) -> Vec<String> {
    let mut names = Vec::from_iter(operators.into_iter().map(|held| held.name.to_string()));
    names.sort_unstable();
    names.dedup();
    names
}

/// Returns which access the denial of these certificates ends, and which it cannot end.
pub(super) fn effect(denied: &[StoredOperator]) -> String {
    if denied.is_empty() {
        return String::new();
    }
    format!(
        "ended for {}: dashboard sessions, and access to each node that has this trust bundle\n\
         not ended: kubeconfigs that were created with --user; remove the role bindings of such a user\n",
        first_few(&names(denied), 5)
    )
}

/// Returns a warning if one of the denied certificates had the role admin, which alone gets kubeconfigs.
pub(super) fn of_admin(denied: &[StoredOperator]) -> Option<Diagnostic> {
    let names = names(denied.iter().filter(|held| held.role == Role::Admin));
    let message = format!(
        "the own kubeconfig of {} stops working, but an admin may still hold the shared admin.conf, copies of \
         backups and keys, and kubeconfigs or tokens that they have created",
        first_few(&names, 5)
    );
    let hint = "`quorate audit show NODE` shows who has fetched kubeconfigs and backups; if you no longer trust them, \
                follow docs/runbooks/backup-leaked.md, which replaces the cluster's keys";
    (!names.is_empty()).then(|| Diagnostic::new("admin-denied", message).hint(hint))
}

/// Shows what the record has changed if the denial has made it invalid, and signs it again if a person
/// agrees. `--yes` is no such answer: it was given before the changes were known.
pub(super) async fn review_record(cluster: &ClusterArgs, before: &Shared) -> Result<(), CliError> {
    let Some(applied) = before.applied.as_ref().filter(|_| before.is_believed()) else {
        return Ok(());
    };
    let session = cluster.open_tolerantly()?;
    if !session.shared(None).await.is_rejected() {
        return Ok(());
    }
    let changes = session.changes_of(applied);
    let changes = if changes.is_empty() { "no setting".to_owned() } else { changes.join(", ") };
    let message = format!(
        "the cluster's record was signed with a revoked certificate, and has changed {changes}"
    );
    let hint = "check that cluster.yaml is right and run `quorate apply`, unless you sign the record again here";
    cluster.output.print_warning(&Diagnostic::new("record-revoked", message).hint(hint));
    let is_asked = io::stdin().is_terminal() && !cluster.output.is_structured();
    if is_asked && (Consent { yes: false }).ask("Sign this record again?").is_ok() {
        session.sign_again(before, &Terminal::with_timings(&cluster.output, false)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_trust::KeyDigest;

    use super::*;

    #[test]
    fn denial_of_viewer_names_what_it_ends() {
        let denied = [StoredOperator {
            name: "alice".try_into().unwrap(),
            role: Role::Viewer,
            key: KeyDigest([0xef; 32]),
            issued_at: 0,
            not_after: 8,
        }];
        assert!(of_admin(&denied).is_none());
        assert!(effect(&[]).is_empty());
        insta::assert_snapshot!(effect(&denied));
    }
}
