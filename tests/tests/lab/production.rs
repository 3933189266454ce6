//! A hardened cluster with patches, pools and add-ons is edited, upgraded, and loses its settings
//! again.
//!
//! Nodes share the kernel of this machine. So pools only have parameters of the network, which
//! belong to each node, and no modules.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use quorate_tests::lab::{FIRST, Lab, NEXT_MINOR, text};

use crate::adopt::adopted;
use crate::charts;
use crate::cluster::{CONTROL_PLANES, Cluster, MIRROR_POD_DELAY, WORKERS, lab, until};
use crate::parts::{Part, selected};

const PARTS: [Part; 6] = [
    ("hardened", cluster_is_hardened),
    ("settings", |cluster| has_settings(cluster, 0)),
    ("charts", charts::release_survives_changes),
    ("edit", each_setting_is_edited),
    ("upgrade", settings_survive_an_upgrade),
    ("remove", removed_settings_are_undone),
];
/// The parameters of `protectKernelDefaults`, which all namespaces share.
const SHARED: [&str; 6] = [
    "kernel/keys/root_maxbytes",
    "kernel/keys/root_maxkeys",
    "kernel/panic",
    "kernel/panic_on_oops",
    "vm/overcommit_memory",
    "vm/panic_on_oom",
];
const KEEPALIVE: &str = "/proc/sys/net/ipv4/tcp_keepalive_time";
const MANIFESTS: &str = "/etc/kubernetes/manifests";
const BEACON: &str = "\
apiVersion: v1
kind: Pod
metadata: {name: beacon, namespace: kube-system, labels: {colour: red}}
spec:
  hostNetwork: true
  terminationGracePeriodSeconds: 1
  containers: [{name: beacon, image: 'registry.k8s.io/pause:3.10'}]
";
const API_SERVER: &str =
    "spec: {containers: [{name: kube-apiserver, resources: {requests: {cpu: 210m}}}]}\n";
/// The lines of `spec.kubeadm` that the last part removes.
const REMOVED: [&str; 6] =
    ["- {target:", "inline:", "extraArgs:", "extraEnvs:", "staticPods:", "dns:"];
const KUBEADM: &str = "  hardening: cis
  kubeadm:
    patches:
      directory: patches
      inline:
      - {target: kube-scheduler, type: merge, patch: {metadata: {labels: {shift: early}}}}
      - {target: etcd, type: json, patch: [{op: add, path: /metadata/labels/disk, value: slow}]}
      - {target: corednsdeployment, patch: {spec: {template: {metadata: {labels: {team: north}}}}}}
    extraVolumes:
      apiServer:
      - {name: company, hostPath: /srv/company, mountPath: /first, pathType: DirectoryOrCreate}
    extraEnvs: {controllerManager: [{name: GOGC, value: '110'}], apiServer: [{name: SITE, value: example}]}
    extraArgs: {apiServer: {cors-allowed-origins: '//$(SITE)$$'}}
    staticPods: [{file: beacon.yaml}]
    certificateValidityPeriod: 4800h
    caCertificateValidityPeriod: 43800h
    dns: {replicas: 3, resources: {limits: {memory: 200Mi}}}
";
const ADDONS: &str = "  addons:
  - {name: shop, namespace: kube-system, chart: addons/shop, valuesFiles: [private.yaml], values: {replicas: 2}}
  - {name: widgets, namespace: kube-system, manifests: [addons/widgets.yaml]}
";
const STORAGE: &str = ", sysctls: {net.ipv4.tcp_keepalive_time: 601}, packages: [jq]";

#[test]
#[ignore = "needs the lab"]
fn hardened_cluster_keeps_its_settings() {
    let play = selected(PARTS);
    let of_machine = || SHARED.map(|name| fs::read_to_string(format!("/proc/sys/{name}")).unwrap());
    let before = of_machine();
    let cluster = Cluster::continued(brought_up);
    play(&cluster);
    assert_eq!(of_machine(), before);
}

