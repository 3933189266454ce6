//! The rules by which a worker may be switched off. Pure: values in, values out.

use quorate_proto::inquiry::NodeMachine;
use quorate_proto::{NodeFacts, NodeName};

use crate::plan::{Observed, moves};
use crate::spec::{ClusterSpec, Role, first_few};

/// Returns whether Kubernetes misses a node that should run. Each drain cordons its node, also that of
/// a planned reboot, and so does a person before work on a machine.
pub(super) fn is_missed(node: &NodeFacts) -> bool {
    !node.ready && !node.unschedulable
}

/// Returns the other nodes that are NotReady without being in maintenance.
pub(super) fn other_failures<'a>(
    nodes: impl Iterator<Item = &'a NodeFacts>,
    node: &NodeName,
) -> Vec<String> {
    let others = nodes.filter(|other| other.name != node.as_str());
    let failed = others.filter(|other| !other.ready && !other.in_maintenance());
    failed.map(|other| other.name.clone()).collect()
}

/// Returns why the state of the cluster forbids fencing a node. `observed` has all control planes.
pub(super) fn objection(
    spec: &ClusterSpec,
    observed: &Observed,
    node: &NodeName,
) -> Option<String> {
    if observed.is_shut_down(spec) == Some(true) {
        return Some("the cluster is shut down on purpose".to_owned());
    }
    if moves::is_under_way(spec, observed) {
        return Some("the cluster is being moved to other addresses".to_owned());
    }
    let Ok(nodes) = observed.node_list() else { return Some("no API server answers".to_owned()) };
    let is_maintained = |name: &NodeName| nodes.get(name).is_some_and(NodeFacts::in_maintenance);
    let is_down = |name: &&NodeName| {
        !is_maintained(name) && observed.facts(name).is_none_or(|facts| facts.nodes.is_none())
    };
    if let Some(plane) = spec.with_role(Role::ControlPlane).map(|plane| &plane.name).find(is_down) {
        return Some(format!("the API server of {plane} does not answer"));
    }
    // An API server that has lost etcd, or is cut off from the others, may report outdated nodes.
    let lists = observed.all_facts().filter_map(|facts| facts.nodes.as_ref());
    let is_missed_in = |list: &Vec<NodeFacts>| {
        list.iter().any(|other| other.name == node.as_str() && is_missed(other))
    };
    if !lists.into_iter().all(is_missed_in) {
        return Some(format!("{node} is Ready, cordoned or deleted"));
    }
    let others = other_failures(nodes.iter(), node);
    (!others.is_empty()).then(|| {
        format!(
            "other nodes are NotReady too, which suggests a common cause: {}",
            first_few(&others, 4)
        )
    })
}

/// Returns why the machines of the cluster forbid it.
pub(super) fn objection_of_machines(machines: &[NodeMachine], node: &NodeName) -> Option<String> {
    let (own, others): (Vec<_>, Vec<_>) =
        machines.iter().partition(|machine| machine.node == node.as_str());
    if let Some(other) = others.iter().find(|machine| machine.is_out_of_service) {
        let name = &other.node;
        return Some(format!(
            "{name} is still out of service: switch it on, and run `quorate repair`"
        ));
    }
    (!own.iter().any(|machine| machine.is_unreachable))
        .then(|| "its kubelet still reports".to_owned())
}

#[cfg(test)]
mod tests {
    use quorate_proto::goal::ApplicationStop;

    use super::*;
    use crate::status::tests::Site;

    /// Returns whether worker-1 may be fenced after it has failed, and after a further change.
    fn allows(change: impl Fn(&mut quorate_proto::Facts)) -> bool {
        let mut site = Site::healthy();
        for observation in site.survey.observed.nodes.values_mut().flatten() {
            edit(&mut observation.facts, "worker-1", |node| node.ready = false);
            change(&mut observation.facts);
        }
        objection(&site.spec, &site.survey.observed, &"worker-1".parse().unwrap()).is_none()
    }

    fn edit(facts: &mut quorate_proto::Facts, name: &str, change: impl Fn(&mut NodeFacts)) {
        facts.nodes.iter_mut().flatten().filter(|node| node.name == name).for_each(change);
    }

    #[test]
    fn only_a_single_unplanned_failure_is_fenced() {
        assert!(allows(|_| {}));
        assert!(!allows(|facts| edit(facts, "worker-1", |node| node.unschedulable = true)));
        assert!(!allows(|facts| edit(facts, "cp-3", |node| node.ready = false)));
        assert!(allows(|facts| {
            edit(facts, "cp-3", |node| {
                (node.ready, node.handed_over, node.unschedulable) = (false, true, true);
            });
        }));
        assert!(!allows(|facts| facts.kubernetes.additions.push(ApplicationStop::NOTE.to_owned())));
    }

    #[test]
    fn all_api_servers_have_to_agree() {
        let on_cp_2 = |change: fn(&mut quorate_proto::Facts)| {
            allows(|facts| {
                if facts.node.as_str() == "cp-2" {
                    change(facts);
                }
            })
        };
        assert!(!on_cp_2(|facts| facts.nodes = None));
        assert!(!on_cp_2(|facts| edit(facts, "worker-1", |node| node.ready = true)));
    }

    #[test]
    fn no_second_node_goes_out_of_service() {
        let allows = |is_unreachable, is_other_out| {
            let [mut own, mut other] = [(); 2].map(|()| NodeMachine::default());
            (own.node, own.is_unreachable) = ("worker-1".to_owned(), is_unreachable);
            (other.node, other.is_out_of_service) = ("worker-2".to_owned(), is_other_out);
            objection_of_machines(&[own, other], &"worker-1".parse().unwrap()).is_none()
        };
        assert_eq!(
            [allows(true, false), allows(true, true), allows(false, false)],
            [true, false, false]
        );
    }
}
