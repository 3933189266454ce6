//! The commands of the README as they are printed, from bare machines through a backup and its drill
//! to a minor upgrade, with the variants of docs/start/variants.md. A restore follows. Only
//! addresses, the fingerprint of the key and the settings for containers differ.
//!
//! Packages and images come from the stand-in for the internet, which answers 429 and
//! cuts downloads short.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use quorate_tests::lab::{NEXT_PATCH, edit, text};
use serde_json::Value;

use crate::cluster::{CONTROL_PLANES, Cluster, WORKERS, external_etcd, lab};

const README: &str = include_str!("../../../README.md");
const VARIANTS: &str = include_str!("../../../docs/start/variants.md");
/// The README's addresses, versions and sources, and those of the lab.
const IN_THE_LAB: [(&str, &str); 7] = [
    // The story `ssh` has the virtual address: the lab has no HAProxy for a control plane with dnf.
    ("--virtual-ip", "--load-balancers"),
    ("v1.36.8", "v1.33.4"),
    ("v1.37.4", NEXT_PATCH),
    ("192.0.2.", "10.77.0."),
    ("https://download.docker.com/linux/centos/", "http://10.77.0.1:8080/rpm/docker-ce/"),
    ("quorate up\n", "quorate up --yes\n"),
    ("quorate upgrade\n", "quorate upgrade --yes\n"),
];
const PROGRAMS: &str = r#"
PATH=$QUORATE_BIN:$PATH
kubectl() { "$("$LAB" bin kubectl)" "$@"; }
"#;
const STACKED: [&str; 6] = ["lb-1", "cp-1", "cp-2", "cp-3", "worker-1", "worker-2"];

#[test]
#[ignore = "needs the lab"]
fn stacked_etcd() {
    let lab = lab();
    lab.start_unenrolled(&STACKED, &["cp-2"]);
    Reader::new(Cluster { lab }).follow(&["cp-2"]);
}

#[test]
#[ignore = "needs the lab"]
fn external_etcd_on_three_nodes() {
    let lab = lab();
    let etcd = external_etcd(&lab);
    let nodes = [&STACKED[..], &["etcd-1", "etcd-2", "etcd-3"]].concat();
    lab.start_unenrolled(&nodes, &["cp-2", "etcd-2"]);
    let reader = Reader::new(Cluster { lab });
    let added = block("An external etcd");
    let (members, _release) = added.split_once("  etcd:").unwrap();
    reader.edit(&[("  nodes:\n", &format!("  {etcd}\n{members}"))]);
    reader.follow(&["cp-2", "etcd-2"]);
}

/// A shell on the admin machine, in a folder with the README's cluster.yaml.
struct Reader {
    cluster: Cluster,
    folder: PathBuf,
}

impl Reader {
    fn new(cluster: Cluster) -> Self {
        let lab = &cluster.lab;
        let folder = lab.site.with_file_name("home");
        fs::create_dir(&folder).unwrap();
        lab.lab(&["internet", "--faulty"]);
        let sample = lab.lab(&["sample"]);
        let (_, of_containers) = sample.split_once("  kubeadm:\n").unwrap();
        let fingerprint = fs::read_to_string(lab.lab(&["cached", "key/fingerprint"]).trim());
        let upstream = format!("upstream: {{fingerprint: '{}'}}", fingerprint.unwrap().trim());
        let reader = Self { cluster, folder };
        reader.section("1. Describe the cluster");
        let settings = format!("  kubeadm:\n{of_containers}  nodes:\n");
        reader.edit(&[("upstream: true", &upstream), ("  nodes:\n", &settings)]);
        reader
    }

    fn edit(&self, edits: &[(&str, &str)]) {
        edit(&self.folder.join("cluster.yaml"), edits);
    }

