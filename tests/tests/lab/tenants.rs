//! The workloads and edits of others: budgets, finalizers, a broken add-on and a tuned CoreDNS.

use quorate_tests::lab::text;

use crate::cluster::Cluster;

const GUARDED: &str = r#"{"spec":{"replicas":1,"template":{"spec":{"tolerations":[{"operator":"Exists"}],"nodeName":"worker-2"}}}}"#;

#[test]
#[ignore = "needs the lab"]
fn workloads_and_edits_of_others_are_respected() {
    let cluster = Cluster::lived_in();
    assert!(cluster.must(&["plan"]).contains("Deployment broken"));
    cluster.is_as_specified();
    budget_stops_a_reboot(&cluster);
    setting_of_kube_proxy_leaves_coredns(&cluster);
}

fn budget_stops_a_reboot(cluster: &Cluster) {
    // Other pods that are still ending would stop the reboot, too.
    cluster.must(&["node", "drain", "worker-2"]);
    cluster.typed("create deployment guarded --replicas=0 --image=registry.k8s.io/pause:3.10");
    cluster.typed(&format!("patch deployment guarded --patch={GUARDED}"));
    cluster.typed("rollout status deployment/guarded --timeout=2m");
    cluster.typed("create pdb guarded --selector=app=guarded --min-available=1");
    let pod = cluster.typed("get pods --selector=app=guarded --output=name");
    let finalize = |with| {
        cluster.typed(&format!(
            r#"patch {} --patch={{"metadata":{{"finalizers":{with}}}}}"#,
            pod.trim()
        ))
    };

    let boot = cluster.lab.init_of("worker-2");
    let reboot = ["node", "maintain", "worker-2", "--reboot", "--drain-timeout=5s"];
    let stopped = cluster.lab.booting(&["worker-2"], || cluster.quorate(&reboot));
    assert_eq!((stopped.status.code(), cluster.lab.init_of("worker-2")), (Some(1), boot));
    assert!(text(&stopped).contains("guarded"));

    finalize(r#"["example.org/hold"]"#);
    cluster.must(&["node", "drain", "worker-2", "--drain-timeout=1s", "--delete-after-timeout"]);
    assert!(
        cluster.typed(&format!("get {} --output=yaml", pod.trim())).contains("deletionTimestamp")
    );
    finalize("null");
    cluster.typed("delete deployment/guarded pdb/guarded");
    cluster.must(&["node", "uncordon", "worker-2"]);
}

fn setting_of_kube_proxy_leaves_coredns(cluster: &Cluster) {
    let setting = (
        "  kubeletConfiguration:\n",
        "  kubeletConfiguration:\n      serializeImagePulls: false\n",
    );
    cluster.edit(&[setting]);
    assert!(cluster.must(&["plan", "--full"]).contains("serializeImagePulls"));
    cluster.edit(&[(setting.1, setting.0)]);

    let pods = || cluster.typed("-n kube-system get pods -l k8s-app=kube-proxy --output=name");
    let (usual, changed) = ("mode: nftables", "mode: nftables\n      oomScoreAdj: 0");
    for edit in [(usual, changed), (changed, usual)] {
        cluster.edit(&[edit]);
        let former = pods();
        cluster.must(&["apply"]);
        assert_ne!(pods(), former, "kube-proxy was not restarted");
    }
    cluster.has_edits();
}
