//! `quorate doctor` names the cause of provoked failures first, and `quorate repair` ends them or
//! says what a person has to do. `make doctor-matrix` tries all.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use quorate_tests::lab::text;
use serde_json::Value;

use crate::cluster::{Cluster, until};
use crate::failures::{Case, EXTERNAL, STACKED};
use crate::inventory::Inventory;
use crate::parts::{conclude, selected};

/// An API server takes up to a minute to end, and only then its successor can fail.
const NAMED_WITHIN: Duration = Duration::from_secs(90);
/// The kubelet waits up to five minutes before it starts a container again.
const HEALTHY_WITHIN: Duration = Duration::from_secs(360);
/// Longest diagnosis of a healthy cluster, and of any other.
const LIMITS: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(20)];
/// Writes secrets, a huge line and a control sequence to the journal of a service.
const PLANT: &str = r#"cgroup=$(find /sys/fs/cgroup -name haproxy.service)
    for line in 'abcdef.canarycanary0123' 'https://user:canary@example.org' '--oidc-client-secret=canary' \
        $'-----BEGIN PRIVATE KEY-----\ncanary\n-----END PRIVATE KEY-----' \
        "$(head -c 1000000 /dev/zero | tr '\0' x)" $'\e[2J' planted; do
        printf '%s\n' "$line"
    done | (for it in $cgroup; do echo $BASHPID >"$it/cgroup.procs"; done; systemd-cat sh -c 'cat; journalctl --sync')"#;

/// One run of `quorate doctor`.
pub(crate) struct Diagnosis {
    report: Value,
    took: Duration,
}

impl Diagnosis {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        let began = Instant::now();
        let output =
            cluster.lab.quorate(&cluster.spec(), &["doctor", "--output", "json"]).output().unwrap();
        let report = serde_json::from_slice(&output.stdout);
        assert!(report.is_ok(), "{}", text(&output));
        Self { report: report.unwrap(), took: began.elapsed() }
    }

    fn list(&self, name: &str) -> &[Value] {
        self.report.get(name).and_then(Value::as_array).unwrap()
    }

    fn causes(&self) -> Vec<&str> {
        self.list("findings").iter().filter_map(|it| it.get("cause")?.as_str()).collect()
    }

    /// Returns whether the first finding has the cause, and no node without the failure.
    fn names(&self, case: &Case) -> bool {
        let first = self.list("findings").first();
        let mut nodes = first.iter().filter_map(|it| it.get("nodes")?.as_array()).flatten();
        // These scripts change the whole cluster.
        let is_anywhere = case.name.contains("Core");
        self.causes().first() == Some(&case.cause.id())
            && (is_anywhere || nodes.all(|node| case.nodes.split(' ').any(|it| node == it)))
    }

    /// Returns what `status` and `plan` say against the first finding. They may name no cause for
    /// trouble that only doctor's probes show, but must not advise an `apply` that doctor does not.
    fn contradictions(&self, cluster: &Cluster) -> Vec<String> {
        let at = |value: &Value, pointer| value.pointer(pointer)?.as_str().map(str::to_owned);
        let cause = at(&self.report, "/findings/0/cause");
        let remedy = at(&self.report, "/findings/0/remedy").unwrap_or_default();
        let contradicts = |command: &'static str| {
            let mut call = cluster.lab.quorate(&cluster.spec(), &[command, "--output", "json"]);
            let output = call.output().unwrap();
            let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
            let report = report.get("error").cloned().unwrap_or(report);
            let named = at(&report, "/verdict/kind");
            let next = at(&report, "/verdict/hints/0/text").or_else(|| at(&report, "/next"));
            println!("{command} names {named:?}, and advises {next:?}");
            let applies = next.is_some_and(|it| it.contains("`quorate apply"));
            let misleads = applies && !remedy.contains("`quorate apply");
            let differs = named.is_some() && named != cause;
            (differs || misleads).then(|| format!("{command}: {}", named.unwrap_or_default()))
        };
        // Both spend most of their time waiting for what has failed.
        std::thread::scope(|scope| {
            let calls = ["status", "plan"].map(|command| scope.spawn(move || contradicts(command)));
            calls.into_iter().filter_map(|call| call.join().unwrap()).collect()
        })
    }

    /// Returns whether there is no finding and no operation.
    pub(crate) fn is_clean(&self) -> bool {
        ["findings", "operations", "not_examined"].iter().all(|name| self.list(name).is_empty())
    }
}

/// Waits until doctor finds nothing.
pub(crate) fn await_health(cluster: &Cluster) -> Option<Diagnosis> {
    until(HEALTHY_WITHIN, || Some(Diagnosis::of(cluster)).filter(Diagnosis::is_clean))
}

/// Runs `quorate repair`, and undoes by hand what is left. Returns whether it has done what the case
/// expects, and its result.
fn repair(cluster: &Cluster, case: &Case) -> (bool, String) {
    let began = Instant::now();
    let output = cluster.quorate(&["repair", "--yes"]);
    let took = began.elapsed().as_secs();
    if output.status.success() {
        let is_verified = cluster.quorate(&["verify"]).status.success();
        let result = if is_verified { format!("in {took} s") } else { "NOT VERIFIED".to_owned() };
        if !case.needs_person {
            return (is_verified, result);
        }
    }
    let refers = output.status.code() == Some(1) && text(&output).contains("needs a person: ");
    case.repair(cluster);
    assert!(await_health(cluster).is_some(), "{}", text(&cluster.quorate(&["doctor"])));
    let is_right = refers && case.needs_person;
    (is_right, if is_right { "by a person" } else { "WRONG" }.to_owned())
}

