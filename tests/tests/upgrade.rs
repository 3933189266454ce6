//! Plans of upgrades.

use std::collections::BTreeSet;

use insta::assert_snapshot;
use quorate::plan::{Blocked, DesiredSteps, Observed, Plan, Scope, Step};
use quorate::procedure::{Procedure, Upgrade, UpgradePreparation, UpgradedNodes};
use quorate::spec::{ClusterSpec, Role};
use quorate::ui::plan_text;
use quorate_proto::goal::{HostGoal, Kind, Package};
use quorate_proto::{Drift, Finding, Goal, StepId, Term, Version};
use quorate_tests::sim::{
    End, Log, Random, Rules, SimCluster, apply, name, observe, pending, sample, with_external_etcd,
};

use crate::plan::{self, change_node, facts_mut, running_cluster};

fn steps(spec: &ClusterSpec, observed: &Observed) -> Result<DesiredSteps, Blocked> {
    Procedure::Upgrade(Upgrade::of(spec)).desired_steps(spec, observed)
}

fn to(version: &str) -> (SimCluster, Observed) {
    let (mut world, observed) = running_cluster(3, 2);
    world.spec.version = version.parse().unwrap();
    (world, observed)
}

#[test]
fn newer_patch_version_needs_an_upgrade() {
    let (world, observed) = to("v1.35.9");
    assert!(Procedure::BringUp.desired_steps(&world.spec, &observed).is_err());
    assert!(steps(&world.spec, &observed).is_ok());
}

#[test]
fn first_plan_counts_the_steps_of_all_rounds() {
    let (mut world, _) = running_cluster(3, 2);
    let mut spec = world.spec.clone();
    spec.version.minor += 1;
    world.procedure = Procedure::Upgrade(Upgrade::of(&spec));
    world.specify(spec);
    let (term, mut log) =
        (Term { number: 2, ..Term::default() }, Log { wanted: true, lines: vec![] });
    let end = apply(&mut world, &mut Random::new(1), Rules::ALL, &term, usize::MAX, &mut log);
    assert_eq!(end, End::Success);
    let first = |start: &str| -> usize {
        let rest = log.lines.iter().find_map(|line| line.strip_prefix(start)).unwrap();
        rest.split(' ').next().unwrap().parse().unwrap()
    };
    let done = log.lines.iter().filter(|line| line.ends_with(" holds")).count();
    assert_eq!(first("-- plans ") + first("-- expects "), done, "{}", log.lines.join("\n"));
}

#[test]
fn old_patch_version_is_only_for_existing_clusters() {
    let (mut world, mut observed) = to("v1.30.0");
    let found = world.spec.version;
    for node in ["cp-1", "cp-2", "cp-3", "worker-1", "worker-2"] {
        let running = &mut facts_mut(&mut observed, node).kubernetes;
        running.kubelet_version = Some(found);
        running.in_force.version = running.in_force.version.and(Some(found));
    }
    Procedure::BringUp.desired_steps(&world.spec, &observed).unwrap();

    let bare = observe(&mut SimCluster::new(world.spec.clone(), false), Rules::ALL);
    let blocked = Procedure::BringUp.desired_steps(&world.spec, &bare).unwrap_err();
    assert_eq!(blocked, Blocked::PatchTooOld { found, first: "v1.30.6".parse().unwrap() });

    world.spec.version = "v1.31.4".parse().unwrap();
    steps(&world.spec, &observed).unwrap();
}

#[test]
fn downgrade_and_skipped_minor_version_are_rejected() {
    for version in ["v1.35.3", "v1.34.9", "v1.37.0"] {
        let (world, observed) = to(version);
        let blocked = steps(&world.spec, &observed).unwrap_err();
        let found = Version { major: 1, minor: 35, patch: 4 };
        let (node, wanted) = (name("cp-1"), world.spec.version);
        let component = "kube-apiserver";
        assert_eq!(blocked, Blocked::OtherVersion { node, component, found, wanted });
    }
}

/// Returns the plan of the upgrade if all components that depend on the version are outdated.
fn planned(world: &SimCluster, observed: &Observed) -> Plan {
    plan::planned(&steps(&world.spec, observed).unwrap(), observed, outdated)
}

