//! The files that kubeadm would write on a node. A dry run of kubeadm creates them, so that its
//! defaults are not repeated here.

use kube::api::DynamicObject;
use quorate_proto::Secret;
use quorate_proto::goal::KubeNode;
use serde_json::Value;
use tokio::sync::Mutex;

use super::dialect::Dialect;
use super::manifest::{self, StaticPod};
use super::{PKI, config};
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
    let command = kubeadm(host, &args, config::init(node, None));
    let mut printed = host.run_remembered(&command).await?.success(&command)?;
    if !prints {
        // A dry run indents the objects by a tab, and prints other lines between them.
        let lines = printed.lines().map(|line| line.strip_prefix('\t').unwrap_or("---"));
        printed = lines.collect::<Vec<_>>().join("\n");
    }
    let objects = serde_saphyr::from_multiple::<Value>(&printed).ok().and_then(|documents| {
        let documents = documents.into_iter().filter(|it| !it.is_null());
        documents.map(serde_json::from_value).collect::<Result<Vec<_>, _>>().ok()
    });
    let unknown = || HostError::Refused(format!("`{}` has printed no manifest", command.line()));
    objects.filter(|objects| !objects.is_empty()).ok_or_else(unknown)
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
    let args = ["init", "--dry-run", "--config", "/dev/stdin", "--skip-phases", SKIPPED];
    let command = kubeadm(host, &args, config::init_in(node, NO_CERTIFICATES));
    let _one = ONE_AT_A_TIME.lock().await;
    let printed = host.run_remembered(&command).await?.success(&command)?;
    let folder = folder(&printed, host.remembered_files());
    remove_others(host, folder).await?;
    let missing = || HostError::Refused(format!("the dry run of kubeadm has written no {name}"));
    let text = host.text(&format!("{folder}/{name}")).await?.ok_or_else(missing)?;
    Ok(text.replace(NO_CERTIFICATES, PKI))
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
