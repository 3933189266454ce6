//! Network plugins that run already: other ones, forbidden edits, and the status of Calico.

use quorate_proto::goal::{Addon, AddonStage};

use super::addons::{chart, cluster, goals, install, installed};
use super::releases::deploy;
use super::*;

const CONFIG: &str = "/api/v1/namespaces/shop/configmaps/cilium-config";
const TIGERA: &str = "/apis/operator.tigera.io/v1";
const INSTALLATION: &str = "/apis/operator.tigera.io/v1/installations/default";

fn plugin(title: &str, values: &[(&str, Value)]) -> Addon {
    let values = values.iter().map(|(name, it)| (format!("values.{name}"), it.to_string()));
    let values = values.chain([("chart".to_owned(), title.to_owned())]).collect();
    Addon { values, stage: AddonStage::Network, ..chart("") }
}

async fn is_refused(goal: &Goal, host: &FakeHost) -> bool {
    matches!(check(goal, host).await, Finding::Refused { .. })
}

fn run_pod(host: &FakeHost, address: &str) {
    edit(host, "/api/v1/namespaces/shop/pods/web", |it| {
        *it = json!({"status": {"podIPs": [{"ip": address}]}});
    });
}

fn define_calico(host: &FakeHost) {
    let resources = [("Installation", "installations"), ("TigeraStatus", "tigerastatuses")]
        .map(|(kind, name)| json!({"kind": kind, "name": name, "namespaced": false}));
    edit(host, TIGERA, |it| *it = json!({"groupVersion": "v1", "resources": resources}));
}

#[tokio::test]
async fn plugin_of_others_blocks_a_second_one() {
    for (name, read_only, is_plugin) in
        [("kube-router", false, true), ("kube-multus-ds", false, false), ("scanner", true, false)]
    {
        let host = cluster().await;
        let pod = json!({
            "containers": [{"name": "a", "volumeMounts": [{"name": "cni", "readOnly": read_only}]}],
            "volumes": [{"name": "cni", "hostPath": {"path": "/etc/cni/net.d/"}}],
        });
        edit(&host, &format!("/apis/apps/v1/namespaces/net/daemonsets/{name}"), |it| {
            *it = json!({"spec": {"template": {"spec": pod}}});
        });
        for goal in [
            installed(plugin("cilium 1.20.5", &[])),
            Goal::Cluster(ClusterGoal::Network(flannel())),
        ] {
            assert_eq!(is_refused(&goal, &host).await, is_plugin, "{name}");
        }
        let yaml = FLANNEL.replace("kube-flannel-ds", name).replace("kube-flannel", "net");
        let same = Goal::Cluster(ClusterGoal::Network(Manifest { yaml, ..flannel() }));
        assert!(!is_refused(&same, &host).await);
    }
}

#[tokio::test]
async fn forbidden_edit_of_cilium_is_refused() {
    const POOLS: &str = "ipam.operator.clusterPoolIPv4PodCIDRList";
    let host = cluster().await;
    deploy(&host, 1, &json!({"chart": {"metadata": {"name": "cilium", "version": "1.19.2"}}}));
    edit(&host, CONFIG, |it| {
        it["data"] = json!({
            "ipam": "cluster-pool", "datapath-mode": "veth",
            "cluster-pool-ipv4-cidr": "10.0.0.0/8", "cluster-pool-ipv4-mask-size": "24",
        });
    });
    let other_mode = installed(plugin("cilium 1.19.2", &[("ipam.mode", json!("kubernetes"))]));
    assert!(!is_refused(&other_mode, &host).await, "no pod has an address");
    run_pod(&host, "10.0.1.7");
    assert!(is_refused(&other_mode, &host).await);
    for (version, name, value, is_forbidden) in [
        ("1.20.5", "debug", json!(true), false),
        ("1.21.0", "debug", json!(true), true),
        ("1.17.9", "debug", json!(true), true),
        ("1.19.2", POOLS, json!(["10.0.0.0/8", "172.20.0.0/16"]), false),
        ("1.19.2", POOLS, json!(["10.244.0.0/16"]), true),
        ("1.19.2", "ipam.operator.clusterPoolIPv4MaskSize", json!(25), true),
        ("1.19.2", "bpf.datapathMode", json!("netkit"), true),
    ] {
        let goal = installed(plugin(&format!("cilium {version}"), &[(name, value)]));
        assert_eq!(is_refused(&goal, &host).await, is_forbidden, "{version} {name}");
    }
    for (mode, is_forbidden) in [("cluster-pool", false), ("kubernetes", true)] {
        let yaml = format!(
            "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: cilium-config, namespace: shop}}, \
             data: {{ipam: {mode}}}}}"
        );
        let goal = Goal::Cluster(ClusterGoal::Network(Manifest { yaml, ..flannel() }));
        assert_eq!(is_refused(&goal, &host).await, is_forbidden, "{mode}");
    }
}

#[tokio::test]
async fn forbidden_edit_of_calico_is_refused() {
    let host = cluster().await;
    define_calico(&host);
    let (used, empty) = (json!({"cidr": "10.244.0.0/16"}), json!({"cidr": "10.245.0.0/16"}));
    edit(&host, INSTALLATION, |it| {
        it["spec"] = json!({"calicoNetwork": {"ipPools": [used, empty]}});
    });
    run_pod(&host, "10.244.1.7");
    let resized = json!({"cidr": "10.244.0.0/16", "blockSize": 24});
    for (pool, is_forbidden) in [(used, false), (empty, true), (resized, true)] {
        let values = [("installation.calicoNetwork.ipPools", json!([pool]))];
        let goal = installed(plugin("tigera-operator v3.31.7", &values));
        assert_eq!(is_refused(&goal, &host).await, is_forbidden, "{pool}");
    }
}

#[tokio::test]
async fn calico_is_ready_by_its_own_status() {
    let host = cluster().await;
    bring_up(&[Goal::Cluster(ClusterGoal::Network(flannel()))], &host, &sample::material()).await;
    edit(&host, "/apis/apps/v1/namespaces/shop/deployments/tigera-operator", |it| {
        let marks =
            json!({"meta.helm.sh/release-name": "web", "meta.helm.sh/release-namespace": "shop"});
        let metadata =
            json!({"labels": {"app.kubernetes.io/managed-by": "Helm"}, "annotations": marks});
        *it = json!({"metadata": metadata, "spec": {}});
    });
    install(Addon { stage: AddonStage::Last, ..plugin("tigera-operator v3.31.7", &[]) }, &host)
        .await;
    define_calico(&host);
    let conditions = |kind: &str, seen: u8| json!([{"type": kind, "status": "True", "observedGeneration": seen}]);
    for (own, seen, version, of_part, is_ready) in [
        ("Ready", 2, "v3.31.7", "Available", true),
        ("Ready", 1, "v3.31.7", "Available", false),
        ("Ready", 2, "v3.30.1", "Available", false),
        ("Degraded", 2, "v3.31.7", "Available", false),
        ("Ready", 2, "v3.31.7", "Progressing", false),
    ] {
        let status = json!({"conditions": conditions(own, seen), "calicoVersion": version});
        edit(&host, INSTALLATION, |it| {
            *it = json!({"metadata": {"generation": 2}, "status": status});
        });
        edit(&host, &format!("{TIGERA}/tigerastatuses/apiserver"), |it| {
            it["status"] = json!({"conditions": conditions(of_part, 1)});
        });
        let finding = check(&goals()[1], &host).await;
        assert_eq!(finding.is_satisfied(), is_ready, "{own} {seen} {version}: {finding:?}");
    }
}
