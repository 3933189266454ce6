//! `quorate doctor` notices the loss of each file, unit and object that a bring-up has added, and
//! `quorate repair` restores it or says what to do.
//!
//! `missing_parts/items.sh` derives the list from the machines and the API. For debugging,
//! `LAB_MATCH=runc,sa.key` selects the items that contain one of these texts.

use std::env;
use std::time::{Duration, Instant};

use quorate_tests::lab::text;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::parts::{conclude, selected};
use crate::reports::{await_findings, recovers, script, yes_or_no};

const PARTS: [&str; 6] = ["programs", "units", "files", "pki", "objects", "node"];
const SCRIPT: &str = "missing_parts/items.sh";
/// Allows a second diagnosis.
const NOTICED_WITHIN: Duration = Duration::from_secs(6);

/// A file or an API object.
struct Item {
    /// Items of one group are diagnosed singly, and repaired together.
    group: String,
    /// The node of a file, or the namespace of an object, which is `-` if it has none.
    place: String,
    /// An absolute path, or `kind/name`.
    name: String,
}

impl Item {
    fn parse(line: &str) -> Self {
        let mut fields = line.split('\t').map(str::to_owned);
        let group = fields.next().unwrap();
        let place = fields.next().unwrap();
        let name = fields.next().unwrap();
        Self { group, place, name }
    }

    fn label(&self) -> String {
        format!("{} {}", self.place, self.name)
    }

    /// Runs `remove`, `exists` or `restore`, and returns whether it has succeeded.
    fn run(&self, cluster: &Cluster, verb: &str) -> bool {
        let output = script(cluster, SCRIPT, &[verb, &self.place, &self.name]);
        print!("{verb} {}: {}\n{}", self.label(), output.status, text(&output));
        output.status.success()
    }

    fn is_named_by(&self, text: &str) -> bool {
        text.contains(self.name.rsplit('/').next().unwrap())
    }
}

/// The result for one item.
struct Trial<'a> {
    item: &'a Item,
    findings: Vec<Value>,
    doctor_took: Duration,
    /// Whether the test could remove the item and put it back.
    is_valid: bool,
    /// Whether the item exists after the repair.
    is_restored: bool,
}

impl<'a> Trial<'a> {
    /// Removes an item, and runs doctor.
    fn start(cluster: &Cluster, item: &'a Item) -> Self {
        let is_valid = item.run(cluster, "remove");
        let began = Instant::now();
        let findings = await_findings(cluster, &[], NOTICED_WITHIN);
        Self { item, findings, doctor_took: began.elapsed(), is_valid, is_restored: false }
    }

    fn run(&mut self, cluster: &Cluster, verb: &str) {
        self.is_valid &= self.item.run(cluster, verb);
    }

    /// Returns whether there are findings, of which none names the item.
    fn is_ambiguous(&self) -> bool {
        let is_named =
            self.findings.iter().any(|finding| self.item.is_named_by(&finding.to_string()));
        !is_named && !self.findings.is_empty()
    }

    fn row(&self, repair: &Repair) -> (bool, String) {
        let result = if !self.is_valid {
            Err("NOT REMOVED OR NOT PUT BACK")
        } else if !repair.has_succeeded && !repair.has_advice() {
            Err("FAILED")
        } else if self.is_restored {
            Ok("restored")
        } else if repair.has_advice() && self.item.is_named_by(&repair.output) {
            Ok("by a person")
        } else {
            Err("STILL MISSING")
        };
        let is_noticed = !self.findings.is_empty();
        let (Ok(outcome) | Err(outcome)) = result;
        let row = format!(
            "| {} | {} | {} s | {outcome} | {} s |",
            self.item.label(),
            yes_or_no(is_noticed),
            self.doctor_took.as_secs(),
            repair.took.as_secs()
        );
        (is_noticed && result.is_ok(), row)
    }
}

/// One run of `quorate repair`.
struct Repair {
    has_succeeded: bool,
    output: String,
    took: Duration,
}

impl Repair {
    fn has_advice(&self) -> bool {
        self.output.contains("needs a person: ")
    }

    fn of(cluster: &Cluster) -> Self {
        let began = Instant::now();
        let output = cluster.quorate(&["repair", "--yes"]);
        Self {
            has_succeeded: output.status.success(),
            output: text(&output),
            took: began.elapsed(),
        }
    }
}

#[test]
#[ignore = "needs the lab"]
fn missing_parts_are_noticed_and_restored() {
    let part = selected(PARTS.map(|part| (part, part)));
    let wanted = env::var("LAB_MATCH").unwrap_or_default();
    let cluster = Cluster::continued(Cluster::ready);
    assert!(recovers(&cluster), "doctor has findings before anything is removed");

    let listed = must(&cluster, &["list", part]);
    println!("{listed}");
    let mut items = Vec::from_iter(listed.lines().map(Item::parse));
    assert!(!items.is_empty(), "the list of {part} is empty");
    items.retain(|item| wanted.split(',').any(|word| item.label().contains(word)));

    must(&cluster, &["begin"]);
    let mut rows = Vec::new();
    for group in items.chunk_by(|left, right| left.group == right.group) {
        rows.extend(play(&cluster, group));
        if !recovers(&cluster) {
            // The remaining findings would count for all further items.
            rows.push((false, "| all further items | | | CLUSTER NOT RECOVERED | |".to_owned()));
            break;
        }
    }
    let ended = script(&cluster, SCRIPT, &["end"]);

    conclude(&["missing", "noticed", "doctor", "result", "repair of its group"], &rows);
    assert!(ended.status.success(), "{}", text(&ended));
    assert!(wanted.is_empty(), "the selected items have passed, but LAB_MATCH has left out others");
}

fn must(cluster: &Cluster, args: &[&str]) -> String {
    let output = script(cluster, SCRIPT, args);
    assert!(output.status.success(), "{SCRIPT} {args:?}: {}", text(&output));
    String::from_utf8(output.stdout).unwrap()
}

/// Diagnoses each item of a group, repairs all, and puts back those that are still missing.
fn play(cluster: &Cluster, group: &[Item]) -> Vec<(bool, String)> {
    let mut trials = diagnose_singly(cluster, group);
    for trial in trials.iter_mut().rev().skip(1) {
        trial.run(cluster, "remove");
    }
    let repair = Repair::of(cluster);
    for trial in &mut trials {
        trial.is_restored = trial.item.run(cluster, "exists");
        trial.run(cluster, "restore");
    }
    trials.iter().map(|trial| trial.row(&repair)).collect()
}

/// Runs doctor without each item in turn, and leaves the last one missing.
fn diagnose_singly<'a>(cluster: &Cluster, group: &'a [Item]) -> Vec<Trial<'a>> {
    let mut trials: Vec<Trial<'a>> = Vec::new();
    for item in group {
        if let Some(previous) = trials.last_mut() {
            previous.run(cluster, "restore");
        }
        let mut trial = Trial::start(cluster, item);
        // The findings may be left from the previous item.
        if !trials.is_empty() && trial.is_ambiguous() {
            let is_clean = item.run(cluster, "restore") && recovers(cluster);
            trial = Trial::start(cluster, item);
            trial.is_valid &= is_clean;
        }
        trials.push(trial);
    }
    trials
}
