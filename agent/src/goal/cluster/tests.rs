//! Applies the goals of a cluster in order on fake machines.

use quorate_proto::goal::{
    ClusterGoal, Entry, EtcdGoal, KubeNode, KubeadmGoal, Manifest, NodeLabels, NodeRemoval, Offer,
};
use quorate_proto::{Event, Finding, Goal, JoinMaterial, Secret, Sha256};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::goal::{Work, of};
use crate::host::HostError;
use crate::host::fake::FakeHost;
use crate::host::fake::cluster::Cluster;
use crate::host::progress::Progress;
use crate::kubeadm::{BOOTSTRAP_CONF, CA, ETCD_DATA, sample};

mod addons;
mod ca_rotation;
mod dns_spread;
mod edits;
mod encryption;
mod endpoint;
mod fault;
mod fence;
mod guards;
mod keys;
mod kubelet;
mod moves;
mod older_config;
mod parts;
mod plugins;
mod readiness;
mod reads;
mod reboot;
mod releases;
mod remedies;
mod removal;
mod renewal;
mod repairs;
mod reset;
mod scheduling;
mod sealing;
mod security;
mod serving;
mod shutdown;
mod tenants;
mod transfer;
mod upgrade;
mod upkeep;
mod waves;

const FLANNEL: &str = "apiVersion: apps/v1\nkind: DaemonSet\n\
                       metadata: {name: kube-flannel-ds, namespace: kube-flannel}\n";

const COREDNS: &str = "/apis/apps/v1/namespaces/kube-system/deployments/coredns";
const KUBE_PROXY: &str = "/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy";
const KUBE_PROXY_CONFIG: &str = "/api/v1/namespaces/kube-system/configmaps/kube-proxy";

/// Changes or creates an object, as a person does.
fn edit(host: &FakeHost, path: &str, change: impl FnOnce(&mut Value)) {
    change(host.state().cluster.shared().objects.entry(path.to_owned()).or_default());
}

fn object(host: &FakeHost, path: &str) -> Value {
    host.state().cluster.shared().objects.get(path).cloned().unwrap_or_default()
}

/// Returns all goals that are tested here.
pub(in crate::goal) fn ordered() -> Vec<Goal> {
    let mut goals = init_goals();
    goals.push(Goal::Etcd(EtcdGoal::EtcdHealthy(sample::node(Entry::Init))));
    goals.push(sealing::goal());
    goals.push(waves::size(2));
    goals.extend(addons::goals());
    goals.extend(removal_goals());
    goals.push(fence::recorded(1));
    goals.extend(scheduling::cordoning());
    goals.extend(scheduling::draining());
    goals.extend(encryption::goals(1));
    goals.extend(serving::goals());
    goals.push(serving::recorded());
    goals.extend(security::goals());
    goals.extend(ca_rotation::goals());
    goals.push(fault::goal("1"));
    goals.push(reboot::goal());
    goals.push(reset::goal());
    goals.extend(upkeep::goals());
    goals.extend(remedies::goals());
    goals.extend(shutdown::goals());
    goals.extend(moves::goals());
    goals.extend(transfer::goals());
    goals.extend(keys::goals());
    goals.push(Goal::Kubeadm(KubeadmGoal::NodeRegistered, sample::node(Entry::Init)));
    goals.push(readiness::pod_network());
    goals.push(upgrade::apis_of("v1.36.4"));
    goals
}

/// Returns the goals of the init control plane in order. The last ones depend on the network.
fn init_goals() -> Vec<Goal> {
    let node = || sample::node(Entry::Init);
    let offer = Offer { on: node(), certificates: true };
    let mut goals = sample::control_plane_goals(Entry::Init);
    goals.extend([
        Goal::Cluster(ClusterGoal::ClusterConfig(node())),
        Goal::Cluster(ClusterGoal::JoinAccess(node())),
        Goal::Cluster(ClusterGoal::Addons(node())),
        Goal::Cluster(ClusterGoal::BootstrapToken(offer)),
        Goal::Cluster(ClusterGoal::Network(flannel())),
        Goal::Cluster(ClusterGoal::NodesReady([sample::name("cp-1")].into())),
        Goal::Cluster(ClusterGoal::NodeLabels([(sample::name("cp-1"), labels())].into())),
        Goal::Kubeadm(KubeadmGoal::ControllersReady, node()),
        Goal::Cluster(ClusterGoal::SystemPodsReady),
        Goal::Cluster(ClusterGoal::DnsSpread),
        Goal::Cluster(ClusterGoal::EndpointReady(node())),
        Goal::Cluster(ClusterGoal::ClusterDns(node())),
        Goal::Cluster(ClusterGoal::BootstrapTokenDeleted(node())),
    ]);
    goals
}

