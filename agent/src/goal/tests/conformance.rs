//! Rules for all goals, tested with samples on fake machines: a check changes nothing, an
//! interrupted `apply` can be repeated, and a satisfied goal is left alone.
//!
//! A new goal needs an entry in `samples`. Goals of kubeadm and of the cluster depend on each
//! other: `cluster::tests` applies them in order.

use std::collections::BTreeSet;

use quorate_proto::goal::{
    ApiServerFiles, Archive, Backend, BackupMove, BackupPlan, BackupRequest, BalancerGoal,
    BalancerProgram, ConfigFile, Containerd, DebRepository, Entry, EtcdGoal, Firewall, HealthCheck,
    HostGoal, Hosts, Images, KernelModules, Kind, LoadBalancer, Package, PackageSource, Packages,
    Proxy, Rehearsal, Release, RestorePlan, RuntimeGoal, Selinux, Service, Sysctls, TimeServers,
    VirtualIp,
};
use quorate_proto::{
    Finding, Goal, JoinMaterial, NodeName, PasswordTag, RestoreRecord, RestoreSource, RestoreStage,
    Secret, Sha256,
};
use tokio::sync::mpsc;

use super::{additions, etcd, files, foreign, packages};
use crate::goal::balancer;
use crate::goal::etcd::tests as members;
use crate::goal::host::agent::tests as agent;
use crate::goal::host::inspected;
use crate::goal::{Work, cluster, of};
use crate::host::HostError;
use crate::host::fake::FakeHost;
use crate::host::fake::systemd::config_of;
use crate::host::progress::Progress;
use crate::kubeadm::sample;

/// A goal, and a machine that does not satisfy it yet.
struct Sample {
    goal: Goal,
    host: fn() -> FakeHost,
    /// Other components satisfy the goal, so `apply` changes nothing.
    waits: bool,
}