fn outdated(step: &Step) -> Finding {
    let drift = Drift::new("version", "older", "newer");
    if [Kind::StaticPods, Kind::KubeletStarted, Kind::Addons].contains(&step.goal.kind()) {
        Finding::Drifted(vec![drift.in_use()])
    } else if step.goal.kind() == Kind::NodeDrained {
        Finding::Drifted(vec![drift])
    } else {
        Finding::Satisfied
    }
}

#[test]
fn kubelets_change_on_drained_nodes_after_all_api_servers() {
    let (world, observed) = to("v1.36.0");
    let plan = planned(&world, &observed);
    let restarts = ["static-pods", "kubelet-started", "node-drained", "node-returned", "addons"];
    let order = plan.steps.iter().map(|pending| pending.step.id.to_string());
    let order = order.filter(|step| restarts.iter().any(|goal| step.contains(goal)));
    assert_snapshot!(order.collect::<Vec<_>>().join("\n"));
}

#[test]
fn control_plane_that_has_just_restarted_is_drained_later() {
    let (world, mut observed) = to("v1.36.0");
    let first_drained = |observed: &Observed| {
        let order = in_order(&planned(&world, observed));
        order.iter().find_map(|it| Some(it.split_once("node-drained:")?.1.to_owned())).unwrap()
    };
    for (ages_s, first) in [([600, 900], "cp-2"), ([55, 10], "cp-2"), ([10, 55], "cp-3")] {
        for (node, age_s) in ["cp-2", "cp-3"].into_iter().zip(ages_s) {
            facts_mut(&mut observed, node).kubernetes.api_server_up_ms = Some(age_s * 1_000);
        }
        assert_eq!(first_drained(&observed), first, "{ages_s:?}");
    }
    // A later run continues with the node that this order has cordoned.
    facts_mut(&mut observed, "cp-2").kubernetes.api_server_up_ms = Some(600_000);
    change_node(&mut observed, "cp-3", |node| node.drained = true);
    assert_eq!(first_drained(&observed), "cp-3");
}

#[test]
fn addons_follow_the_drains_unless_one_is_missing() {
    let (world, observed) = to("v1.36.0");
    let is_last = |drifts: &[Drift]| {
        let plan = plan::planned(&steps(&world.spec, &observed).unwrap(), &observed, |step| {
            let is_it = step.goal.kind() == Kind::Addons;
            if is_it { Finding::Drifted(drifts.to_vec()) } else { outdated(step) }
        });
        let order = in_order(&plan);
        let place = |step| order.iter().position(|it| it == step).unwrap();
        place("worker-2/kubelet-started") < place("cp-1/addons")
    };
    let older = Drift::new("kube-proxy", "older", "newer").in_use();
    let drifts = [older, Drift::new("coredns", "missing", "present")];
    assert!(is_last(&drifts[..1]));
    assert!(!is_last(&drifts));
}

#[test]
fn kubelets_are_downloaded_before_the_first_restart() {
    let (world, observed) = to("v1.36.0");
    let plan = plan::planned(&steps(&world.spec, &observed).unwrap(), &observed, |step| {
        let missing = Drift::new("kubelet", "not downloaded", "downloaded");
        let is_download = step.goal.kind() == Kind::PackagesDownloaded;
        if is_download { Finding::Drifted(vec![missing]) } else { outdated(step) }
    });
    let order = in_order(&plan);
    let restart = order.iter().position(|it| it.ends_with("static-pods")).unwrap();
    let nodes = order[..restart].iter().filter_map(|it| it.strip_suffix("/packages-downloaded"));
    assert_eq!(Vec::from_iter(nodes), ["cp-1", "cp-2", "cp-3", "worker-1", "worker-2"]);
}

#[test]
fn preparation_only_fetches() {
    let (world, observed) = to("v1.36.0");
    let preparation = UpgradePreparation::of(&Upgrade::of(&world.spec));
    let desired = Procedure::PrepareUpgrade(preparation).desired_steps(&world.spec, &observed);
    let plan = plan::planned(&desired.unwrap(), &observed, |_| {
        Finding::Drifted(vec![Drift::new("version", "older", "newer")])
    });
    assert!(plan.steps.iter().all(|it| it.step.goal.interrupts().is_none()));
    let order = in_order(&plan);
    for node in ["cp-1", "worker-2"] {
        let place = |goal| order.iter().position(|it| *it == format!("{node}/{goal}")).unwrap();
        assert!(place("packages") < place("images").min(place("packages-downloaded")));
    }
}

