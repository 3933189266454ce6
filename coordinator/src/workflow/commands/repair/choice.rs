//! Chooses the remedies that are left for a finding. Pure: values in, values out.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::diagnosis::{Cause, Evidence, Remedy, Severity};
use quorate_proto::goal::{Action, Vacated};
use quorate_proto::{EtcdMember, NodeName};
use tracing::debug;

use super::curable;
use super::custody::Custody;
use crate::doctor::{Actors, Case, Confidence, Method};
use crate::plan::wrong_data::WrongData;
use crate::plan::{Observed, votes};
use crate::procedure::RepairWork;
use crate::spec::{ClusterSpec, Role};

/// All that a choice depends on.
pub(super) struct Situation<'a> {
    pub(super) spec: &'a ClusterSpec,
    /// cluster.yaml, which may have nodes that are about to join.
    pub(super) file: &'a ClusterSpec,
    pub(super) is_applied: bool,
    pub(super) observed: &'a Observed,
    pub(super) cases: &'a [Case],
    pub(super) evidence: &'a BTreeMap<NodeName, Evidence>,
    pub(super) custody: &'a Custody,
    pub(super) tried: &'a BTreeSet<String>,
}

/// A remedy for some nodes of a finding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Choice {
    pub(super) remedy: Remedy,
    /// Empty for the cluster as a whole.
    pub(super) nodes: BTreeSet<NodeName>,
    pub(super) means: Means,
}

/// How a remedy is carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Means {
    Mend(BTreeSet<NodeName>, Action),
    Run(RepairWork),
    Rebuild(NodeName, Vacated),
    Renew,
    Defragment,
    BackUp,
    StartAgent,
}

/// Returns what the progress records of a remedy for these nodes. The cause is no part of it,
/// because one fault can show as several.
pub(super) fn keys(case: &Case, remedy: Remedy, nodes: &BTreeSet<NodeName>) -> Vec<String> {
    let key = |node: &str| format!("{node}/{}/{remedy}", case.target);
    if nodes.is_empty() { vec![key("")] } else { nodes.iter().map(|it| key(it.as_str())).collect() }
}