fn samples() -> Vec<Sample> {
    let node = || FakeHost::with_packages(&["containerd", "kubeadm", "kubelet"]);
    let sample = |goal, host| Sample { goal, host, waits: false };
    vec![
        sample(inspected::tests::goal(), inspected::tests::used),
        sample(foreign::proxy(), FakeHost::bare),
        sample(foreign::hook(0), FakeHost::bare),
        sample(foreign::registries(None), FakeHost::bare),
        sample(agent::installed("1", "0.3.0-1"), agent::received),
        sample(agent::confirmed("1", "0.3.0-1"), agent::on_trial),
        sample(Goal::Host(HostGoal::ClusterRemoved), balanced),
        sample(Goal::Host(HostGoal::ClusterRemoved), || {
            let host = FakeHost::bare();
            for path in ["/etc/kubernetes/pki/etcd/ca.crt", "/etc/quorate/backup.key"] {
                host.state().put(path, "of the cluster");
            }
            host
        }),
        sample(hosts(), FakeHost::bare),
        sample(Goal::Host(HostGoal::SwapOff), FakeHost::bare),
        sample(Goal::Host(HostGoal::SwapOff), zram),
        sample(kernel_modules(), FakeHost::bare),
        sample(sysctls(), with_modules),
        sample(package_source(), FakeHost::bare),
        sample(additions::packages(&["nginx"]), FakeHost::bare),
        sample(additions::pods(&[1]), FakeHost::bare),
        sample(additions::etcd_folder(Some("/data/etcd")), FakeHost::bare),
        sample(additions::hardened(true), additions::with_open_files),
        sample(packages(), FakeHost::bare),
        sample(packages::downloaded("1.36.2"), packages::with_next_kubelet),
        sample(packages::upstream(), packages::with_upstream),
        sample(
            packages::available(&[Package::pinned("containerd", "2.2.1")], None),
            packages::with_newer_runtimes,
        ),
        sample(packages::runtime("containerd", "2.2.1"), packages::with_newer_runtimes),
        sample(packages::runtime("containerd.io", "2.3.0"), packages::with_newer_runtimes),
        sample(containerd(), node),
        sample(containerd(), stopped_containerd),
        sample(
            Goal::Host(HostGoal::ServiceRunning(Service { unit: "kubelet".to_owned() })),
            disabled_kubelet,
        ),
        sample(Goal::Host(HostGoal::TimeSync), FakeHost::bare),
        sample(time_servers(), FakeHost::bare),
        sample(failover(), FakeHost::bare),
        sample(files::goal(Some("first")), files::with_own_file),
        sample(rehearsed(), || {
            let host = FakeHost::with_packages(&["containerd", "kubeadm", "kubelet", "restic"]);
            host.state().put("/etc/quorate/backup.key", "password");
            host
        }),
        sample(api_server_files(), FakeHost::bare),
        sample(firewall(), || {
            let host = FakeHost::bare();
            host.state().put("/etc/ufw/ufw.conf", "ENABLED=yes\n");
            host.state().systemd.services.entry("ufw".to_owned()).or_default().active = true;
            host
        }),
        sample(selinux(), || {
            let host = FakeHost::bare();
            host.state().put("/sys/fs/selinux/enforce", "1");
            host.state().put("/sys/fs/selinux/booleans/httpd_can_network_connect", "0 0");
            host
        }),
        sample(images(true), archives),
        sample(images(false), node),
        sample(load_balancer(HAPROXY), || FakeHost::with_packages(&["haproxy"])),
        sample(load_balancer(HAPROXY), stopped_haproxy),
        sample(load_balancer(BalancerProgram::Nginx), || FakeHost::with_packages(&["nginx"])),
        sample(Goal::Balancer(BalancerGoal::BackendDrained(cp_2())), balanced),
        sample(Goal::Balancer(BalancerGoal::BackendDrained(cp_2())), busy_backend),
        sample(Goal::Balancer(BalancerGoal::BackendUp(cp_2())), drained_backend),
        Sample {
            goal: Goal::Balancer(BalancerGoal::BackendUp(cp_2())),
            host: slow_backends,
            waits: true,
        },
        Sample {
            goal: Goal::Balancer(BalancerGoal::BalancerAnswers(6443)),
            host: || {
                let host = FakeHost::with_packages(&["nginx"]);
                host.state().api_from_ms = 20_000;
                host
            },
            waits: true,
        },
        sample(Goal::Balancer(BalancerGoal::VirtualIp(virtual_ip())), || {
            FakeHost::with_packages(&["keepalived"])
        }),
        sample(etcd::installed(), etcd::machine),
        sample(etcd::key(), etcd::machine),
        sample(etcd::signing(), etcd::machine),
        sample(etcd::certificate(), etcd::with_key),
        sample(backed_up(), with_backup_units),
        sample(Goal::Etcd(EtcdGoal::BackupMade(backup_request())), with_backup_units),
        sample(Goal::Etcd(EtcdGoal::RepositoryChecked(backup_request())), with_backup_units),
        sample(Goal::Etcd(EtcdGoal::Drilled(backup_request())), with_backup_units),
        sample(Goal::Etcd(EtcdGoal::AuthorityRestored(backup_plan())), with_backup_units),
        sample(backups_moved(), with_backup_units),
        sample(spec_copied(), FakeHost::bare),
        sample(Goal::Etcd(EtcdGoal::BackupsEnded), || {
            let host = FakeHost::bare();
            host.state().put("/etc/quorate/backup.key", "password");
            host.state().put("/var/lib/quorate-executor/backup.json", "{}");
            host.state().systemd.services.entry("quorate-backup.timer".to_owned()).or_default();
            host
        }),
        sample(Goal::Etcd(EtcdGoal::RestorePrepared(restore_plan())), || {
            let host = FakeHost::bare();
            host.state().put("/etc/quorate/backup.key", "password");
            host
        }),
        sample(Goal::Etcd(EtcdGoal::EtcdStopped(restore_plan().restore)), || {
            let host = FakeHost::with_packages(&["kubelet"]);
            for path in ["/etc/kubernetes/manifests/etcd.yaml", "/var/lib/etcd/member/snap/db"] {
                host.state().put(path, "former");
            }
            host
        }),
        sample(Goal::Etcd(EtcdGoal::EtcdRestored(restore_plan().restore)), || {
            let host = restoring(RestoreStage::Stopped);
            host.state().put("/var/lib/etcd/restored-today/member/wal/0.wal", "restored");
            host
        }),
        sample(members::resumed(), members::stopped),
        sample(members::defragmented(), || members::alarmed(70)),
        sample(Goal::Etcd(EtcdGoal::EtcdDisarmed), || members::alarmed(0)),
        sample(Goal::Etcd(EtcdGoal::RestoreEnded), || restoring(RestoreStage::Stopped)),
        sample(Goal::Etcd(EtcdGoal::RestoreAborted(restore_plan().restore)), stopped),
        sample(Goal::Etcd(EtcdGoal::EtcdSnapshot("v1.36.4".parse().unwrap())), || {
            let host = FakeHost::bare();
            host.state().uptime_ms = 1_000;
            host.state().put("/var/lib/quorate-executor/etcd-before-v1.35.5.db", "former");
            host
        }),
    ]
}

