//! The runs that complete a restore once etcd has its data. They apply cluster.yaml only if that
//! continues no other change, and otherwise name the command that does.

use std::collections::HashMap;

use quorate_proto::goal::{Kind, RuntimeGoal};
use quorate_proto::{EtcdMember, Goal, Role as OperatorRole, StepId};

use super::bring_up::BringUp;
use super::restore::{self, under_way};
use super::restore_start::Start;
use super::steps::admission;
use super::steps::{ClusterSteps, prepare};
use super::{Steps, Title, moving};
use crate::plan::{
    ADDRESSES, Blocked, ClusterState, DesiredSteps, Observed, PendingStep, Plan, Step,
    StepsBuilder, check_immutable,
};
use crate::spec::{ClusterSpec, Role, first_few, needs};

/// The goals that restart running components for other settings or versions.
const RESTARTS: [Kind; 10] = [
    Kind::StaticPods,
    Kind::EtcdMember,
    Kind::EtcdSealed,
    Kind::KubeletStarted,
    Kind::Containerd,
    Kind::ContainerdVersion,
    Kind::Addons,
    Kind::Network,
    Kind::AddonInstalled,
    Kind::AddonRemoved,
];
/// The goals that wait for pods, also for those on lost nodes.
pub(super) const OF_PODS: [Kind; 5] =
    [Kind::SystemPodsReady, Kind::PodNetwork, Kind::DnsSpread, Kind::ClusterDns, Kind::AddonReady];

/// A run after etcd has got the data of a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recovery {
    /// Applies the specification: new machines join, and load balancers forget lost ones.
    Specification,
    /// Starts one control plane as specified.
    ControlPlane,
    /// Registers the nodes that are newer than the data, and ends the restore.
    Nodes,
    /// Gives the surviving workers the endpoint of the new control plane.
    Endpoint,
    /// Pulls the images of add-ons, which the other runs leave out. The restore does not need it.
    Images,
}

impl Recovery {
    /// Returns the runs that complete the restore. `whole` is the plan of [`Self::Specification`];
    /// `None` if that is blocked.
    pub fn runs(spec: &ClusterSpec, observed: &Observed, whole: Option<&Plan>) -> &'static [Self] {
        let start = under_way(observed).map(|record| Start::of(&record.restore, spec, observed));
        let has_resumed = matches!(start, Some(Ok(Start { resumed: Some(_), .. })));
        match whole.filter(|plan| plan.blocked.is_empty()) {
            Some(plan) if has_resumed && continues_change(plan, spec, observed) => &[Self::Nodes],
            Some(_) => &[Self::Specification],
            None if has_resumed => &[Self::Nodes],
            None if has_only_new_addresses(spec, observed) => {
                &[Self::ControlPlane, Self::Nodes, Self::Endpoint, Self::Specification]
            }
            None => &[Self::ControlPlane, Self::Nodes],
        }
    }

    /// Returns what a person has to do after this last run, in order.
    pub fn next(self, spec: &ClusterSpec, observed: &Observed) -> Vec<String> {
        let mut next = Vec::new();
        let unspecified = observed.node_list().into_iter().flat_map(|nodes| nodes.unspecified());
        let unspecified = Vec::from_iter(unspecified.map(|node| node.name.clone()));
        if !unspecified.is_empty() {
            next.push(format!(
                "run `quorate node remove NODE` for the lost ones of these nodes: {}",
                first_few(&unspecified, 8)
            ));
        }
        match BringUp::DEFAULT.steps(spec, observed) {
            Err(blocked) => next.extend(blocked.reasons()),
            Ok(_) if self == Self::Specification && unspecified.is_empty() => {}
            Ok(_) if self == Self::Specification => {
                next.push("run `quorate apply`, which also checks pods and DNS".to_owned());
            }
            Ok(_) => next.push(
                "run `quorate apply`: the restore has not applied cluster.yaml, and `quorate plan` \
                 shows what differs"
                    .to_owned(),
            ),
        }
        if observed.all_facts().any(|facts| facts.kubernetes.ca_rotation.next.is_some()) {
            next.push("run `quorate certs rotate-ca`, which was interrupted".to_owned());
        }
        if self != Self::Specification
            && observed.all_facts().any(|facts| facts.kubernetes.keys.is_some())
        {
            next.push("apply cluster.yaml soon: until then, data from before a rotation of keys make aggregated API servers trust retired CAs".to_owned());
        }
        if observed.all_facts().any(|facts| facts.kubernetes.key_rotation().is_some()) {
            next.push("run `quorate certs rotate-keys`, which is not complete".to_owned());
        }
        next
    }
}

/// Returns whether all nodes answer, and nothing but addresses keeps cluster.yaml from being applied.
fn has_only_new_addresses(spec: &ClusterSpec, observed: &Observed) -> bool {
    let differs = |except: &[&str]| check_immutable(spec, observed, except).is_err();
    observed.unreachable().next().is_none() && differs(&[]) && !differs(&ADDRESSES)
}

