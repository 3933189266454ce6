//! The audit log on a full disk, after a power cut, and after changes from outside.

use quorate_proto::OperationId;
use quorate_proto::audit::Entry;

use super::*;
use crate::host::Files as _;
use crate::host::fake::FakeHost;

const SEGMENT_1: &str = "/state/audit/000000000001.jsonl";

fn started(number: u64) -> AuditEvent {
    AuditEvent::OperationStarted { operation: OperationId(number.to_string()) }
}

async fn written(host: &FakeHost, lines: u64) -> Audit {
    let mut audit = Audit::open(host, "/state").await;
    for number in 0..lines {
        audit.record(host, started(number)).await.unwrap();
    }
    audit
}

async fn all(host: &FakeHost, after: u64) -> Vec<Entry> {
    let (mut place, mut entries) = (None, Vec::new());
    while let Some(lines) = Audit::lines(host, "/state/audit", after, &mut place).await.unwrap() {
        entries.extend(lines.iter().map(|line| serde_json::from_str::<Entry>(line).unwrap()));
    }
    entries
}

#[tokio::test]
async fn log_continues_after_restart() {
    let host = FakeHost::bare();
    let head = written(&host, 3).await.head().cloned();
    let again = written(&host, 2).await;
    assert_eq!(head.map(|head| head.seq), Some(3));
    assert_eq!(again.head().map(|head| head.seq), Some(5));
    let entries = all(&host, 0).await;
    assert_eq!(entries.iter().map(|entry| entry.seq).collect::<Vec<_>>(), [1, 2, 3, 4, 5]);
    assert_eq!(all(&host, 3).await, entries[3..]);
    assert_eq!(all(&host, 5).await, []);
}

#[tokio::test]
async fn incomplete_last_line_is_removed() {
    let host = FakeHost::bare();
    written(&host, 3).await;
    let whole = host.state().text(SEGMENT_1);
    let second = whole.match_indices('\n').nth(1).unwrap().0 + 1;
    for cut in second + 1..whole.len() {
        host.state().put(SEGMENT_1, whole.split_at(cut).0);
        let mut audit = Audit::open(&host, "/state").await;
        audit.record(&host, started(9)).await.unwrap();
        let entries = all(&host, 0).await;
        let bytes = u64::try_from(cut - second).unwrap();
        assert_eq!(entries[2].event, AuditEvent::LogRepaired { bytes }, "{cut}");
        assert_eq!((entries[3].seq, &entries[3].event), (4, &started(9)));
    }
    // After a power cut, a file can be longer than its data.
    host.state().put(SEGMENT_1, &format!("{}\0\0\0", whole.split_at(second).0));
    assert_eq!(Audit::open(&host, "/state").await.head().unwrap().seq, 3);
}

#[tokio::test]
async fn damaged_log_rejects_new_lines() {
    let host = FakeHost::bare();
    written(&host, 4).await;
    let whole = host.state().text(SEGMENT_1);
    let lines: Vec<&str> = whole.lines().collect();
    let damages = [
        whole.replacen("\"operation\":\"1\"", "\"operation\":\"7\"", 1),
        [lines[0], lines[2], lines[3], ""].join("\n"),
        whole.replacen('{', "", 1),
    ];
    let mut errors = Vec::new();
    for damaged in damages {
        host.state().put(SEGMENT_1, &damaged);
        let mut audit = Audit::open(&host, "/state").await;
        assert_eq!(audit.head(), None);
        errors.push(audit.record(&host, started(9)).await.unwrap_err().to_string());
        assert_eq!(host.state().text(SEGMENT_1), damaged, "a damaged log must not change");
    }
    insta::assert_snapshot!(errors.join("\n"));
}

#[tokio::test]
async fn full_segment_is_followed_by_next() {
    let host = FakeHost::bare();
    let mut audit = written(&host, 1).await;
    let why = "x".repeat(1 << 20);
    for _ in 0..9 {
        let operation = OperationId("1".to_owned());
        let ended = AuditEvent::OperationEnded { operation, holds: true, why: why.clone() };
        audit.record(&host, ended).await.unwrap();
    }
    let names = host.list("/state/audit").await.unwrap();
    assert_eq!(names, ["000000000001.jsonl", "000000000005.jsonl", "000000000008.jsonl"]);
    assert_eq!(Audit::open(&host, "/state").await.head(), audit.head());
    assert_eq!(
        all(&host, 6).await.iter().map(|entry| entry.seq).collect::<Vec<_>>(),
        [7, 8, 9, 10]
    );
    // Neither the oldest segment nor one in between may be missing.
    for name in &names[..2] {
        let removed = host.state().files.remove(&format!("/state/audit/{name}")).unwrap();
        assert_eq!(Audit::open(&host, "/state").await.head(), None, "{name}");
        host.state().files.insert(format!("/state/audit/{name}"), removed);
    }
}

#[test]
fn text_is_short_and_has_no_secret() {
    let long = format!("--token abcdef.0123456789abcdef {}", "ä".repeat(5_000));
    let short = text(&Redactor::default(), &long);
    assert!(short.starts_with("--token (secret) ä") && short.len() <= TEXT, "{short}");
}

#[tokio::test]
async fn removal_of_oldest_segment_is_recorded() {
    let host = FakeHost::bare();
    let names = async || host.list("/state/audit").await.unwrap();
    let mut audit = written(&host, 1).await;
    audit.limits = Limits { segment: 2_000, segments: 3 };
    let mut number = 1;
    while names().await.len() < 3 {
        audit.record(&host, started(number)).await.unwrap();
        number += 1;
    }
    let full = names().await;
    assert_eq!(full[0], "000000000001.jsonl", "removed too early");
    // The removal fails: the log stays valid with the old segment, and accepts further lines.
    host.interrupt_after(0);
    while names().await.len() < 4 {
        audit.record(&host, started(number)).await.unwrap();
        number += 1;
    }
    assert!(host.revive());
    assert_eq!(Audit::open(&host, "/state").await.head(), audit.head());
    let old = host.state().text(SEGMENT_1);

    while names().await[0] == full[0] {
        audit.record(&host, started(number)).await.unwrap();
        number += 1;
    }
    let segments = names().await;
    assert_eq!(
        (segments.len(), &segments[0]),
        (3, &full[2]),
        "not all surplus segments are removed"
    );
    let first = first_of(&segments[0]);
    assert_eq!(all(&host, 0).await[0].seq, first);
    assert_eq!(all(&host, 2).await[0].seq, first, "older lines than the log has");
    let again = written(&host, 1).await;
    assert_eq!(again.head().map(|head| head.seq), audit.head().map(|head| head.seq + 1));

    // A segment that was removed by hand is detected, and so is an old one that came back.
    let removed = host.state().files.remove(&format!("/state/audit/{}", segments[0])).unwrap();
    let mut shortened = Audit::open(&host, "/state").await;
    let error = shortened.record(&host, started(0)).await.unwrap_err();
    assert!(matches!(error, AuditError::Damaged { .. }), "{error}");
    host.state().files.insert(format!("/state/audit/{}", segments[0]), removed);
    assert!(Audit::open(&host, "/state").await.head().is_some());
    host.state().put(SEGMENT_1, &old);
    assert_eq!(Audit::open(&host, "/state").await.head(), None, "a gap after the old segment");
}