#[test]
fn components_that_kubeadm_cannot_check_restart_in_turn() {
    let (world, observed) = to("v1.36.0");
    let order = |rendered: Finding| {
        let plan = plan::planned(&steps(&world.spec, &observed).unwrap(), &observed, |step| {
            let kind = step.goal.kind();
            if [Kind::Packages, Kind::ClusterConfig].contains(&kind) {
                Finding::Drifted(vec![Drift::new("version", "older", "newer")])
            } else if outdated(step).is_in_use() || kind == Kind::EtcdMember {
                rendered.clone()
            } else {
                outdated(step)
            }
        });
        assert_eq!(in_order(&plan).len(), plan.steps.len());
        Vec::from_iter(plan.steps.into_iter().map(|it| (it.step.id, it.step.after)))
    };
    let unchecked = order(Finding::Unknown { why: "kubeadm is too old".to_owned() });
    let known = order(Finding::Drifted(vec![Drift::new("version", "older", "newer").in_use()]));
    assert_eq!(unchecked, known);
    let of_primary = |kind| StepId::new(&name("cp-1"), kind);
    let upload = unchecked.iter().find(|(id, _)| *id == of_primary(Kind::ClusterConfig)).unwrap();
    assert!(upload.1.contains(&of_primary(Kind::Packages)), "{upload:?}");
}

/// Returns the steps of a plan in an order in which they can run, and fails if there is none.
fn in_order(plan: &Plan) -> Vec<String> {
    let mut open: Vec<&Step> = plan.steps.iter().map(|pending| &pending.step).collect();
    let mut order = Vec::new();
    while !open.is_empty() {
        let waits = |step: &&Step| open.iter().any(|other| step.after.contains(&other.id));
        let (later, next): (Vec<&Step>, Vec<&Step>) = open.iter().copied().partition(waits);
        assert!(!next.is_empty(), "steps that wait for each other: {later:?}");
        order.extend(next.iter().map(|step| step.id.to_string()));
        open = later;
    }
    order
}

/// Some certificates of control planes expire soon, too.
#[test]
fn external_etcd_changes_before_control_planes() {
    let (world, mut observed) = plan::running(with_external_etcd(sample(2, 1), 3));
    for member in ["etcd-1", "etcd-2", "etcd-3"] {
        let etcd = facts_mut(&mut observed, member).etcd.as_mut().unwrap();
        etcd.leader = etcd.members.iter().find(|it| it.name == "etcd-2").map(|it| it.id);
    }
    let desired = steps(&world.spec, &observed).unwrap();
    let finding = |step: &Step| {
        if step.goal.kind() == Kind::Certificates {
            Finding::Drifted(vec![Drift::new("certificate", "expires soon", "renewed")])
        } else if step.goal.kind() == Kind::EtcdMember {
            Finding::Drifted(vec![Drift::new("etcd", "v3.5.36", "v3.6.14").in_use()])
        } else {
            outdated(step)
        }
    };
    let order = in_order(&plan::planned(&desired, &observed, finding));
    let restarts = ["etcd-member", "static-pods"];
    let order = order.iter().filter(|step| restarts.iter().any(|goal| step.ends_with(goal)));
    let members = ["etcd-1/etcd-member", "etcd-3/etcd-member", "etcd-2/etcd-member"];
    let planes = ["cp-1/static-pods", "cp-2/static-pods"];
    assert_eq!(order.collect::<Vec<_>>(), [&members[..], &planes].concat());

    for (canary, is_first) in [("etcd-3", true), ("cp-1", false)] {
        let desired = DesiredSteps { scope: Scope::canary(name(canary)), ..desired.clone() };
        let findings = desired.steps.iter().map(|step| (step.id.clone(), finding(step))).collect();
        let plan = pending(&desired, &findings, &observed);
        let changes = plan.map(|plan| plan.steps.iter().any(|it| it.step.id.node == name(canary)));
        assert_eq!(changes.unwrap_or_default(), is_first, "{canary}");
    }
}

