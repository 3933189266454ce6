//! Starts containerd without its damaged data.
//!
//! The containers of the node keep running until all their images are back, so the previous data can
//! return if one cannot be fetched.

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use quorate_proto::diagnosis::Cause;
use quorate_proto::goal::{Component, Images, KubeNode, Mending, RuntimeGoal};
use quorate_proto::{ActivityKind, Drift, Goal, Secret, image_names};
use serde_json::{Value, json};
use toml_edit::DocumentMut;

use super::components;
use super::replaced::{self, State};
use crate::goal::runtime::images;
use crate::goal::{Work, others_serve, own_file};
use crate::host::{ApiServer, Command, Host, HostError, Profile, Result, Unit, redacted};
use crate::kubernetes::{full_name, pods};
use crate::node::observe::{REBUILDING, log_of, log_of_exit};
use crate::node::{cni, drift};

const SCRIPT: &str = include_str!("runtime_data.sh");
const TIMEOUT: Duration = Duration::from_mins(30);
/// Beside the previous data once they can no longer return. It has the seconds that containers get to end.
const COMMITTED: &str = "committed";
const ROOT: &str = "/var/lib/containerd";

pub(super) async fn drifts(host: &dyn Host) -> Result<Vec<Drift>> {
    let mut log = log_of_exit(host, "containerd").await?;
    if log.is_empty() && host.image_names().await.is_err() {
        log = log_of(host, "containerd", false).await?;
    }
    if host.read(REBUILDING).await?.is_none() && !shows_damage(&log) {
        return Ok(Vec::new());
    }
    own_images(host).await?;
    // Its containers still run.
    Ok(vec![Drift::new(root(host).await?, "damaged", "moved aside; all pods restart").in_use()])
}

fn shows_damage(log: &[String]) -> bool {
    // Go then prints all its stacks, also those that use a sound database.
    let of_machine = [
        "out of memory",
        "cannot allocate",
        "new OS thread",
        "pthread_create",
        "SIGQUIT",
        "SIGABRT",
    ];
    log.iter()
        .any(|line| Cause::in_log_of("containerd", line) == Some(Cause::RuntimeDatabaseDamaged))
        && !log.iter().any(|line| of_machine.iter().any(|text| line.contains(text)))
}

pub(super) async fn rebuild(host: &dyn Host, work: &Work<'_>, goal: &Mending) -> Result<()> {
    let Mending { id, on, .. } = goal;
    let root = root(host).await?;
    let aside = match host.text(REBUILDING).await? {
        Some(aside) => aside,
        None => format!("{root}/damaged-{}", own_file::timestamp(host).await),
    };
    host.write(REBUILDING, aside.as_bytes(), 0o600).await?;
    let is_committed = host.read(&format!("{aside}/{COMMITTED}")).await?.is_some();
    if !is_committed && let Err(error) = Box::pin(prepare(host, work, on, &aside)).await {
        script(host, work, "undo", &aside, Vec::new()).await?;
        return Err(HostError::Refused(format!(
            "containerd keeps its damaged data, and its containers keep running, because {}",
            redacted(&error)
        )));
    }
    replaced::list(host, id, &root, &aside, State::Replaced).await?;
    work.progress.doing(ActivityKind::Own, "stopping the containers that containerd has lost");
    script(host, work, "finish", &aside, detachments(&cni::attachments(host).await?)).await?;
    let last = if on.is_control_plane() { Component::ApiServer } else { Component::Kubelet };
    components::await_return(host, work, last, on).await
}

/// Does all that can be undone.
async fn prepare(host: &dyn Host, work: &Work<'_>, on: &KubeNode, aside: &str) -> Result<()> {
    let pods = own_pods(host, on).await?;
    work.progress.doing(ActivityKind::Own, format!("moving containerd's data to {aside}"));
    script(host, work, "begin", aside, Vec::new()).await?;
    images::apply(host, work, &own_images(host).await?).await?;
    let mut present = BTreeSet::from_iter(host.image_names().await?);
    for pod in &pods {
        for (image, may_pull) in used_images(pod) {
            if !present.insert(image.clone()) {
                continue;
            }
            if !may_pull {
                return Err(HostError::Refused(format!(
                    "pod {} never pulls its image {image}",
                    full_name(pod)
                )));
            }
            images::pull(host, work, image).await?;
        }
    }
    if on.is_control_plane() {
        others_serve::wait(host, work, on).await?;
    }
    let periods = pods.iter().filter_map(|pod| pod.spec.as_ref()?.termination_grace_period_seconds);
    let grace_s = periods.max().unwrap_or_default().clamp(30, 300);
    host.write(&format!("{aside}/{COMMITTED}"), grace_s.to_string().as_bytes(), 0o600).await
}

async fn own_pods(host: &dyn Host, on: &KubeNode) -> Result<Vec<Pod>> {
    // After a power cut, the API server of this node cannot start.
    let at = if on.is_control_plane() {
        ApiServer::Endpoint(on.cluster.endpoint.to_string())
    } else {
        ApiServer::OfKubelet
    };
    pods::selected_at(host, &at, pods::of_node(&on.node)).await
}