#[test]
fn every_goal_is_tested() {
    let goals: Vec<Goal> = samples().into_iter().map(|sample| sample.goal).collect();
    let tested: BTreeSet<Kind> = goals.iter().map(Goal::kind).collect();
    let ordered = cluster::tests::ordered();
    for goal in goals.iter().chain(&ordered) {
        let document = serde_json::to_string(goal).unwrap();
        assert_eq!(serde_json::from_str::<Goal>(&document).unwrap(), *goal, "{document}");
    }
    let ordered: BTreeSet<Kind> = ordered.iter().map(Goal::kind).collect();
    // That one is only checked, as executor/drift.rs tests.
    let applied = Kind::ALL.iter().copied().filter(|kind| *kind != Kind::Unchanged);
    assert_eq!(&tested | &ordered, applied.collect());
}

#[tokio::test]
async fn check_changes_nothing() {
    for Sample { goal, host, .. } in samples() {
        let host = host();
        let files = host.state().files.clone();
        let finding = of(&goal).check(&host).await.unwrap();
        assert!(!finding.is_satisfied(), "{}: the sample is satisfied already", goal.id());
        assert_eq!(host.history(), [""; 0], "{}", goal.id());
        assert!(host.state().files == files, "{}", goal.id());
    }
}

#[tokio::test]
async fn satisfied_goal_is_left_alone() {
    for Sample { goal, host, waits } in samples() {
        let host = host();
        apply(&goal, &host).await.unwrap();
        assert_satisfied(&goal, &host).await;
        let changes = host.changes();
        assert_eq!(changes == 0, waits, "{}", goal.id());
        apply(&goal, &host).await.unwrap();
        assert_eq!(host.changes(), changes, "{}: {:?}", goal.id(), host.history());
    }
}

#[tokio::test]
async fn interrupted_apply_can_be_repeated() {
    for Sample { goal, host, .. } in samples() {
        let whole = host();
        apply(&goal, &whole).await.unwrap();
        for changes in 0..whole.changes() {
            let host = host();
            host.interrupt_after(changes);
            apply(&goal, &host).await.unwrap_err();
            assert!(host.revive(), "{}: {:?}", goal.id(), host.history());
            if of(&goal).check(&host).await.unwrap().is_satisfied() {
                assert_files_are_loaded(&goal, &host);
            }
            apply(&goal, &host).await.unwrap();
            assert_satisfied(&goal, &host).await;
        }
    }
}

async fn assert_satisfied(goal: &Goal, host: &FakeHost) {
    let changes = host.changes();
    let finding = of(goal).check(host).await.unwrap();
    let history = host.history();
    assert_eq!(finding, Finding::Satisfied, "{} after {history:?}", goal.id());
    assert_eq!(history.len(), changes, "{}: the check changed something", goal.id());
    assert_files_are_loaded(goal, host);
}