#[test]
fn upgrade_of_canary_interrupts_no_other_node() {
    let (world, observed) = to("v1.36.0");
    let plan = |canary: &str, done: &[&str]| {
        let mut desired = steps(&world.spec, &observed).unwrap();
        desired.scope = Scope::canary(name(canary));
        let finding = |step: &Step| {
            let is_done = done.contains(&&*step.id.to_string());
            let is_unready = !done.is_empty() && step.goal.kind() == Kind::SystemPodsReady;
            if is_unready {
                Finding::Drifted(vec![Drift::new("pod kube-scheduler", "not ready", "ready")])
            } else if is_done {
                Finding::Satisfied
            } else {
                outdated(step)
            }
        };
        let findings = desired.steps.iter().map(|step| (step.id.clone(), finding(step)));
        let plan = pending(&desired, &findings.collect(), &observed)?;
        Ok(plan.steps.iter().map(|pending| pending.step.id.to_string()).collect::<Vec<_>>())
    };
    // cp-1 also has the steps of the whole cluster.
    for canary in ["cp-1", "cp-2"] {
        let first = plan(canary, &[]).unwrap();
        let own = format!("{canary}/static-pods");
        let of_backend = |step: &String| step.starts_with("lb-1/backend-");
        let others: Vec<_> = first.iter().filter(|step| !of_backend(step)).collect();
        assert_eq!(others, ["cp-1/etcd-snapshot", "cp-2/etcd-snapshot", &own]);
        assert_eq!(plan(canary, &[&own]).unwrap(), ["cp-1/system-pods-ready"]);
    }
    let blocked: Blocked = plan("worker-1", &[]).unwrap_err();
    assert!(matches!(blocked, Blocked::CanaryFollows { .. }), "{blocked}");
}

/// Returns the nodes whose kubelets change, and whether the add-ons do. cp-1 leads etcd.
fn changed_by(upgrade: &Upgrade) -> (String, bool) {
    let (world, observed) = to("v1.36.0");
    let desired = Procedure::Upgrade(upgrade.clone()).desired_steps(&world.spec, &observed);
    let plan = plan::planned(&desired.unwrap(), &observed, outdated);
    let of = |kind| plan.steps.iter().filter(move |it| it.step.goal.kind() == kind);
    let nodes: Vec<_> = of(Kind::KubeletStarted).map(|it| it.step.id.node.to_string()).collect();
    (nodes.join(" "), of(Kind::Addons).next().is_some())
}

#[test]
fn paused_upgrade_leaves_later_nodes() {
    let until = |node| {
        let nodes = UpgradedNodes::Until(name(node));
        changed_by(&Upgrade { nodes, ..Upgrade::of(&to("v1.36.0").0.spec) })
    };
    assert_eq!(until("worker-1"), ("cp-2 cp-3 cp-1 worker-1".to_owned(), false));
    assert_eq!(until("cp-2"), (String::new(), false), "kubelets follow all API servers");
}

#[test]
fn workers_wait_only_within_the_skew() {
    let before = |next: &str| {
        changed_by(&Upgrade { next: next.parse().ok(), ..Upgrade::of(&to("v1.36.0").0.spec) })
    };
    assert_eq!(before("v1.38.0"), ("cp-2 cp-3 cp-1".to_owned(), true));
    assert_eq!(before("v1.39.0"), ("cp-2 cp-3 cp-1 worker-1 worker-2".to_owned(), true));
}

#[test]
fn only_failed_drains_are_skipped() {
    let step = |goal: &str| StepId { node: name("cp-1"), goal: goal.into() };
    let drain = [step("node-drained:worker-1")];
    let mut upgrade = Upgrade::of(&to("v1.36.0").0.spec);
    assert!(!upgrade.skip(&drain), "by default the upgrade stops");
    upgrade.skipped = Some(BTreeSet::new());
    assert!(!upgrade.skip(&[drain[0].clone(), step("static-pods")]));
    assert!(upgrade.skip(&drain));
    assert!(!upgrade.skip(&drain), "another run would fail again");
    assert_eq!(changed_by(&upgrade), ("cp-2 cp-3 cp-1 worker-2".to_owned(), true));
}

