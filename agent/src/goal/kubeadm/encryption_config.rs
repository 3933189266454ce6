//! Goal: a control plane has the file with which its API server encrypts Secrets.
//!
//! Control planes share the key for tokens of service accounts, `sa.key`. The keys for Secrets are
//! derived from it and its predecessors, so they are the same on all of them. Former files stay,
//! since a former manifest may be restored.

use quorate_proto::goal::{KubeNode, encryption_keys, encryption_path};
use quorate_proto::{ActivityKind, Drift, Finding, Secret};
use serde_json::{Value, json};

use crate::goal::Work;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::keyring::{Keyring, SA_KEY, Seed};
use crate::kubeadm::{PKI, manifest};

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let keyring = Keyring::read(host).await?;
    let api_server = manifest::read(host, "kube-apiserver").await?.unwrap_or_default();
    let used = api_server.arg("encryption-provider-config").unwrap_or_default();
    if encryption_keys(used).is_some()
        && host.read(used).await?.is_some_and(|file| !is_derived(&file, &keyring))
    {
        let why = format!(
            "{SA_KEY} has changed since Secrets were encrypted, and their key is derived from it: \
             restore it from a backup or another control plane"
        );
        return Ok(Finding::Refused { why });
    }
    let keys = &node.cluster.encryption;
    let path = encryption_path(keys);
    let found = match host.text(&path).await?.map(Secret::new) {
        None => "missing",
        found if found == text(&keyring, keys) => return Ok(Finding::Satisfied),
        Some(_) => "content differs",
    };
    Ok(Finding::Drifted(vec![Drift::new(path, found, "derived from sa.key")]))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let keys = &node.cluster.encryption;
    work.progress.doing(ActivityKind::Own, format!("writing {}", encryption_path(keys)));
    write(host, &Keyring::read(host).await?, keys).await
}

/// Writes all existing files again, after a change of the keyring.
pub(in crate::goal) async fn refresh(host: &dyn Host, keyring: &Keyring) -> Result<()> {
    let directory = format!("{PKI}/encryption");
    for file in host.list(&directory).await? {
        if let Some(keys) = encryption_keys(&format!("{directory}/{file}")) {
            write(host, keyring, &keys).await?;
        }
    }
    Ok(())
}

async fn write(host: &dyn Host, keyring: &Keyring, keys: &[u16]) -> Result<()> {
    let text = text(keyring, keys).ok_or_else(|| {
        HostError::Refused(format!("{SA_KEY} is missing: copy it from another control plane"))
    })?;
    host.write(&encryption_path(keys), text.expose().as_bytes(), 0o600).await
}

/// Returns whether a file is that of any stage of a rotation, so that its replacement loses no key.
fn is_derived(file: &[u8], keyring: &Keyring) -> bool {
    let yields = |key: &Value| {
        let name = key["name"].as_str().unwrap_or_default();
        let mut derived = keyring.seeds.iter().filter_map(|seed| seed.derive(name));
        derived.any(|secret| key["secret"] == secret.expose())
    };
    let is_known = |provider: &Value| {
        let keys = provider.pointer("/secretbox/keys").and_then(Value::as_array);
        provider.get("identity").is_some() || keys.is_some_and(|keys| keys.iter().all(yields))
    };
    let found: Value = serde_json::from_slice(file).unwrap_or_default();
    let providers = found.pointer("/resources/0/providers").and_then(Value::as_array);
    providers.is_some_and(|all| all.iter().all(is_known) && found == configuration(all))
}

/// Returns the EncryptionConfiguration with these keys.
fn text(keyring: &Keyring, keys: &[u16]) -> Option<Secret> {
    keyring.signing.as_ref()?;
    let providers: Option<Vec<Value>> =
        keys.iter().map(|number| provider(keyring, *number)).collect();
    Some(Secret::new(format!("{:#}\n", configuration(&providers?))))
}

fn configuration(providers: &[Value]) -> Value {
    json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": providers}],
    })
}

fn provider(keyring: &Keyring, number: u16) -> Option<Value> {
    if number == 0 {
        return Some(json!({"identity": {}}));
    }
    let key = |seed: &Seed| {
        let name = keyring.key_name(seed, number);
        Some(json!({"name": name, "secret": seed.derive(&name)?}))
    };
    let keys: Option<Vec<Value>> = keyring.seeds_in_use().into_iter().map(key).collect();
    Some(json!({"secretbox": {"keys": keys?}}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_number_has_a_key_of_its_own() {
        let key = |source: &str, number| {
            let provider = provider(&Keyring::parse("", source).unwrap(), number).unwrap();
            provider.pointer("/secretbox/keys/0/secret").unwrap().clone()
        };
        assert!(key("PEM", 1) != key("PEM", 2) && key("PEM", 1) != key("OTHER", 1));
    }
}
