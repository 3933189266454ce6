//! The settings with which CoreDNS worked at the end of the last complete run. They are recorded in
//! the cluster, because any control plane may be asked to put them back.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::ResourceExt as _;
use kube::api::{DeleteParams, Patch};
use quorate_proto::{ActivityKind, Drift, stored};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::goal::Work;
use crate::host::{Host, HostError, Result};
use crate::kubernetes::workloads::Id;
use crate::kubernetes::{SYSTEM, by_quorate, config_maps, list, namespaced, pods, unless_gone};

const NAME: &str = "coredns";
const WORKING: &str = "quorate-coredns-working";
const REPLACED: &str = "quorate-coredns-replaced";
const KEY: &str = "settings.json";

#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct Settings {
    corefile: String,
    image: String,
    replicas: usize,
}

/// Returns the present settings, and whether all pods are ready with them.
async fn present(host: &dyn Host) -> Result<Option<(Settings, bool)>> {
    let Some(dns) = Id::coredns().get(host).await? else { return Ok(None) };
    let containers = dns.template.spec.iter().flat_map(|spec| &spec.containers);
    let image = containers.filter(|it| it.name == NAME).find_map(|it| it.image.clone());
    let corefile = config_maps::value(host, NAME, "Corefile").await?;
    let works = dns.is_observed && dns.ready > 0 && dns.ready.min(dns.updated) >= dns.desired;
    let settings = |(corefile, image)| Settings { corefile, image, replicas: dns.desired };
    Ok(corefile.zip(image).map(|found| (settings(found), works)))
}

async fn recorded(host: &dyn Host) -> Result<Option<Settings>> {
    let json = config_maps::value(host, WORKING, KEY).await?;
    let read = json.map(|json| stored::read(&format!("ConfigMap {WORKING}"), json.as_bytes()));
    read.transpose().map_err(|error| HostError::of_format(&error))
}

async fn write(host: &dyn Host, name: &str, settings: &Settings) -> Result<()> {
    config_maps::record(host, name, json!({KEY: stored::document(settings).to_string()})).await
}

pub(in crate::goal) async fn record(host: &dyn Host) -> Result<()> {
    let Some((settings, true)) = present(host).await? else { return Ok(()) };
    if recorded(host).await?.as_ref() == Some(&settings) {
        return Ok(());
    }
    write(host, WORKING, &settings).await
}

/// Returns the present settings and the wanted ones, if they differ.
async fn change(host: &dyn Host) -> Result<Option<[Settings; 2]>> {
    let Some(((found, _), mut wanted)) = present(host).await?.zip(recorded(host).await?) else {
        return Ok(None);
    };
    // An autoscaler may set them.
    if found.replicas > 0 {
        wanted.replicas = found.replicas;
    }
    Ok((found != wanted).then_some([found, wanted]))
}

pub(super) async fn drifts(host: &dyn Host) -> Result<Vec<Drift>> {
    let wanted = format!("put back, with a copy in ConfigMap {REPLACED}");
    let drift = |_| Drift::new("settings of CoreDNS", "changed since it worked", wanted);
    Ok(Vec::from_iter(change(host).await?.map(drift)))
}

pub(super) async fn put_back(host: &dyn Host, work: &Work<'_>) -> Result<()> {
    let Some([found, wanted]) = change(host).await? else { return Ok(()) };
    work.progress.doing(ActivityKind::Own, format!("copying the settings to ConfigMap {REPLACED}"));
    write(host, REPLACED, &found).await?;
    let corefile = Patch::Merge(json!({"data": {"Corefile": wanted.corefile}}));
    namespaced::<ConfigMap>(host, SYSTEM).await?.patch(NAME, &by_quorate(), &corefile).await?;
    let pod = json!({"spec": {"containers": [{"name": NAME, "image": wanted.image}]}});
    let spec = Patch::Strategic(json!({"spec": {"replicas": wanted.replicas, "template": pod}}));
    namespaced::<Deployment>(host, SYSTEM).await?.patch(NAME, &by_quorate(), &spec).await?;
    // The kubelet delays the next start of a pod that has crashed.
    let failing = |pod: Pod| (!pods::is_serving(&pod)).then(|| pod.name_any());
    let all = namespaced::<Pod>(host, SYSTEM).await?;
    if found.corefile != wanted.corefile {
        for name in list(all.clone(), pods::of_dns(), failing).await? {
            unless_gone(all.delete(&name, &DeleteParams::default()).await)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_format_is_read() {
        let json = include_bytes!("../../../../tests/compat/working-1/settings.json");
        assert_eq!(stored::read::<Settings>(KEY, json).unwrap().replicas, 2);
    }
}
