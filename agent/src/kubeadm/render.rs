//! The files that kubeadm would write on a node. A dry run of kubeadm creates them, so that its
//! defaults are not repeated here.

use std::collections::BTreeMap;

use kube::api::DynamicObject;

use quorate_proto::Secret;
use quorate_proto::goal::KubeNode;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::dialect::Dialect;
use super::manifest::{self, StaticPod};
use super::{PKI, config, patches};
use crate::host::{Command, Host, HostError, Result};

/// All phases of `kubeadm init` except those that write manifests and the kubelet's files.
const SKIPPED: &str = "preflight,certs,kubeconfig,wait-control-plane,upload-config,upload-certs,\
                       mark-control-plane,bootstrap-token,kubelet-finalize,addon,show-join-command";

/// All checks use the same folder.
static ONE_AT_A_TIME: Mutex<()> = Mutex::const_new(());

/// A folder that does not exist, because the result must not depend on the node. A worker has the
/// certificate of the authority without its key, which kubeadm would treat as an external
/// authority.
const NO_CERTIFICATES: &str = "/run/quorate/dry-run/pki";

/// Returns the configuration of kube-proxy that kubeadm would write to the cluster, with its
/// defaults.
///
/// # Errors
/// If kubeadm is not installed, or rejects the configuration.
pub async fn kube_proxy(host: &dyn Host, node: &KubeNode) -> Result<Value> {
    let objects = addon(host, node, "kube-proxy").await?;
    let config = objects.iter().find_map(|it| it.data.pointer("/data/config.conf")?.as_str());
    Ok(manifest::yaml(config.unwrap_or_default().as_bytes()))
}

/// Returns the objects that kubeadm would write to the cluster for `coredns` or `kube-proxy`.
pub(crate) async fn addon(
    host: &dyn Host,
    node: &KubeNode,
    name: &str,
) -> Result<Vec<DynamicObject>> {
    let prints = Dialect::of(node.cluster.version).prints_addons;
    let option = if prints { "--print-manifest" } else { "--dry-run" };
    let args = ["init", "phase", "addon", name, option, "--config", "/dev/stdin"];
    let one = ONE_AT_A_TIME.lock().await;
    let command = kubeadm(host, &args, with_patches(host, node, PKI).await?);
    let mut printed = host.run_remembered(&command).await?.success(&command)?;
    drop(one);
    if !prints {
        // A dry run indents the objects by a tab, and prints other lines between them.
        let lines = printed.lines().map(|line| line.strip_prefix('\t').unwrap_or("---"));
        printed = lines.collect::<Vec<_>>().join("\n");
    }
    let printed = without_reports(&printed);
    let objects = serde_saphyr::from_multiple::<Value>(&printed).ok().and_then(|documents| {
        let documents = documents.into_iter().filter(|it| !it.is_null());
        documents.map(serde_json::from_value).collect::<Result<Vec<_>, _>>().ok()
    });
    let unknown = || HostError::Refused(format!("`{}` has printed no manifest", command.line()));
    objects.filter(|objects| !objects.is_empty()).ok_or_else(unknown)
}

/// Returns the documents of an addon. kubeadm reports each patch between them, and writes no line
/// break between `---` and a patched document.
fn without_reports(printed: &str) -> String {
    let lines = printed.lines().filter(|line| !line.starts_with("[patches]"));
    let parted = |line: &str| match line.strip_prefix("---") {
        Some(first) => format!("---\n{first}\n"),
        None => format!("{line}\n"),
    };
    lines.map(parted).collect()
}

/// Returns the static pod of a component, such as `kube-apiserver`, that kubeadm would write.
///
/// # Errors
/// If kubeadm is not installed, or rejects the configuration.
pub async fn pod(host: &dyn Host, node: &KubeNode, component: &str) -> Result<StaticPod> {
    let manifest = file(host, node, &format!("{component}.yaml")).await?;
    Ok(StaticPod::parse(manifest.as_bytes()).unwrap_or_default())
}

/// Returns a file that kubeadm would write on the node: a manifest, the kubelet's `config.yaml`, or
/// its `kubeadm-flags.env`. The files are kept until kubeadm or the configuration changes.
///
/// # Errors
/// If kubeadm is not installed, or rejects the configuration.
pub async fn file(host: &dyn Host, node: &KubeNode, name: &str) -> Result<String> {
    let _one = ONE_AT_A_TIME.lock().await;
    let folder = dry_run(host, with_patches(host, node, NO_CERTIFICATES).await?).await?;
    let missing = || HostError::Refused(format!("the dry run of kubeadm has written no {name}"));
    let text = host.text(&format!("{folder}/{name}")).await?.ok_or_else(missing)?;
    Ok(text.replace(NO_CERTIFICATES, PKI))
}

