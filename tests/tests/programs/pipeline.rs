//! What a pipeline uses: saved plans, exit codes, and credentials that last.

use std::fs;

use quorate_tests::lab::edit;

use super::one_node;

#[test]
fn saved_plan_is_refused_after_a_change() {
    let (site, host, agent) = one_node();
    site.exits(0, "plan --out plan.json");
    assert!(site.exits(6, "plan --detailed-exitcode -o markdown").starts_with("### "));
    site.exits(0, "apply plan.json --dry-run");
    site.exits(2, "apply cluster.yaml");
    site.exits(1, "plan --out cluster.yaml");
    site.exits(0, "init --state ../other");
    assert!(site.exits(4, "apply plan.json --state ../other").contains("of site"));

    let file = site.path("state/cluster.yaml");
    let former = fs::read_to_string(&file).unwrap();
    edit(&file, &[("v1.35.4", "v1.35.3")]);
    assert!(site.exits(4, "apply plan.json").contains("the specification has changed"));
    fs::write(&file, former).unwrap();

    host.state().put("/proc/swaps", "Filename\tType\tSize\tUsed\tPriority\n/other file 1 0 -2\n");
    assert!(site.exits(4, "apply plan.json").contains("cp-1/swap-off differs"));
    drop(agent);
    site.exits(4, "apply plan.json");
    assert_eq!(site.report("runs")["runs"], serde_json::json!([]));
}

#[test]
fn unchanged_plan_starts_its_run() {
    let (site, _, _agent) = one_node();
    site.exits(0, "plan --out plan.json");
    let _apply = site.until("apply plan.json", "swap is off");
}

#[test]
fn credentials_of_90_days_work_until_denied() {
    let (site, _, _agent) = one_node();
    site.exits(2, "operator issue ci --role viewer --ttl 91d --out ci.json");
    site.exits(0, "operator issue ci --role viewer --ttl 90d --out ci.json");
    site.exits(0, "certs status --strict --credentials ci.json");
    site.exits(0, "trust deny operator ci");
    site.exits(1, "certs status --strict --credentials ci.json");
    assert!(site.exits(0, "operator issue ci --role viewer --out ci.json").contains("was denied"));
}

#[test]
fn kubeconfig_is_merged_into_that_of_the_user() {
    let (site, host, _agent) = one_node();
    let admin = "clusters: [{cluster: {server: 'https://a', certificate-authority-data: YQ==}}]\n\
                 users: [{user: {client-certificate-data: Yg==, client-key-data: KEY}}]\n";
    let key = "a2V5".repeat(50);
    host.state().put("/etc/kubernetes/admin.conf", &admin.replace("KEY", &key));
    assert_eq!(site.report("kubeconfig --merge")["context"], "local");
    let merged = fs::read_to_string(site.path("home/.kube/config")).unwrap();
    assert!(merged.contains(&format!("client-key-data: {key}\n")), "{merged}");
    assert_eq!(site.report("kubeconfig --merge")["changed"], false);
}

#[test]
fn watch_prints_a_change() {
    let (site, _, agent) = one_node();
    let mut watch = site.until("status --watch", "Bare");
    drop(agent);
    watch.wait_for("Unreachable");
}
