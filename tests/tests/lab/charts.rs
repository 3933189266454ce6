//! A part of the story `production`: a release is taken over, returns from a failed upgrade, and is
//! uninstalled. Its chart has no pods, so that it takes seconds.

use std::fs;
use std::process::Command;

use quorate_tests::lab::text;

use crate::cluster::{Cluster, lab};

const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/lab/addons/store");
const GOOD: &str = "values: {settings: {mode: node}}";
const BAD: &str = "values: {settings: {mode: node, harmful: enabled}, extra: true, port: 99999}";

#[test]
#[ignore = "needs the lab"]
fn release_survives_changes_on_a_small_cluster() {
    lab().lab(&["prepare"]);
    let helm = format!("  helm: {}  nodes:\n", lab().lab(&["helm"]));
    let nodes = ["lb-1", "cp-1", "worker-1"];
    release_survives_changes(&Cluster::saved_of(&nodes, &[], &[("  nodes:\n", &helm)]));
}

pub(crate) fn release_survives_changes(cluster: &Cluster) {
    let original = fs::read_to_string(cluster.spec()).unwrap();
    let specify = |fields: &str| {
        let entry = format!("  - {{name: store, namespace: store, chart: {CHART}, {fields}}}\n");
        let (old, new) = if original.contains("  addons:\n") {
            ("  addons:\n", format!("  addons:\n{entry}"))
        } else {
            ("  nodes:\n", format!("  addons:\n{entry}  nodes:\n"))
        };
        fs::write(cluster.spec(), original.replacen(old, &new, 1)).unwrap();
    };
    let plan = |lines: &[&str]| {
        let plan = cluster.must(&["plan"]);
        for line in lines {
            assert!(plan.contains(line), "the plan does not show {line}");
        }
        assert!(!plan.contains("open-sesame"));
    };
    let settings = || cluster.typed("-n store get configmap/settings --output=jsonpath={.data}");
    let exists = |object: &str| {
        !cluster
            .typed(&format!("-n store get {object} --ignore-not-found --output=name"))
            .is_empty()
    };

    install_by_hand(cluster);
    specify(GOOD);
    plan(&[
        "chart of the release: store 3.0.0 -> store 1.0.0",
        r#"values.settings.mode of the release: "pool" -> "node""#,
        "values.dsn of the release: (hidden) -> not set",
        "ConfigMap extra: present -> deleted",
    ]);
    cluster.must(&["apply"]);
    assert!(settings() == r#"{"mode":"node"}"# && !exists("configmap/extra"));

    specify(BAD);
    assert_eq!(cluster.quorate(&["apply"]).status.code(), Some(1));
    assert!(settings().contains("harmful") && exists("configmap/extra"));
    specify(GOOD);
    plan(&["partly installed", "ConfigMap extra: present -> deleted"]);
    cluster.must(&["apply"]);
    assert!(settings() == r#"{"mode":"node"}"# && !exists("configmap/extra"));
    let claim =
        cluster.typed("-n store get pvc/precious --output=jsonpath={.metadata.annotations}");
    assert!(!claim.contains("keep"), "{claim}");
    cluster.must(&["verify"]);

    let shelf = cluster.lab.site.join("shelf.yaml");
    fs::write(&shelf, "apiVersion: store.quorate.dev/v1\nkind: Shelf\nmetadata: {name: mine}\n")
        .unwrap();
    cluster.kubectl(&["-n", "store", "apply", "--filename", shelf.to_str().unwrap()]);
    specify("uninstall: true");
    plan(&[
        "Service store: present -> deleted",
        "PersistentVolumeClaim precious: present -> kept",
        "CustomResourceDefinition shelves.store.quorate.dev: present -> kept",
    ]);
    cluster.must(&["apply"]);
    assert!(!exists("service/store") && !exists("configmap/settings") && !exists("secrets"));
    assert!(exists("pvc/precious") && exists("shelves/mine"));
    fs::write(cluster.spec(), &original).unwrap();
}

/// Installs a later version of the chart with other values, with the Helm of this machine.
fn install_by_hand(cluster: &Cluster) {
    let (program, site) = (cluster.lab.lab(&["cached", "helm"]), &cluster.lab.site);
    let helm = |words: &str, last: &str| {
        let mut helm = Command::new(program.trim());
        helm.current_dir(site).env("HOME", site).env("KUBECONFIG", site.join("kubeconfig"));
        let output = helm.args(words.split(' ')).arg(last).output().unwrap();
        assert!(output.status.success(), "helm {words}: {}", text(&output));
    };
    helm("package --version=3.0.0", CHART);
    helm(
        "upgrade --install store store-3.0.0.tgz --namespace=store --create-namespace",
        "--set=settings.mode=pool,extra=true,dsn=open-sesame",
    );
}
