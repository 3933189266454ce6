//! Checks that no two programs listen at the same port of a machine.

use std::collections::BTreeSet;

use serde_json::Value;

use super::cluster::{NodeSpec, Role};
use super::endpoint::{API_PORT, PORT, Serving};
use super::kubeadm::{EXTRA_ARGS, KUBE_PROXY_PATH, KUBELET_PATH, Kubeadm};
use super::report::Report;

/// A program at a port.
struct Listener {
    program: &'static str,
    port: u16,
    /// The field that sets the port; `None` if it is fixed or the default of a component.
    path: Option<String>,
}

/// Reports each field whose port is taken, for the first node on which it is.
pub(super) fn check(
    serving: &Serving,
    kubeadm: &Kubeadm,
    nodes: &[(NodeSpec, String)],
    report: &mut Report,
) {
    let mut reported = BTreeSet::new();
    for (node, path) in nodes {
        let mut all = listeners(serving, kubeadm, node);
        all.push(set("the agent", node.agent_port, &format!("{path}.agentPort")));
        for (at, Listener { program, port, path }) in all.iter().enumerate() {
            let Some(other) = all.iter().take(at).find(|other| other.port == *port) else {
                continue;
            };
            let Some(path) = path.as_ref().or(other.path.as_ref()) else { continue };
            if *port != 0 && reported.insert(path.clone()) {
                let (name, other) = (&node.name, other.program);
                let message = format!("{program} and {other} have the same port {port} on {name}");
                report.error(path, message, "use a port that is free, such as 8443");
            }
        }
    }
}

fn set(program: &'static str, port: u16, path: &str) -> Listener {
    Listener { program, port, path: Some(path.to_owned()) }
}

/// Returns the programs of a node beside its agent. Port 0 stands for none.
fn listeners(serving: &Serving, kubeadm: &Kubeadm, node: &NodeSpec) -> Vec<Listener> {
    let listener = |program, given: Option<u16>, path: String, default| Listener {
        program,
        port: given.unwrap_or(default),
        path: given.map(|_| path),
    };
    let mut all = Vec::new();
    if node.has_kubelet() {
        for (field, default) in [("port", 10250), ("healthzPort", 10248), ("readOnlyPort", 0)] {
            let given = kubeadm.kubelet_configuration.get(field).and_then(Value::as_u64);
            let given = given.and_then(|port| port.try_into().ok());
            all.push(listener("the kubelet", given, format!("{KUBELET_PATH}.{field}"), default));
        }
    }
    if node.has_kubelet() && kubeadm.kube_proxy != Some(false) {
        for (field, default) in [("metricsBindAddress", 10249), ("healthzBindAddress", 10256)] {
            let given = kubeadm.kube_proxy_configuration.get(field).and_then(Value::as_str);
            let given = given.and_then(|address| address.rsplit_once(':')?.1.parse().ok());
            all.push(listener("kube-proxy", given, format!("{KUBE_PROXY_PATH}.{field}"), default));
        }
    }
    if matches!(node.main_role(), Role::ControlPlane | Role::Etcd) {
        all.extend([2379, 2380, 2381].map(|port| Listener { program: "etcd", port, path: None }));
    }
    if node.main_role() == Role::ControlPlane {
        let arguments = &kubeadm.extra_args;
        for (program, field, arguments, default) in [
            ("the controller manager", "controllerManager", &arguments.controller_manager, 10257),
            ("the scheduler", "scheduler", &arguments.scheduler, 10259),
        ] {
            let given = arguments.get("secure-port").and_then(|port| port.parse().ok());
            let path = format!("{EXTRA_ARGS}.{field}.secure-port");
            all.push(listener(program, given, path, default));
        }
        all.push(set("the API server", serving.api_port, API_PORT));
    }
    let balances = serving.load_balancer.as_ref().is_some_and(|balancer| {
        node.roles.contains(&Role::LoadBalancer)
            || (balancer.node_local.is_some() && node.has_kubelet())
    });
    all.extend(balances.then(|| set("the load balancer", serving.endpoint.port, PORT)));
    all
}
