//! Finds the secrets that a valid specification can still contain, so that they are left out of plans
//! and of the cluster's record: in inline values, arguments, comments, and the plugin's manifest.

use std::collections::BTreeSet;

use quorate_proto::redact::{HIDDEN, masked, names_secret};
use quorate_proto::{Drift, Finding};
use serde_json::Value;

use super::checks::api_server_files::is_secret_variable;
use super::parser::yaml;
use super::{ClusterSpec, Plugin};

/// Replaces a secret in a specification. Unlike [`HIDDEN`], it is a valid argument.
const OMITTED: &str = "secret-omitted";
/// The start of the digest by which the goal of an add-on identifies an input.
const DIGEST: &str = "sha256 ";

/// Returns whether a value is a secret. Many settings of Kubernetes only mention one, such as
/// `authorization-mode`, while the values of charts have any names.
fn is_secret(name: &str, value: &str, is_of_addon: bool) -> bool {
    let name = name.to_ascii_lowercase().replace(['-', '_'], "");
    let ends = ["password", "passwd", "secret", "token", "apikey", "secretkey", "accesskey"];
    let refers = name.starts_with("existing") || name.ends_with("name");
    let may_be = ends.iter().any(|end| name.ends_with(end)) || is_of_addon;
    let value = without_digests(value);
    masked(&value) != value || (may_be && !refers && is_secret_variable(&name, &value))
}

/// The digests of images and archives have the shape of a key.
fn without_digests(text: &str) -> String {
    let words = text.split_inclusive(|it: char| !it.is_ascii_hexdigit());
    let shortened = words.map(|word| word.get(63..).unwrap_or(word));
    shortened.collect()
}

/// Returns the values in `NAME=VALUE` and `NAME: VALUE` that are secrets.
fn assigned(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices([':', '=']).filter_map(|(at, _)| {
        let name = text.get(..at)?.rsplit([' ', '{', ',', '#']).next()?;
        let value = text.get(at + 1..)?.split_whitespace().next()?;
        let value = value.trim_matches(['"', '\'', ',', '}', ']']);
        is_secret(name.trim_matches('"'), value, false).then_some(value)
    })
}

/// Returns whether a path is in the settings of an add-on, which the service and repairs do not use.
pub(crate) fn is_of_addon(path: &str) -> bool {
    ["spec.addons", "spec.network.plugin."].iter().any(|start| path.starts_with(start))
}

/// Replaces the secrets below a path, and adds each with its path to `found`.
fn omit(value: &mut Value, name: &str, path: &str, found: &mut Vec<(String, String)>) {
    let variable = value["name"].as_str().map(str::to_owned);
    let text = match value {
        Value::Array(items) => return items.iter_mut().for_each(|it| omit(it, name, path, found)),
        Value::Object(fields) => {
            return fields.iter_mut().for_each(|(key, field)| {
                let name = variable.as_ref().filter(|_| key == "value").unwrap_or(key);
                let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                omit(field, name, &path, found);
            });
        }
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Null | Value::Bool(_) => return,
    };
    let is_free = is_of_addon(path) && path.contains(".values.") && value.is_string();
    if is_secret(name, &text, is_free) || assigned(&text).next().is_some() {
        *value = without_secret(&text).into();
        found.push((path.to_owned(), text));
    }
}

/// Keeps the rest of a URL or of `NAME=VALUE`, so that the setting stays valid.
fn without_secret(text: &str) -> String {
    let (masked, part) = (masked(text), assigned(text).next());
    let shown = if let Some(part) = part.filter(|_| masked == text) {
        text.split(part).next().unwrap_or_default().to_owned() + OMITTED
    } else {
        Vec::from_iter(masked.split('*').filter(|it| !it.is_empty())).join(OMITTED)
    };
    if shown.contains(OMITTED) && !text.contains('\n') { shown } else { OMITTED.to_owned() }
}

/// Saves the parsing of thousands of nodes.
fn may_have_any(text: &str) -> bool {
    names_secret(text) || text.to_ascii_lowercase().contains("access") || masked(text) != text
}

fn in_comments(text: &str) -> impl Iterator<Item = &str> {
    let comments = text.lines().filter_map(|line| Some(line.split_once('#')?.1));
    comments
        .flat_map(|it| assigned(it).chain(it.split(' ').filter(|word| is_secret("", word, false))))
}

/// Returns the text of a specification without its secrets, and their paths. Only a text with
/// secrets loses its layout and its comments.
pub(crate) fn without_secrets(text: &str) -> (String, BTreeSet<String>) {
    if !may_have_any(text) {
        return (text.to_owned(), BTreeSet::new());
    }
    let (mut document, mut found) = (yaml::value(text), Vec::new());
    omit(&mut document, "", "", &mut found);
    if found.is_empty() && in_comments(text).next().is_none() {
        return (text.to_owned(), BTreeSet::new());
    }
    let paths = found.into_iter().map(|(path, _)| path).collect();
    (serde_saphyr::to_string(&document).unwrap_or_default(), paths)
}