/// Returns the images that a pod has started from, and whether it may pull each.
fn used_images(pod: &Pod) -> Vec<(String, bool)> {
    let (Some(spec), Some(status)) = (&pod.spec, &pod.status) else { return Vec::new() };
    let states = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    let started = BTreeSet::from_iter(
        states.filter(|state| !state.image_id.is_empty()).map(|state| &state.name),
    );
    let containers = spec.init_containers.iter().flatten().chain(&spec.containers);
    let used =
        containers.filter(|container| started.contains(&container.name) && !pods::has_ended(pod));
    let images = used.filter_map(|container| {
        let may_pull = container.image_pull_policy.as_deref() != Some("Never");
        let image = image_names::full(container.image.as_deref()?);
        Some((image, may_pull))
    });
    images.collect()
}

async fn own_images(host: &dyn Host) -> Result<Images> {
    let images = |goal| {
        if let Goal::Runtime(RuntimeGoal::Images(images)) = goal { Some(images) } else { None }
    };
    let unknown =
        || HostError::Refused("the node has no record of where its images come from".to_owned());
    drift::watched(host).await?.into_iter().find_map(images).ok_or_else(unknown)
}

/// Returns the directory of containerd's data, which an imported file may set.
async fn root(host: &dyn Host) -> Result<String> {
    let dump = host.output_of(&Command::new("containerd", &["config", "dump"])).await?;
    let config: DocumentMut = dump.parse().unwrap_or_default();
    let text = |key| config.get(key).and_then(|item| item.as_str());
    if text("state") != Some("/run/containerd") {
        return Err(HostError::Refused("containerd's state is not in /run/containerd".to_owned()));
    }
    Ok(text("root").unwrap_or(ROOT).trim_end_matches('/').to_owned())
}

/// Returns a file for each call of a CNI plugin that frees the address and the host ports of a sandbox.
/// Its lines are the plugin, the sandbox, its namespace and interface, the arguments, and the plugin's input.
fn detachments(attachments: &[cni::Attachment]) -> Vec<(String, Secret)> {
    let mut files = Vec::new();
    for attachment in attachments {
        let cni::Attachment { container_id, if_name, cni_args, .. } = attachment;
        let arguments =
            Vec::from_iter(cni_args.iter().map(|(key, value)| format!("{key}={value}"))).join(";");
        let mut interfaces =
            attachment.result.get("interfaces").and_then(Value::as_array).into_iter().flatten();
        let namespace =
            interfaces.find_map(|interface| interface.get("sandbox")?.as_str()).unwrap_or_default();
        let network = attachment.network();
        let plugins = network.get("plugins").and_then(Value::as_array).into_iter().flatten();
        for plugin in plugins.rev().filter_map(Value::as_object) {
            let program = plugin.get("type").and_then(Value::as_str).unwrap_or_default();
            let mut input = plugin.clone();
            input.extend(
                ["name", "cniVersion"].map(|key| (key.to_owned(), json!(network.get(key)))),
            );
            input.insert("runtimeConfig".to_owned(), json!(attachment.capability_args));
            input.insert("prevResult".to_owned(), attachment.result.clone());
            let text = format!(
                "{program}\n{container_id}\n{namespace}\n{if_name}\n{arguments}\n{}\n",
                json!(input)
            );
            files.push((format!("{:05}.del", files.len()), Secret::new(text)));
        }
    }
    files
}

async fn script(
    host: &dyn Host,
    work: &Work<'_>,
    stage: &str,
    aside: &str,
    mut files: Vec<(String, Secret)>,
) -> Result<()> {
    files.push(("runtime_data.sh".to_owned(), Secret::new(SCRIPT.to_owned())));
    let command =
        Command::new("sh", &["{dir}/runtime_data.sh", stage, aside, REBUILDING]).within(TIMEOUT);
    host.run_unit(&Unit::new(Profile::Hook, command).with_files(files), work.progress).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_images_that_have_run_are_needed() {
        let pod = json!({
            "spec": {"containers": [
                {"name": "a", "image": "r.test/a:1"},
                {"name": "b", "image": "r.test/b:1", "imagePullPolicy": "Never"},
                {"name": "typo", "image": "r.test/typo:1"}]},
            "status": {"containerStatuses": [{"name": "a", "imageID": "1"}, {"name": "b", "imageID": "2"}, {"name": "typo"}]},
        });
        let used = used_images(&serde_json::from_value(pod).unwrap());
        assert_eq!(used, [("r.test/a:1".to_owned(), true), ("r.test/b:1".to_owned(), false)]);
    }

    #[test]
    fn crash_for_lack_of_memory_is_no_damage() {
        let log = |first: &str| [first, "go.etcd.io/bbolt.(*DB).View"].map(str::to_owned);
        assert!(shows_damage(&log("panic: invalid page type")));
        assert!(!shows_damage(&log("fatal error: runtime: out of memory")));
    }
}