/// Asserts that programs have read the files that a check approved, which no check can see.
fn assert_files_are_loaded(goal: &Goal, host: &FakeHost) {
    let state = host.state();
    assert!(goal.kind() != Kind::PackageSource || state.apt.knows("kubeadm"));
    let program = if let Goal::Balancer(BalancerGoal::LoadBalancer(goal)) = goal {
        balancer::program(goal.program).unit()
    } else if goal.kind() == Kind::VirtualIp {
        "keepalived"
    } else if goal.kind() == Kind::Containerd {
        "containerd"
    } else {
        return;
    };
    let service = &state.systemd.services[program];
    let file = state.files.get(config_of(program).unwrap());
    assert_eq!(service.read.as_ref(), file, "{} after {:?}", goal.id(), state.history());
}

/// Applies a goal without an observer.
pub(in crate::goal) async fn apply(goal: &Goal, host: &FakeHost) -> Result<(), HostError> {
    let (events, _) = mpsc::unbounded_channel();
    let progress = Progress::new(events);
    let material = [Kind::Files, Kind::BackupsMoved]
        .contains(&goal.kind())
        .then(|| JoinMaterial { backup_password: Some(next_password()), ..files::material() });
    of(goal).apply(host, &Work { progress: &progress, material: material.as_ref() }).await
}

fn failover() -> Goal {
    let node = sample::name("cp-1");
    Goal::Host(HostGoal::Failover(Some(quorate_proto::goal::Failover { node, delay_ms: 2_000 })))
}

fn time_servers() -> Goal {
    Goal::Host(HostGoal::TimeServers(TimeServers::new(vec!["ntp.example.org".to_owned()])))
}

fn rehearsed() -> Goal {
    let Goal::Runtime(RuntimeGoal::Images(images)) = images(false) else { panic!() };
    let (on, image) = (sample::node(Entry::Init), "kube-apiserver:v1.36.4");
    let goal = Rehearsal::new("1".to_owned(), on, backup_plan(), image.to_owned(), images);
    Goal::Etcd(EtcdGoal::Rehearsed(Box::new(goal)))
}

pub(super) fn hosts() -> Goal {
    let entry = |name: &str, address: &str| (name.try_into().unwrap(), address.parse().unwrap());
    let entries = [entry("cp-1", "10.0.0.1"), entry("cp-2", "10.0.0.2")];
    Goal::Host(HostGoal::Hosts(Hosts { entries: entries.into_iter().collect() }))
}

pub(super) fn backed_up() -> Goal {
    Goal::Etcd(EtcdGoal::BackedUp(backup_plan()))
}

fn backup_plan() -> BackupPlan {
    sample::backup_plan("Sat 02:00", "/var/backups/quorate")
}

fn backup_request() -> BackupRequest {
    BackupRequest { plan: backup_plan(), former: None, before: None }
}

pub(in crate::goal) fn with_backup_units() -> FakeHost {
    let host = FakeHost::bare();
    host.state().put("/etc/quorate/backup.key", "password");
    for unit in ["quorate-backup", "quorate-backup.timer"] {
        host.state().systemd.services.entry(unit.to_owned()).or_default();
    }
    host
}

fn next_password() -> Secret {
    Secret::new("next".to_owned())
}

fn backups_moved() -> Goal {
    let tag = PasswordTag::of(&next_password());
    Goal::Etcd(EtcdGoal::BackupsMoved(BackupMove::new(backup_plan(), tag, true)))
}

fn spec_copied() -> Goal {
    let (name, content) = ("cluster.yaml".to_owned(), "kind: Cluster\n".to_owned());
    Goal::Etcd(EtcdGoal::SpecCopied(ConfigFile { name, content }))
}

fn restore_plan() -> RestorePlan {
    sample::restore_plan(RestoreSource::Backup(Some("1".to_owned())), backup_plan())
}

/// Returns a node that has come so far in the restore.
fn restoring(stage: RestoreStage) -> FakeHost {
    let record = RestoreRecord { restore: restore_plan().restore, stage, backup: None };
    let host = FakeHost::bare();
    let record = serde_json::to_string(&record).unwrap();
    host.state().put("/var/lib/quorate-executor/restore.json", &record);
    host
}

/// Returns a node whose etcd has stopped for the restore.
fn stopped() -> FakeHost {
    let host = restoring(RestoreStage::Stopped);
    for name in ["etcd.yaml", "member/snap/db"] {
        host.state().put(&format!("/var/lib/etcd/before-today/{name}"), "former");
    }
    host
}