fn brought_up() -> Cluster {
    lab().lab(&["prepare"]);
    let addons = format!("  helm: {}{ADDONS}  nodes:\n", lab().lab(&["helm"]));
    let cluster = Cluster::bare(&[&["lb-1"], &CONTROL_PLANES[..], &WORKERS].concat(), &[]);
    let site = &cluster.lab.site;
    fs::create_dir_all(site.join("patches")).unwrap();
    fs::write(site.join("patches/kube-apiserver0+strategic.yaml"), API_SERVER).unwrap();
    fs::write(site.join("beacon.yaml"), BEACON).unwrap();
    fs::write(site.join("private.yaml"), "password: open-sesame\n").unwrap();
    let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/lab/addons");
    assert!(Command::new("cp").args(["-r", samples]).arg(site).status().unwrap().success());
    cluster.edit(&[
        ("  nodes:\n", &addons),
        ("  kubeadm:\n", KUBEADM),
        // Only /var/lib/etcd is on the disk of this machine, and not in an overlay.
        ("etcd: stacked", "etcd: {local: {dataDir: /var/lib/etcd/own}}"),
        ("10.77.0.21,", &format!("10.77.0.21{STORAGE},")),
        ("10.77.0.22,", "10.77.0.22, kubeletConfiguration: {maxPods: 41},"),
    ]);
    let plan = cluster.must(&["plan", "--full"]);
    assert!(plan.contains("podPidsLimit"), "{plan}");
    apply(&cluster, "apply");
    cluster
}

fn apply(cluster: &Cluster, command: &str) {
    cluster.must(&[command]);
    cluster.is_as_specified();
    cluster.lab.write_kubeconfig(&cluster.spec());
}

/// Returns a field of an object in kube-system, such as `pod/etcd-cp-1`.
fn field(cluster: &Cluster, object: &str, path: &str) -> String {
    let output = format!("--output=jsonpath={{{path}}}");
    cluster.kubectl(&["get", "--namespace=kube-system", "--ignore-not-found", object, &output])
}

/// Waits for a value: a mirror pod follows its manifest with a delay.
#[track_caller]
fn expect(cluster: &Cluster, object: &str, path: &str, wanted: &str) {
    until(MIRROR_POD_DELAY, || (field(cluster, object, path) == wanted).then_some(()));
    assert_eq!(field(cluster, object, path), wanted, "{path} of {object}");
}

