//! Goal: containerd has the mirrors, authorities and credentials of registries. It reads them at
//! each pull, so it needs no restart.
//!
//! A registry that issues tokens gets only the credentials of a pull request, so the kubelet has
//! them too. The header in hosts.toml serves containerd's own pull of the sandbox image.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_proto::goal::Registry;
use quorate_proto::{ActivityKind, Drift, Finding, Secret};
use serde_json::{Map, json};
use toml_edit::{Array, Value};

use super::containerd::config::ignores_certs;
use crate::goal::Work;
use crate::goal::own_file::{self, WRITTEN};
use crate::host::{Host, HostError, Result};

pub(super) const FOLDER: &str = "/etc/containerd/certs.d";
/// Credentials in the format of Docker. The kubelet reads them again after five minutes.
const OF_KUBELET: &str = "/var/lib/kubelet/config.json";
/// The start of the last line, which has the credentials.
const AUTHORIZATION: &str = "  header.authorization = ";

pub(super) async fn check(host: &dyn Host, goal: &[Registry]) -> Result<Finding> {
    if !goal.is_empty() && ignores_certs(host).await? {
        let why = "the configuration of containerd has registry.mirrors or tls settings, with \
                   which it ignores spec.registries: move them there";
        return Ok(Finding::Refused { why: why.to_owned() });
    }
    let mut drifts = Vec::new();
    for registry in goal {
        let path = hosts(&registry.name);
        let found = host.text(&path).await?;
        if found.as_deref().is_some_and(|text| !own_file::is_own(text)) {
            let why = format!(
                "{path} has settings that would be lost: remove {} from spec.registries, or run \
                 `mv {path} /root`",
                registry.name
            );
            return Ok(Finding::Refused { why });
        }
        if !is_written(host, registry).await? {
            let found = if found.is_some() { "content differs" } else { "missing" };
            drifts.push(Drift::new(path, found, &registry.url));
        }
        if let Some(pem) = &registry.authority_pem {
            let path = authority(&registry.name);
            drifts.extend(own_file::drift(host, &path, pem, "as specified").await?);
        }
    }
    for name in former(host, goal).await? {
        drifts.push(Drift::new(hosts(&name), "not in cluster.yaml", "removed"));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &[Registry]) -> Result<()> {
    work.progress.doing(ActivityKind::Own, "configuring registries");
    for registry in goal {
        let Registry { name, authority_pem, credentials_of_s, .. } = registry;
        if let Some(pem) = authority_pem {
            own_file::put(host, &authority(name), pem).await?;
        }
        let mut text = text(host, registry).await?;
        let mut basic = None;
        if credentials_of_s.is_some() {
            let given = work.material.and_then(|material| material.registry_credentials.get(name));
            let why = || format!("the operation has no credentials for {name}: run it again");
            let given = given.ok_or_else(|| HostError::Refused(why()))?;
            text.extend([
                AUTHORIZATION,
                "\"Basic ",
                basic.insert(STANDARD.encode(given.expose())),
                "\"\n",
            ]);
        }
        set_for_kubelet(host, name, basic).await?;
        own_file::put_with_mode(host, &hosts(name), &text, 0o600).await?;
    }
    for name in former(host, goal).await? {
        set_for_kubelet(host, &name, None).await?;
        host.remove(&authority(&name)).await?;
        host.remove(&hosts(&name)).await?;
    }
    Ok(())
}

fn hosts(name: &str) -> String {
    format!("{FOLDER}/{name}/hosts.toml")
}

fn authority(name: &str) -> String {
    format!("{FOLDER}/{name}/quorate-ca.pem")
}

/// Returns hosts.toml without its credentials.
async fn text(host: &dyn Host, registry: &Registry) -> Result<String> {
    let Registry { name, url, authority_pem, credentials_of_s } = registry;
    // containerd reads these files only in a folder without hosts.toml.
    let former = host.list(&format!("{FOLDER}/{name}")).await?.into_iter();
    let former =
        former.filter(|file| file.ends_with(".crt")).map(|it| format!("{FOLDER}/{name}/{it}"));
    let authorities =
        Array::from_iter(former.chain(authority_pem.as_ref().map(|_| authority(name))));
    let url = Value::from(url);
    let lines = [
        // Otherwise containerd would try the registry after its mirror, with the same password.
        credentials_of_s.map(|_| format!("server = {url}")),
        Some(format!("[host.{url}]")),
        Some(r#"  capabilities = ["pull", "resolve"]"#.to_owned()),
        // Otherwise containerd appends /v2.
        registry.url.contains("/v2/").then(|| "  override_path = true".to_owned()),
        (!authorities.is_empty()).then(|| format!("  ca = {authorities}")),
        credentials_of_s.map(|time| format!("  # Of the file that was modified at {time}.")),
    ];
    Ok(format!("{WRITTEN}{}\n", Vec::from_iter(lines.into_iter().flatten()).join("\n")))
}

async fn is_written(host: &dyn Host, registry: &Registry) -> Result<bool> {
    let found = host.text(&hosts(&registry.name)).await?.unwrap_or_default();
    let (public, secret) = found.split_once(AUTHORIZATION).unwrap_or((&found, ""));
    let is_complete = match registry.credentials_of_s {
        Some(_) => !secret.is_empty() && credentials(host, &registry.name).await?.is_some(),
        None => secret.is_empty(),
    };
    Ok(public == text(host, registry).await? && is_complete)
}

/// Returns `USER:PASSWORD` in base64 for a registry, or for the full name of one of its images.
pub(super) async fn credentials(host: &dyn Host, name: &str) -> Result<Option<Secret>> {
    let file = of_kubelet(host).await?;
    let entry = file.get("auths").and_then(|all| all.get(name.split('/').next()?));
    Ok(entry.and_then(|it| it.get("auth")?.as_str()).map(|it| Secret::new(it.to_owned())))
}

async fn of_kubelet(host: &dyn Host) -> Result<Map<String, serde_json::Value>> {
    let Some(content) = host.read(OF_KUBELET).await? else { return Ok(Map::new()) };
    // The error of the parser may show a password.
    let invalid = || HostError::Refused(format!("{OF_KUBELET} is not valid JSON: correct it"));
    serde_json::from_slice(&content).ok().ok_or_else(invalid)
}

/// Sets the credentials of a registry, or removes those that quorate has set. Others stay.
async fn set_for_kubelet(host: &dyn Host, name: &str, basic: Option<String>) -> Result<()> {
    let former = of_kubelet(host).await?;
    let mut auths = former.get("auths").and_then(|it| it.as_object().cloned()).unwrap_or_default();
    let is_foreign = auths.get(name).is_some_and(|entry| entry.get("quorate").is_none());
    match basic {
        Some(basic) => drop(auths.insert(name.to_owned(), json!({"auth": basic, "quorate": true}))),
        None if is_foreign || auths.remove(name).is_none() => return Ok(()),
        None => {}
    }
    if is_foreign {
        own_file::copy(host, OF_KUBELET).await?;
    }
    let mut file = former.clone();
    file.insert("auths".to_owned(), auths.into());
    if file == former {
        return Ok(());
    }
    host.write(OF_KUBELET, json!(file).to_string().as_bytes(), 0o600).await
}

/// Returns the registries that quorate has configured, and that the goal does not have.
async fn former(host: &dyn Host, goal: &[Registry]) -> Result<Vec<String>> {
    let mut former = Vec::new();
    for name in host.list(FOLDER).await? {
        // The folder may also have files.
        let text = host.text(&hosts(&name)).await.ok().flatten().unwrap_or_default();
        if own_file::is_own(&text) && goal.iter().all(|registry| registry.name != name) {
            former.push(name);
        }
    }
    Ok(former)
}
