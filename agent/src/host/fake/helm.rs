//! Helm, whose every chart has one Deployment. The values `fail: hook` make an upgrade fail.

use serde_json::json;

use super::{State, failed, printed};
use crate::host::{HostError, Output};

pub(super) const PROGRAM: &str = "/usr/local/bin/helm-";

pub(super) fn run(state: &mut State, program: &str, args: &[&str]) -> Result<Output, HostError> {
    let option = |name| args.iter().filter_map(move |arg: &&str| arg.strip_prefix(name));
    let (["upgrade", _, name, ..] | ["uninstall", name, ..]) = args else {
        return Ok(printed(program.trim_start_matches(PROGRAM)));
    };
    let namespace = option("--namespace=").next().unwrap_or_default();
    let revisions = format!("/api/v1/namespaces/{namespace}/secrets/sh.helm.release.v1.{name}.v");
    let deployment = format!("/apis/apps/v1/namespaces/{namespace}/deployments/{name}");
    let values = Vec::from_iter(option("--values=").map(|path| state.text(path)));
    state.change(format!("helm {}", args.join(" ")))?;
    let objects = &mut state.cluster.shared().objects;
    if args.starts_with(&["uninstall"]) {
        objects.retain(|path, _| !path.starts_with(&revisions) && *path != deployment);
        return Ok(printed("uninstalled\n"));
    }
    let former = Vec::from_iter(objects.iter().filter(|(path, _)| path.starts_with(&revisions)));
    if former.iter().any(|(_, secret)| secret.to_string().contains("pending-")) {
        return Ok(failed(1, "Error: another operation is in progress\n"));
    }
    let revision = (former.len() + 1).to_string();
    let fails = values.iter().any(|text| text.contains("fail: hook"));
    let status = if fails { "failed" } else { "deployed" };
    let (mark, value) = option("--labels=").find_map(|it| it.split_once('=')).unwrap_or_default();
    let labels =
        json!({"owner": "helm", "name": name, "version": revision, "status": status, mark: value});
    objects.insert(format!("{revisions}{revision}"), json!({"metadata": {"labels": labels}}));
    let metadata = json!({
        "labels": {"app.kubernetes.io/managed-by": "Helm"},
        "annotations": {
            "meta.helm.sh/release-name": name,
            "meta.helm.sh/release-namespace": namespace,
            "values": values.join("---\n"),
        },
    });
    objects.insert(deployment, json!({"metadata": metadata, "spec": {}}));
    Ok(if fails { failed(1, "Error: a hook failed\n") } else { printed("deployed\n") })
}