fn labels() -> NodeLabels {
    NodeLabels {
        labels: [("disk".to_owned(), "ssd".to_owned())].into(),
        taints: vec!["gpu=true:NoSchedule".parse().unwrap()],
        ..NodeLabels::default()
    }
}

fn flannel() -> Manifest {
    Manifest {
        name: "flannel".to_owned(),
        yaml: FLANNEL.to_owned(),
        sha256: Sha256::of(FLANNEL.as_bytes()),
    }
}

fn joining(entry: Entry) -> Vec<Goal> {
    let node = || sample::node(entry);
    if entry == Entry::Worker {
        return vec![
            Goal::Kubeadm(KubeadmGoal::KubeletStarted, node()),
            Goal::Kubeadm(KubeadmGoal::KubeletCertificate, node()),
        ];
    }
    let mut goals = sample::control_plane_goals(entry);
    goals.push(Goal::Kubeadm(KubeadmGoal::ControllersReady, node()));
    goals
}

/// Returns the goals with which the init control plane removes cp-3.
fn removal_goals() -> Vec<Goal> {
    let node = NodeRemoval { node: sample::name("cp-3"), alive: false };
    vec![
        Goal::Etcd(EtcdGoal::EtcdMemberRemoved(sample::member_removal())),
        Goal::Cluster(ClusterGoal::NodeRemoved(node)),
    ]
}

fn machine() -> FakeHost {
    let host = FakeHost::with_packages(&["containerd", "kubeadm", "kubelet", "kubectl"]);
    // The kubelet's package creates this file.
    host.state().put("/etc/kubernetes/manifests/.kubelet-keep", "");
    host
}

/// Returns a machine of the same cluster.
fn machine_of(cluster: &Cluster) -> FakeHost {
    let host = machine();
    host.state().cluster = cluster.clone();
    host
}

/// Returns the join material of a run, with the certificate authority of the init control plane.
fn material(init_node: &FakeHost) -> JoinMaterial {
    let ca_pem = Some(init_node.state().text(CA)).filter(|pem| !pem.is_empty());
    JoinMaterial { ca_pem, ..sample::material() }
}

async fn apply(goal: &Goal, host: &FakeHost, material: &JoinMaterial) -> Result<(), HostError> {
    let (events, _) = mpsc::unbounded_channel();
    let progress = Progress::new(events);
    of(goal).apply(host, &Work { progress: &progress, material: Some(material) }).await
}

async fn check(goal: &Goal, host: &FakeHost) -> Finding {
    of(goal).check(host).await.unwrap()
}

async fn assert_satisfied(goal: &Goal, host: &FakeHost) {
    let history = host.history();
    let finding = check(goal, host).await;
    assert_eq!(finding, Finding::Satisfied, "{} after {history:?}", goal.id());
    assert_eq!(host.history(), history, "{}: the check changed something", goal.id());
}

/// Applies goals in order, and asserts that each is satisfied.
async fn bring_up(goals: &[Goal], host: &FakeHost, material: &JoinMaterial) {
    for goal in goals {
        apply(goal, host, material).await.unwrap();
        assert_satisfied(goal, host).await;
    }
}

/// Returns an init control plane that has created a bootstrap token.
async fn initialised() -> FakeHost {
    let host = machine();
    let goals = init_goals();
    bring_up(&goals[..13], &host, &sample::material()).await;
    host
}

