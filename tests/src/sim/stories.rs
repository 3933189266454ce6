//! The further procedures and edits, each on a running cluster.

use quorate::procedure::{
    AuthorityRotation, FaultDrill, HandOver, Procedure, Removal, Renewal, Replacement,
};
use quorate_proto::drill::Fault;
use quorate_proto::goal::{Drain, DrainPurpose, DrainedPods, Evictions, Kind};
use quorate_proto::{NodeName, Version};

use super::answers::observe;
use super::random::Random;
use super::rules::Rules;
use super::spec::{name, sample};
use super::world::SimCluster;

/// The seeds from this one on play the stories in turn.
pub const FIRST_STORY: u64 = 1_000_000;
/// The number of stories.
#[expect(clippy::as_conversions, reason = "`try_from` is not const")]
pub const STORIES: u64 = ALL.len() as u64;

/// Prepares a cluster of three control planes and two workers, and returns the procedure to play.
type Story = fn(&mut SimCluster, NodeName) -> Procedure;

const ALL: &[Story] = &[
    |world, _| {
        let mut spec = world.spec.clone();
        let former = std::mem::replace(&mut spec.endpoint.host, "api.example.org".to_owned());
        spec.kubeadm.cert_sans.push(former);
        world.specify(spec);
        Procedure::ChangeEndpoint
    },
    |_, _| Procedure::RotateAuthority(AuthorityRotation { before_s: 1 }),
    |world, _| {
        world.outdate(&[Kind::Certificates, Kind::Kubeconfigs, Kind::KubeletStarted]);
        Procedure::Renew(Renewal { before_s: None })
    },
    |world, _| {
        world.spec.encryption = Some(1);
        Procedure::BringUp
    },
    |world, _| {
        let settings = &mut world.spec.kubeadm.kubelet_configuration;
        settings.insert("cpuManagerPolicy".to_owned(), "static".into());
        Procedure::BringUp
    },
    |world, _| {
        let mut spec = world.spec.clone();
        spec.packages.containerd_version = Some(Version { major: 2, minor: 2, patch: 1 });
        world.specify(spec);
        Procedure::BringUp
    },
    |world, node| {
        world.delete_node_object(&node);
        world.delete_node_object(&name("worker-2"));
        Procedure::BringUp
    },
    |world, node| {
        world.spec.nodes.retain(|it| it.name != node);
        Procedure::Remove(Removal { alive: true, ..Removal::of_failed(node, Vec::new()) })
    },
    |world, _| {
        let mut spec = world.spec.clone();
        spec.nodes = sample(4, 2).nodes;
        world.specify(spec);
        let (old, new, evictions) = (name("cp-1"), name("cp-4"), Evictions::DEFAULT);
        Procedure::Replace(Replacement { old, new, evictions, is_last: false })
    },
    |_, node| {
        let (evictions, pods) = (Evictions::DEFAULT, DrainedPods::default());
        Procedure::Drain(Drain { node, purpose: DrainPurpose::Request, evictions, pods })
    },
    |_, node| hand_over(node, false),
    |world, node| {
        world.node_mut(&node).handed_over = true;
        hand_over(node, true)
    },
    |world, _| {
        let (observed, id) = (observe(world, Rules::ALL), ("first".to_owned(), 1));
        let drill = FaultDrill::of(Fault::ApiServerKilled, &world.spec, &observed, &[], id);
        Procedure::Fault(drill.expect("a cluster with redundancy"))
    },
    // The first workers are not claimed, unless a fault makes the run interrupt something.
    |world, _| {
        let mut spec = world.spec.clone();
        spec.nodes = sample(3, 4).nodes;
        world.specify(spec);
        Procedure::BringUp
    },
];

fn hand_over(node: NodeName, returned: bool) -> Procedure {
    let command = "quorate node maintain".to_owned();
    Procedure::HandOver(HandOver { node, evictions: Evictions::DEFAULT, returned, command })
}

/// Begins the story with this number.
pub(super) fn begin(number: u64, world: &mut SimCluster, random: &mut Random) {
    let story = usize::try_from(number % STORIES).ok().and_then(|at| ALL.get(at));
    let node = name(random.one_of(["cp-1", "cp-3", "worker-1"]));
    world.procedure = story.expect("a story")(world, node);
}

impl SimCluster {
    /// Deletes the Node object of a running node, as `kubectl delete node` or a restore does.
    pub fn delete_node_object(&mut self, node: &NodeName) {
        self.node_mut(node).registered = false;
    }

    /// Lets a person run `kubectl uncordon`, which leaves the annotation of a drain.
    pub fn uncordon(&mut self, node: &NodeName) {
        let node = self.node_mut(node);
        (node.unschedulable, node.emptied) = (false, false);
    }

    /// Returns whether the procedure has had its effect, independent of any plan.
    pub(super) fn has_succeeded(&self) -> bool {
        let procedure = &self.procedure;
        if let Procedure::Renew(_) = procedure {
            // With faults it may leave kubelets out, and warns of that.
            let mut stale = self.nodes.values().flat_map(|node| &node.credentials.stale);
            return stale.all(|kind| *kind == Kind::KubeletStarted);
        }
        let own = if let Procedure::Remove(it) = procedure {
            !self.node(&it.node).registered
        } else if let Procedure::Drain(it) = procedure {
            self.node(&it.node).emptied
        } else if let Procedure::HandOver(it) = procedure {
            self.node(&it.node).handed_over != it.returned
        } else if let Procedure::Fault(it) = procedure {
            self.node(&it.node).injected.is_some()
        } else {
            true
        };
        own && self.is_built()
    }
}