/// Returns the static pods that kubeadm writes for a stored ClusterConfiguration, on the node with
/// this name and the API server of this manifest.
pub(crate) async fn stored_pods(
    host: &dyn Host,
    stored: &Value,
    name: &str,
    api_server: &StaticPod,
) -> Result<BTreeMap<String, Value>> {
    let port = api_server.arg("secure-port").and_then(|port| port.parse::<u16>().ok());
    let address = api_server.arg("advertise-address");
    let init = json!({
        "apiVersion": stored["apiVersion"],
        "kind": "InitConfiguration",
        "localAPIEndpoint": {"advertiseAddress": address, "bindPort": port},
        "nodeRegistration": {"name": name, "criSocket": "unix:///run/containerd/containerd.sock"},
    });
    let mut cluster = stored.clone();
    config::move_certificates(&mut cluster, NO_CERTIFICATES);
    let _one = ONE_AT_A_TIME.lock().await;
    let folder = dry_run(host, format!("{init}\n---\n{cluster}\n")).await?;
    let mut pods = BTreeMap::new();
    for component in manifest::COMPONENTS {
        let text = host.text(&format!("{folder}/{component}.yaml")).await?;
        let pod = text.map(|text| manifest::yaml(text.replace(NO_CERTIFICATES, PKI).as_bytes()));
        pods.extend(pod.map(|pod| (component.to_owned(), pod)));
    }
    Ok(pods)
}

/// Writes the patches for a dry run, and returns its configuration.
async fn with_patches(host: &dyn Host, node: &KubeNode, certificates: &str) -> Result<String> {
    let parent = format!("{}-patches", host.remembered_files());
    patches::place(host, &parent, &node.cluster.custom).await?;
    Ok(config::of_dry_run(node, certificates, &parent))
}

/// Returns the folder of the files that kubeadm writes for a configuration.
async fn dry_run(host: &dyn Host, config: String) -> Result<String> {
    let args = ["init", "--dry-run", "--config", "/dev/stdin", "--skip-phases", SKIPPED];
    let command = kubeadm(host, &args, config);
    let printed = host.run_remembered(&command).await?.success(&command)?;
    let folder = folder(&printed, host.remembered_files());
    remove_others(host, folder).await?;
    Ok(folder.to_owned())
}

/// Returns a command that reads its configuration from standard input. Each dry run replaces the
/// files of the last one, so that a front end cannot fill /run with checks of different
/// configurations. They have no secrets.
fn kubeadm(host: &dyn Host, args: &[&str], config: String) -> Command {
    Command {
        stdin: Some(Secret::new(config)),
        env: vec![("KUBEADM_INIT_DRYRUN_DIR".to_owned(), host.remembered_files().to_owned())],
        ..Command::new("kubeadm", args)
    }
}

/// Returns the folder of the files, from the output of a dry run. Up to 1.31 each dry run creates a
/// folder in the given one.
fn folder<'a>(printed: &'a str, given: &'a str) -> &'a str {
    let mut paths = printed.split('"').filter_map(|text| text.strip_suffix("/config.yaml"));
    paths.rfind(|path| path.starts_with(given)).unwrap_or(given)
}

/// Removes the folders of earlier dry runs.
async fn remove_others(host: &dyn Host, folder: &str) -> Result<()> {
    let Some((parent, own)) = folder.rsplit_once('/').filter(|_| folder != host.remembered_files())
    else {
        return Ok(());
    };
    for name in host.list(parent).await?.iter().filter(|name| *name != own) {
        let remove = Command::new("rm", &["--recursive", "--", &format!("{parent}/{name}")]);
        host.output_of(&remove).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_proto::goal::Entry;

    use super::*;
    use crate::host::REMEMBERED_FILES as FOLDER;
    use crate::host::fake::FakeHost;
    use crate::kubeadm::sample;

    #[tokio::test]
    async fn older_kubeadm_prints_kube_proxy_in_a_dry_run() {
        let host = FakeHost::with_packages(&["kubeadm"]);
        let mut node = sample::node(Entry::Init);
        let newer = kube_proxy(&host, &node).await.unwrap();
        assert!(newer.is_object(), "{newer}");
        node.cluster.version = "v1.30.14".parse().unwrap();
        assert_eq!(kube_proxy(&host, &node).await.unwrap(), newer);
    }

    #[test]
    fn patched_document_gets_its_own_line() {
        let printed = "[patches] Applied patch\n---kind: A\n---\nkind: B\n";
        assert_eq!(without_reports(printed), "---\nkind: A\n---\n\nkind: B\n");
    }

    #[test]
    fn folder_of_a_dry_run_is_in_its_output() {
        let line = |path: &str| {
            format!(
                "[kubelet-start] Writing kubelet configuration to file \"{path}/config.yaml\"\n"
            )
        };
        let older = format!("{FOLDER}/tmp/kubeadm-init-dryrun2717");
        assert_eq!(folder(&line(&older), FOLDER), older);
        assert_eq!(folder(&line(FOLDER), FOLDER), FOLDER);
        assert_eq!(folder("", FOLDER), FOLDER);
    }
}