#[test]
fn dry_run_shows_former_times_and_tolerance() {
    let (world, observed) = to("v1.36.0");
    let plan = planned(&world, &observed);
    let took_ms = plan.steps.iter().map(|it| (it.step.id.clone(), 7_000)).collect();
    assert_snapshot!(plan_text::outlook(&plan, &observed, &took_ms));
}

/// Returns the steps that have to end before a step starts.
fn ancestors<'a>(plan: &'a Plan, id: &'a StepId) -> BTreeSet<&'a StepId> {
    let (mut found, mut open) = (BTreeSet::new(), vec![id]);
    while let Some(next) = open.pop() {
        let step = plan.steps.iter().find(|pending| pending.step.id == *next).unwrap();
        open.extend(step.step.after.iter().filter(|id| found.insert(*id)));
    }
    found
}

#[test]
fn workers_are_upgraded_zone_by_zone() {
    let (mut world, observed) = running_cluster(3, 5);
    world.spec.version = "v1.36.0".parse().unwrap();
    world.spec.max_unavailable = 2;
    let workers = world.spec.nodes.iter_mut().filter(|node| node.roles.contains(&Role::Worker));
    for (worker, zone) in workers.zip(["b", "a", "b", "a", "a"]) {
        let label = "topology.kubernetes.io/zone".to_owned();
        worker.labels.labels.insert(label, zone.to_owned());
    }
    let plan = planned(&world, &observed);
    let after = |worker: u8| {
        let drain = format!("worker-{worker}/node-drained:worker-{worker}");
        let drain = plan.steps.iter().find(|it| it.step.id.to_string() == drain).unwrap();
        let before = ancestors(&plan, &drain.step.id).into_iter().map(ToString::to_string);
        let returned =
            before.filter_map(|id| Some(id.split_once("node-returned:worker-")?.1.to_owned()));
        returned.collect::<Vec<_>>().join(" ")
    };
    assert_eq!([2, 4, 5].map(after), ["", "", "2"], "two workers of zone a together");
    assert_eq!([1, 3].map(after), ["2 4 5"; 2], "zone b after zone a");
}

/// Plans an upgrade from v1.35.4 if the API servers report these findings about removed APIs.
fn with_clients(findings: [Finding; 3]) -> Result<Plan, Blocked> {
    let (world, observed) = to("v1.36.0");
    let desired = steps(&world.spec, &observed).unwrap();
    let mut findings = findings.into_iter();
    let finding = |step: &Step| {
        let is_about_apis = step.goal.kind() == Kind::RemovedApisUnused;
        if is_about_apis { findings.next().unwrap() } else { outdated(step) }
    };
    let findings = desired.steps.iter().map(|step| step.id.clone());
    let findings = findings.zip(desired.steps.iter().map(finding)).collect();
    pending(&desired, &findings, &observed)
}

#[test]
fn clients_of_removed_apis_block_the_upgrade() {
    let used = |apis: &[&str]| {
        let drift = |api: &&str| {
            let api = format!("{api}.v1beta1.networking.k8s.io (removed in 1.36)");
            Drift::new(api, "requested", "not used")
        };
        Finding::from_drifts(apis.iter().map(drift))
    };
    assert!(with_clients([used(&[]), used(&[]), used(&[])]).is_ok());
    let apis = [used(&["servicecidrs"]), used(&[]), used(&["ipaddresses", "servicecidrs"])];
    assert_snapshot!(with_clients(apis).unwrap_err());

    let unknown = Finding::Unknown { why: "the check timed out after 5 s".to_owned() };
    let blocked = with_clients([used(&[]), unknown, used(&[])]).unwrap_err();
    assert!(blocked.may_pass(), "{blocked}");
}

/// Returns the API servers that are asked for clients of removed APIs.
fn asked(spec: &ClusterSpec, observed: &Observed) -> Vec<String> {
    let steps = steps(spec, observed).unwrap().steps.into_iter();
    let asking = steps.filter(|step| step.goal.kind() == Kind::RemovedApisUnused);
    asking.map(|step| step.id.node.to_string()).collect()
}

