//! The replicas and resources of CoreDNS, for which kubeadm has no fields.

use quorate_proto::goal::{Dns, merge_fields};
use serde_json::{Map, Value, json};

const CONTAINERS: &str = "/spec/template/spec/containers";

/// Adds the settings to the Deployment that kubeadm renders.
pub(super) fn customise(deployment: &mut Value, dns: &Dns) {
    let spec = deployment.get_mut("spec").and_then(Value::as_object_mut);
    if let Some((spec, replicas)) = spec.zip(dns.replicas) {
        spec.insert("replicas".to_owned(), replicas.into());
    }
    let containers = deployment.pointer_mut(CONTAINERS).and_then(Value::as_array_mut);
    let own = containers.into_iter().flatten().find(|it| it.get("name") == Some(&json!("coredns")));
    if let Some(own) = own.and_then(Value::as_object_mut).filter(|_| !dns.resources.is_empty()) {
        merge_fields(own, &Map::from_iter([("resources".to_owned(), json!(dns.resources))]));
    }
}

/// Returns the same settings as a strategic patch.
pub(super) fn patch(dns: &Dns) -> Value {
    let containers = json!([{"name": "coredns"}]);
    let mut patch = json!({"spec": {"template": {"spec": {"containers": containers}}}});
    customise(&mut patch, dns);
    patch
}

/// Writes the quantities of a workload as another one does, where they are the same. The API
/// server stores `0.5` as `500m`.
pub(super) fn respell(workload: &mut Value, as_in: &Value) {
    let others = as_in.pointer(CONTAINERS).and_then(Value::as_array);
    let containers = workload.pointer_mut(CONTAINERS).and_then(Value::as_array_mut);
    for container in containers.into_iter().flatten() {
        let other = others.into_iter().flatten().find(|it| it.get("name") == container.get("name"));
        for kind in ["/resources/limits", "/resources/requests"] {
            let amounts = container.pointer_mut(kind).and_then(Value::as_object_mut);
            for (resource, amount) in amounts.into_iter().flatten() {
                let spelled = other.and_then(|other| other.pointer(kind)?.get(resource));
                if let Some(spelled) = spelled.filter(|it| is_equal(it, amount)) {
                    amount.clone_from(spelled);
                }
            }
        }
    }
}

fn is_equal(one: &Value, other: &Value) -> bool {
    let both = quantity(one).zip(quantity(other));
    both.is_some_and(|(one, other)| (one - other).abs() <= one.abs() * 1e-12)
}

fn quantity(value: &Value) -> Option<f64> {
    value.as_str().map_or_else(|| value.as_f64(), quorate_proto::quantity)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deployment(resources: &Value) -> Value {
        let containers = json!([{"name": "coredns", "resources": resources}]);
        json!({"spec": {"replicas": 2, "template": {"spec": {"containers": containers}}}})
    }

    #[test]
    fn resources_are_merged_and_compared_as_quantities() {
        let limits = [("cpu".to_owned(), "0.5".to_owned())].into();
        let dns = Dns { resources: [("limits".to_owned(), limits)].into(), ..Dns::default() };
        let mut wanted = deployment(&json!({"limits": {"memory": "170Mi"}}));
        customise(&mut wanted, &dns);
        let stored = deployment(&json!({"limits": {"cpu": "500m", "memory": "170Mi"}}));
        assert_ne!(wanted, stored);
        respell(&mut wanted, &stored);
        assert_eq!(wanted, stored);
    }
}