/// Returns whether the case has passed, and its row of the table.
fn play(cluster: &Cluster, case: &Case) -> (bool, String) {
    println!("== {}", case.name);
    case.provoke(cluster);
    let (began, mut first, mut longest) = (Instant::now(), None, Duration::ZERO);
    let named = until(NAMED_WITHIN, || {
        let diagnosis = Diagnosis::of(cluster);
        longest = longest.max(diagnosis.took);
        first = first.take().or_else(|| diagnosis.causes().first().map(|&it| it.to_owned()));
        diagnosis.names(case).then(|| (began.elapsed(), diagnosis.causes().len()))
    });
    // The failure may develop between two commands, so doctor has to name it again afterwards.
    let contradictions = until(NAMED_WITHIN, || {
        let before = Some(Diagnosis::of(cluster)).filter(|it| it.names(case))?;
        let found = before.contradictions(cluster);
        (found.is_empty() || Diagnosis::of(cluster).names(case)).then_some(found)
    });
    let contradictions = contradictions.map_or_else(|| "unknown".to_owned(), |it| it.join(", "));
    let (is_right, repaired) = repair(cluster, case);
    let has_passed =
        named.is_some() && longest < LIMITS[1] && contradictions.is_empty() && is_right;
    let named = named.map_or_else(
        || "no | ".to_owned(),
        |(after, count)| format!("{} s | {count}", after.as_secs()),
    );
    let before = first.filter(|first| first != case.cause.id()).unwrap_or_default();
    let (name, cause, longest) = (case.name, case.cause, longest.as_secs_f64());
    let row = format!(
        "| {name} | `{cause}` | {named} | {before} | {longest:.1} s | {contradictions} | {repaired} |"
    );
    println!("healthy after {} s", began.elapsed().as_secs());
    (has_passed, row)
}

/// Does the same, and adds what was lost of the administrator's work.
fn play_and_compare(cluster: &Cluster, case: &Case) -> (bool, String) {
    let mut inventory = Inventory::of(cluster);
    let (has_passed, row) = play(cluster, case);
    let lost = inventory.take_again(cluster);
    (has_passed && lost.is_empty(), format!("{row} {} |", lost.join("; ")))
}

/// Returns whether three diagnoses find nothing in time, and the row of the table.
fn play_nothing(cluster: &Cluster) -> (bool, String) {
    let healthy = [(); 3].map(|()| Diagnosis::of(cluster));
    cluster.quorate(&["doctor"]);
    let longest = healthy.iter().map(|diagnosis| diagnosis.took).max().unwrap();
    let has_passed = healthy.iter().all(Diagnosis::is_clean) && longest < LIMITS[0];
    let found: usize = healthy.iter().map(|diagnosis| diagnosis.causes().len()).sum();
    (has_passed, format!("| none | | | {found} | | {:.1} s | | | |", longest.as_secs_f64()))
}

/// Plays the selected case on a cluster that was edited by hand.
fn matrix(cases: &[Case], start: fn() -> Cluster) {
    let failures = cases.iter().map(|case| (case.name, Some(case)));
    let case = selected(std::iter::once(("none", None)).chain(failures));
    let cluster = Cluster::continued(|| {
        let cluster = start();
        cluster.add_handiwork();
        cluster
    });
    let row = case.map_or_else(|| play_nothing(&cluster), |case| play_and_compare(&cluster, case));
    conclude(&HEADINGS, &[row]);
}

const HEADINGS: [&str; 9] = [
    "failure",
    "cause",
    "named first after",
    "findings",
    "named before",
    "longest run",
    "contradicted by",
    "repaired",
    "lost",
];

#[test]
#[ignore = "needs the lab"]
fn five_failures_are_named_and_repaired() {
    let cluster = Cluster::ready();
    await_health(&cluster).unwrap();
    for case in STACKED.iter().take(5) {
        let (has_passed, row) = play(&cluster, case);
        assert!(has_passed, "{row}");
    }
}

#[test]
#[ignore = "needs the lab"]
fn bundle_has_no_secrets() {
    let cluster = Cluster::ready();
    cluster.in_node("lb-1", PLANT);
    let bundle = cluster.lab.site.join("bundle.tar.gz");
    cluster.quorate(&["doctor", "--bundle", bundle.to_str().unwrap()]);
    let all =
        Command::new("tar").args(["--extract", "--to-stdout", "--file"]).arg(&bundle).output();
    let all = text(&all.unwrap());
    assert!(all.contains("planted") && all.contains("nodes/cp-1/logs/etcd.log"));
    let password = cluster.in_node("cp-2", "cat /etc/quorate/backup.key");
    let key = cluster.in_node("cp-1", "sed -n 2p /etc/kubernetes/pki/ca.key");
    for secret in ["canary", "\u{1b}", password.trim(), key.trim()] {
        assert_eq!(all.lines().find(|line| line.contains(secret)), None);
    }
    fs::remove_file(bundle).unwrap();
}

#[test]
#[ignore = "an hour: make doctor-matrix"]
fn matrix_of_stacked_etcd() {
    matrix(STACKED, Cluster::redundant_stacked);
}

#[test]
#[ignore = "ten minutes: make doctor-matrix"]
fn matrix_of_external_etcd() {
    matrix(EXTERNAL, Cluster::redundant_external);
}
