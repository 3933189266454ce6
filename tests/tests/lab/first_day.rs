//! What follows `kubectl get nodes`, on a hardened control plane that runs workloads.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use quorate_proto::goal::Customisation;
use quorate_tests::lab::text;
use serde_json::Value;

use crate::cluster::{Cluster, until};
use crate::logins;
use crate::parts::{Part, selected};

const LIMIT: Duration = Duration::from_mins(2);
const PARTS: [Part; 6] = [
    ("traffic", control_plane_takes_traffic),
    ("metrics", metrics_follow_the_specification),
    ("logins", logins::user_logs_in),
    ("contexts", each_context_has_a_service),
    ("layout", layout_of_kubespray_is_refused),
    ("leaving", kubeadm_takes_over),
];

#[test]
#[ignore = "needs the lab"]
fn cluster_goes_to_production() {
    let part = selected(PARTS);
    let edits = [
        ("[control-plane]", "[control-plane], taints: []"),
        ("  nodes:\n", "  hardening: cis\n  nodes:\n"),
    ];
    part(&Cluster::continued(|| Cluster::of(&["lb-1", "cp-1"], &[], &edits)));
}

fn control_plane_takes_traffic(cluster: &Cluster) {
    let label = Customisation::NO_TRAFFIC;
    let is_excluded = || cluster.typed("get node cp-1 --show-labels").contains(label);
    assert!(!is_excluded());

    // As after a join by an earlier release.
    cluster.typed(&format!("label node cp-1 {label}="));
    cluster.must(&["apply"]);
    assert!(is_excluded());
    assert!(text(&cluster.quorate(&["doctor"])).contains(&format!("{label}-")));
    cluster.typed(&format!("label node cp-1 {label}-"));
    assert!(!text(&cluster.quorate(&["doctor"])).contains(label));
}

fn metrics_follow_the_specification(cluster: &Cluster) {
    let answers = |from: &str, address: &str| {
        cluster
            .lab
            .in_node(from, &["curl", "--fail", &format!("http://{address}/metrics")])
            .status
            .success()
    };
    let exposed = "  metrics: {port: 9445}\n  nodes:\n";
    cluster.edit(&[("  nodes:\n", exposed)]);
    cluster.must(&["apply"]);
    assert!(cluster.must(&["metrics", "targets"]).contains("10.77.0.11:9445"));
    assert!(until(LIMIT, || answers("lb-1", "10.77.0.11:9445").then_some(())).is_some());

    cluster.edit(&[(exposed, "  nodes:\n")]);
    cluster.must(&["apply"]);
    assert!(until(LIMIT, || answers("cp-1", "127.0.0.1:7445").then_some(())).is_some());
    assert!(!answers("lb-1", "10.77.0.11:9445"));
}

/// The load balancer is the admin machine. The second context has a site, but no cluster.
fn each_context_has_a_service(cluster: &Cluster) {
    let lab = &cluster.lab;
    let unit =
        Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/quorate-serve@.service"));
    lab.copy(unit, "lb-1", "/usr/lib/systemd/user/quorate-serve@.service");
    lab.copy(&lab.program("quorate"), "lb-1", "/usr/bin/quorate");
    let archive = tempfile::NamedTempFile::new().unwrap();
    assert!(
        Command::new("tar")
            .arg("-chf")
            .arg(archive.path())
            .arg("-C")
            .arg(&lab.site)
            .arg(".")
            .status()
            .unwrap()
            .success()
    );
    lab.copy(archive.path(), "lb-1", "/root/state.tar");
    // The nodes lack pam_systemd, which sets this variable.
    cluster.in_node(
        "lb-1",
        "set -e; chmod 755 /usr/bin/quorate; useradd --create-home --uid 1500 owner
         mkdir /home/owner/site; tar -xf /root/state.tar -C /home/owner/site; chown -R owner: /home/owner
         printf '[Service]\\nEnvironment=XDG_RUNTIME_DIR=/run/user/%%i\\n' | install -D -m 644 /dev/stdin /run/systemd/system/user@.service.d/lab.conf
         systemctl daemon-reload; systemctl start user@1500",
    );
    let owner = |script: &str| {
        cluster.in_node(
            "lb-1",
            &format!(
                "runuser --login owner -c 'set -e; export XDG_RUNTIME_DIR=/run/user/1500; {script}'"
            ),
        )
    };
    owner(
        "quorate context add production -f site/cluster.yaml --state site
         quorate spec new --name staging --control-planes 10.77.0.12 >staging.yaml
         quorate context add -f staging.yaml; quorate init --context staging
         systemctl --user enable --now quorate-serve@production quorate-serve@staging",
    );
    let contexts = until(LIMIT, || {
        let mut report: Value =
            serde_json::from_str(&owner("quorate context status -o json")).unwrap();
        Some(report["contexts"].take())
            .filter(|all| all[0]["service"].is_object() && all[1]["ports"].is_object())
            // A new daemon starts its first duties immediately.
            .filter(|all| all[0]["cluster"]["health"]["state"] != "changing")
    });
    println!("{}", owner("quorate context status"));
    let contexts = contexts.unwrap();
    assert_eq!(contexts[0]["cluster"]["health"]["state"], "healthy");
    for (index, clusters) in [(0, 1), (1, 0)] {
        let metrics = owner(&format!(
            "curl -fs http://127.0.0.1:{}/metrics",
            contexts[index]["ports"]["metrics"]
        ));
        assert!(metrics.contains(&format!("quorate_service_clusters {clusters}")), "{metrics}");
    }
    cluster.in_node("lb-1", "systemctl stop user@1500");
}

