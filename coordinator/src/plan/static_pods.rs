//! Static pods of an administrator on control planes, which are not in cluster.yaml. No join
//! creates them.

use std::collections::BTreeMap;

use quorate_proto::{Diagnostic, Facts, NodeName};

use super::{Blocked, Observed, Warning};
use crate::spec::{ClusterSpec, Role};

const OF_KUBEADM: [&str; 4] =
    ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"];

fn foreign<'a>(facts: &'a Facts, spec: &'a ClusterSpec) -> impl Iterator<Item = &'a String> {
    let is_specified = |pod: &str| {
        spec.custom.static_pods.iter().any(|it| it.name.strip_suffix(".yaml") == Some(pod))
    };
    let pods = facts.kubernetes.static_pods.iter();
    pods.filter(move |pod| !OF_KUBEADM.contains(&pod.as_str()) && !is_specified(pod))
}

fn planes<'a>(spec: &'a ClusterSpec, observed: &'a Observed) -> impl Iterator<Item = &'a Facts> {
    spec.with_role(Role::ControlPlane).filter_map(|node| observed.facts(&node.name))
}

/// Returns a warning for each such pod that a control plane has, and selected ones lack.
pub(crate) fn missing(
    spec: &ClusterSpec,
    observed: &Observed,
    is_selected: impl Fn(&Facts) -> bool,
) -> Vec<Warning> {
    let pods =
        planes(spec, observed).flat_map(|it| foreign(it, spec).map(move |pod| (pod, &it.node)));
    let warning = |(pod, on): (&String, &NodeName)| {
        let lacks = |it: &&Facts| is_selected(it) && !it.kubernetes.static_pods.contains(pod);
        let nodes = Vec::from_iter(planes(spec, observed).filter(lacks).map(|it| it.node.clone()));
        (!nodes.is_empty()).then(|| Warning::StaticPodMissing {
            pod: pod.clone(),
            on: on.clone(),
            nodes,
        })
    };
    BTreeMap::from_iter(pods).into_iter().filter_map(warning).collect()
}

/// Requires that another control plane has each such pod of a control plane that leaves.
pub(crate) fn check_kept(
    leaving: &Facts,
    spec: &ClusterSpec,
    observed: &Observed,
) -> Result<(), Blocked> {
    let node = &leaving.node;
    let is_kept = |pod: &String| {
        planes(spec, observed).any(|it| it.node != *node && it.kubernetes.static_pods.contains(pod))
    };
    let lost = foreign(leaving, spec).filter(|pod| leaving.kubernetes.ca_key && !is_kept(pod));
    let reasons = Vec::from_iter(lost.map(|pod| {
        let message = format!("no other reachable control plane has its static pod {pod}");
        let why = Diagnostic::new("last-static-pod", message).hint(format!(
            "copy /etc/kubernetes/manifests/{pod}.yaml to the control planes that stay, or delete \
             it on {node}; then run the same command again"
        ));
        (node.clone(), why.to_string())
    }));
    if reasons.is_empty() { Ok(()) } else { Err(Blocked::Refused(reasons)) }
}
