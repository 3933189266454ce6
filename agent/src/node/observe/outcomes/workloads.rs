//! Whether the API admits the pods of CoreDNS, kube-proxy and the network plugin.

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
use kube::api::ListParams;
use kube::{Resource, ResourceExt as _};
use quorate_proto::diagnosis::{Cause, Malfunction};

use crate::host::{Host, Result};
use crate::kubernetes::events::{self, quoted};
use crate::kubernetes::{SYSTEM, all, full_name, list, namespaced, nodes, pods};

pub(super) async fn rejected(host: &dyn Host) -> Result<Vec<Malfunction>> {
    let mut found = Vec::new();
    if let Some(dns) = namespaced::<Deployment>(host, SYSTEM).await?.get_opt("coredns").await? {
        // With fewer replicas, the cluster still does its job.
        let down =
            dns.status.iter().filter(|status| status.ready_replicas.unwrap_or_default() == 0);
        let mut conditions = down.flat_map(|status| status.conditions.iter().flatten());
        let failure = conditions.find(|condition| condition.type_ == "ReplicaFailure");
        let message = failure.and_then(|condition| condition.message.as_deref());
        found.extend(message.map(|message| malfunction(&dns, quoted(message))));
    }
    let incomplete = |set: DaemonSet| (is_needed(&set) && lacks_pods(&set)).then_some(set);
    for set in list(all(host).await?, ListParams::default(), incomplete).await? {
        // Meshes and Multus write a network configuration too, and nodes are Ready without theirs.
        if set.name_any() != "kube-proxy" && nodes::list(host).await?.iter().all(|node| node.ready)
        {
            continue;
        }
        found.extend(events::rejection(host, &set).await?.map(|why| malfunction(&set, why)));
    }
    Ok(found)
}

fn is_needed(set: &DaemonSet) -> bool {
    let pod = set.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
    full_name(set) == "kube-system/kube-proxy"
        || pod.is_some_and(pods::writes_network_configuration)
}

fn lacks_pods(set: &DaemonSet) -> bool {
    set.status
        .iter()
        .any(|status| status.current_number_scheduled < status.desired_number_scheduled)
}

fn malfunction(workload: &impl Resource, message: String) -> Malfunction {
    let Some(quota) = quota(&message) else {
        return Malfunction::new(Cause::SystemPodsRejected, &full_name(workload), message);
    };
    let subject = format!("{quota} -n {}", workload.namespace().unwrap_or_default());
    Malfunction::new(Cause::QuotaExceeded, &subject, message)
}

/// Returns the name of the ResourceQuota in a rejection.
fn quota(message: &str) -> Option<&str> {
    let marks = ["forbidden: exceeded quota: ", "forbidden: failed quota: "];
    let (_, rest) = marks.iter().find_map(|mark| message.split_once(mark))?;
    rest.split(|letter: char| !letter.is_ascii_alphanumeric() && !"-.".contains(letter)).next()
}

#[cfg(test)]
mod tests {
    use super::quota;

    #[test]
    fn quota_is_named() {
        assert_eq!(quota("is forbidden: exceeded quota: a-1, requested: pods=1"), Some("a-1"));
        assert_eq!(quota("is forbidden: failed quota: b: must specify limits.cpu"), Some("b"));
        assert_eq!(quota("is forbidden: violates PodSecurity"), None);
    }
}
