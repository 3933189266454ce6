//! The order of add-ons.

use std::fs;

use quorate::plan::Warning;
use quorate::procedure::{AuthorityRotation, Procedure, Recovery, Upgrade};
use quorate::run::machine::Planner as _;
use quorate::spec::{ClusterSpec, parse};
use quorate_proto::goal::RuntimeGoal;
use quorate_proto::{Finding, Goal};

use super::{applied, assert_order, in_use, missing, only, running_cluster};

const ADDONS: &str = "\
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 10.0.0.11}
  network: {plugin: cilium}
  nodes: [{name: cp-1, address: 10.0.0.11, roles: [control-plane]}]
  addons:
  - {name: first, chart: chart}
  - {name: cloud, chart: chart, bootstrap: true}
  - {name: former, uninstall: true}
  - {name: second, chart: chart}
";

fn with_addons(spec: &ClusterSpec) -> ClusterSpec {
    with_addons_of(ADDONS, spec)
}

fn with_addons_of(text: &str, spec: &ClusterSpec) -> ClusterSpec {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("chart")).unwrap();
    fs::write(folder.path().join("chart/Chart.yaml"), "name: chart\n").unwrap();
    let ClusterSpec { addons, plugin, .. } = parse(text, "", folder.path()).unwrap().spec;
    ClusterSpec { addons, plugin, ..spec.clone() }
}

#[test]
fn nodes_need_only_the_bootstrap_addons() {
    let (world, observed) = running_cluster(3, 2);
    let order = [
        "cp-1/addon-installed:cilium",
        "cp-1/addon-installed:cloud",
        "cp-1/nodes-ready",
        "cp-1/addon-ready:cloud",
        "cp-1/addon-installed:first",
        "cp-1/addon-ready:first",
        "cp-1/addon-installed:second",
        "cp-1/addon-removed:former",
    ];
    let plan = applied(&with_addons(&world.spec), &observed, &order.map(|it| (it, missing())));
    assert_order(&plan.unwrap(), &order);
}

#[test]
fn changed_addon_follows_the_restarts_of_nodes() {
    let (world, observed) = running_cluster(3, 2);
    let changes =
        ["/static-pods", "/kubelet-started", "/addon-installed:cilium", "/addon-installed:first"];
    let mut differing = Vec::from(changes.map(|it| (it, in_use())));
    differing.push(("/nodes-ready", missing()));
    let plan = applied(&with_addons(&world.spec), &observed, &differing).unwrap();
    for earlier in ["cp-3/static-pods", "worker-2/kubelet-started", "cp-1/addon-installed:cilium"] {
        assert_order(&plan, &[earlier, "cp-1/addon-installed:first"]);
    }
}

#[test]
fn only_apply_waits_for_unchanged_addons() {
    let (world, observed) = running_cluster(3, 2);
    let spec = with_addons(&world.spec);
    let of_addons = |procedure: Procedure| {
        let steps = procedure.desired_steps(&spec, &observed).unwrap().steps;
        let ids = steps.into_iter().map(|step| step.id.to_string());
        Vec::from_iter(ids.filter_map(|id| Some(id.strip_prefix("cp-1/addon-")?.to_owned())))
    };
    assert!(of_addons(Procedure::BringUp).contains(&"ready:first".to_owned()));
    let rotation = Procedure::RotateAuthority(AuthorityRotation { before_s: i64::MAX });
    assert_eq!(of_addons(rotation), [""; 0], "its values may be a pending edit");
    assert_eq!(of_addons(Procedure::ChangeEndpoint), ["installed:cilium"]);
    let upgrade = of_addons(Procedure::Upgrade(Upgrade::of(&spec)));
    assert!(upgrade.len() == 5 && upgrade.iter().all(|it| !it.starts_with("ready")), "{upgrade:?}");
}

#[test]
fn upgrade_skips_an_addon_that_it_cannot_change() {
    let (world, observed) = running_cluster(3, 2);
    let spec = with_addons(&world.spec);
    let upgrade = Procedure::Upgrade(Upgrade::of(&spec));
    let desired = upgrade.desired_steps(&spec, &observed).unwrap();
    let why = || "it is busy".to_owned();
    for finding in [Finding::Refused { why: why() }, Finding::Unknown { why: why() }] {
        let planned = |step: &str| {
            let differing = [(step, finding.clone())];
            let findings = desired.steps.iter().map(|it| (it.id.clone(), only(&differing)(it)));
            upgrade.pending(&desired, &findings.collect(), &observed)
        };
        let skipped = Warning::AddonSkipped { name: "first".to_owned(), why: why() };
        assert!(planned("/addon-installed:first").unwrap().warnings.contains(&skipped));
        planned("/addon-installed:cilium").unwrap_err();
    }
}

#[test]
fn restore_pulls_images_of_addons_only_last() {
    const IMAGE: &str = "registry.example/shop:1";
    let (world, observed) = running_cluster(3, 2);
    let text = ADDONS.replace("name: first,", &format!("name: first, images: ['{IMAGE}'],"));
    let spec = with_addons_of(&text, &world.spec);
    let pulling = |procedure: Procedure| {
        let steps = procedure.desired_steps(&spec, &observed).unwrap().steps;
        let pulls = |goal: &Goal| matches!(goal, Goal::Runtime(RuntimeGoal::Images(images)) if images.names.contains(IMAGE));
        steps.iter().filter(|step| pulls(&step.goal)).count()
    };
    assert_eq!(pulling(Procedure::BringUp), 5);
    assert_eq!(pulling(Procedure::Recover(Recovery::Specification)), 0);
    assert_eq!(pulling(Procedure::Recover(Recovery::ControlPlane)), 0);
    assert_eq!(pulling(Procedure::Recover(Recovery::Images)), 5);
}