#[test]
fn removed_apis_matter_before_the_first_change() {
    let (world, mut observed) = to("v1.36.0");
    assert_eq!(asked(&world.spec, &observed), ["cp-1", "cp-2", "cp-3"]);
    facts_mut(&mut observed, "cp-2").nodes = None;
    assert_eq!(asked(&world.spec, &observed), ["cp-1", "cp-2", "cp-3"], "cp-2 may only be slow");
    facts_mut(&mut observed, "cp-1").kubernetes.in_force.version = Some(world.spec.version);
    assert_eq!(asked(&world.spec, &observed), [""; 0], "the others have to follow");
    let (world, observed) = to("v1.35.9");
    assert_eq!(asked(&world.spec, &observed), [""; 0], "a patch version removes no API");
}

#[test]
fn removed_apis_can_be_allowed() {
    let (world, observed) = to("v1.36.0");
    let allowed = Procedure::Upgrade(Upgrade { apis: None, ..Upgrade::of(&world.spec) });
    let steps = allowed.desired_steps(&world.spec, &observed).unwrap().steps;
    assert!(steps.iter().all(|step| step.goal.kind() != Kind::RemovedApisUnused));
    assert_eq!(allowed.title("lab").command, "quorate upgrade --allow-removed-apis");
}

#[test]
fn kubelet_of_unready_node_changes_without_a_drain() {
    let (world, mut observed) = to("v1.36.0");
    change_node(&mut observed, "cp-2", |node| node.ready = false);
    let plan = planned(&world, &observed);
    let place =
        |step: &str| plan.steps.iter().position(|pending| pending.step.id.to_string() == step);
    assert!(place("cp-3/static-pods").unwrap() < place("cp-2/kubelet-started").unwrap());
    assert_eq!(place("cp-1/node-drained:cp-2"), None);
}

#[test]
fn interrupted_upgrade_leaves_no_node_drained() {
    let (world, mut observed) = to("v1.35.4");
    change_node(&mut observed, "worker-1", |node| node.drained = true);
    let desired = Procedure::BringUp.desired_steps(&world.spec, &observed).unwrap();
    let returns = desired.steps.iter().filter(|step| step.goal.kind() == Kind::NodeReturned);
    let returns: Vec<_> = returns.map(|step| step.id.to_string()).collect();
    assert_eq!(returns, ["cp-2/node-returned:worker-1"]);
}

/// Kubernetes supports kubelets that are up to three minor versions older than the API servers.
#[test]
fn much_older_kubelet_is_rejected() {
    let (world, mut observed) = to("v1.35.4");
    facts_mut(&mut observed, "worker-1").kubernetes.kubelet_version = "v1.31.2".parse().ok();
    let blocked = Procedure::BringUp.desired_steps(&world.spec, &observed).unwrap_err();
    assert!(matches!(blocked, Blocked::OtherVersion { component: "kubelet", .. }), "{blocked}");
}

#[test]
fn upgrade_creates_no_cluster() {
    let (world, mut observed) = to("v1.35.4");
    for node in world.spec.nodes.iter().map(|node| &node.name) {
        let facts = facts_mut(&mut observed, node.as_str());
        facts.kubernetes = Default::default();
        (facts.etcd, facts.nodes) = (None, None);
    }
    assert_eq!(steps(&world.spec, &observed), Err(Blocked::NoCluster));
}

#[test]
fn running_kubelet_is_not_replaced_early() {
    let (world, mut observed) = to("v1.35.9");
    let kubelet = |observed: &Observed| {
        let steps = steps(&world.spec, observed).unwrap().steps;
        let packages = steps.into_iter().find_map(|step| {
            let Goal::Host(HostGoal::Packages(goal)) = step.goal else { return None };
            (step.id.node == name("worker-1")).then_some(goal)
        });
        packages.unwrap().packages.into_iter().find(|package| package.name == "kubelet").unwrap()
    };
    assert_eq!(kubelet(&observed), Package::held("kubelet"));
    facts_mut(&mut observed, "worker-1").kubernetes.kubelet_conf = false;
    assert_eq!(kubelet(&observed), Package::pinned("kubelet", "1.35.4"));
}
