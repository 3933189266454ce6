//! Several operators with the real `quorate`, and real agents on machines in memory.

use std::fs;
use std::process::Command;

use std::time::{Duration, SystemTime};

use quorate::site::{RenewalMode, Site, renew};
use quorate_tests::fleet::Fleet;
use serde_json::{Value, json};

use crate::programs::site::program;

const RECORD: &str = "/api/v1/namespaces/kube-system/secrets/quorate-applied";
const CI: &str = "--credentials ci.json --state ci -f ci.yaml";
const WINDOW: &str = "  maintenance: {rebootWindow: {start: '02:00', duration: 4h}}\n  nodes:\n";
const UNDOES: &str = "this file undoes what ci";

async fn report(fleet: &Fleet, words: &str) -> Value {
    let output = fleet.quorate(0, &format!("{words} -o json")).await.output;
    serde_json::from_str(output.lines().find(|line| line.starts_with('{')).unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_share_what_was_applied() {
    let fleet = Fleet::of(&program("quorate"), 4).await;
    let record = || fleet.cluster.shared().objects[RECORD].clone();
    let put = |record| fleet.cluster.shared().objects.insert(RECORD.to_owned(), record);
    let plan = async || fleet.quorate(0, "plan").await.output;
    fleet.quorate(0, "apply").await;
    fleet.quorate(0, "operator issue ci --role operator --out ci.json").await;
    let (first, file) = (record(), fs::read_to_string(fleet.path("cluster.yaml")).unwrap());

    let edited = file.replace("  nodes:\n", WINDOW);
    fs::write(fleet.path("ci.yaml"), &edited).unwrap();
    assert!(!fleet.quorate(0, &format!("apply {CI}")).await.output.contains("record"));
    let got = report(&fleet, "spec get").await;
    let expected = json!([2, "ci", true, edited]);
    assert_eq!(json!([got["generation"], got["operator"], got["current"], got["text"]]), expected);
    let other = &report(&fleet, "runs").await["others"][0];
    assert_eq!(json!([other["operator"], other["outcome"]]), json!(["ci", "satisfied"]));
    assert!(plan().await.contains(UNDOES));
    assert_eq!(fleet.attempt("apply", None).await.0, Some(4), "it has not asked");

    let mut forged = record();
    forged["data"]["record.json"] = "e30=".into();
    put(forged);
    assert!(plan().await.contains("is rejected"));
    put(first);
    assert!(plan().await.contains("has gone back from generation 2 to 1"));
    fleet.quorate(0, "apply --yes").await;
    assert_eq!(report(&fleet, &format!("spec get {CI}")).await["generation"], 3);
    assert!(!plan().await.contains("record"));
}

#[tokio::test(flavor = "multi_thread")]
async fn second_copy_of_a_site_keeps_up() {
    let fleet = Fleet::of(&program("quorate"), 3).await;
    for name in ["dave", "erin"] {
        fleet.quorate(0, &format!("operator issue {name} --role admin --out {name}.json")).await;
    }
    fleet.quorate(0, "state backup second").await;
    fleet.quorate(0, "trust deny operator dave").await;
    fleet.quorate(0, "trust renew --all").await;
    fleet.quorate(0, "certs status --strict --credentials erin.json").await;
    fleet.quorate(0, "trust deny operator erin --state second").await;
    fleet.quorate(0, "trust push").await;
    for name in ["dave", "erin"] {
        fleet.quorate(1, &format!("certs status --strict --credentials {name}.json")).await;
    }
}

/// Each field and file that the checks allow to hold a secret has one.
const PLANTED: &str = "  # previous password: sesame-comment
  kubeadm: {extraArgs: {apiServer: {oidc-required-claim: token=sesame-argument}}}
  registries: {r.example: {credentialsFile: login}}
  addons:
  - {name: keys, manifests: [secret.yaml]}
  - name: shop
    chart: oci://example.invalid/shop
    version: 1.0.0
    valuesFiles: [values.yaml]
    values:
      adminPassword: sesame-value
      env: [{name: DB_PASSWORD, value: sesame-variable}]
      args: [--api-token=sesame-flag]
      url: https://shop:sesame-url@db.example
      secretKey: |
        sesame-line-1
        sesame-line-2
  nodes:
";
const SECRET: &str = "{apiVersion: v1, kind: Secret, metadata: {name: s, namespace: default}, \
                      stringData: {key: sesame-object}}\n";

#[tokio::test(flavor = "multi_thread")]
async fn planted_secrets_stay_on_this_machine() {
    let fleet = Fleet::of(&program("quorate"), 3).await;
    for (name, text) in
        [("login", "u:sesame-login"), ("secret.yaml", SECRET), ("values.yaml", "key: sesame-file")]
    {
        fs::write(fleet.path(name), text).unwrap();
        Command::new("chmod").arg("600").arg(fleet.path(name)).status().unwrap();
    }
    // `doctor` would survey the network of bare machines, which do not exist.
    fleet.quorate(0, "apply").await;
    fleet.edit("  nodes:\n", PLANTED);
    // The copy for the backups is a goal with the whole file.
    fleet.edit("  backup: none\n", "");
    let mut texts = Vec::new();
    for words in ["--full --out plan.json", "-o json", "-o markdown --full"] {
        let output = fleet.quorate(0, &format!("plan {words}")).await.output;
        // The warning of the check quotes its line, for the owner of the file.
        let start = ["cluster fleet", "{\"", "### "].iter().filter_map(|it| output.find(it)).min();
        texts.push(output.split_at(start.unwrap()).1.to_owned());
    }
    texts.push(fs::read_to_string(fleet.path("plan.json")).unwrap());
    fleet.quorate(1, "doctor --bundle bundle.tgz").await;
    let unpacked = Command::new("tar").arg("-xOzf").arg(fleet.path("bundle.tgz")).output().unwrap();
    texts.push(String::from_utf8(unpacked.stdout).unwrap());
    let digest = quorate_proto::Sha256::of(b"key: sesame-file");
    for text in texts {
        assert!(text.contains("shop"), "{text:.500}");
        for secret in ["sesame", digest.as_str().split_at(16).0] {
            let found = text.find(secret).map(|at| text.get(at.saturating_sub(80)..at + 6));
            assert_eq!(found, None);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_change_renews_the_agents_and_their_ca() {
    let fleet = Fleet::of(&program("quorate"), 3).await;
    fleet.quorate(0, "apply").await;
    let days_ago = |days: u64| SystemTime::now() - Duration::from_hours(days * 24);
    let mut site = Site::open(&fleet.path("state")).unwrap();
    site.reissue(None, days_ago(340)).unwrap();
    let spec = quorate::spec::load(&fleet.path("cluster.yaml")).unwrap().spec;
    let calls = site.run_calls(&spec, SystemTime::now()).unwrap();
    let node = "cp-2".parse().unwrap();
    renew(&site, &calls, &node, RenewalMode::Now, days_ago(70) - Duration::from_mins(1))
        .await
        .unwrap();
    let days_left = async || {
        let status = report(&fleet, "certs status").await;
        let mut served = status["served"].as_array().unwrap().iter();
        let agent = served.find(|it| it["node"] == "cp-2" && it["server"] == "quorate-agent");
        agent.unwrap()["days_left"].as_i64().unwrap()
    };
    assert_eq!(days_left().await, 19);
    fleet.quorate(0, "node cordon cp-1").await;
    // It is 90 only within the second of the renewal.
    assert!([89, 90].contains(&days_left().await), "the previous CA had 25 days left");
}
