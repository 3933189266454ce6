//! People log in as docs/tasks/logins.md says, with oidc-provider and kubelogin.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use quorate_tests::lab::text;
use serde_json::Value;

use crate::cluster::{Cluster, until};
use crate::server::Server;

const PAGE: &str = include_str!("../../../docs/tasks/logins.md");
const ISSUER: &str = "https://10.77.0.1:9443";
const CERTIFY: &str = "req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out ca.pem -subj /CN=issuer \
                       -addext subjectAltName=IP:10.77.0.1";
/// kubelogin opens its URL with xdg-open.
const BROWSER: &str =
    "#!/bin/sh\nexec curl -sSL --cacert ca.pem --cookie '' --output /dev/null \"$1\"\n";

pub(crate) fn user_logs_in(cluster: &Cluster) {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    assert!(
        Command::new("openssl")
            .args(CERTIFY.split(' '))
            .current_dir(home)
            .status()
            .unwrap()
            .success()
    );
    fs::copy(home.join("ca.pem"), cluster.lab.site.join("issuer.pem")).unwrap();
    let sample = PAGE
        .split("```")
        .nth(1)
        .unwrap()
        .trim_start_matches("yaml\n")
        .replace("https://login.example.com", ISSUER);
    cluster.edit(&[("  nodes:\n", &format!("{sample}    caFile: issuer.pem\n  nodes:\n"))]);

    // The API server starts while the issuer is down.
    cluster.must(&["apply"]);
    cluster.typed("create clusterrolebinding dev --clusterrole view --group oidc:dev");
    assert!(finding(cluster).unwrap().contains("connection refused"));

    let mut issuer = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/web/run"));
    issuer.arg("issuer").env("ISSUER", ISSUER).current_dir(home);
    let issuer = Server::start(issuer);
    assert!(until(Duration::from_mins(1), || finding(cluster).is_none().then_some(())).is_some());
    let kubectl = as_user(cluster, home);
    let identity = kubectl("auth whoami");
    assert!(
        identity.contains("oidc:alice@example.com") && identity.contains("oidc:dev"),
        "{identity}"
    );
    assert_eq!(
        ["list", "delete"].map(|verb| kubectl(&format!("auth can-i {verb} pods"))),
        ["yes\n", "no\n"]
    );

    drop(issuer);
    assert!(finding(cluster).unwrap().contains("connection refused"));
    cluster.is_as_specified();
}

/// Returns the evidence of doctor against the issuer.
fn finding(cluster: &Cluster) -> Option<String> {
    let output =
        cluster.lab.quorate(&cluster.spec(), &["doctor", "--output=json"]).output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    println!("{}, not examined: {}", report["findings"], report["not_examined"]);
    let mut findings = report["findings"].as_array().unwrap().iter();
    findings
        .find(|finding| finding["cause"] == "issuer-unusable")
        .map(|finding| finding["evidence"].to_string())
}

/// Returns the kubectl of a person who has only the shared file.
fn as_user(cluster: &Cluster, home: &Path) -> impl Fn(&str) -> String {
    cluster.must(&["kubeconfig", "--oidc", "--out", home.join("login.conf").to_str().unwrap()]);
    for (program, name) in [("kubectl", "kubectl"), ("kubelogin", "kubectl-oidc_login")] {
        symlink(cluster.lab.lab(&["bin", program]).trim(), home.join(name)).unwrap();
    }
    fs::write(home.join("xdg-open"), BROWSER).unwrap();
    fs::set_permissions(home.join("xdg-open"), fs::Permissions::from_mode(0o755)).unwrap();
    move |words| {
        let mut kubectl = Command::new(home.join("kubectl"));
        kubectl.env_clear().env("HOME", home).env("PATH", format!("{}:/usr/bin", home.display()));
        text(
            &kubectl
                .current_dir(home)
                .arg("--kubeconfig=login.conf")
                .args(words.split(' '))
                .output()
                .unwrap(),
        )
    }
}
