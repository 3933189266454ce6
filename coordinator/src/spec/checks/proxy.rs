//! Checks the proxy.

use quorate_proto::goal;
use schemars::JsonSchema;
use serde::Deserialize;

use super::packages;
use crate::spec::parser::report::Report;

/// An HTTP proxy.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-hints" = {"noProxy": "write no"}))]
pub(in crate::spec) struct Proxy {
    /// The proxy for http, such as `http://proxy.example.org:3128`.
    http: Option<String>,
    /// The proxy for https, usually the same URL.
    https: Option<String>,
    /// Names, domains such as .example.org, and addresses that nodes reach directly. The networks
    /// of the cluster are always added.
    #[serde(default)]
    no: Vec<String>,
    /// Path of a private file with USER:PASSWORD for the proxy, relative to this file.
    pub(super) credentials_file: Option<String>,
}

/// Returns the proxy, without the networks of the cluster.
pub(in crate::spec) fn proxy(file: Option<&Proxy>, report: &mut Report) -> goal::Proxy {
    let Some(Proxy { http, https, no, .. }) = file else { return goal::Proxy::default() };
    for (field, url) in [("http", http), ("https", https)] {
        if let Some(url) = url {
            packages::url(&format!("spec.proxy.{field}"), url, &["http", "https"], report);
        }
    }
    if http.is_none() && https.is_none() {
        report.error("spec.proxy", "the proxy has no URL", "write http, https or both");
    }
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || ".:/-_".contains(letter);
    // curl and apt know no asterisk.
    let no = Vec::from_iter(no.iter().map(|entry| entry.replacen("*.", ".", 1)));
    for (at, entry) in no.iter().enumerate() {
        if entry.is_empty() || entry.starts_with('-') || !entry.chars().all(is_plain) {
            let hint = "write one name or address in each item, and a domain as .example.org";
            report.error(&format!("spec.proxy.no[{at}]"), format!("{entry:?} is not a host"), hint);
        }
    }
    goal::Proxy { http: http.clone(), https: https.clone(), no }
}
