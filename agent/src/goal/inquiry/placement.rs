//! Finds the pods that a drain leaves without a node.
//!
//! It applies the scheduler's main filters: taints, selectors, required affinity to nodes, required
//! anti-affinity to pods, the affinity of volumes, and requests. Preemption, ports and spread
//! constraints do not count, so its result is a warning.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{
    Container, Node, NodeSelector, PersistentVolume, Pod, PodAffinityTerm, Taint, Toleration,
};
use kube::ResourceExt as _;
use kube::api::ListParams;
use kube::core::{Selector, SelectorExt as _};
use quorate_proto::inquiry::Item;
use quorate_proto::{NodeName, quantity};

use crate::host::{Host, Result};
use crate::kubernetes::{all, full_name, list, nodes, pods};

/// A larger cluster has room, and its pods would not fit into the agent's memory.
const MOST_NODES: usize = 500;
const MOST_PODS_OF_NODE: usize = 20;

type Labels = BTreeMap<String, String>;
type Amounts = BTreeMap<String, f64>;

struct Place {
    name: String,
    labels: Labels,
    taints: Vec<Taint>,
    is_open: bool,
    free: Amounts,
}

struct Tenant {
    namespace: String,
    name: String,
    node: String,
    labels: Labels,
    requests: Amounts,
    is_evicted: bool,
    tolerations: Vec<Toleration>,
    selector: Labels,
    affinity: Option<NodeSelector>,
    avoids: Vec<PodAffinityTerm>,
    volumes: Vec<NodeSelector>,
}

pub(super) async fn unplaced(host: &dyn Host, drained: &[NodeName]) -> Result<Vec<Item>> {
    let mut places =
        list(all(host).await?, ListParams::default(), |it| Some(Place::of(&it))).await?;
    if places.len() > MOST_NODES {
        return Ok(Vec::new());
    }
    let bound = list(all(host).await?, ListParams::default(), |volume: PersistentVolume| {
        let spec = volume.spec?;
        let claim = spec.claim_ref?;
        Some((format!("{}/{}", claim.namespace?, claim.name?), spec.node_affinity?.required?))
    });
    let bound = BTreeMap::from_iter(bound.await?);
    let tenants =
        list(all(host).await?, ListParams::default(), |it| Tenant::of(&it, &bound)).await?;
    for tenant in &tenants {
        let place = places.iter_mut().find(|place| place.name == tenant.node);
        place.into_iter().for_each(|place| take(&mut place.free, &tenant.requests));
    }
    Ok(drained.iter().flat_map(|node| of_node(node, &places, &tenants)).collect())
}

fn of_node(node: &NodeName, places: &[Place], tenants: &[Tenant]) -> Vec<Item> {
    let (leaving, staying): (Vec<&Tenant>, Vec<&Tenant>) =
        tenants.iter().partition(|it| it.node == node.as_str() && it.is_evicted);
    let mut placed = Vec::from_iter(staying.into_iter().map(|it| (it, it.node.as_str())));
    let others = places.iter().filter(|place| place.name != node.as_str());
    let mut others = Vec::from_iter(others.map(|place| (place, place.free.clone())));
    let mut unplaced = Vec::new();
    for tenant in leaving {
        let (avoided, mut reasons) = (tenant.avoided(&placed, places), BTreeMap::new());
        let found = others.iter_mut().find(|(place, free)| {
            let why = tenant.objection(place, free, &avoided);
            why.map(|why| *reasons.entry(why).or_insert(0_usize) += 1).is_none()
        });
        if let Some((place, free)) = found {
            take(free, &tenant.requests);
            placed.push((tenant, &place.name));
        } else if unplaced.len() < MOST_PODS_OF_NODE {
            let why = Vec::from_iter(reasons.iter().map(|(why, count)| format!("{count} {why}")));
            let why =
                if why.is_empty() { "it is the only node".to_owned() } else { why.join(", ") };
            unplaced.push(Item::Unplaced { node: node.clone(), pod: tenant.name.clone(), why });
        }
    }
    unplaced
}

fn take(free: &mut Amounts, requests: &Amounts) {
    for (name, amount) in requests {
        *free.entry(name.clone()).or_default() -= amount;
    }
}

impl Place {
    fn of(node: &Node) -> Self {
        let allocatable = node.status.iter().flat_map(|it| it.allocatable.iter().flatten());
        Self {
            name: node.name_any(),
            labels: node.labels().clone(),
            taints: nodes::repelling_taints(node).cloned().collect(),
            is_open: nodes::is_ready(node) && !nodes::is_cordoned(node),
            free: allocatable
                .map(|(name, it)| (name.clone(), quantity(&it.0).unwrap_or_default()))
                .collect(),
        }
    }

    fn matches(&self, selector: &NodeSelector) -> bool {
        nodes::selects(selector, &self.name, &self.labels)
    }
}

