//! Finds the network policies that can forbid a path of a probe. It does not evaluate their rules.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt as _};
use quorate_proto::diagnosis::PodPath;
use quorate_proto::inquiry::Item;
use serde_json::Value;

use crate::host::{ApiMethod, ApiRequest, ApiServer, Host, HostError, Result};
use crate::kubernetes::probe;

const STANDARD: &str = "networking.k8s.io/v1/namespaces/kube-system/networkpolicies";
/// The kinds of network plugins have selectors of their own, so each of their objects counts.
const OF_PLUGINS: [(&str, &str); 11] = [
    ("CiliumNetworkPolicy", "cilium.io/v2/namespaces/kube-system/ciliumnetworkpolicies"),
    ("CiliumClusterwideNetworkPolicy", "cilium.io/v2/ciliumclusterwidenetworkpolicies"),
    ("Calico NetworkPolicy", "crd.projectcalico.org/v1/namespaces/kube-system/networkpolicies"),
    ("GlobalNetworkPolicy", "crd.projectcalico.org/v1/globalnetworkpolicies"),
    ("Calico NetworkPolicy", "projectcalico.org/v3/namespaces/kube-system/networkpolicies"),
    ("GlobalNetworkPolicy", "projectcalico.org/v3/globalnetworkpolicies"),
    ("Antrea NetworkPolicy", "crd.antrea.io/v1beta1/namespaces/kube-system/networkpolicies"),
    ("Antrea ClusterNetworkPolicy", "crd.antrea.io/v1beta1/clusternetworkpolicies"),
    ("AdminNetworkPolicy", "policy.networking.k8s.io/v1alpha1/adminnetworkpolicies"),
    (
        "BaselineAdminNetworkPolicy",
        "policy.networking.k8s.io/v1alpha1/baselineadminnetworkpolicies",
    ),
    ("ClusterNetworkPolicy", "policy.networking.k8s.io/v1alpha2/clusternetworkpolicies"),
];

pub(super) async fn of_probe(host: &dyn Host, id: &str) -> Result<Vec<Item>> {
    let item = |kind: &str, policy: &Value, paths| {
        let name = policy.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default();
        Item::Policy(format!("{kind} {name}"), paths)
    };
    let mut items = Vec::new();
    for policy in objects(host, STANDARD).await? {
        items.push(item("NetworkPolicy", &policy, isolated(&policy, &probe::labels(id))));
    }
    let mut lists = Vec::new();
    for (_, path) in OF_PLUGINS {
        lists.push(objects(host, path));
    }
    for ((kind, _), policies) in OF_PLUGINS.into_iter().zip(try_join_all(lists).await?) {
        items.extend(policies.iter().map(|policy| item(kind, policy, PodPath::ALL.to_vec())));
    }
    Ok(items)
}

/// Returns none for a kind that the cluster lacks.
async fn objects(host: &dyn Host, path: &str) -> Result<Vec<Value>> {
    let request =
        ApiRequest { method: ApiMethod::Get, path: format!("/apis/{path}"), at: ApiServer::Own };
    let answer = host.api(&request).await?;
    match (answer.status, answer.body.get("items").and_then(Value::as_array)) {
        (200, Some(items)) => Ok(items.clone()),
        (404, _) => Ok(Vec::new()),
        (status, _) => Err(HostError::Refused(format!(
            "the API server returns status {status} for {}",
            request.path
        ))),
    }
}

/// Returns the paths that a NetworkPolicy can forbid, because it isolates the probe or CoreDNS.
fn isolated(policy: &Value, of_probe: &BTreeMap<String, String>) -> Vec<PodPath> {
    let selector = policy.pointer("/spec/podSelector").cloned().unwrap_or_default();
    let selector: LabelSelector = serde_json::from_value(selector).unwrap_or_default();
    let selector = Selector::try_from(selector).ok();
    let types = policy.pointer("/spec/policyTypes").and_then(Value::as_array);
    let isolates = |labels: &BTreeMap<String, String>, direction: &str| {
        selector.as_ref().is_none_or(|selector| selector.matches(labels))
            && types.is_none_or(|types| types.iter().any(|named| named == direction))
    };
    let of_dns = &BTreeMap::from([("k8s-app".to_owned(), "kube-dns".to_owned())]);
    let effects = [
        (isolates(of_probe, "Egress"), PodPath::ALL),
        (isolates(of_probe, "Ingress"), &[PodPath::SameNode, PodPath::OtherNode][..]),
        (isolates(of_dns, "Ingress"), &[PodPath::InsideName, PodPath::OutsideName][..]),
        (isolates(of_dns, "Egress"), &[PodPath::OutsideName][..]),
    ];
    let is_affected =
        |path: &PodPath| effects.iter().any(|(applies, paths)| *applies && paths.contains(path));
    PodPath::ALL.iter().copied().filter(is_affected).collect()
}

#[cfg(test)]
mod tests {
    use quorate_proto::diagnosis::PodPath::{InsideName, OtherNode, OutsideName, SameNode};
    use serde_json::json;

    use super::*;

    #[test]
    fn policy_counts_for_the_pods_that_it_isolates() {
        let app = |name: &str| json!({"matchLabels": {"k8s-app": name}});
        for (selector, direction, expected) in [
            (json!({}), "Egress", PodPath::ALL),
            (json!({}), "Ingress", &[SameNode, OtherNode, InsideName, OutsideName][..]),
            (app("kube-dns"), "Ingress", &[InsideName, OutsideName][..]),
            (app("metrics-server"), "Egress", &[][..]),
        ] {
            let policy = json!({"spec": {"podSelector": selector, "policyTypes": [direction]}});
            assert_eq!(isolated(&policy, &probe::labels("1")), expected, "{policy}");
        }
    }
}