/// The paths are those of Kubespray's roles.
fn layout_of_kubespray_is_refused(cluster: &Cluster) {
    cluster.in_node(
        "cp-1",
        "set -e; cd /etc/kubernetes; mv pki ssl; ln -s /etc/kubernetes/ssl pki; ln /usr/bin/{kubelet,containerd} /usr/local/bin
         cp /var/lib/kubelet/config.yaml kubelet-config.yaml
         echo ARGS=$(ps -o args= -C kubelet | cut -d ' ' -f 2- | sed s,/var/lib/kubelet/config,$PWD/kubelet-config,) >kubelet.env
         cd /etc/systemd/system; sed s,/usr/bin,/usr/local/bin, /lib/systemd/system/containerd.service >containerd.service
         printf '[Service]\\nEnvironmentFile=-/etc/kubernetes/kubelet.env\\nExecStart=/usr/local/bin/kubelet $ARGS\\n' >kubelet.service
         mv /usr/lib/systemd/system/kubelet.service.d /root; systemctl daemon-reload; systemctl restart kubelet",
    );
    let adopt = || {
        Command::new(cluster.lab.program("quorate"))
            .args(["adopt", "--state"])
            .arg(&cluster.lab.site)
            .output()
            .unwrap()
    };
    let managed = cluster.quorate(&["plan"]);
    let own = "/etc/modules-load.d/k8s.conf /var/lib/quorate-executor/watched.json";
    cluster.in_node("cp-1", &format!("for file in {own}; do mv $file $file.aside; done"));
    for (output, code) in [(managed, 0), (adopt(), 4), (cluster.quorate(&["apply"]), 4)] {
        let printed = text(&output);
        assert_eq!(output.status.code(), Some(code), "{printed}");
        for path in [
            "local/bin/kubelet",
            "local/bin/containerd",
            "kubelet.env",
            "kubelet-config.yaml",
            "pki is",
        ] {
            assert!(printed.contains(path), "{path}: {printed}");
        }
    }
    cluster.in_node(
        "cp-1",
        &format!(
            "set -e; for file in {own}; do mv $file.aside $file; done; cd /etc/kubernetes
             rm pki kubelet.env kubelet-config.yaml /usr/local/bin/{{kubelet,containerd}} /etc/systemd/system/{{kubelet,containerd}}.service
             mv ssl pki; mv /root/kubelet.service.d /usr/lib/systemd/system; systemctl daemon-reload; systemctl restart kubelet"
        ),
    );
    assert!(!text(&adopt()).contains("what-cannot-be-adopted"));
}

fn kubeadm_takes_over(cluster: &Cluster) {
    cluster.typed("create secret generic kept --from-literal=a=b");
    for node in ["lb-1", "cp-1"] {
        cluster.in_node(
            node,
            "apt-get remove --yes quorate-agent && test ! -e /usr/bin/quorate-agent",
        );
    }
    // As in an upgrade, kubeadm writes the manifests from the configuration in the cluster.
    cluster.in_node(
        "cp-1",
        "set -e; kubeadm certs renew all; kubeadm upgrade node phase kubelet-config
         kubectl --kubeconfig /etc/kubernetes/admin.conf -n kube-system get configmap kubeadm-config -o jsonpath={.data.ClusterConfiguration} >/root/kubeadm.yaml
         printf -- '---\\napiVersion: kubeadm.k8s.io/v1beta4\\nkind: InitConfiguration\\nlocalAPIEndpoint: {advertiseAddress: 10.77.0.11}' >>/root/kubeadm.yaml
         for phase in 'etcd local' 'control-plane all'; do kubeadm init phase $phase --config /root/kubeadm.yaml; done; sync",
    );
    for node in ["lb-1", "cp-1"] {
        cluster.lab.lab(&["kill", node]);
        cluster.lab.lab(&["boot", node]);
    }
    let get = ["kubectl", "--kubeconfig=/etc/kubernetes/admin.conf", "get", "secret", "kept"];
    assert!(
        until(LIMIT, || cluster.lab.in_node("cp-1", &get).status.success().then_some(())).is_some()
    );
    cluster.typed("-n kube-system rollout restart deployment coredns");
    cluster.typed("-n kube-system rollout status deployment coredns --timeout=3m");
}
