//! Lists what a rotation of keys would break or leave out, before it starts.

use quorate_proto::Diagnostic;
use quorate_proto::inquiry::{Inquiry, Item};

use crate::plan::{ClusterState, Observed};
use crate::procedure::{KeyRotation, Procedure};
use crate::spec::ClusterSpec;
use crate::workflow::{Session, WorkflowError};

/// Returns the warnings that need a person's consent.
///
/// # Errors
/// If the rotation is blocked.
pub(crate) async fn of(
    session: &Session,
    observed: &Observed,
    rotation: &KeyRotation,
) -> Result<Vec<Diagnostic>, WorkflowError> {
    let spec = &session.loaded.spec;
    Procedure::RotateKeys(rotation.clone()).desired_steps(spec, observed)?;
    if !rotation.is_pending(observed) {
        return Ok(Vec::new());
    }
    let primary = &ClusterState::of(spec, observed)?.primary(spec)?.name;
    let mut risks = match session.fleet.inquire(primary, Inquiry::TokenUsers).await {
        Ok(users) => of_tokens(users),
        // The interrupted rotation may be what brings the API back.
        Err(error) => {
            let message = format!(
                "legacy tokens and outside verifiers are unknown: {primary}: {}",
                error.why()
            );
            vec![Diagnostic::new("token-users-unknown", message)]
        }
    };
    risks.extend(left_out(spec));
    Ok(risks)
}

fn of_tokens(users: Vec<Item>) -> Vec<Diagnostic> {
    let mut secrets = Vec::new();
    let mut signs = Vec::new();
    for user in users {
        if let Item::LegacyToken(secret) = user {
            secrets.push(secret);
        } else if let Item::Verifier(sign) = user {
            signs.push(sign);
        }
    }
    let mut risks = Vec::new();
    if !secrets.is_empty() {
        let message = format!(
            "tokens of the previous key in these Secrets become invalid: {}",
            secrets.join(", ")
        );
        risks.push(Diagnostic::new("legacy-tokens", message).hint(
            "pause with --until signing, create the Secrets again, and give their users the new tokens",
        ));
    }
    if !signs.is_empty() {
        let message = format!(
            "other systems may verify tokens with a copy of the public key: {}",
            signs.join("; ")
        );
        risks.push(Diagnostic::new("token-verifiers", message).hint(
            "pause with --until trusted, and give them the keys from `kubectl get --raw /openid/v1/jwks`",
        ));
    }
    risks
}

/// Returns the keys that are not quorate's.
fn left_out(spec: &ClusterSpec) -> impl Iterator<Item = Diagnostic> {
    let etcd =
        (!spec.manages_etcd()).then_some("the CA and the client certificate of your own etcd");
    let file = spec.kubeadm.extra_args.api_server.get("encryption-provider-config");
    let encryption = file.map(|_| "the keys in your own encryption-provider-config");
    etcd.into_iter().chain(encryption).map(|keys| {
        Diagnostic::new("keys-not-rotated", format!("{keys} are not rotated"))
            .hint("replace them yourself")
    })
}
