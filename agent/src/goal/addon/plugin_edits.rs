//! Finds the changes of a running network plugin that its manual forbids. It compares with the
//! plugin's own objects, which are the same whoever has installed it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::ListParams;
use quorate_proto::goal::{Addon, AddonSource};
use serde_json::Value;

use super::calico;
use super::release::Release;
use crate::host::{Host, HostError, Result};
use crate::kubernetes::kinds::Kinds;
use crate::kubernetes::{Pages, all, namespaced, pods};

const CILIUM_CONFIG: &str = "cilium-config";
const CALICO_POOLS: &str = "/spec/calicoNetwork/ipPools";

/// An edit that is forbidden while a pod has an address: in this pool, or any.
type Edit = (Option<IpNet>, String);

/// Returns why the add-on of a network plugin must not be installed with its inputs.
pub(super) async fn of_addon(host: &dyn Host, addon: &Addon) -> Result<Vec<String>> {
    if let AddonSource::Manifests(objects) = &addon.source {
        let contents = objects
            .iter()
            .filter(|it| ["ConfigMap", "Installation"].contains(&it.id.kind.as_str()));
        let objects = Vec::from_iter(
            contents.filter_map(|it| serde_json::from_str(it.content.as_ref()?).ok()),
        );
        return of_manifest(host, &addon.name, &addon.namespace, &objects).await;
    }
    let edits = match addon.input(Addon::CHART).and_then(|it| it.split_once(' ')) {
        Some(("cilium", version)) => cilium(host, addon, version).await?,
        Some(("tigera-operator", _)) => {
            calico_pools(host, value(addon, "installation.calicoNetwork.ipPools").as_ref()).await?
        }
        Some(_) | None => Vec::new(),
    };
    affecting_pods(host, edits).await
}

/// Returns the same for the objects of a manifest. `namespace` is that of objects without one.
pub(in crate::goal) async fn of_manifest(
    host: &dyn Host,
    name: &str,
    namespace: &str,
    objects: &[Value],
) -> Result<Vec<String>> {
    let (mut reasons, mut edits) = (Vec::new(), Vec::new());
    for object in objects {
        let field = |pointer: &str| object.pointer(pointer).and_then(Value::as_str);
        let (map, namespace) =
            (field("/metadata/name"), field("/metadata/namespace").unwrap_or(namespace));
        if object["kind"] == "Installation" {
            edits.extend(calico_pools(host, object.pointer(CALICO_POOLS)).await?);
        } else if object["kind"] == "ConfigMap" && map == Some(CILIUM_CONFIG) {
            let wanted = |key: &str, _: &str| {
                (key.to_owned(), field(&format!("/data/{key}")).map(str::to_owned))
            };
            let found = data(host, namespace, CILIUM_CONFIG).await?;
            edits.extend(cilium_settings(&found, &wanted));
        } else if let Some((map, wanted)) = map.zip(field("/data/net-conf.json")) {
            let found = data(host, namespace, map).await?.remove("net-conf.json");
            reasons.extend(found.and_then(|found| flannel_backend(name, &found, wanted)));
        }
    }
    reasons.extend(affecting_pods(host, edits).await?);
    Ok(reasons)
}

async fn data(host: &dyn Host, namespace: &str, name: &str) -> Result<BTreeMap<String, String>> {
    // Other characters would change the path of the request.
    if ![namespace, name].concat().chars().all(|it| it.is_ascii_alphanumeric() || "-.".contains(it))
    {
        return Err(HostError::Refused(format!(
            "{namespace}/{name} is not the name of a ConfigMap"
        )));
    }
    let found = namespaced::<ConfigMap>(host, namespace).await?.get_opt(name).await?;
    Ok(found.and_then(|it| it.data).unwrap_or_default())
}

fn flannel_backend(name: &str, found: &str, wanted: &str) -> Option<String> {
    let backend = |network| serde_json::from_str::<Value>(network).ok()?.get("Backend").cloned();
    let (found, wanted) = (backend(found)?, backend(wanted)?);
    (found != wanted).then(|| {
        format!(
            "the backend of {name} is {found}, and {wanted} in cluster.yaml: nodes with different \
             backends do not reach each other's pods. Set the former one in spec.network.plugin"
        )
    })
}

async fn affecting_pods(host: &dyn Host, edits: Vec<Edit>) -> Result<Vec<String>> {
    let mut reasons = Vec::new();
    for (pool, why) in edits {
        // The values of a plugin that has never worked can be corrected.
        if has_pod_in(host, pool).await? {
            reasons.push(why);
        }
    }
    Ok(reasons)
}

