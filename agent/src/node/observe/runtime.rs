//! Whether the node could start a pod: containerd answers, and has the programs for that.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join;
use quorate_proto::diagnosis::{Cause, Malfunction};
use serde_json::Value;
use toml_edit::{DocumentMut, Item};

use super::log_of;
use crate::host::systemd::ServiceState;
use crate::host::{Host, Result, within};
use crate::kubeadm::paths::KUBELET_CONF;
use crate::node::cni;

/// The second one repeats what the imports of an administrator set in quorate's tables.
const CONFIGS: [&str; 2] = ["/etc/containerd/config.toml", "/etc/containerd/quorate.import"];
const PLUGINS: &str = "/opt/cni/bin";
/// Exists while containerd's data are moved aside, and its previous containers may run.
pub(crate) const REBUILDING: &str = "/run/quorate/rebuilding-runtime";
/// systemd's `PATH`.
const PROGRAMS: [&str; 4] = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"];
/// The kubelet gives up on the runtime much later, so the coordinator also asks the Node.
const PATIENCE: Duration = Duration::from_secs(4);

pub(super) async fn malfunctions(host: &dyn Host) -> Result<Vec<Malfunction>> {
    if host.read(REBUILDING).await?.is_some() {
        let message = "its repair was interrupted".to_owned();
        return Ok(vec![Malfunction::new(Cause::RuntimeDatabaseDamaged, "containerd", message)]);
    }
    if host.read(KUBELET_CONF).await?.is_none()
        || !ServiceState::of(host, "containerd").await?.active()
    {
        return Ok(Vec::new());
    }
    let mut settings = Settings::default();
    for path in CONFIGS {
        let document: DocumentMut =
            host.text(path).await?.unwrap_or_default().parse().unwrap_or_default();
        settings.read("", document.as_item());
    }
    let mut found = missing_plugins(host, &settings).await?;
    // An administrator's own runtime may be anywhere.
    if !settings.has_own_runtime {
        for name in
            missing(host, &PROGRAMS, ["runc", "containerd-shim-runc-v2"].map(str::to_owned).into())
                .await
        {
            let message = format!("none of {} has it", PROGRAMS.join(", "));
            found.push(Malfunction::new(Cause::RuntimeProgramMissing, &name, message));
        }
    }
    // Its CRI can hang while its own API answers.
    let answers = within(host, PATIENCE, join(host.image_names(), host.list_sandboxes())).await;
    // It keeps running without the plugins that need its database.
    if let Some((Err(_), Err(_))) = answers {
        let cause = Cause::RuntimeDatabaseDamaged;
        let mut log = log_of(host, "containerd", false).await?.into_iter();
        let line = log.find(|line| Cause::in_log_of("containerd", line) == Some(cause));
        found.extend(line.map(|line| Malfunction::new(cause, "containerd", line)));
    }
    if answers.is_none() {
        let message =
            format!("it has not listed its images and pods within {} s", PATIENCE.as_secs());
        found.push(Malfunction::new(Cause::RuntimeHangs, "containerd", message));
    }
    Ok(found)
}

async fn missing_plugins(host: &dyn Host, settings: &Settings) -> Result<Vec<Malfunction>> {
    let Some(file) = cni::configurations(host).await?.into_iter().next() else {
        return Ok(Vec::new());
    };
    let network = host.text(&format!("{}/{file}", cni::FOLDER)).await?.unwrap_or_default();
    let directories = settings.plugin_directories.iter().map(String::as_str);
    let directories = Vec::from_iter(directories.chain([PLUGINS]));
    let mut needed = plugins(&serde_json::from_str(&network).unwrap_or_default());
    needed.extend((!settings.has_internal_loopback).then(|| "loopback".to_owned()));
    let malfunction = |name: String| {
        Malfunction::new(
            Cause::PluginMissing,
            &name,
            format!("the network of {file} needs it, and {PLUGINS} lacks it"),
        )
    };
    Ok(missing(host, &directories, needed).await.into_iter().map(malfunction).collect())
}

/// Returns the programs that a network configuration runs.
fn plugins(network: &Value) -> BTreeSet<String> {
    let chain = network.get("plugins").and_then(Value::as_array);
    let mut names = BTreeSet::new();
    for plugin in chain.map_or_else(|| std::slice::from_ref(network), Vec::as_slice) {
        let text = |pointer| plugin.pointer(pointer).and_then(Value::as_str);
        names.extend(text("/type").into_iter().chain(text("/ipam/type")));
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

/// Where containerd looks for programs.
#[derive(Default)]
struct Settings {
    plugin_directories: Vec<String>,
    has_own_runtime: bool,
    has_internal_loopback: bool,
}

impl Settings {
    /// The tables that have these keys differ between the versions of containerd.
    fn read(&mut self, path: &str, item: &Item) {
        if let Some(table) = item.as_table_like() {
            table.iter().for_each(|(key, child)| self.read(&format!("{path}.{key}"), child));
        }
        let list = item.as_array().into_iter().flatten().filter_map(|value| value.as_str());
        let mut texts = list.chain(item.as_str()).filter(|text| !text.is_empty());
        match path.rsplit('.').next().unwrap_or_default() {
            "bin_dir" | "bin_dirs" => self.plugin_directories.extend(texts.map(str::to_owned)),
            "BinaryName" | "runtime_path" if path.contains(".runtimes.runc.") => {
                self.has_own_runtime |= texts.next().is_some();
            }
            "default_runtime_name" => self.has_own_runtime |= texts.any(|name| name != "runc"),
            "use_internal_loopback" => self.has_internal_loopback = item.as_bool() == Some(true),
            _ => {}
        }
    }
}

/// Returns the programs that no directory has. An empty file or a dangling link is no program.
async fn missing(
    host: &dyn Host,
    directories: &[&str],
    mut names: BTreeSet<String>,
) -> BTreeSet<String> {
    for directory in directories {
        for name in names.clone() {
            if host
                .read_part(&format!("{directory}/{name}"), 0, 1)
                .await
                .is_ok_and(|start| !start.is_empty())
            {
                names.remove(&name);
            }
        }
    }
    names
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
    fn only_the_default_runtime_counts() {
        let config = "[cni]\nbin_dirs = [\n '/a',\n '/b',\n]\n[cri.runtimes]\n\
                      runc.options.BinaryName = ''\nnvidia.options.BinaryName = '/c'\n";
        let mut settings = Settings::default();
        settings.read("", config.parse::<DocumentMut>().unwrap().as_item());
        assert_eq!(settings.plugin_directories, ["/a", "/b"]);
        assert!(!settings.has_own_runtime);
    }
}