    fn follow(self, with_dnf: &[&str]) {
        self.add_repositories(with_dnf);
        self.section("2. Create the cluster");
        self.downloads_have_overcome_faults();
        self.section("3. Use it");
        assert_eq!(self.run("kubectl get nodes").matches(" Ready ").count(), 5);
        let runtimes = self.run("kubectl get nodes --output=wide");
        for version in ["1.6.", "2.2.1", "2.4."] {
            assert!(runtimes.contains(&format!("containerd://{version}")), "{runtimes}");
        }

        self.section("4. Back it up");
        self.backups_are_verified();
        if with_dnf.contains(&"etcd-2") {
            // The drill of an external etcd needs a shared repository: see docs/start/variants.md.
            self.run("quorate backup drill; test $? = 4");
        } else {
            self.section("5. Test the backup");
        }
        self.section("6. Upgrade it");
        assert_eq!(self.run("kubectl get nodes").matches(NEXT_PATCH).count(), 5);

        self.run("kubectl create configmap kept");
        self.section("4. Back it up");
        self.backups_are_verified();
        self.run("kubectl delete configmap kept && kubectl create configmap later");
        self.run("quorate restore --replace --yes");
        let found = self.run("kubectl get configmaps --output=name");
        assert!(found.contains("/kept") && !found.contains("/later"), "{found}");
        self.run("quorate verify");
    }

    /// `up` names the missing repositories, and a variant has the commands that add them.
    fn add_repositories(&self, nodes: &[&str]) {
        let blocked = self.run("quorate up --yes; test $? = 4");
        assert!(blocked.contains("containerd") && blocked.contains("restic"), "{blocked}");
        for node in nodes {
            assert!(self.cluster.in_node(node, "dnf --version").contains("dnf5"));
            for command in commands("Nodes of RHEL's family") {
                self.cluster.in_node(node, &command);
            }
        }
    }

    fn downloads_have_overcome_faults(&self) {
        let lab = &self.cluster.lab;
        let log = fs::read_to_string(lab.site.with_file_name("internet.log")).unwrap();
        for node in CONTROL_PLANES.iter().chain(&WORKERS) {
            let address = lab.address(node);
            for response in [
                "429 GET pkgs.k8s.io/",
                "cut GET packages.cdn.test/",
                "200 GET packages.cdn.test/",
                "429 GET registry.k8s.io/",
                "cut GET images.cdn.test/",
                "200 GET images.cdn.test/v2/registry.k8s.io/kube-proxy/",
                "200 GET images.cdn.test/v2/ghcr.io/flannel-io/flannel/",
            ] {
                assert!(log.contains(&format!(" {address} {response}")), "{node}: {response}");
            }
        }
    }

    fn backups_are_verified(&self) {
        let list = self.shell("quorate backup list --output json").output().unwrap();
        let list: Value = serde_json::from_slice(&list.stdout).unwrap();
        let backups = list.get("backups").and_then(Value::as_array).unwrap();
        assert!(backups.iter().any(|it| !it["etcd"].is_null()), "{list}");
        assert!(backups.iter().all(|it| it["etcd"]["keys"] != 0), "{list}");
        assert_eq!(list.get("unverified"), Some(&Value::Array(Vec::new())));
    }

    fn section(&self, title: &str) -> String {
        commands(title).iter().map(|command| self.run(command)).collect()
    }

    fn run(&self, command: &str) -> String {
        println!("# {command}");
        let output = self.shell(command).output().unwrap();
        print!("{}", text(&output));
        assert!(output.status.success(), "{command}");
        text(&output)
    }

    fn shell(&self, command: &str) -> Command {
        let lab = &self.cluster.lab;
        let mut shell = Command::new("bash");
        shell.args(["-o", "pipefail", "-c", &format!("{PROGRAMS}{command}")]);
        shell.env("LAB", lab.command("lab").get_program()).env("QUORATE_STATE", &lab.site);
        shell.env("QUORATE_SSH_CONFIG", lab.site.with_file_name("ssh/config"));
        shell.env("KUBECONFIG", self.folder.join("kubeconfig"));
        shell.current_dir(&self.folder);
        shell
    }
}

/// Returns the first block of code after a title in bold.
fn block(title: &str) -> String {
    let title = format!("**{title}");
    let (_, section) = README.split_once(&title).or_else(|| VARIANTS.split_once(&title)).unwrap();
    let (_language, code) = section.split("```").nth(1).unwrap().split_once('\n').unwrap();
    IN_THE_LAB.iter().fold(code.to_owned(), |code, (printed, own)| code.replace(printed, own))
}

pub(crate) fn commands(title: &str) -> Vec<String> {
    let lines = block(title).replace("\\\n", "");
    let command = |line: &str| Some(line.strip_prefix(['#', '$'])?.trim().to_owned());
    let commands = Vec::from_iter(lines.lines().filter_map(command));
    assert!(!commands.is_empty(), "{title} has no commands");
    commands
}