/// Returns a new machine to which these goals were applied.
async fn prepared(goals: &[Goal], init_node: Option<&FakeHost>) -> (FakeHost, JoinMaterial) {
    let host =
        init_node.map_or_else(machine, |init_node| machine_of(&init_node.state().cluster.clone()));
    let material = init_node.map_or_else(sample::material, material);
    bring_up(goals, &host, &material).await;
    (host, material)
}

#[tokio::test]
async fn init_goals_stay_satisfied() {
    let (host, material) = prepared(&init_goals(), None).await;
    let transient = |goal: &&Goal| !matches!(goal, Goal::Cluster(ClusterGoal::BootstrapToken(_)));
    for goal in init_goals().iter().filter(transient) {
        assert_satisfied(goal, &host).await;
    }
    // Another `apply` keeps a goal satisfied.
    for goal in init_goals().iter().filter(transient) {
        apply(goal, &host, &material).await.unwrap();
        assert_satisfied(goal, &host).await;
    }
}

/// The activities are the progress that a person sees.
#[tokio::test]
async fn preflight_runs_on_new_node() {
    let (events, mut received) = mpsc::unbounded_channel();
    let progress = Progress::new(events);
    let work = Work { progress: &progress, material: None };
    of(&init_goals()[0]).apply(&machine(), &work).await.unwrap();
    drop(progress);
    let mut phases = Vec::new();
    while let Some(event) = received.recv().await {
        if let Event::Activity(activity) = event {
            phases.push(activity.text);
        }
    }
    assert_eq!(phases, ["kubeadm init phase preflight", "kubeadm init phase certs all"]);
}

#[tokio::test]
async fn check_of_new_node_changes_nothing() {
    let host = machine();
    for goal in init_goals() {
        // Checks that need an API server fail until it is running.
        if let Ok(finding) = of(&goal).check(&host).await {
            let cleans_up = matches!(goal, Goal::Cluster(ClusterGoal::BootstrapTokenDeleted(_)));
            assert_eq!(finding.is_satisfied(), cleans_up, "{} on a new machine", goal.id());
        }
    }
    assert_eq!(host.history(), [""; 0]);
}

#[tokio::test]
async fn interrupted_init_continues() {
    bring_up_interrupted(&init_goals(), &machine(), &sample::material()).await;
}

#[tokio::test]
async fn interrupted_node_join_continues() {
    for entry in [Entry::ControlPlane, Entry::Worker] {
        let (host, material) = prepared(&[], Some(&initialised().await)).await;
        bring_up_interrupted(&joining(entry), &host, &material).await;
    }
}

#[tokio::test]
async fn interrupted_join_of_older_kubeadm_continues() {
    for entry in [Entry::ControlPlane, Entry::Worker] {
        let older = |goal: &Goal| {
            let goal = serde_json::to_string(goal).unwrap().replace("v1.35.4", "v1.30.14");
            serde_json::from_str(&goal).unwrap()
        };
        let goals: Vec<Goal> = joining(entry).iter().map(older).collect();
        let (host, material) = prepared(&[], Some(&initialised().await)).await;
        bring_up_interrupted(&goals, &host, &material).await;
    }
}

/// Interrupts one goal on an init control plane that has the goals `before`.
async fn assert_resumable(before: &[Goal], goal: &Goal) {
    let (host, material) = prepared(before, None).await;
    bring_up_interrupted(std::slice::from_ref(goal), &host, &material).await;
}

/// Applies goals in order. On copies of the machine, it aborts each `apply` after each of its
/// changes in turn, and repeats it.
async fn bring_up_interrupted(goals: &[Goal], host: &FakeHost, material: &JoinMaterial) {
    for goal in goals {
        for changes in 0.. {
            let copy = host.copy();
            copy.interrupt_after(changes);
            if apply(goal, &copy, material).await.is_ok() {
                break; // every change was tested
            }
            copy.revive();
            bring_up(std::slice::from_ref(goal), &copy, material).await;
        }
        bring_up(std::slice::from_ref(goal), host, material).await;
    }
}