/// A later restore would not stop the node again.
#[tokio::test]
async fn node_that_may_run_etcd_is_not_stopped() {
    let abort = Goal::Etcd(EtcdGoal::RestoreAborted(restore_plan().restore));
    for changes in 0.. {
        let host = stopped();
        host.interrupt_after(changes);
        let is_complete = apply(&abort, &host).await.is_ok();
        let has_pod = host.state().files.contains_key("/etc/kubernetes/manifests/etcd.yaml");
        let stage = crate::backup::restore::record(&host).await.unwrap().map(|it| it.stage);
        assert!(!has_pod || stage != Some(RestoreStage::Stopped), "after {changes} changes");
        if is_complete {
            assert_eq!((has_pod, stage), (true, None));
            return;
        }
        assert!(host.revive(), "the abort fails by itself");
    }
}

fn kernel_modules() -> Goal {
    let modules = ["overlay", "br_netfilter"].map(str::to_owned);
    Goal::Host(HostGoal::KernelModules(KernelModules { modules: modules.into() }))
}

pub(super) fn sysctls() -> Goal {
    let values = ["net.bridge.bridge-nf-call-iptables", "net.ipv4.ip_forward"];
    let values = values.map(|name| (name.to_owned(), "1".to_owned()));
    Goal::Host(HostGoal::Sysctls(Sysctls { values: values.into() }))
}

fn firewall() -> Goal {
    let sources = ["10.0.0.1", "10.244.0.0/16"].map(str::to_owned).into();
    Goal::Host(HostGoal::Firewall(Firewall { sources, ports: [6443].into() }))
}

fn api_server_files() -> Goal {
    let file =
        |name: &str| ConfigFile { name: name.to_owned(), content: "kind: Policy\n".to_owned() };
    let files = vec![file("audit-policy.yaml"), file("oidc.crt")];
    Goal::Host(HostGoal::ApiServerFiles(ApiServerFiles { files }))
}

fn selinux() -> Goal {
    let booleans = ["httpd_can_network_connect", "of_another_policy"].map(str::to_owned).into();
    Goal::Balancer(BalancerGoal::Selinux(Selinux { booleans, http_ports: [6443].into() }))
}

pub(super) fn package_source() -> Goal {
    Goal::Host(HostGoal::PackageSource(PackageSource {
        name: "kubernetes".to_owned(),
        deb: Some(DebRepository {
            url: "http://repository/".to_owned(),
            suite: "/".to_owned(),
            components: Vec::new(),
            key: "key".to_owned(),
        }),
        rpm: None,
        upstream: None,
    }))
}

fn packages() -> Goal {
    let pinned = |name| Package::pinned(name, "1.35.4-1.1");
    let packages = vec![pinned("kubeadm"), Package::any("containerd"), pinned("kubelet")];
    Goal::Host(HostGoal::Packages(Packages { packages }))
}

pub(in crate::goal) fn containerd() -> Goal {
    Goal::Runtime(RuntimeGoal::Containerd(Containerd {
        sandbox_image: "registry.k8s.io/pause:3.10.1".to_owned(),
        systemd_cgroup: true,
        restrict_oom_score_adj: false,
        proxy: Proxy::default(),
    }))
}

pub(super) const ARCHIVE: &str = "registry.k8s.io/kube-proxy:v1.35.4\nregistry.k8s.io/pause:3.10.1\n\
                       registry.k8s.io/coredns/coredns:v1.13.1\n";
const FLANNEL: &str = "ghcr.io/flannel-io/flannel:v0.28.4\n";

/// The images of a worker.
pub(super) fn images(by_archive: bool) -> Goal {
    let archive = |name: &str, content: &str| Archive {
        url: format!("http://mirror/{name}"),
        sha256: Sha256::of(content.as_bytes()),
        names: content.lines().map(str::to_owned).collect(),
    };
    let archives = vec![archive("kubernetes.tar", ARCHIVE), archive("flannel.tar", FLANNEL)];
    Goal::Runtime(RuntimeGoal::Images(Images {
        release: Release {
            version: "v1.35.4".parse().unwrap(),
            image_repository: None,
            control_plane: false,
            dns: Default::default(),
        },
        names: [FLANNEL.trim().to_owned()].into(),
        archives: if by_archive { archives } else { Vec::new() },
    }))
}

