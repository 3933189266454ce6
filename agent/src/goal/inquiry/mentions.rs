//! Finds the objects that mention an address of a network which the cluster has left.

use ipnet::IpNet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::core::GroupVersion;
use kube::{Api, Client, ResourceExt as _};
use quorate_proto::inquiry::Item;
use serde_json::Value;

use crate::host::{ApiServer, Host, Result};
use crate::kubeadm::addresses;
use crate::kubernetes::{SYSTEM, full_name, list};

/// Events are history, Kubernetes keeps Nodes current, and the values of Secrets are nobody's business.
const SKIPPED: [&str; 4] = ["Event", "Node", "Secret", "ComponentStatus"];
/// Objects of these kinds follow their owner. Others may not: Rook's ConfigMap has Ceph's monitors.
const DERIVED: [&str; 5] = ["Pod", "ReplicaSet", "Job", "ControllerRevision", "EndpointSlice"];
/// The annotation of the Endpoints that Kubernetes keeps current.
const OF_SELECTOR: &str = "endpoints.kubernetes.io/last-change-trigger-time";

pub(super) async fn find(host: &dyn Host, networks: &[IpNet]) -> Result<Vec<Item>> {
    let client = host.client(&ApiServer::Own).await?;
    let groups = client.list_api_groups().await?.groups.into_iter();
    // Metrics have no settings.
    let groups = groups.filter(|group| !group.name.ends_with("metrics.k8s.io"));
    let versions = groups.filter_map(|group| Some(group.preferred_version?.group_version));
    let mut items = Vec::new();
    for version in std::iter::once("v1".to_owned()).chain(versions) {
        let Some(resources) = resources(&client, &version).await else {
            items.push(Item::Unread(version));
            continue;
        };
        for resource in resources {
            let api = Api::all_with(client.clone(), &resource);
            let found = list(api, ListParams::default(), |object| {
                mention(&resource.kind, object, networks)
            });
            items.extend(
                found.await.unwrap_or_else(|_| vec![Item::Unread(resource.plural.clone())]),
            );
        }
    }
    Ok(items)
}

/// Returns `None` if the server of this group does not answer.
async fn resources(client: &Client, api_version: &str) -> Option<Vec<ApiResource>> {
    let version: GroupVersion = api_version.parse().ok()?;
    let found = if version.group.is_empty() {
        client.list_core_api_resources(api_version).await
    } else {
        client.list_api_group_resources(api_version).await
    };
    let listed = found.ok()?.resources.into_iter().filter(|resource| {
        resource.verbs.iter().any(|verb| verb == "list")
            && !SKIPPED.contains(&resource.kind.as_str())
    });
    Some(
        listed
            .map(|resource| {
                ApiResource::from_gvk_with_plural(
                    &version.clone().with_kind(&resource.kind),
                    &resource.name,
                )
            })
            .collect(),
    )
}

fn mention(kind: &str, mut object: DynamicObject, networks: &[IpNet]) -> Option<Item> {
    let follows_owner = |owner: &OwnerReference| {
        ["Node", "Pod"].contains(&owner.kind.as_str()) || DERIVED.contains(&kind)
    };
    let is_derived = object.owner_references().iter().any(follows_owner)
        || object.annotations().contains_key(OF_SELECTOR)
        || (kind.starts_with("Endpoint") && full_name(&object) == "default/kubernetes");
    let is_record =
        object.namespace().as_deref() == Some(SYSTEM) && object.name_any().starts_with("quorate-");
    if is_derived || is_record {
        return None;
    }
    // The status of a Service has the address that its load balancer has chosen.
    if let Value::Object(fields) = &mut object.data
        && kind != "Service"
    {
        fields.remove("status");
    }
    let text = object.data.to_string();
    let address = addresses::all(&text)
        .find(|address| networks.iter().any(|network| network.contains(address)))?;
    let name = if object.namespace().is_some() { full_name(&object) } else { object.name_any() };
    Some(Item::Mention(format!("{kind} {name}"), address))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_settings_count() {
        let owner =
            json!([{"apiVersion": "v1", "kind": "A", "name": "a", "uid": "1", "controller": true}]);
        let found = |kind: &str, mut object: Value| {
            object["metadata"]["name"] = "data".into();
            let item = mention(
                kind,
                serde_json::from_value(object).unwrap(),
                &["10.1.0.0/24".parse().unwrap()],
            );
            item.map(|item| json!(item)["mention"].to_string())
        };
        let nfs = json!({"spec": {"nfs": {"server": "10.1.0.5"}}});
        assert_eq!(
            found("PersistentVolume", nfs).unwrap(),
            r#"["PersistentVolume data","10.1.0.5"]"#
        );
        let balanced = json!({"metadata": {"namespace": "shop"}, "status": {"ingress": [{"ip": "10.1.0.240"}]}});
        assert_eq!(
            found("Service", balanced.clone()).unwrap(),
            r#"["Service shop/data","10.1.0.240"]"#
        );
        assert_eq!(found("Pod", balanced), None);
        assert_eq!(found("ConfigMap", json!({"data": {"url": "http://10.1.1.5"}})), None);
        let owned = json!({"metadata": {"ownerReferences": owner}, "data": "a=10.1.0.5:6789"});
        assert_eq!(found("Pod", owned.clone()), None);
        assert!(found("ConfigMap", owned).is_some());
    }
}