#[tokio::test]
async fn control_plane_and_worker_join() {
    let init_node = initialised().await;
    let (host, _) = prepared(&joining(Entry::ControlPlane), Some(&init_node)).await;
    assert!(!host.state().files.contains_key(BOOTSTRAP_CONF), "the token is left on the disk");
    prepared(&joining(Entry::Worker), Some(&init_node)).await;
    let cluster = init_node.state().cluster.clone();
    let names: Vec<String> =
        cluster.shared().members.iter().map(|member| member.name.clone()).collect();
    assert_eq!(names, ["cp-1", "cp-2"]);
}

#[tokio::test]
async fn etcd_needs_every_control_plane() {
    let init_node = initialised().await;
    let goal = Goal::Etcd(EtcdGoal::EtcdHealthy(sample::node(Entry::Init)));
    assert!(!check(&goal, &init_node).await.is_satisfied(), "two members are missing");
    for (number, member) in [(2, "cp-2"), (3, "cp-3")] {
        let cluster = init_node.state().cluster.clone();
        let mut other = cluster.shared().members[0].clone();
        (other.id, other.name) = (number, member.to_owned());
        cluster.shared().members.push(other);
    }
    assert_satisfied(&goal, &init_node).await;
}

#[tokio::test]
async fn only_own_tokens_are_deleted() {
    let init_node = initialised().await;
    let cluster = init_node.state().cluster.clone();
    let path = |id: &str| format!("/api/v1/namespaces/kube-system/secrets/bootstrap-token-{id}");
    let foreign = json!({"metadata": {"name": "bootstrap-token-theirs"}, "data": {}});
    cluster.shared().objects.insert(path("theirs"), foreign);

    let goal = Goal::Cluster(ClusterGoal::BootstrapTokenDeleted(sample::node(Entry::Init)));
    assert!(!check(&goal, &init_node).await.is_satisfied());
    apply(&goal, &init_node, &sample::material()).await.unwrap();
    assert_satisfied(&goal, &init_node).await;
    assert!(cluster.shared().objects.contains_key(&path("theirs")));
    assert!(!cluster.shared().objects.contains_key(&path("abcdef")));
}

#[tokio::test]
async fn new_token_replaces_older_one() {
    let init_node = initialised().await;
    let goal = Goal::Cluster(ClusterGoal::BootstrapToken(Offer {
        on: sample::node(Entry::Init),
        certificates: false,
    }));
    let newer = JoinMaterial {
        token: Secret::new("newone.0123456789abcdef".to_owned()),
        ..sample::material()
    };
    apply(&goal, &init_node, &newer).await.unwrap();
    assert_satisfied(&goal, &init_node).await;
    let cluster = init_node.state().cluster.clone();
    let shared = cluster.shared();
    let tokens = shared.objects.keys().filter(|path| path.contains("bootstrap-token-"));
    let tokens: Vec<_> = tokens.filter_map(|path| path.rsplit('-').next()).collect();
    assert_eq!(tokens, ["newone"]);
}

#[tokio::test]
async fn join_without_material_is_refused() {
    let init_node = initialised().await;
    let host = machine_of(&init_node.state().cluster.clone());
    let (events, _) = mpsc::unbounded_channel();
    let progress = Progress::new(events);
    let goal = Goal::Kubeadm(KubeadmGoal::KubeletStarted, sample::node(Entry::Worker));
    let work = Work { progress: &progress, material: None };
    let error = of(&goal).apply(&host, &work).await.unwrap_err();
    assert!(matches!(error, HostError::Refused(_)), "{error}");
    assert_eq!(host.history(), [""; 0]);
}

#[tokio::test]
async fn timeout_names_pending_state() {
    let init_node = initialised().await;
    let goal = Goal::Cluster(ClusterGoal::NodesReady([sample::name("cp-1")].into()));
    let error = apply(&goal, &init_node, &sample::material()).await.unwrap_err();
    let HostError::WaitTimeout(why) = error else { panic!("{error}") };
    insta::assert_snapshot!(why);
}

fn node_with(change: impl FnOnce(&mut KubeNode)) -> KubeNode {
    let mut node = sample::node(Entry::Init);
    change(&mut node);
    node
}