impl Situation<'_> {
    /// Returns the remedies of a case that have not been tried, the mildest first.
    pub(super) fn choices(&self, case: &Case) -> Vec<Choice> {
        let is_open = |remedy, nodes: &BTreeSet<NodeName>| {
            keys(case, remedy, nodes).iter().all(|key| !self.tried.contains(key))
        };
        let choice = |(remedy, method)| {
            let all = case.finding.nodes.iter().cloned();
            let nodes = BTreeSet::from_iter(all.filter(|it| is_open(remedy, &[it.clone()].into())));
            let is_left =
                is_open(remedy, &nodes) && nodes.is_empty() == case.finding.nodes.is_empty();
            let means =
                if is_left { self.means(case, method, &nodes) } else { Err("it was tried") };
            let finding = &case.finding.text;
            let means =
                means.inspect_err(|why| debug!(finding, %remedy, why, "skipping a remedy")).ok()?;
            let nodes =
                if let Means::Rebuild(node, _) = &means { [node.clone()].into() } else { nodes };
            Some(Choice { remedy, nodes, means })
        };
        case.methods().filter_map(choice).collect()
    }

    /// Returns how a remedy is carried out, or why it does not apply.
    fn means(
        &self,
        case: &Case,
        method: Method,
        nodes: &BTreeSet<NodeName>,
    ) -> Result<Means, &'static str> {
        let cause = case.finding.cause;
        match method {
            Method::Mend(actors, action) => {
                let on = self.actors(case, actors, nodes).ok_or("no reachable node can do it")?;
                Ok(Means::Mend(on, action))
            }
            Method::Settings => self.settings(cause, nodes),
            // The settings include the certificates, and are written only for the affected nodes.
            Method::Renew if self.is_applied => Err("the settings include it"),
            Method::Renew => Ok(Means::Renew),
            Method::RemoveLearner => {
                let id = self.stray_learner().ok_or("each learner belongs to a node")?;
                Ok(Means::Run(RepairWork::RemoveLearner(id)))
            }
            Method::ReplaceMember => {
                let is_curable = |node| curable::by_new_member(cause, self.evidence.get(node));
                let node =
                    nodes.iter().find(|node| self.has_lost_member(cause, node) && is_curable(node));
                let node = node.ok_or("no member is lost that a new one can safely replace")?;
                self.may_rebuild(case).map(|()| Means::Rebuild(node.clone(), Vacated::Member))
            }
            Method::Rejoin => {
                // A control plane would lose its member, and the edits of its manifests.
                let is_curable = |node: &&NodeName| {
                    self.spec.node(node).is_some_and(|own| own.main_role() == Role::Worker)
                        && curable::by_reset(cause, self.evidence.get(*node))
                };
                let node = nodes
                    .iter()
                    .find(is_curable)
                    .ok_or("it concerns no worker that a reset cures")?;
                self.may_rebuild(case).map(|()| Means::Rebuild(node.clone(), Vacated::Node))
            }
            Method::Defragment => Ok(Means::Defragment),
            Method::BackUp => Ok(Means::BackUp),
            Method::StartAgent => Ok(Means::StartAgent),
        }
    }

    fn settings(&self, cause: Cause, nodes: &BTreeSet<NodeName>) -> Result<Means, &'static str> {
        let joins = [Cause::NodeNotJoined, Cause::NodeDeleted].contains(&cause);
        let balancers = self.reachable(|role| role == Role::LoadBalancer);
        let is_of_balancers = [Cause::EndpointDown, Cause::VirtualIpMissing].contains(&cause);
        // Without nodes, the run would be one for the objects of the cluster.
        if is_of_balancers && balancers.is_empty() {
            return Err("no load balancer is reachable and in service");
        }
        let nodes = if is_of_balancers { balancers } else { nodes.clone() };
        self.is_applied
            .then_some(Means::Run(RepairWork::Settings { nodes, joins }))
            .ok_or("the last change is unfinished or not recorded")
    }

    /// Returns the nodes that carry out an action; none if a control plane does it for the cluster.
    fn actors(
        &self,
        case: &Case,
        actors: Actors,
        nodes: &BTreeSet<NodeName>,
    ) -> Option<BTreeSet<NodeName>> {
        let found: BTreeSet<NodeName> = match actors {
            Actors::ControlPlane => return Some(BTreeSet::new()),
            Actors::Member => {
                let mut answering =
                    self.observed.all_facts().filter(|it| it.kubernetes.etcd_database.is_some());
                answering.next().map(|facts| facts.node.clone()).into_iter().collect()
            }
            Actors::Affected if !nodes.is_empty() => {
                nodes.iter().filter(|node| self.observed.facts(node).is_some()).cloned().collect()
            }
            Actors::Affected if case.finding.cause == Cause::VirtualIpMissing => {
                self.reachable(|role| role == Role::LoadBalancer)
            }
            Actors::Affected => {
                self.reachable(|role| [Role::ControlPlane, Role::Worker].contains(&role))
            }
        };
        (!found.is_empty()).then_some(found)
    }

    fn reachable(&self, is_it: impl Fn(Role) -> bool) -> BTreeSet<NodeName> {
        let nodes = self.spec.nodes.iter().filter(|it| it.roles.iter().any(|role| is_it(*role)));
        let is_free =
            |node: &NodeName| self.observed.facts(node).is_some() && !self.custody.holds(node);
        nodes.map(|it| it.name.clone()).filter(is_free).collect()
    }

    /// Returns a learner that belongs to no node, also to none that cluster.yaml adds.
    fn stray_learner(&self) -> Option<u64> {
        let is_stray = |member: &&EtcdMember| {
            let mut nodes = self.spec.nodes.iter().chain(&self.file.nodes);
            member.is_joining() && !nodes.any(|node| member.is_of(&node.name, node.address))
        };
        Some(self.observed.etcd()?.1.members.iter().find(is_stray)?.id)
    }

    /// Returns whether the member of a node does not vote, and a quorum is known to have the data.
    fn has_lost_member(&self, cause: Cause, node: &NodeName) -> bool {
        let mut voters = self.observed.etcd().into_iter().flat_map(|(_, etcd)| etcd.voters());
        let is_listed = voters.any(|voter| voter.name == node.as_str());
        self.spec.has_member(node)
            && !votes(node, self.observed)
            && (is_listed || cause != Cause::NodeNotJoined)
            && WrongData::of(self.spec, self.observed).is_none_or(|wrong| wrong.is_contained)
    }

    /// Requires that a rebuild can be the cure. An uncertain cause may be an effect of a fault that
    /// needs a person, or of something that all its nodes have in common. If no milder remedy has had
    /// anything to do, the component may only be slow.
    fn may_rebuild(&self, case: &Case) -> Result<(), &'static str> {
        let needs_person = |it: &Case| {
            it.finding.severity >= Severity::Error
                && it.finding.confidence == Confidence::High
                && it.remedies().next().is_none()
        };
        let nodes = BTreeSet::from_iter(case.finding.nodes.iter().cloned());
        let mut milder = case.remedies().flat_map(|remedy| keys(case, remedy, &nodes));
        let has_resisted = milder.any(|key| self.tried.contains(&key));
        if case.finding.confidence == Confidence::High {
            Ok(())
        } else if nodes.len() != 1 {
            Err("the cause is uncertain, and not confined to one node")
        } else if !has_resisted {
            Err("the cause is uncertain, and no milder remedy was tried")
        } else if self.cases.iter().any(needs_person) {
            Err("it may be an effect of a fault that needs a person")
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use quorate_proto::goal::Component;

    use super::*;
    use crate::doctor::{Finding, Target};
    use crate::test_log::assert_logs;
    use crate::workflow::repair::curable::tests::{CHECKPOINT, exited};

    pub(in crate::workflow::commands::repair) const KUBELET: Target =
        Target::Component(Component::Kubelet);
    const RESTARTED: &[&str] = &["w-1/kubelet/restart"];

    pub(in crate::workflow::commands::repair) fn case(
        cause: Cause,
        confidence: Confidence,
        target: Target,
        nodes: &[&str],
    ) -> Case {
        let finding = Finding {
            cause,
            text: String::new(),
            severity: Severity::Error,
            confidence,
            nodes: nodes.iter().map(|it| it.parse().unwrap()).collect(),
            evidence: Vec::new(),
            remedy: String::new(),
            explains: Vec::new(),
            is_peripheral: false,
            action: None,
        };
        Case {
            finding,
            target,
            by_hand: String::new(),
            about: String::new(),
            affected: BTreeSet::new(),
        }
    }

    /// Returns the remedies of the first case. No agent answers, so none is a single action.
    fn remedies(cases: &[Case], tried: &[&str], is_applied: bool) -> Vec<Remedy> {
        let spec = &crate::spec::tests::of_nodes(&[
            "{name: cp-1, address: 10.0.0.11, roles: [control-plane]}",
            "{name: 'w-[1-2]', address: '10.0.0.[21-22]', roles: [worker]}",
        ]);
        let (observed, tried) =
            (&Observed::default(), &tried.iter().map(|&it| it.into()).collect());
        let damaged = |node: &NodeName| (node.clone(), exited("kubelet", CHECKPOINT));
        let evidence = &cases[0].finding.nodes.iter().map(damaged).collect();
        let custody = &Custody::default();
        let situation =
            Situation { spec, file: spec, is_applied, observed, cases, evidence, custody, tried };
        situation.choices(&cases[0]).into_iter().map(|it| it.remedy).collect()
    }

    #[test]
    fn remedy_is_not_repeated_under_another_cause() {
        let fails = [case(Cause::ComponentFails, Confidence::Medium, KUBELET, &["w-1"])];
        assert_eq!(remedies(&fails, &[], true), [Remedy::Settings]);
        assert_eq!(remedies(&fails, RESTARTED, true), [Remedy::Settings, Remedy::Rejoin]);
        let missing = [case(Cause::CredentialsMissing, Confidence::Medium, KUBELET, &["w-1"])];
        assert_eq!(remedies(&missing, &["w-1/kubelet/apply-settings"], true), [Remedy::Rejoin]);
    }

    #[test]
    fn keys_are_those_of_stored_progress() {
        for (target, key) in [
            (Target::Whole, "w-1//put-back"),
            (Target::Dns, "w-1/coredns/put-back"),
            (Target::Authority, "w-1/the certificate authority/put-back"),
            (Target::PodNetwork, "w-1/the pod network/put-back"),
        ] {
            let case = case(Cause::ComponentFails, Confidence::High, target, &["w-1"]);
            let nodes = case.finding.nodes.iter().cloned().collect();
            assert_eq!(keys(&case, Remedy::PutBack, &nodes), [key]);
        }
    }

    #[test]
    fn skipped_remedy_is_logged_with_its_reason() {
        let fails = [case(Cause::ComponentFails, Confidence::Medium, KUBELET, &["w-1"])];
        assert_logs(&["remedy=restart", "was tried"], || remedies(&fails, RESTARTED, true));
        assert_logs(&["remedy=rejoin", "no milder remedy"], || remedies(&fails, &[], true));
    }

    #[test]
    fn control_plane_is_never_reset() {
        for subject in [Component::Kubelet, Component::Scheduler, Component::Containerd] {
            let fails = [case(
                Cause::ComponentFails,
                Confidence::Medium,
                Target::Component(subject),
                &["cp-1"],
            )];
            assert_eq!(
                remedies(&fails, &[&format!("cp-1/{subject}/restart")], true),
                [Remedy::Settings]
            );
        }
    }

    #[test]
    fn node_is_not_rebuilt_for_what_may_be_an_effect() {
        let fails = |nodes| case(Cause::ComponentFails, Confidence::Medium, KUBELET, nodes);
        assert_eq!(remedies(&[fails(&["w-1", "w-2"])], RESTARTED, true), [Remedy::Settings]);
        let blocked =
            case(Cause::PortBlocked, Confidence::High, Target::Named("6443".to_owned()), &["cp-1"]);
        assert_eq!(remedies(&[fails(&["w-1"]), blocked], RESTARTED, true), [Remedy::Settings]);
    }

    #[test]
    fn unfinished_change_is_not_continued() {
        let differs = [case(Cause::SettingsDiffer, Confidence::Medium, Target::Whole, &["cp-1"])];
        assert_eq!(remedies(&differs, &[], true), [Remedy::Settings]);
        assert_eq!(remedies(&differs, &[], false), []);
    }

    #[test]
    fn certificates_are_renewed_during_an_unfinished_change() {
        let expired = [case(Cause::CertificateExpired, Confidence::High, Target::Whole, &["cp-1"])];
        assert_eq!(remedies(&expired, &[], true), [Remedy::Settings]);
        assert_eq!(remedies(&expired, &[], false), [Remedy::Renew]);
    }

    #[test]
    fn component_restarts_once_its_disk_has_space() {
        let of = |subject| case(Cause::DiskFull, Confidence::Medium, subject, &["cp-1"]);
        assert!(of(Target::Component(Component::Etcd)).remedies().eq([Remedy::Restart]));
        assert_eq!(of(Target::Whole).remedies().next(), None);
    }

    #[test]
    fn pod_of_the_system_rebuilds_no_node() {
        let pod = Target::Pod("kube-system/a".to_owned());
        let fails = [case(Cause::CredentialsMissing, Confidence::High, pod, &["w-1"])];
        assert_eq!(remedies(&fails, &[], true), []);
    }
}