const HAPROXY: BalancerProgram = BalancerProgram::Haproxy(HealthCheck::Readyz);

pub(super) fn load_balancer(program: BalancerProgram) -> Goal {
    Goal::Balancer(BalancerGoal::LoadBalancer(balancer_of(program)))
}

/// The load balancer of cp-1 to cp-3 on port 6443.
pub(in crate::goal) fn balancer_of(program: BalancerProgram) -> LoadBalancer {
    let backend = |number: u8| Backend {
        node: format!("cp-{number}").try_into().unwrap(),
        address: [10, 0, 0, number].into(),
        port: 6443,
    };
    let backends = (1..=3).map(backend).collect();
    LoadBalancer { port: 6443, local: false, program, backends, connect_timeout_ms: None }
}

/// The address 10.0.0.10 of the load balancers 10.0.0.9 and 10.0.0.8.
pub(in crate::goal) fn virtual_ip() -> VirtualIp {
    VirtualIp {
        address: "10.0.0.10".parse().unwrap(),
        interface: None,
        router_id: 10,
        priority: 100,
        node: "10.0.0.9".parse().unwrap(),
        peers: vec!["10.0.0.8".parse().unwrap()],
        port: 6443,
    }
}

fn zram() -> FakeHost {
    let host = FakeHost::bare();
    let config = "[zram0]\nzram-size = ram / 2\n";
    host.state().put("/usr/lib/systemd/zram-generator.conf", config);
    host
}

pub(super) fn with_modules() -> FakeHost {
    let host = FakeHost::bare();
    host.state().put("/proc/sys/net/bridge/bridge-nf-call-iptables", "0\n");
    host
}

fn stopped_containerd() -> FakeHost {
    let host = FakeHost::with_packages(&["containerd"]);
    host.state().systemd.services.get_mut("containerd").unwrap().active = false;
    host
}

fn disabled_kubelet() -> FakeHost {
    let host = FakeHost::with_packages(&["kubelet"]);
    host.state().systemd.services.get_mut("kubelet").unwrap().enabled = false;
    host
}

/// A node, and a mirror with the archives.
pub(super) fn archives() -> FakeHost {
    let host = FakeHost::with_packages(&["containerd", "kubeadm"]);
    for (name, content) in [("kubernetes.tar", ARCHIVE), ("flannel.tar", FLANNEL)] {
        host.state().images.served.insert(format!("http://mirror/{name}"), content.to_owned());
    }
    host
}

fn stopped_haproxy() -> FakeHost {
    let host = FakeHost::with_packages(&["haproxy"]);
    let mut state = host.state();
    let service = state.systemd.services.get_mut("haproxy").unwrap();
    (service.active, service.enabled) = (false, false);
    drop(state);
    host
}

fn cp_2() -> NodeName {
    "cp-2".try_into().unwrap()
}

/// HAProxy runs with its servers cp-1 to cp-3.
pub(in crate::goal) fn balanced() -> FakeHost {
    let host = FakeHost::with_packages(&["haproxy"]);
    let config = balancer::program(HAPROXY).config(&balancer_of(HAPROXY)).text;
    host.state().put(config_of("haproxy").unwrap(), &config);
    host.state().systemd.services.get_mut("haproxy").unwrap().read = Some(config.into_bytes());
    host
}

/// cp-2 has an open connection of a watch.
fn busy_backend() -> FakeHost {
    let host = balanced();
    host.state().haproxy.sessions.insert("cp-2".to_owned(), u64::MAX);
    host
}

/// An earlier run drained cp-2 and was aborted.
fn drained_backend() -> FakeHost {
    let host = balanced();
    host.state().haproxy.drained.insert("cp-2".to_owned(), 0);
    host
}

/// The servers are up after 20 s.
fn slow_backends() -> FakeHost {
    let host = balanced();
    host.state().api_from_ms = 20_000;
    host
}
