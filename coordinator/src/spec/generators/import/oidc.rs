//! Turns the `oidc-` flags of API servers into `spec.oidc`, with the same names of users and groups.

use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

use super::node_files::volumes;
use super::{Draft, put};
use crate::spec::checks::mounted_files::on_node;
use crate::spec::generators::adopted::{Flags, flags_of, written};

const CA_FILE: &str = "oidc-ca.crt";
/// The flags that become fields. `oidc-signing-algs` does not: all asymmetric ones are accepted.
const CARRIED: [&str; 8] = [
    "oidc-ca-file",
    "oidc-client-id",
    "oidc-groups-claim",
    "oidc-groups-prefix",
    "oidc-issuer-url",
    "oidc-required-claim",
    "oidc-username-claim",
    "oidc-username-prefix",
];
/// The files in which distributions list all CAs that they trust.
const BUNDLES: [&str; 3] = ["ca-bundle.crt", "ca-certificates.crt", "tls-ca-bundle.pem"];

pub(super) fn from_flags(draft: &mut Draft) {
    let Some(arguments) = draft.cluster.pointer_mut("/apiServer/extraArgs") else { return };
    let (flags, others): (Vec<_>, Vec<_>) =
        flags_of(arguments).into_iter().partition(|(name, _)| name.starts_with("oidc-"));
    let values = |flag: &'static str| {
        let own = flags.iter().filter(move |(name, _)| name == flag);
        own.map(|(_, value)| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    };
    let last = |flag| values(flag).next_back().filter(|value| !value.is_empty());
    if CARRIED.into_iter().all(|flag| last(flag).is_none()) {
        return;
    }
    *arguments = written(others.clone());
    let lost = flags.iter().filter(|(name, _)| !CARRIED.contains(&name.as_str()));
    draft.not_carried_over.extend(lost.map(|(name, _)| format!("apiServer.extraArgs.{name}")));

    // A missing issuer or client stays missing, and the check of the result names that field.
    let issuer = last("oidc-issuer-url");
    let claim = last("oidc-username-claim");
    // These are the defaults of the flag (pkg/kubeapiserver/options/authentication.go).
    let prefix = match last("oidc-username-prefix") {
        Some(prefix) if prefix != "-" => prefix,
        None if claim.as_deref() != Some("email") => {
            format!("{}#", issuer.as_deref().unwrap_or("{{ issuer }}"))
        }
        Some(_) | None => String::new(),
    };
    let mut oidc = json!({"usernamePrefix": prefix});
    put(&mut oidc, "/issuer", issuer.into());
    put(&mut oidc, "/clientID", last("oidc-client-id").into());
    put(&mut oidc, "/usernameClaim", claim.into());
    if let Some(claim) = last("oidc-groups-claim") {
        draft.assume("tokens have the groups without a scope; see docs/tasks/logins.md for scopes");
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
    if let Some(file) = last("oidc-ca-file") {
        put(&mut oidc, "/caFile", authority(&file, &others, draft).into());
    }
    draft.set("/oidc", oidc);
}

/// Returns `caFile` for the CA of a flag; `None` if that is the default.
fn authority(file: &str, others: &Flags, draft: &mut Draft) -> Option<&'static str> {
    let place = remove_volume(file, others, draft);
    let shown = place.display();
    if BUNDLES.iter().any(|bundle| place.ends_with(bundle)) {
        draft.assume(format!(
            "control planes and users trust the OIDC issuer without {shown}; otherwise add caFile"
        ));
        return None;
    }
    draft.assume(format!(
        "the CA of the OIDC issuer is {CA_FILE}: copy {shown} beside cluster.yaml"
    ));
    Some(CA_FILE)
}

/// Removes the volume of a file unless another flag uses it, because new machines lack its path.
/// Returns the path of the file on the previous machines.
fn remove_volume(file: &str, others: &Flags, draft: &mut Draft) -> PathBuf {
    let Some(list) = draft.cluster.pointer_mut("/apiServer/extraVolumes") else {
        return file.into();
    };
    let all = volumes(list);
    let Some((volume, place)) = on_node(file, &all) else { return file.into() };
    let mut values = others.iter().filter_map(|(_, value)| value.as_str());
    let is_used = values.any(|value| Path::new(value).starts_with(&volume.mount_path));
    if let Some(list) = list.as_array_mut().filter(|_| !is_used) {
        list.retain(|item| item["name"] != *volume.name);
        let name = &volume.name;
        draft.assume(format!("the volume {name} was only for the OIDC CA, and is left out"));
    }
    place
}