/// Returns a manifest without its Secrets and secret values, and those; `None` if it has none.
pub(crate) fn manifest_without_secrets(text: &str) -> Option<(String, Vec<String>)> {
    let (mut objects, mut found) = (yaml::documents(text).ok()?, Vec::new());
    for object in &mut objects {
        let is_a_secret = object.get("kind").is_some_and(|kind| kind == "Secret");
        for key in ["data", "stringData"].into_iter().filter(|_| is_a_secret) {
            let data = object.as_object_mut().and_then(|it| it.remove(key)).unwrap_or_default();
            let texts = data.as_object().into_iter().flatten().filter_map(|it| it.1.as_str());
            found.extend(texts.map(|text| (String::new(), text.to_owned())));
        }
        omit(object, "", "", &mut found);
    }
    let text = Vec::from_iter(objects.iter().map(Value::to_string)).join("\n---\n");
    (!found.is_empty()).then(|| (text, found.into_iter().map(|(_, it)| it).collect()))
}

/// The secrets in a specification, line by line.
#[derive(Debug)]
pub(crate) struct Secrets(BTreeSet<String>);

impl Secrets {
    pub(crate) fn of(spec: &ClusterSpec) -> Self {
        let mut found = Vec::new();
        if may_have_any(&spec.text) {
            omit(&mut yaml::value(&spec.text), "", "", &mut found);
        }
        let mut values = Vec::from_iter(found.into_iter().map(|(_, value)| value));
        values.extend(in_comments(&spec.text).map(str::to_owned));
        if let Plugin::Manifest { manifest, .. } = &spec.plugin {
            values.extend(manifest_without_secrets(&manifest.yaml).into_iter().flat_map(|it| it.1));
        }
        let lines = values.iter().flat_map(|it| it.lines()).map(|line| line.trim().to_owned());
        Self(lines.filter(|line| !line.is_empty()).collect())
    }

    /// Hides each secret where it is no part of a longer word: a password may be `admin`.
    fn hide(&self, text: &mut String) {
        let is_word = |it: char| it.is_alphanumeric() || "-_./".contains(it);
        for secret in &self.0 {
            let mut parts = text.split(secret.as_str());
            let mut shown = parts.next().unwrap_or_default().to_owned();
            for after in parts {
                let is_part = shown.ends_with(is_word) || after.starts_with(is_word);
                shown.extend([if is_part { secret } else { HIDDEN }, after]);
            }
            *text = shown;
        }
    }

    /// Hides them in goals, and the digests against which a reader could test guesses.
    pub(crate) fn hide_in_goals(&self, value: &mut Value) {
        match value {
            Value::String(text) if text.starts_with(DIGEST) => HIDDEN.clone_into(text),
            Value::String(text) => self.hide(text),
            Value::Array(items) => items.iter_mut().for_each(|it| self.hide_in_goals(it)),
            Value::Object(fields) => fields.values_mut().for_each(|it| self.hide_in_goals(it)),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    /// Does the same for differences, where a node may also report a previous secret.
    pub(crate) fn hide_in_finding(&self, finding: &mut Finding) {
        let Finding::Drifted(drifts) = finding else { return };
        for Drift { what, found, wanted, .. } in drifts {
            let name = what.rsplit([' ', '.']).next().unwrap_or_default();
            let is_secret_in = |text: &str| {
                let mut inner = Vec::new();
                omit(&mut serde_json::from_str(text).unwrap_or_default(), "", "", &mut inner);
                let is_named = !text.contains(' ') && is_secret(name, text, false);
                (is_named && !is_secret("", text, false)) || !inner.is_empty()
            };
            let has_both = found.starts_with(DIGEST) && wanted.starts_with(DIGEST);
            for (text, word) in [(found, "previous content"), (wanted, "changed")] {
                if text.starts_with(DIGEST) {
                    (if has_both { word } else { "set" }).clone_into(text);
                } else if is_secret_in(text) {
                    HIDDEN.clone_into(text);
                }
                self.hide(text);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_only_mention_secrets_stay() {
        let text = "# The token file is on the nodes.\nspec:\n  kubeadm:\n    extraArgs:\n      \
                    apiServer: {authorization-mode: 'Node,RBAC', token-auth-file: /etc/tokens,\n        \
                    service-account-max-token-expiration: 24h, enable-bootstrap-token-auth: true}\n  \
                    addons: [{name: a, values: {existingSecret: db, secretName: tls, replicas: 2}}]\n";
        let text = format!("{text}  image: a@sha256:{0}\n  sha256: {0}\n", "5e".repeat(32));
        assert_eq!(without_secrets(&text), (text.clone(), BTreeSet::new()));
    }

    #[test]
    fn short_password_leaves_other_words() {
        let mut text = "password: admin, in admin-kubeconfig".to_owned();
        Secrets(["admin".to_owned()].into()).hide(&mut text);
        assert_eq!(text, "password: (secret), in admin-kubeconfig");
    }
}
