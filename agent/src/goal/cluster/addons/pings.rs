//! Lets kube-proxy notice within seconds that its connection to the API leads to a dead machine.
//!
//! It only watches, so by client-go's defaults it would notice after 45 s. Until then its node would
//! not follow the failover. That happens if the machine had the virtual IP address, and with each load
//! balancer that does not close the connections to a dead API server.

use serde_json::{Value, json};

/// Adds the variables to the DaemonSet that kubeadm renders, unless a patch has set them.
pub(super) fn customise(daemon_set: &mut Value, timeout_s: u64) {
    let containers = daemon_set.pointer_mut("/spec/template/spec/containers");
    let mut containers = containers.and_then(Value::as_array_mut).into_iter().flatten();
    let own = containers.find(|container| container.get("name") == Some(&json!("kube-proxy")));
    let Some(own) = own.and_then(Value::as_object_mut) else { return };
    let Some(variables) = own.entry("env").or_insert_with(|| json!([])).as_array_mut() else {
        return;
    };
    let seconds =
        [("HTTP2_READ_IDLE_TIMEOUT_SECONDS", 1), ("HTTP2_PING_TIMEOUT_SECONDS", timeout_s)];
    for (name, value) in seconds {
        if variables.iter().all(|variable| variable.get("name") != Some(&json!(name))) {
            variables.push(json!({"name": name, "value": value.to_string()}));
        }
    }
}

/// Returns the same variables as a strategic patch.
pub(super) fn patch(timeout_s: u64) -> Value {
    let mut patch =
        json!({"spec": {"template": {"spec": {"containers": [{"name": "kube-proxy"}]}}}});
    customise(&mut patch, timeout_s);
    patch
}