/// Returns whether a plan has steps of an edit or an upgrade, which the restore has not caused.
fn continues_change(plan: &Plan, spec: &ClusterSpec, observed: &Observed) -> bool {
    let members = Vec::from_iter(spec.etcd_members().map(|it| EtcdMember::client_url(it.address)));
    let used = observed.all_facts().filter_map(|it| it.kubernetes.in_force.etcd_servers.as_deref());
    let uses_lost_member = spec.external_etcd.is_some()
        && used.flat_map(|urls| urls.split(',')).any(|url| !members.iter().any(|it| it == url));
    plan.steps.iter().any(|PendingStep { step, finding }| {
        let kind = step.goal.kind();
        let is_repair = kind == Kind::StaticPods && uses_lost_member;
        let restarts = RESTARTS.contains(&kind) && finding.is_in_use() && !is_repair;
        observed.has_joined(&step.id.node) && (restarts || kind == Kind::Packages)
    })
}

impl Steps for Recovery {
    fn title(&self, cluster: &str) -> Title {
        let whole = BringUp::DEFAULT.title(cluster);
        let (purpose, done) = match self {
            Self::Specification => return whole,
            Self::ControlPlane => ("to start a control plane", "serves its API"),
            Self::Nodes => ("to end the restore", "is restored"),
            Self::Endpoint => ("to change the endpoint", "has its new endpoint"),
            Self::Images => ("to pull the images of add-ons", "has the images of its add-ons"),
        };
        let done = format!("cluster {cluster} {done}");
        Title { purpose: Some(purpose.to_owned()), idle: done.clone(), done, ..whole }
    }

    fn least_role(&self) -> OperatorRole {
        if *self == Self::Endpoint { OperatorRole::Admin } else { OperatorRole::Operator }
    }

    fn steps(&self, spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
        if *self == Self::Specification {
            let may_be_lost =
                !observed.node_list().is_ok_and(|nodes| nodes.unspecified().is_empty());
            let all = BringUp::DEFAULT.steps(spec, observed)?;
            return Ok(without(all, |step| may_be_lost && OF_PODS.contains(&step.goal.kind())));
        }
        if *self == Self::Endpoint {
            return moving::follow(None, false, spec, observed);
        }
        if *self == Self::Images {
            let mut builder = StepsBuilder::new(spec, &ClusterState::of_existing(spec, observed)?);
            for node in spec.kubernetes_nodes().filter(|node| observed.has_joined(&node.name)) {
                let archives = spec.sources(observed.facts(&node.name)).images;
                let images = RuntimeGoal::Images(prepare::images(spec, node, archives));
                builder.add(&node.name, Goal::Runtime(images), &[]);
            }
            return Ok(builder.finish());
        }
        let nodes = restore::members(spec).cloned().collect();
        let state = ClusterState::of(&ClusterSpec { nodes, ..spec.clone() }, observed)?;
        let mut steps = ClusterSteps::new(spec, observed, state)?;
        if *self == Self::ControlPlane {
            start_control_plane(&mut steps);
        } else {
            register_nodes(&mut steps)?;
        }
        // A lost load balancer does not hold up the restore.
        let is_lost = |step: &Step| {
            let node = &step.id.node;
            observed.why_unreachable(node).is_some()
                && restore::members(spec).all(|it| it.name != *node)
        };
        Ok(without(steps.builder.finish(), is_lost))
    }
}

fn start_control_plane(steps: &mut ClusterSteps<'_>) {
    let (spec, primary) = (steps.spec, steps.primary);
    let others = spec.with_role(Role::Etcd).chain(spec.with_role(Role::LoadBalancer));
    steps.prepare_machines(others.filter(|node| node.name != primary.name).chain([primary]));
    steps.configure_load_balancers();
    let etcd = steps.start_external_etcd(&[]);
    let credentials = steps.write_credentials(primary, &etcd, None, &[]);
    steps.start_control_plane(credentials, &[]);
}

fn register_nodes(steps: &mut ClusterSteps<'_>) -> Result<(), Blocked> {
    let observed = steps.observed;
    let known = observed.node_list()?;
    let missing = steps.spec.kubernetes_nodes().filter(|node| known.get(&node.name).is_none());
    let admitted = admission::admit(
        &mut steps.builder,
        &steps.primary.name,
        observed,
        steps.spec.kubernetes_nodes(),
    );
    let registered =
        Vec::from_iter(missing.filter_map(|node| steps.register(node, admitted.as_slice())));
    restore::end(&mut steps.builder, observed, &registered);
    Ok(())
}

/// Takes the images that only add-ons need out of the steps that would pull them. Those in archives
/// stay, because no kubelet could fetch them later.
pub(super) fn leave_out_addon_images(desired: &mut DesiredSteps, spec: &ClusterSpec) {
    let mut without_addons = spec.clone();
    without_addons.addons.images.clear();
    let needed = needs::further_images(&without_addons);
    for step in &mut desired.steps {
        if let Goal::Runtime(RuntimeGoal::Images(images)) = &mut step.goal
            && images.archives.is_empty()
        {
            images.names.retain(|name| needed.contains(name));
        }
    }
}

/// Removes steps. Those that waited for one wait for its predecessors instead.
pub(super) fn without(
    mut desired: DesiredSteps,
    is_removed: impl Fn(&Step) -> bool,
) -> DesiredSteps {
    let mut removed: HashMap<StepId, Vec<StepId>> = HashMap::new();
    desired.steps.retain_mut(|step| {
        if step.after.iter().any(|id| removed.contains_key(id)) {
            let instead = |id| removed.get(&id).cloned().unwrap_or_else(|| vec![id]);
            step.after = step.after.drain(..).flat_map(instead).collect();
            step.after.sort();
            step.after.dedup();
        }
        let goes = is_removed(step);
        removed.extend(goes.then(|| (step.id.clone(), step.after.clone())));
        !goes
    });
    desired
}
