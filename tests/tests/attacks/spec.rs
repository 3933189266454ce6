//! Invalid specifications, B99 to B118: each is rejected with a helpful message. README.md
//! lists the tests of the other cases.

use std::path::Path;

use insta::assert_snapshot;
use quorate::spec;

const GOOD: &str = "\
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: prod}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: 10.0.0.10}
  network: {podSubnet: 10.244.0.0/16, plugin: none}
  kubeadm: {certSANs: [k8s.example.org]}
  packages: {repository: {url: 'https://pkgs.k8s.io/x/', keyFile: endless.asc}}
  nodes:
  - {name: lb-1, address: 10.0.0.10, roles: [load-balancer]}
  - {name: cp-1, address: 10.0.0.11, roles: [control-plane]}
  - {name: worker-1, address: 10.0.1.1, roles: [worker]}
";

/// Case, text in the valid specification, and its replacement.
const ATTACKS: &[(&str, &str, &str)] = &[
    ("B99 pods where nodes are", "10.244.0.0/16", "10.0.0.0/16"),
    ("B99 pods where services are", "10.244.0.0/16", "10.96.0.0/16"),
    ("B99 no such prefix", "10.244.0.0/16", "10.244.0.0/33"),
    ("B99 two families", "10.244.0.0/16", "fd00::/56"),
    ("B99 a URL for an endpoint", "host: 10.0.0.10", "host: 'http://10.0.0.10'"),
    ("B99 port 0", "host: 10.0.0.10", "host: 10.0.0.10, port: 0"),
    ("B99 port 65536", "host: 10.0.0.10", "host: 10.0.0.10, port: 65536"),
    ("B99 a name with an underscore", "name: cp-1", "name: cp_1"),
    (
        "B99 a name of 64 characters",
        "name: cp-1",
        "name: a123456789b123456789c123456789d123456789e123456789f123456789g123",
    ),
    ("B100 a name that is a shell line", "k8s.example.org", "'; rm -rf /'"),
    ("B102 a repository with a password", "https://pkgs", "https://u:hunter2@pkgs"),
    ("B102 a repository of another scheme", "https://pkgs", "gopher://pkgs"),
    ("B111 a typing error", "certSANs", "certSans"),
    ("B112 a key twice", "kind: Cluster", "kind: Cluster\nkind: Cluster"),
    ("B112 a name twice", "name: worker-1", "name: cp-1"),
    ("B112 an address twice", "10.0.1.1", "10.0.0.11"),
    ("B113 an alias of itself", "name: prod", "name: &a [*a]"),
    ("B113 a tag", "v1.35.4", "!!binary v1.35.4"),
    ("B113 two documents", "kind: Cluster", "kind: Cluster\n---\nkind: Cluster"),
    ("B113 a tab", "  kubernetes:", "\tkubernetes:"),
    ("B114 no, a country", "name: prod", "name: {no: no}"),
    ("B114 a number for a version", "v1.35.4", "1.35"),
    ("B115 no control plane", "[control-plane]", "[worker]"),
    ("B118 a secret", "kind: Cluster", "kind: Cluster\ntoken: abcdef.0123456789abcdef"),
];

#[test]
fn invalid_specification_is_explained() {
    read(GOOD).expect("the valid specification");
    let messages = ATTACKS.iter().map(|(case, good, bad)| {
        assert!(GOOD.contains(good), "{case}: {good} is not in the specification");
        let message = read(&GOOD.replace(good, bad)).expect_err(case);
        assert!(message.contains("help:"), "{case}: {message}");
        format!("== {case}\n{message}")
    });
    assert_snapshot!(messages.collect::<Vec<_>>().join("\n"));
}

#[test]
fn b113_specification_size_is_limited() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("cluster.yaml");
    std::fs::write(&file, format!("{GOOD}# {}\n", "x".repeat(4 << 20))).unwrap();
    let message = spec::load(&file).unwrap_err().render(false);
    assert_snapshot!(message.replace(folder.path().to_str().unwrap(), "FOLDER"));
    let deep = GOOD.replace("none", &"[".repeat(100_000));
    read(&deep).expect_err("100,000 levels");
}

#[test]
fn b118_password_is_refused_and_hidden() {
    let message = read(&GOOD.replace("https://pkgs", "https://u:hunter2@pkgs")).unwrap_err();
    assert!(!message.contains("hunter2"), "{message}");
}

fn read(text: &str) -> Result<(), String> {
    let keys = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto/src/openpgp");
    let parsed = spec::parse(text, "cluster.yaml", &keys);
    parsed.map(drop).map_err(|problems| problems.render(false))
}