fn cluster_is_hardened(cluster: &Cluster) {
    assert!(cluster.must(&["doctor", "--probe"]).contains("a pod has started on 5 of 5"));
    for node in CONTROL_PLANES {
        let arguments = cluster.arguments(node, "kube-apiserver");
        for flag in
            ["--profiling=false", "--kubelet-certificate-authority", "--encryption-provider"]
        {
            assert!(arguments.contains(flag), "{node}: {arguments}");
        }
        cluster.in_node(node, "test -s /var/log/kubernetes/audit/audit.log");
        assert_eq!(cluster.in_node(node, "stat --format=%a /var/lib/etcd/own"), "700\n");
    }
    for node in ["cp-3", "worker-1"] {
        let modes = cluster.in_node(
            node,
            "stat --format=%a /var/lib/kubelet/config.yaml /etc/cni/net.d/*.conflist",
        );
        assert_eq!(modes, "600\n600\n", "{node}");
        assert_eq!(cluster.in_node(node, "cat /proc/sys/kernel/panic").trim(), "10");
    }
    for (path, status) in [("readyz", "200"), ("version", "401")] {
        let request =
            format!("curl -ks -o /dev/null -w %{{http_code}} https://10.77.0.10:6443/{path}");
        assert_eq!(cluster.in_node("worker-1", &request), status, "{path}");
    }
    // The API server verifies the certificate of the kubelet.
    assert!(kubelet(cluster, "worker-1").contains(r#""podPidsLimit":16384"#));

    cluster.in_node("worker-2", "chmod 644 /var/lib/kubelet/config.yaml");
    let found = cluster.quorate(&["verify"]);
    assert!(
        !found.status.success() && text(&found).contains("mode of /var/lib/kubelet/config.yaml")
    );
    apply(cluster, "apply");
}

/// Returns the configuration of a running kubelet.
fn kubelet(cluster: &Cluster, node: &str) -> String {
    cluster.typed(&format!("get --raw /api/v1/nodes/{node}/proxy/configz"))
}

/// Checks the settings of the start, or with `edits` = 1 the edited ones.
fn has_settings(cluster: &Cluster, edits: usize) {
    let of = |values: [&'static str; 2]| values.into_iter().nth(edits).unwrap();
    for node in CONTROL_PLANES {
        for (pod, path, values) in [
            ("kube-apiserver", ".spec.containers[0].resources.requests.cpu", ["210m", "220m"]),
            (
                "kube-apiserver",
                r#".spec.containers[0].volumeMounts[?(@.name=="company")].mountPath"#,
                ["/first", "/second"],
            ),
            (
                "kube-controller-manager",
                r#".spec.containers[0].env[?(@.name=="GOGC")].value"#,
                ["110", "120"],
            ),
            ("kube-scheduler", ".metadata.labels.shift", ["early", "late"]),
            ("etcd", ".metadata.labels.disk", ["slow", "fast"]),
            ("beacon", ".metadata.labels.colour", ["red", "blue"]),
        ] {
            expect(cluster, &format!("pod/{pod}-{node}"), path, of(values));
        }
        let arguments = cluster.arguments(node, "kube-apiserver");
        assert!(arguments.contains("--cors-allowed-origins=//example$ "), "{node}: {arguments}");
        cluster.in_node(node, "test -d /var/lib/etcd/own/member && test ! -e /var/lib/etcd/member");
        for (name, days) in [("apiserver", of(["200", "300"])), ("ca", "1825")] {
            let show = format!("openssl x509 -noout -in /etc/kubernetes/pki/{name}.crt");
            let lasts = |more: i8| format!("{show} -checkend $((({days} + {more}) * 86400))");
            cluster.in_node(
                node,
                &format!("{} && ! {} && {show} -text | grep P-256", lasts(-2), lasts(2)),
            );
        }
    }
    for (path, values) in [
        (".spec.replicas", ["3", "1"]),
        (".spec.template.metadata.labels.team", ["north", "south"]),
        (".spec.template.spec.containers[0].resources.limits.memory", ["200Mi", "210Mi"]),
    ] {
        expect(cluster, "deployment/coredns", path, of(values));
    }
    expect(cluster, "deployment/shop", ".status.readyReplicas", of(["2", "3"]));
    expect(cluster, "secret/shop", ".data.password", "b3Blbi1zZXNhbWU=");
    expect(cluster, "widget/one", ".size", of(["small", "large"]));
    expect(cluster, "configmap/widgets", ".data.folder", "{dir}");
    expect(cluster, "node/worker-1", ".status.capacity.pods", "110");
    expect(cluster, "node/worker-2", ".status.capacity.pods", of(["41", "42"]));
    assert_eq!(cluster.in_node("worker-1", &format!("cat {KEEPALIVE}")).trim(), of(["601", "602"]));
    cluster.in_node("worker-1", "command -v jq");
    cluster.in_node("worker-2", "! command -v jq");
}

fn each_setting_is_edited(cluster: &Cluster) {
    let spec = fs::read_to_string(cluster.spec()).unwrap();
    cluster.edit(&[("/var/lib/etcd/own", "/var/lib/etcd/other")]);
    let blocked = cluster.quorate(&["apply"]);
    fs::write(cluster.spec(), spec).unwrap();
    assert_eq!(blocked.status.code(), Some(4));

    let site = &cluster.lab.site;
    fs::write(
        site.join("patches/kube-apiserver0+strategic.yaml"),
        API_SERVER.replace("210m", "220m"),
    )
    .unwrap();
    fs::write(site.join("beacon.yaml"), BEACON.replace("colour: red", "colour: blue")).unwrap();
    let widgets = site.join("addons/widgets.yaml");
    fs::write(&widgets, fs::read_to_string(&widgets).unwrap().replace("small", "large")).unwrap();
    cluster.edit(&[
        ("shift: early", "shift: late"),
        ("value: slow", "value: fast"),
        ("team: north", "team: south"),
        ("mountPath: /first", "mountPath: /second"),
        ("value: '110'", "value: '120'"),
        ("4800h", "7200h"),
        ("replicas: 3", "replicas: 1"),
        ("{replicas: 2}", "{replicas: 3}"),
        ("200Mi", "210Mi"),
        ("maxPods: 41", "maxPods: 42"),
        ("time: 601", "time: 602"),
    ]);
    assert!(!cluster.quorate(&["verify"]).status.success());
    let plan = cluster.must(&["plan", "--full"]);
    apply(cluster, "apply");
    has_settings(cluster, 1);
    for value in
        ["220m", "blue", "fast", "late", "602", "values.replicas: 2 -> 3", "size in Widget one"]
    {
        assert!(plan.contains(value), "the plan does not show {value}");
    }
}

fn settings_survive_an_upgrade(cluster: &Cluster) {
    cluster.edit(&[(FIRST, NEXT_MINOR)]);
    apply(cluster, "upgrade");
    expect(cluster, "node/worker-2", ".status.nodeInfo.kubeletVersion", NEXT_MINOR);
    has_settings(cluster, 1);
    assert!(kubelet(cluster, "worker-2").contains(r#""protectKernelDefaults":true"#));
}

fn removed_settings_are_undone(cluster: &Cluster) {
    let spec = fs::read_to_string(cluster.spec()).unwrap();
    let stays = |line: &&str| !REMOVED.iter().any(|start| line.trim().starts_with(start));
    fs::write(cluster.spec(), Vec::from_iter(spec.lines().filter(stays)).join("\n")).unwrap();
    cluster.edit(&[
        (&STORAGE.replace("601", "602"), ""),
        (" kubeletConfiguration: {maxPods: 42},", ""),
        ("hardening: cis", "encryption: {}"),
        ("name: shop,", "name: shop, uninstall: true,"),
        ("name: widgets,", "name: widgets, uninstall: true,"),
    ]);
    apply(cluster, "apply");
    for object in ["deployment/shop", "widget/one", "configmap/widgets"] {
        expect(cluster, object, ".metadata.name", "");
    }
    for node in CONTROL_PLANES {
        let traces =
            format!("grep -l -e shift -e disk: -e GOGC -e profiling -e beacon {MANIFESTS}/*");
        assert_eq!(cluster.in_node(node, &format!("{traces} || true")), "", "{node}");
        cluster.in_node(node, &format!("grep 220m {MANIFESTS}/kube-apiserver.yaml"));
    }
    expect(cluster, "deployment/coredns", ".spec.replicas", "2");
    expect(cluster, "deployment/coredns", ".spec.template.metadata.labels.team", "");
    expect(cluster, "node/worker-2", ".status.capacity.pods", "110");
    let [former, usual] = WORKERS.map(|node| cluster.in_node(node, &format!("cat {KEEPALIVE}")));
    assert_eq!(former, usual);
    cluster.in_node("worker-1", "! command -v jq");
    assert!(!kubelet(cluster, "worker-1").contains("16384"));
}

#[test]
#[ignore = "needs the lab"]
fn cluster_with_patches_and_an_etcd_of_others_is_adopted() {
    let cluster = adopted(made_by_hand());
    let spec = fs::read_to_string(cluster.spec()).unwrap();
    for part in ["https://10.77.0.10:2379", "210m", "beacon", "leader-elect-retry-period"] {
        assert!(spec.contains(part), "cluster.yaml lacks {part}");
    }
    let servers = || CONTROL_PLANES.map(|node| cluster.in_node(node, "pidof kube-apiserver"));
    let (before, plan) = (servers(), cluster.must(&["plan", "--full"]));
    apply(&cluster, "apply");
    assert_eq!(servers(), before);
    assert!(!plan.contains("restarts the API server") && !plan.contains("restarts the controller"));

    for command in [["backup", "now"], ["etcd", "defrag"], ["etcd", "status"]] {
        let refused = cluster.quorate(&command);
        assert!(!refused.status.success() && text(&refused).contains("does not manage"));
    }
    cluster.must(&["status"]);
    cluster.quorate(&["doctor"]);

    // A control plane that joins gets the patch, the pod, and the files of the client of etcd.
    let others = Vec::from_iter(spec.lines().filter(|line| !line.contains("cp-3")));
    fs::write(cluster.spec(), others.join("\n")).unwrap();
    cluster.must(&["node", "remove", "cp-3", "--reset"]);
    fs::write(cluster.spec(), &spec).unwrap();
    apply(&cluster, "apply");
    expect(
        &cluster,
        "pod/kube-apiserver-cp-3",
        ".spec.containers[0].resources.requests.cpu",
        "210m",
    );
    expect(&cluster, "pod/beacon-cp-3", ".metadata.labels.colour", "red");
    cluster.lab.lab(&["down"]);
}

/// Starts an etcd on the load balancer, and prints the files of its client as an archive.
const ETCD: &str = r"set -e
mkdir -p /root/pki/etcd && cd /root/pki
new='openssl req -x509 -newkey rsa:2048 -nodes -days 300'
$new -subj /CN=etcd-ca -keyout etcd/ca.key -out etcd/ca.crt
for name in server apiserver-etcd-client; do
    $new -subj /CN=$name -keyout $name.key -out $name.crt -CA etcd/ca.crt -CAkey etcd/ca.key \
        -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:10.77.0.10 \
        -addext extendedKeyUsage=serverAuth,clientAuth
done
systemd-run --unit=own-etcd /usr/local/bin/own-etcd --data-dir=/var/lib/etcd/own \
    --listen-client-urls=https://10.77.0.10:2379 --advertise-client-urls=https://10.77.0.10:2379 \
    --cert-file=$PWD/server.crt --key-file=$PWD/server.key --trusted-ca-file=$PWD/etcd/ca.crt \
    --client-cert-auth >&2
tar -cz etcd/ca.crt apiserver-etcd-client.* | base64 --wrap=0
";
/// Adds the patches and that etcd to the configuration of `documented-sequence`.
const CONFIGURATION: &str = "\
s|^nodeRegistration:|patches: {directory: /root/patches}\\n&|
s|^networking:|etcd: {external: {endpoints: ['https://10.77.0.10:2379'], \
caFile: /etc/kubernetes/pki/etcd/ca.crt, certFile: /etc/kubernetes/pki/apiserver-etcd-client.crt, \
keyFile: /etc/kubernetes/pki/apiserver-etcd-client.key}}\\n&|";

fn made_by_hand() -> Lab {
    let cluster = Cluster { lab: lab() };
    let run = |script: &str, args: &[&str]| {
        let output = cluster.lab.script(script, args);
        assert!(output.status.success(), "{script}: {}", text(&output));
    };
    cluster.lab.start_bare(&[&["lb-1"], &CONTROL_PLANES[..], &WORKERS].concat());
    run("prepare-by-hand", &[]);
    let program = cluster.lab.lab(&["bin", "etcd"]);
    cluster.lab.copy(Path::new(program.trim()), "lb-1", "/usr/local/bin/own-etcd");
    let files = cluster.in_node("lb-1", ETCD);
    let pki = "/etc/kubernetes/pki";
    cluster.in_node("cp-1", &format!("mkdir -p {pki} && base64 -d <<<{files} | tar -xz -C {pki}"));
    for node in CONTROL_PLANES {
        let write = format!("echo '{API_SERVER}' >/root/patches/kube-apiserver.yaml");
        cluster.in_node(node, &format!("mkdir /root/patches && {write}"));
    }
    run("documented-sequence", &[CONFIGURATION, "--patches=/root/patches"]);
    let flag = "--leader-elect-retry-period=3s";
    let edits = format!(
        "set -e; cd /etc/kubernetes; cat >beacon.yaml <<'END'\n{BEACON}END\n\
         sed 's/^    - kube-scheduler$/&\\n    - {flag}/' \
         manifests/kube-scheduler.yaml >kube-scheduler.yaml\n\
         chmod 600 beacon.yaml kube-scheduler.yaml; mv beacon.yaml kube-scheduler.yaml manifests"
    );
    for node in CONTROL_PLANES {
        cluster.in_node(node, &edits);
    }
    for node in CONTROL_PLANES {
        let runs = || {
            cluster
                .in_node(node, "cat /proc/$(pidof -s kube-scheduler)/cmdline || true")
                .contains(flag)
        };
        assert!(until(Duration::from_secs(90), || runs().then_some(())).is_some(), "{node}");
    }
    cluster.lab
}