impl Tenant {
    fn of(pod: &Pod, bound: &BTreeMap<String, NodeSelector>) -> Option<Self> {
        let spec = pod.spec.as_ref().filter(|_| !pods::has_ended(pod))?;
        let namespace = pod.namespace()?;
        let mut requests = Amounts::from([("pods".to_owned(), 1.0)]);
        let of = |container: &Container| {
            let all = container.resources.iter().flat_map(|it| it.requests.iter().flatten());
            Vec::from_iter(
                all.map(|(name, it)| (name.clone(), quantity(&it.0).unwrap_or_default())),
            )
        };
        let is_sidecar = |it: &&Container| it.restart_policy.is_some();
        let sidecars = spec.init_containers.iter().flatten().filter(is_sidecar);
        for (name, amount) in spec.containers.iter().chain(sidecars).flat_map(of) {
            *requests.entry(name).or_default() += amount;
        }
        let claims = pods::volumes(pod).filter_map(|it| it.persistent_volume_claim.as_ref());
        let volumes = claims.filter_map(|it| bound.get(&format!("{namespace}/{}", it.claim_name)));
        let affinity = spec.affinity.clone().unwrap_or_default();
        Some(Self {
            name: full_name(pod),
            node: spec.node_name.clone()?,
            labels: pod.labels().clone(),
            requests,
            is_evicted: pods::is_movable(pod) && !pods::is_terminating(pod),
            tolerations: pods::tolerations(pod).cloned().collect(),
            selector: spec.node_selector.clone().unwrap_or_default(),
            affinity: affinity
                .node_affinity
                .and_then(|it| it.required_during_scheduling_ignored_during_execution),
            avoids: affinity
                .pod_anti_affinity
                .and_then(|it| it.required_during_scheduling_ignored_during_execution)
                .unwrap_or_default(),
            volumes: volumes.cloned().collect(),
            namespace,
        })
    }

    /// Returns the labels of the nodes that its anti-affinity excludes.
    fn avoided<'a>(
        &self,
        placed: &[(&Self, &str)],
        places: &'a [Place],
    ) -> BTreeSet<(&'a String, &'a String)> {
        let mut avoided = BTreeSet::new();
        for term in &self.avoids {
            let selector = term.label_selector.clone().and_then(|it| Selector::try_from(it).ok());
            let Some(selector) = selector else { continue };
            let namespaces =
                term.namespaces.as_deref().unwrap_or_else(|| std::slice::from_ref(&self.namespace));
            for (other, node) in placed {
                if namespaces.contains(&other.namespace) && selector.matches(&other.labels) {
                    let place = places.iter().find(|place| place.name == *node);
                    avoided
                        .extend(place.and_then(|it| it.labels.get_key_value(&term.topology_key)));
                }
            }
        }
        avoided
    }

    fn objection(
        &self,
        place: &Place,
        free: &Amounts,
        avoided: &BTreeSet<(&String, &String)>,
    ) -> Option<String> {
        let is_tolerated =
            |taint: &Taint| self.tolerations.iter().any(|it| pods::tolerates(it, taint));
        let is_selected = self.selector.iter().all(|(key, it)| place.labels.get(key) == Some(it))
            && self.affinity.iter().all(|it| place.matches(it));
        let filters = [
            (place.is_open, "not Ready or cordoned"),
            (place.taints.iter().all(is_tolerated), "tainted"),
            (is_selected, "not selected"),
            (self.volumes.iter().all(|it| place.matches(it)), "without its volume"),
            (
                avoided.iter().all(|(key, it)| place.labels.get(*key) != Some(*it)),
                "excluded by anti-affinity",
            ),
        ];
        let failed = filters.iter().find(|(passes, _)| !passes).map(|(_, why)| (*why).to_owned());
        let lacks = |(name, it): &(&String, &f64)| {
            **it > free.get(*name).map_or(0.0, |it| it.max(0.0)) + 1e-9
        };
        failed.or_else(|| {
            self.requests.iter().find(lacks).map(|(name, _)| format!("short of {name}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn place(name: &str, spec: &Value) -> Place {
        let status = json!({
            "conditions": [{"type": "Ready", "status": "True"}],
            "allocatable": {"pods": "110", "cpu": "2", "memory": "1Gi"},
        });
        let metadata = json!({"name": name, "labels": {"host": name}});
        Place::of(
            &serde_json::from_value(json!({"metadata": metadata, "spec": spec, "status": status}))
                .unwrap(),
        )
    }

    fn tenant(name: &str, node: &str, mut spec: Value, memory: &str) -> Tenant {
        spec["nodeName"] = node.into();
        spec["containers"] =
            json!([{"name": "c", "resources": {"requests": {"memory": memory, "cpu": "100m"}}}]);
        let metadata = json!({"name": name, "namespace": "shop", "labels": {"app": "db"}});
        let pod = serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap();
        Tenant::of(&pod, &BTreeMap::new()).unwrap()
    }

    fn reasons(tenants: &[Tenant]) -> Vec<String> {
        let tainted = json!({"taints": [{"key": "plane", "effect": "NoSchedule"}]});
        let places = [place("a", &json!({})), place("b", &json!({})), place("cp", &tainted)];
        let shown = |item| {
            let Item::Unplaced { pod, why, .. } = item else { panic!() };
            format!("{pod}: {why}")
        };
        of_node(&"a".parse().unwrap(), &places, tenants).into_iter().map(shown).collect()
    }

    #[test]
    fn moved_pods_use_up_the_room() {
        let pods = ["one", "two"].map(|name| tenant(name, "a", json!({}), "600Mi"));
        assert_eq!(reasons(&pods), ["shop/two: 1 short of memory, 1 tainted"]);
        let tolerant = json!({"tolerations": [{"operator": "Exists"}]});
        let pods = ["one", "two"].map(|name| tenant(name, "a", tolerant.clone(), "600Mi"));
        assert!(reasons(&pods).is_empty());
    }

    #[test]
    fn selectors_and_anti_affinity_exclude_nodes() {
        let pinned = tenant("one", "a", json!({"nodeSelector": {"host": "a"}}), "1M");
        assert_eq!(reasons(&[pinned]), ["shop/one: 1 not selected, 1 tainted"]);
        let term = json!({"topologyKey": "host", "labelSelector": {"matchLabels": {"app": "db"}}});
        let apart = json!({"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}});
        let pods = [tenant("one", "a", apart.clone(), "1M"), tenant("two", "b", apart, "1M")];
        assert_eq!(reasons(&pods), ["shop/one: 1 excluded by anti-affinity, 1 tainted"]);
    }
}
