//! Turns the `oidc-` flags of API servers into `spec.oidc`, with the same names of users and groups.

use serde_json::{Map, Value, json};

use super::{Draft, put};
use crate::spec::generators::adopted::{flags_of, written};

const CA_FILE: &str = "oidc-ca.crt";

pub(super) fn from_flags(draft: &mut Draft) {
    let Some(arguments) = draft.cluster.pointer_mut("/apiServer/extraArgs") else { return };
    let (flags, others): (Vec<_>, Vec<_>) =
        flags_of(arguments).into_iter().partition(|(name, _)| name.starts_with("oidc-"));
    let values = |flag: &'static str| {
        let own = flags.iter().filter(move |(name, _)| name == flag);
        own.map(|(_, value)| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    };
    let last = |flag| values(flag).next_back().filter(|value| !value.is_empty());
    let Some((issuer, client)) = last("oidc-issuer-url").zip(last("oidc-client-id")) else {
        return;
    };
    *arguments = written(others);

    let claim = last("oidc-username-claim");
    // These are the defaults of the flag (pkg/kubeapiserver/options/authentication.go).
    let prefix = match last("oidc-username-prefix") {
        Some(prefix) if prefix != "-" => prefix,
        None if claim.as_deref() != Some("email") => format!("{issuer}#"),
        Some(_) | None => String::new(),
    };
    let mut oidc = json!({"issuer": issuer, "clientID": client, "usernamePrefix": prefix});
    put(&mut oidc, "/usernameClaim", claim.into());
    if let Some(claim) = last("oidc-groups-claim") {
        draft.assume(
            "tokens have the groups without a scope; for Dex or Okta, add scopes: [groups] to oidc",
        );
        put(&mut oidc, "/groupsClaim", claim.into());
        put(&mut oidc, "/groupsPrefix", last("oidc-groups-prefix").unwrap_or_default().into());
    }
    let required = Map::from_iter(values("oidc-required-claim").map(|pair| {
        let (claim, value) = pair.split_once('=').unwrap_or((&pair, ""));
        (claim.trim().to_owned(), Value::from(value.trim()))
    }));
    if !required.is_empty() {
        put(&mut oidc, "/requiredClaims", required.into());
    }
    if last("oidc-ca-file").is_some() {
        draft
            .assume(format!("the CA of the OIDC issuer is {CA_FILE}: copy it beside cluster.yaml"));
        put(&mut oidc, "/caFile", CA_FILE.into());
    }
    // The structured configuration accepts all asymmetric algorithms.
    if last("oidc-signing-algs").is_some() {
        draft.not_carried_over.push("apiServer.extraArgs.oidc-signing-algs".to_owned());
    }
    draft.set("/oidc", oidc);
}
