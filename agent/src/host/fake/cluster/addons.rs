//! kubeadm's phase `addon`, with a ConfigMap and a workload for each add-on.

use quorate_proto::Secret;
use serde_json::{Value, json};

use super::kubeadm::Settings;
use super::{failure, objects, put};
use crate::host::fake::{State, printed};
use crate::host::{Command, Output, Result};

/// Replaces the objects of an add-on.
pub(super) fn install(state: &mut State, settings: &Settings, name: &str) -> Result<()> {
    rendered(settings, name).into_iter().try_for_each(|(path, object)| put(state, &path, object))
}

/// Runs the phase with `--print-manifest` or `--dry-run`.
pub(super) fn print(command: &Command) -> Output {
    let settings = Settings::of(command.stdin.as_ref().map(Secret::expose).unwrap_or_default());
    let objects = rendered(&settings, command.args.get(3).map_or("", String::as_str));
    if command.args.iter().any(|arg| arg == "--dry-run") {
        return printed(
            objects.map(|(_, it)| format!("[dryrun] Attached object:\n\t{it}\n")).concat(),
        );
    }
    if ["v1.30.", "v1.31."].iter().any(|minor| settings.version().starts_with(minor)) {
        return failure("can not mix '--config' with arguments [print-manifest]");
    }
    printed(objects.map(|(_, object)| format!("---\n{object}\n")).concat())
}

fn rendered(settings: &Settings, name: &str) -> [(String, Value); 2] {
    let (kind, data) = if name == "coredns" {
        ("Deployment", json!({"Corefile": format!("# of {}", settings.version())}))
    } else {
        let cluster = json!({"server": format!("https://{}", settings.endpoint())});
        let kubeconfig = json!({"clusters": [{"name": "default", "cluster": cluster}]}).to_string();
        let config = settings.kube_proxy().to_string();
        ("DaemonSet", json!({"config.conf": config, "kubeconfig.conf": kubeconfig}))
    };
    let image = format!("registry.k8s.io/{name}:{}", settings.version());
    let limits = json!({"limits": {"memory": "170Mi"}});
    let pod =
        json!({"spec": {"containers": [{"name": name, "image": image, "resources": limits}]}});
    let spec = json!({"selector": {"matchLabels": {"k8s-app": name}}, "template": pod});
    let object = |prefix: &str, version: &str, kind: &str, mut content: Value| {
        let metadata = json!({"name": name, "namespace": "kube-system"});
        objects::merge(
            &mut content,
            &json!({"apiVersion": version, "kind": kind, "metadata": metadata}),
        );
        (
            format!("/{prefix}/{version}/namespaces/kube-system/{kind}s/{name}").to_lowercase(),
            content,
        )
    };
    [
        object("api", "v1", "ConfigMap", json!({"data": data})),
        object("apis", "apps/v1", kind, json!({"spec": spec})),
    ]
}
