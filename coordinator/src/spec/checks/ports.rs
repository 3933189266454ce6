//! Checks that no two programs listen at the same port of a machine.

use std::collections::{BTreeMap, BTreeSet};

use super::components::{Setting, Settings};
use super::endpoint::{API_PORT, PORT, Serving};
use super::kubeadm::Kubeadm;
use super::metrics::Metrics;
use crate::spec::model::cluster::{NodeSpec, Role};
use crate::spec::parser::file;
use crate::spec::parser::report::Report;

/// A program at a port.
struct Listener {
    program: &'static str,
    port: u16,
    /// The field that sets the port; `None` if it is fixed or the default of a component.
    path: Option<String>,
}

/// Reports each field whose port is taken, for the first node on which it is.
pub(in crate::spec) fn check(
    serving: &Serving,
    spec: &file::Spec,
    nodes: &[(NodeSpec, String)],
    report: &mut Report,
) {
    let mut conflicts = BTreeMap::new();
    let mut taken = BTreeSet::new();
    for (node, path) in nodes {
        let mut all = listeners(serving, &spec.kubeadm, node);
        all.push(set("the agent", node.agent_port, &format!("{path}.agentPort")));
        let of_metrics = spec.metrics.as_ref().map(Metrics::port);
        all.extend(of_metrics.map(|port| set("the agent's metrics", port, "spec.metrics.port")));
        taken.extend(all.iter().map(|listener| listener.port));
        for (at, Listener { program, port, path }) in all.iter().enumerate() {
            let Some(other) = all.iter().take(at).find(|other| other.port == *port) else {
                continue;
            };
            let Some(path) = path.as_ref().or(other.path.as_ref()) else { continue };
            if *port != 0 && !conflicts.contains_key(path) {
                let (name, other) = (&node.name, other.program);
                let message = format!("{program} and {other} have the same port {port} on {name}");
                conflicts.insert(path.clone(), message);
            }
        }
    }
    let free = (8443..u16::MAX).find(|port| !taken.contains(port)).unwrap_or(u16::MAX);
    for (path, message) in conflicts {
        report.error(&path, message, format!("use a port that is free, such as {free}"));
    }
}

fn set(program: &'static str, port: u16, path: &str) -> Listener {
    Listener { program, port, path: Some(path.to_owned()) }
}

/// Returns the programs of a node beside its agent. Port 0 stands for none.
fn listeners(serving: &Serving, kubeadm: &Kubeadm, node: &NodeSpec) -> Vec<Listener> {
    // A setting is a port, or ends with one.
    let listener = |program, given: Option<Setting>, default| {
        let port = |it: &Setting| it.text.trim_end_matches('/').rsplit(':').next()?.parse().ok();
        let port = given.as_ref().and_then(port);
        Listener { program, port: port.unwrap_or(default), path: port.and(given).map(|it| it.path) }
    };
    let arguments = &kubeadm.extra_args;
    let mut all = Vec::new();
    if node.has_kubelet() {
        for (field, default) in [("port", 10250), ("healthzPort", 10248), ("readOnlyPort", 0)] {
            all.push(listener("the kubelet", Settings::of_kubelet(kubeadm).get(field), default));
        }
    }
    if node.has_kubelet() && kubeadm.kube_proxy != Some(false) {
        for (field, default) in [("metricsBindAddress", 10249), ("healthzBindAddress", 10256)] {
            all.push(listener("kube-proxy", Settings::of_kube_proxy(kubeadm).get(field), default));
        }
    }
    if matches!(node.main_role(), Role::ControlPlane | Role::Etcd) {
        all.extend([2379, 2380].map(|port| listener("etcd", None, port)));
        let metrics = Settings::of_flags("etcd", &arguments.etcd).get("listen-metrics-urls");
        all.push(listener("the listener for metrics of etcd", metrics, 2381));
    }
    if node.main_role() == Role::ControlPlane {
        for (program, field, arguments, default) in [
            ("the controller manager", "controllerManager", &arguments.controller_manager, 10257),
            ("the scheduler", "scheduler", &arguments.scheduler, 10259),
        ] {
            let given = Settings::of_flags(field, arguments).get("secure-port");
            all.push(listener(program, given, default));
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