async fn has_pod_in(host: &dyn Host, pool: Option<IpNet>) -> Result<bool> {
    let mut pages = Pages::of(all::<Pod>(host).await?, ListParams::default());
    let is_inside = |address: IpAddr| pool.is_none_or(|pool| pool.contains(&address));
    while let Some(page) = pages.next().await? {
        if page.iter().flat_map(pods::own_addresses).any(is_inside) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns a value of the chart; `None` for its default.
fn value(addon: &Addon, name: &str) -> Option<Value> {
    let text = addon.input(&format!("values.{name}"))?;
    serde_json::from_str::<Value>(text).ok().filter(|it| !it.is_null())
}

async fn cilium(host: &dyn Host, addon: &Addon, version: &str) -> Result<Vec<Edit>> {
    let text = |it: Value| it.as_str().map_or_else(|| it.to_string(), str::to_owned);
    let wanted = |_: &str, name: &str| (name.to_owned(), value(addon, name).map(text));
    let found = data(host, &addon.namespace, CILIUM_CONFIG).await?;
    let mut edits = cilium_settings(&found, &wanted);
    let release = Release::read(host, &addon.name, &addon.namespace).await?;
    let Some(base) = release.base() else { return Ok(edits) };
    let running = release.stored(host, base).await?.chart().unwrap_or_default();
    let minor = |version: &str| version.split('.').nth(1)?.parse::<u16>().ok();
    if let Some((from, to)) = minor(&running).zip(minor(version))
        && from.abs_diff(to) > 1
    {
        let next = if to > from { from + 1 } else { from - 1 };
        let why = format!(
            "the cluster runs {running}, and cluster.yaml has {version}: Cilium supports one minor \
             version at a time. Apply the newest release of 1.{next} first"
        );
        edits.push((None, why));
    }
    Ok(edits)
}

/// `wanted` gets a key of the ConfigMap and the name of its value in the chart. It returns the one
/// that cluster.yaml uses, and its setting.
fn cilium_settings(
    config: &BTreeMap<String, String>,
    wanted: &impl Fn(&str, &str) -> (String, Option<String>),
) -> Vec<Edit> {
    let fixed = |key: &str, name: &str, default: &str| {
        let (found, (name, wanted)) = (config.get(key)?, wanted(key, name));
        let wanted = wanted.as_deref().unwrap_or(default);
        // With `auto`, each node decides.
        (found != wanted && found != "auto" && wanted != "auto").then(|| {
            let why = format!(
                "Cilium runs with {name} {found}, and cluster.yaml gives it {wanted}: its manual \
                 forbids this change while pods run. Write {name}: {found}"
            );
            (None, why)
        })
    };
    let mut edits = Vec::from_iter(fixed("ipam", "ipam.mode", "cluster-pool"));
    let has_pools = edits.is_empty() && config.get("ipam").is_some_and(|it| it == "cluster-pool");
    edits.extend(fixed("datapath-mode", "bpf.datapathMode", "veth"));
    for (family, pool, mask) in [(4, "10.0.0.0/8", "24"), (6, "fd00::/104", "120")] {
        let key = format!("cluster-pool-ipv{family}");
        let name = format!("ipam.operator.clusterPoolIPv{family}");
        let Some(found) = config.get(&format!("{key}-cidr")).filter(|_| has_pools) else {
            continue;
        };
        edits.extend(fixed(&format!("{key}-mask-size"), &format!("{name}MaskSize"), mask));
        let (name, wanted) = wanted(&format!("{key}-cidr"), &format!("{name}PodCIDRList"));
        let wanted = subnets(wanted.as_deref().unwrap_or(pool));
        for lost in subnets(found).into_iter().filter(|it| !wanted.contains(it)) {
            let why = format!(
                "pods have addresses in Cilium's pool {lost}, which cluster.yaml lacks: pools can \
                 only be added. Write it into {name}"
            );
            edits.push((Some(lost), why));
        }
    }
    edits
}

/// Returns the subnets in a text, which may be JSON.
fn subnets(text: &str) -> Vec<IpNet> {
    text.split([' ', ',', '"']).filter_map(|word| word.parse().ok()).collect()
}

async fn calico_pools(host: &dyn Host, wanted: Option<&Value>) -> Result<Vec<Edit>> {
    let pools = |list: Option<&Value>| {
        Vec::from_iter(list.and_then(Value::as_array).into_iter().flatten().filter_map(|pool| {
            let cidr: IpNet = pool["cidr"].as_str()?.parse().ok()?;
            let default = if cidr.addr().is_ipv4() { 26 } else { 122 };
            Some((cidr, pool["blockSize"].as_u64().unwrap_or(default)))
        }))
    };
    let wanted = pools(wanted);
    let installation = calico::installation(&mut Kinds::new(host, "default").await?).await?;
    let found = pools(installation.as_ref().and_then(|it| it.data.pointer(CALICO_POOLS)));
    let edit = |(cidr, size): (IpNet, u64)| {
        let why = match wanted.iter().find(|(other, _)| *other == cidr) {
            Some((_, other)) if *other != size => format!(
                "Calico's pool {cidr} has blockSize {size}, and cluster.yaml gives it {other}: \
                 that is fixed when a pool is created. Write blockSize: {size}"
            ),
            // Without a list, the operator leaves the pools to the administrator.
            None if !wanted.is_empty() => format!(
                "pods have addresses in Calico's pool {cidr}, which cluster.yaml lacks. Keep it in \
                 calicoNetwork.ipPools; to migrate, give it nodeSelector: \"!all()\" \
                 until its pods have been replaced"
            ),
            Some(_) | None => return None,
        };
        Some((Some(cidr), why))
    };
    Ok(found.into_iter().filter_map(edit).collect())
}
