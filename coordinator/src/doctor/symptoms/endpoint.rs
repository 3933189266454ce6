//! The way from clients to the API: API servers, load balancers, and the virtual IP address.

use quorate_proto::NodeName;
use quorate_proto::diagnosis::Cause;

use crate::doctor::Cluster;
use crate::doctor::symptom::Confidence::{High, Low, Medium};
use crate::doctor::symptom::{Part, Symptom};
use crate::status::VirtualIpStatus;

pub(super) fn add(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    for (node, evidence) in cluster.joined() {
        if let Some(why) = evidence.api_server.as_ref().and_then(|it| it.problem.as_ref()) {
            found.push(
                Symptom::new(Cause::ApiServerNotReady, Part::ApiServer, Low, why).on(&node.name),
            );
        }
        let backends = evidence.backends.iter();
        found.extend(
            backends.filter_map(|(name, status)| backend(cluster, &node.name, name, status)),
        );
    }
    virtual_ip(cluster, found);
    let tried = cluster.joined().filter_map(|(node, it)| Some((&node.name, it.endpoint.as_ref()?)));
    let failed = tried.clone().filter_map(|(node, it)| Some((node, it.problem.as_ref()?)));
    let endpoint = cluster.spec.endpoint.to_string();
    if failed.clone().count() < tried.count() {
        let symptom = |why| Symptom::new(Cause::EndpointUnreachable, Part::Endpoint, Low, why);
        found.extend(failed.map(|(node, why)| symptom(why).about(&endpoint).on(node)));
    } else if let Some((node, why)) = failed.into_iter().next() {
        let evidence = format!("no node reaches {endpoint}, for example {node}: {why}");
        found.push(Symptom::new(Cause::EndpointDown, Part::Endpoint, Low, evidence));
    }
}

fn backend(cluster: Cluster<'_>, balancer: &NodeName, name: &str, status: &str) -> Option<Symptom> {
    let evidence = format!("HAProxy on {balancer} reports {status}");
    match status.split(' ').next()? {
        "DOWN" => {
            let symptom = Symptom::new(Cause::BackendDown, Part::Endpoint, Low, evidence);
            Some(symptom.on(&name.try_into().ok()?))
        }
        "MAINT" | "DRAIN" if !cluster.is_changing() => {
            let symptom = Symptom::new(Cause::BackendDisabled, Part::Balancer, High, evidence);
            Some(symptom.about(name).on(balancer))
        }
        _ => None,
    }
}

fn virtual_ip(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    let status = VirtualIpStatus::of(cluster.spec, cluster.observed);
    let Some(VirtualIpStatus { address, nodes }) = status else { return };
    if nodes.is_empty() && !cluster.is_serving() {
        let evidence = format!("no reachable node has {address}");
        found.push(Symptom::new(Cause::VirtualIpMissing, Part::Endpoint, Medium, evidence));
    } else if nodes.len() > 1 {
        let split =
            Symptom::new(Cause::VirtualIpSplit, Part::Balancer, High, format!("it has {address}"));
        found.extend(nodes.iter().map(|node| split.clone().on(node)));
    }
}
