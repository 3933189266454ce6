//! Whether the node could start a pod: containerd answers, and has the programs for that.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_proto::diagnosis::{Cause, Malfunction};
use serde_json::Value;

use crate::host::systemd::ServiceState;
use crate::host::{Host, Result, within};
use crate::kubeadm::paths::KUBELET_CONF;
use crate::node::cni;

const CONFIG: &str = "/etc/containerd/config.toml";
const PLUGINS: &str = "/opt/cni/bin";
/// systemd's `PATH`.
const PROGRAMS: [&str; 4] = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"];
/// The kubelet gives up on the runtime much later, so the coordinator also asks the Node.
const PATIENCE: Duration = Duration::from_secs(4);

pub(super) async fn malfunctions(host: &dyn Host) -> Result<Vec<Malfunction>> {
    if host.read(KUBELET_CONF).await?.is_none()
        || !ServiceState::of(host, "containerd").await?.active()
    {
        return Ok(Vec::new());
    }
    let config = host.text(CONFIG).await?.unwrap_or_default();
    let mut found = missing_plugins(host, &config).await?;
    // An administrator's own runtime may be anywhere.
    if paths(&config, &["BinaryName", "runtime_path"]).is_empty() {
        let installed = names_in(host, PROGRAMS).await?;
        for name in ["runc", "containerd-shim-runc-v2"]
            .into_iter()
            .filter(|name| !installed.contains(*name))
        {
            let message = format!("none of {} has it", PROGRAMS.join(", "));
            found.push(Malfunction::new(Cause::RuntimeProgramMissing, name, message));
        }
    }
    if within(host, PATIENCE, host.image_names()).await.is_none() {
        let message = format!("it has not listed its images within {} s", PATIENCE.as_secs());
        found.push(Malfunction::new(Cause::RuntimeHangs, "containerd", message));
    }
    Ok(found)
}

async fn missing_plugins(host: &dyn Host, config: &str) -> Result<Vec<Malfunction>> {
    let Some(file) = cni::configurations(host).await?.into_iter().next() else {
        return Ok(Vec::new());
    };
    let network = host.text(&format!("{}/{file}", cni::FOLDER)).await?.unwrap_or_default();
    let directories = paths(config, &["bin_dir"]);
    let installed = names_in(host, directories.into_iter().chain([PLUGINS])).await?;
    let missing = plugins(&serde_json::from_str(&network).unwrap_or_default());
    let missing = missing.into_iter().filter(|name| !installed.contains(name));
    let malfunction = |name: String| {
        Malfunction::new(
            Cause::PluginMissing,
            &name,
            format!("{file} needs it, and {PLUGINS} lacks it"),
        )
    };
    Ok(missing.map(malfunction).collect())
}

/// Returns the programs that a network configuration runs.
fn plugins(network: &Value) -> BTreeSet<String> {
    let chain = network.get("plugins").and_then(Value::as_array);
    let mut names = BTreeSet::new();
    for plugin in chain.map_or_else(|| std::slice::from_ref(network), Vec::as_slice) {
        let text = |pointer| plugin.pointer(pointer).and_then(Value::as_str);
        names.extend(text("/type"));
        // flannel only prepares the configuration of these.
        if text("/type") == Some("flannel") {
            names.extend([
                text("/delegate/type").unwrap_or("bridge"),
                text("/ipam/type").unwrap_or("host-local"),
            ]);
        }
    }
    let is_name = |name: &&str| {
        name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
    };
    names.into_iter().filter(is_name).map(str::to_owned).collect()
}

/// Returns the texts in the settings of containerd whose keys start so.
fn paths<'a>(config: &'a str, keys: &[&str]) -> Vec<&'a str> {
    let settings =
        config.lines().map(str::trim).filter(|line| keys.iter().any(|key| line.starts_with(key)));
    let texts = settings.flat_map(|line| line.split(['"', '\'']).skip(1).step_by(2));
    texts.filter(|text| !text.is_empty()).collect()
}

async fn names_in(
    host: &dyn Host,
    directories: impl IntoIterator<Item = &str>,
) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for directory in Vec::from_iter(directories) {
        names.extend(host.list(directory).await?);
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn flannel_needs_its_delegates() {
        let network = json!({"plugins": [{"type": "flannel"}, {"type": "portmap"}]});
        assert_eq!(
            Vec::from_iter(plugins(&network)),
            ["bridge", "flannel", "host-local", "portmap"]
        );
        assert_eq!(Vec::from_iter(plugins(&json!({"type": "cilium-cni"}))), ["cilium-cni"]);
    }

    #[test]
    fn empty_default_is_no_path() {
        let config = "  BinaryName = ''\n  bin_dirs = ['/a', \"/b\"]\n";
        assert_eq!(paths(config, &["BinaryName", "bin_dir"]), ["/a", "/b"]);
    }
}
