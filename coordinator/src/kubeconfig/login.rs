//! The entries with which kubectl gets a token from kubelogin.

use serde_json::{Value, json};

use super::{Entries, encoded};
use crate::spec::Login;

const COMMAND: [&str; 2] = ["oidc-login", "get-token"];
const ISSUER: &str = "--oidc-issuer-url=";
const CLIENT: &str = "--oidc-client-id=";
const SCOPE: &str = "--oidc-extra-scope=";
const AUTHORITY: &str = "--certificate-authority-data=";

/// Returns entries without a secret.
pub(crate) fn for_kubelogin(server: String, authority_pem: &str, login: &Login) -> Entries {
    let mut args = Vec::from(COMMAND.map(str::to_owned));
    args.extend([format!("{ISSUER}{}", login.issuer), format!("{CLIENT}{}", login.client_id)]);
    args.extend(login.scopes.iter().map(|scope| format!("{SCOPE}{scope}")));
    args.extend(login.authority_pem.iter().map(|pem| format!("{AUTHORITY}{}", encoded(pem))));
    let exec = json!({
        "apiVersion": "client.authentication.k8s.io/v1",
        "command": "kubectl",
        "args": args,
        "interactiveMode": "IfAvailable",
    });
    Entries { server, authority: encoded(authority_pem), user: json!({"exec": exec}) }
}

/// Returns whether a `user` is such an entry, to which no person has added a secret or an option.
pub(crate) fn is_unedited_login(user: &Value) -> bool {
    let is_own = |argument: &str| {
        COMMAND.contains(&argument)
            || [ISSUER, CLIENT, SCOPE, AUTHORITY].iter().any(|flag| argument.starts_with(flag))
    };
    let arguments = user.pointer("/exec/args").and_then(Value::as_array);
    user.pointer("/exec/env").is_none_or(Value::is_null)
        && arguments
            .is_some_and(|all| all.iter().all(|argument| argument.as_str().is_some_and(is_own)))
}
