//! Patches, gates, files of nodes and the rehearsal of an upgrade, on deb and rpm nodes with
//! tenants. All downloads pass a proxy with a password, and backups go to S3.

mod evidence;
mod files;
mod gates;
mod objects;
mod patches;
mod rehearsal;
mod selection;

use std::fs;

use quorate_tests::lab::text;

use crate::cluster::{Cluster, lab};
use crate::parts::{Part, selected};
use crate::rpm::{ADD_REPOSITORIES, RPM_REPOSITORY};

const NODES: [&str; 7] = ["lb-1", "lb-2", "cp-1", "cp-2", "rpm-1", "worker-1", "worker-2"];
const WITH_DNF_5: &str = "worker-2";
const PARTS: [Part; 11] = [
    ("bring-up", bring_up),
    ("files", files::are_verified_and_undone),
    ("gates", gates::hold_and_open),
    ("evidence", evidence::opens_and_closes_gates),
    ("immutable", objects::immutable_fields_are_found_before_a_change),
    ("lease", objects::lease_does_not_fail_silently),
    ("failing", patches::failing_script_stops_at_the_first_node),
    ("window", patches::service_patches_all_nodes),
    ("selection", selection::follows_apt_and_dnf),
    ("rehearsal", rehearsal::finds_what_the_next_version_cannot_read),
    ("replace", files::new_node_has_them_and_backs_up),
];
const PASSWORD: &str = "open-sesame-of-the-lab";
const SETTINGS: &str = "  proxy: {http: 'http://10.77.0.1:3128', credentialsFile: login.txt}
  backup: {repository: 's3:http://10.77.0.1:8333/backups', credentialsFile: s3.env}
  ntpServers: [10.77.0.1]
  addons:
  - {name: private, chart: private, version: 1.0.0, repo: 'http://10.77.0.1:8090', credentialsFile: login.txt}
  files:
  - {path: /etc/apt/sources.list.d/patches.list, from: patches.list}
  - {path: /etc/yum.repos.d/patches.repo, from: patches.repo}
  - {path: /etc/quorate/hooks/before-drain, from: hook}
  - {path: /usr/local/share/lab/token, from: login.txt, secret: true, owner: 'daemon:daemon'}
";
const FILES: [(&str, &str); 4] = [
    (
        "patches.list",
        "deb [trusted=yes] http://10.77.0.1:8080/patches/security ./\n\
         deb [trusted=yes] http://10.77.0.1:8080/patches/other ./\n",
    ),
    (
        "patches.repo",
        "[patches]\nname=patches\nbaseurl=http://10.77.0.1:8080/patches/rpm\ngpgcheck=0\n",
    ),
    ("hook", "#!/bin/sh\necho drained >>/root/hooks.log\n"),
    (
        "audit.yaml",
        "---\n{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata, resources: [{group: admissionregistration.k8s.io}]}]}\n",
    ),
];
const API_SERVER: &str = "  kubeadm:
    files: [audit.yaml]
    extraArgs:
      apiServer:
        audit-policy-file: /etc/kubernetes/files/audit.yaml
        audit-log-path: /var/log/kubernetes/audit.log
        runtime-config: admissionregistration.k8s.io/v1beta1=true
";

#[test]
#[ignore = "needs the lab"]
fn cluster_with_storage_is_kept_up_unattended() {
    let play = selected(PARTS);
    let cluster = Cluster::continued(machines);
    play(&cluster);
    cluster.must(&["verify"]);
}

fn machines() -> Cluster {
    let cluster = Cluster { lab: lab() };
    // `lab up` serves only an archive that has been built.
    let helm = cluster.lab.lab(&["helm"]);
    cluster.lab.start_unenrolled(&NODES, &[WITH_DNF_5]);
    cluster.lab.must("enrol", &NODES);
    fs::copy(cluster.lab.specify(&NODES), cluster.spec()).unwrap();
    cluster.lab.must("supplies", &["start"]);
    cluster.lab.must("supplies", &["publish", "1"]);
    // The story `rpm` tests firewalld, which would slow down each of these many runs.
    cluster.in_node("rpm-1", &format!("{ADD_REPOSITORIES} && systemctl disable --now firewalld"));
    let add = ADD_REPOSITORIES.replace("--add-repo ", "addrepo --from-repofile=");
    cluster.in_node(WITH_DNF_5, &format!("{add} && systemctl disable --now firewalld"));
    FILES.into_iter().for_each(|(name, content)| write(&cluster, name, content));
    let settings = format!("  helm: {helm}{SETTINGS}  nodes:\n");
    cluster.edit(&[
        RPM_REPOSITORY,
        ("endpoint: {host: 10.77.0.10,", "endpoint: {host: 10.77.0.100,"),
        ("loadBalancer: haproxy\n", "loadBalancer: {haproxy: {}, virtualIP: {}}\n"),
        ("  nodes:\n", &settings),
        ("  kubeadm:\n", API_SERVER),
    ]);
    cluster
}

fn bring_up(cluster: &Cluster) {
    let screen = cluster.must(&["plan", "--output", "json"]) + &cluster.must(&["apply"]);
    cluster.lab.write_kubeconfig(&cluster.spec());
    cluster.move_in();
    cluster.typed("get configmap private");
    assert!(!screen.contains(PASSWORD));
    for node in NODES {
        cluster.in_node(node, &format!("! journalctl --all | grep {PASSWORD}"));
    }
    patches::install(cluster);
}

fn write(cluster: &Cluster, name: &str, content: &str) {
    fs::write(cluster.lab.site.join(name), content).unwrap();
}

fn apply_objects(cluster: &Cluster, manifest: &str) {
    // kubectl takes a file that starts with a brace for JSON.
    write(cluster, "object.yaml", &format!("---\n{manifest}"));
    cluster.kubectl(&["apply", "-f", cluster.lab.site.join("object.yaml").to_str().unwrap()]);
}

fn has_dnf(node: &str) -> bool {
    node.starts_with("rpm") || node == WITH_DNF_5
}

/// Runs a command whose words have no spaces, and returns its output.
fn run(cluster: &Cluster, command: &str, exit_code: i32) -> String {
    let output = cluster.quorate(&Vec::from_iter(command.split(' ')));
    assert_eq!(output.status.code(), Some(exit_code), "quorate {command}");
    text(&output)
}

/// Adds lines to cluster.yaml before others, until it is dropped.
struct Edit<'a>(&'a Cluster, String);

impl<'a> Edit<'a> {
    fn before(cluster: &'a Cluster, place: &str, lines: &str) -> Self {
        let previous = fs::read_to_string(cluster.spec()).unwrap();
        cluster.edit(&[(place, &format!("{lines}{place}"))]);
        Self(cluster, previous)
    }
}

impl Drop for Edit<'_> {
    fn drop(&mut self) {
        fs::write(self.0.spec(), &self.1).unwrap();
    }
}

fn has_all(output: &str, texts: &[&str]) {
    for text in texts {
        assert!(output.contains(text), "the output lacks {text:?}");
    }
}

fn cordoned(cluster: &Cluster) -> String {
    cluster.typed("get nodes --output=jsonpath={.items[*].spec.unschedulable}")
}
