//! The workloads and edits of others: budgets, finalizers, a broken add-on and a tuned CoreDNS.

use quorate_tests::lab::text;

use crate::cluster::Cluster;

const GUARDED: &str = r#"{"spec":{"replicas":1,"template":{"spec":{"tolerations":[{"operator":"Exists"}],"nodeName":"worker-2"}}}}"#;

#[test]
#[ignore = "needs the lab"]
fn workloads_and_edits_of_others_are_respected() {
    let cluster = Cluster::ready();
    kubectl(
        &cluster,
        "-n kube-system create deployment broken --image=registry.k8s.io/pause:3.10 -- /missing",
    );
    kubectl(&cluster, "-n kube-flannel annotate configmap kube-flannel-cfg example.org/seen=1");
    cluster.is_as_specified();
    budget_stops_a_reboot(&cluster);
    setting_of_kube_proxy_leaves_coredns(&cluster);
    kubectl(&cluster, "-n kube-system delete deployment broken");
}

fn kubectl(cluster: &Cluster, words: &str) -> String {
    cluster.kubectl(&Vec::from_iter(words.split(' ')))
}

fn budget_stops_a_reboot(cluster: &Cluster) {
    // Other pods that are still ending would stop the reboot, too.
    cluster.must(&["node", "drain", "worker-2"]);
    kubectl(cluster, "create deployment guarded --replicas=0 --image=registry.k8s.io/pause:3.10");
    kubectl(cluster, &format!("patch deployment guarded --patch={GUARDED}"));
    kubectl(cluster, "rollout status deployment/guarded --timeout=2m");
    kubectl(cluster, "create pdb guarded --selector=app=guarded --min-available=1");
    let pod = kubectl(cluster, "get pods --selector=app=guarded --output=name");
    let finalize = |with| {
        kubectl(
            cluster,
            &format!(r#"patch {} --patch={{"metadata":{{"finalizers":{with}}}}}"#, pod.trim()),
        )
    };

    let boot = cluster.lab.init_of("worker-2");
    let reboot = ["node", "maintain", "worker-2", "--reboot", "--drain-timeout=5s"];
    let stopped = cluster.lab.booting(&["worker-2"], || cluster.quorate(&reboot));
    assert_eq!((stopped.status.code(), cluster.lab.init_of("worker-2")), (Some(1), boot));
    assert!(text(&stopped).contains("guarded"));

    finalize(r#"["example.org/hold"]"#);
    cluster.must(&["node", "drain", "worker-2", "--drain-timeout=1s", "--delete-after-timeout"]);
    assert!(
        kubectl(cluster, &format!("get {} --output=yaml", pod.trim()))
            .contains("deletionTimestamp")
    );
    finalize("null");
    kubectl(cluster, "delete deployment/guarded pdb/guarded");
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

    kubectl(cluster, "-n kube-system set resources deployment coredns --limits=memory=1Gi");
    kubectl(cluster, "-n kube-system rollout status deployment/coredns --timeout=2m");
    let pods = || kubectl(cluster, "-n kube-system get pods -l k8s-app=kube-proxy --output=name");
    let (usual, changed) = ("mode: nftables", "mode: nftables\n      oomScoreAdj: 0");
    for edit in [(usual, changed), (changed, usual)] {
        cluster.edit(&[edit]);
        let former = pods();
        cluster.must(&["apply"]);
        assert_ne!(pods(), former, "kube-proxy was not restarted");
    }
    assert!(
        kubectl(cluster, "-n kube-system get deployment coredns --output=yaml")
            .contains("memory: 1Gi")
    );
}
