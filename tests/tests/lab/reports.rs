//! `quorate doctor` notices the faults of public bug reports. The first 40 cases in `reports/*.yaml` were
//! written without knowledge of its checks.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use quorate_tests::lab::text;
use serde_json::Value;

use crate::cluster::{Cluster, until};
use crate::doctor::{Diagnosis, await_health};
use crate::parts::{conclude, selected};

const STORIES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab");
const PROVEN_WITHIN: Duration = Duration::from_secs(90);
const DETECTED_WITHIN: Duration = Duration::from_secs(40);
/// How long a cluster may take to recover without a repair.
const RECOVERED_WITHIN: Duration = Duration::from_secs(45);

#[test]
#[ignore = "needs the lab"]
fn reported_faults_are_detected() {
    let cases = cases();
    let case = selected(cases.iter().map(|case| (field(case, "part"), case)));
    let title = format!("{} ({})", field(case, "fault"), field(case, "source"));
    let cluster = Cluster::continued(Cluster::ready);
    assert!(recovers(&cluster), "doctor has findings before the fault");

    let found = provoke(&cluster, case).map(|()| diagnose(&cluster));
    let undone = stage(&cluster, case, "undo");
    println!("undo: {}", text(&undone));
    let has_recovered = recovers(&cluster);

    assert_eq!(found.as_ref().err(), None, "{title}: the fault is not in effect");
    let found = found.unwrap();
    let is_detected = !found.is_empty();
    let is_named = found.iter().any(|finding| names_cause(case, finding));
    let must_name = case.get("must_name_cause").and_then(Value::as_bool).unwrap();
    let row = format!("| {title} | {} | {} |", yes_or_no(is_detected), yes_or_no(is_named));
    let has_passed = is_detected && (is_named || !must_name);
    conclude(&["case", "detected", "right cause"], &[(has_passed, row)]);
    assert!(undone.status.success() && has_recovered, "{title}: the fault is not undone");
}

fn cases() -> Vec<Value> {
    let entries = fs::read_dir(Path::new(STORIES).join("reports")).unwrap();
    let mut cases = Vec::new();
    for path in entries.map(|entry| entry.unwrap().path()) {
        if path.extension().is_some_and(|extension| extension == "yaml") {
            let yaml = fs::read_to_string(path).unwrap();
            let set: Vec<Value> = serde_saphyr::from_str(&yaml).unwrap();
            cases.extend(set);
        }
    }
    cases
}

fn field<'a>(case: &'a Value, name: &str) -> &'a str {
    case.get(name).and_then(Value::as_str).unwrap()
}

fn stage(cluster: &Cluster, case: &Value, name: &str) -> Output {
    script(cluster, "reports/stage.sh", &[name, field(case, name)])
}

/// Provokes the fault, and waits for its proof. The error is the output of the failed script.
fn provoke(cluster: &Cluster, case: &Value) -> Result<(), String> {
    let mut output = stage(cluster, case, "provoke");
    if !output.status.success() {
        return Err(format!("provoke: {}", text(&output)));
    }
    let proven = until(PROVEN_WITHIN, || {
        output = stage(cluster, case, "proof");
        output.status.success().then_some(())
    });
    let proof = format!("proof: {}", text(&output));
    println!("{proof}");
    proven.ok_or(proof)
}

/// Returns doctor's first findings, and prints the remedies that repair offers.
fn diagnose(cluster: &Cluster) -> Vec<Value> {
    let found = await_findings(cluster, &["--probe"], DETECTED_WITHIN);
    cluster.quorate(&["repair", "--dry-run"]);
    found
}

fn names_cause(case: &Value, finding: &Value) -> bool {
    let finding = finding.to_string().to_lowercase();
    let words = case.get("words").and_then(Value::as_array).unwrap();
    words.iter().any(|word| finding.contains(&word.as_str().unwrap().to_lowercase()))
}

pub(crate) fn yes_or_no(is_true: bool) -> &'static str {
    if is_true { "yes" } else { "NO" }
}

/// Runs a script of a story outside the nodes, with the paths of the lab and of kubectl.
pub(crate) fn script(cluster: &Cluster, path: &str, args: &[&str]) -> Output {
    let mut command = Command::new("bash");
    command.arg(Path::new(STORIES).join(path)).args(args);
    command.env("LAB_COMMAND", cluster.lab.command("lab").get_program());
    command.env("LAB_STATE", cluster.lab.site.parent().unwrap());
    command.env("KUBECTL", cluster.lab.lab(&["bin", "kubectl"]).trim());
    command.output().unwrap()
}

/// Repeats doctor until it has findings, and prints them. Returns none after the limit.
///
/// A doctor that fails causes no panic, so that the caller can undo its fault.
pub(crate) fn await_findings(cluster: &Cluster, options: &[&str], limit: Duration) -> Vec<Value> {
    let found = until(limit, || {
        let mut doctor = cluster.lab.quorate(&cluster.spec(), &["doctor", "--output", "json"]);
        let output = doctor.args(options).output().unwrap();
        let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let findings = report.get("findings").and_then(Value::as_array);
        if findings.is_none() {
            println!("doctor has printed no report: {}", text(&output));
        }
        findings.filter(|findings| !findings.is_empty()).cloned()
    });
    let found = found.unwrap_or_default();
    println!("findings: {}", serde_json::to_string_pretty(&found).unwrap());
    found
}

/// Returns whether doctor becomes clean, if necessary after a repair.
pub(crate) fn recovers(cluster: &Cluster) -> bool {
    if until(RECOVERED_WITHIN, || Diagnosis::of(cluster).is_clean().then_some(())).is_some() {
        return true;
    }
    println!("the cluster has not recovered by itself");
    cluster.quorate(&["repair", "--yes"]);
    await_health(cluster).is_some()
}
