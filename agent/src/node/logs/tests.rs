//! Logs of containers and services on a fake machine.

use serde_json::json;

use super::*;
use crate::host::fake::FakeHost;

const FOLDER: &str = "/var/log/pods/kube-system_etcd-cp-1_1a/etcd";
const ETCD: LogRequest =
    LogRequest { component: Component::Etcd, since_s: None, tail: None, follow: false };

/// Returns records of the runtime, one in each second from this one on.
fn records(first_s: i64, texts: &[&str]) -> String {
    let time = |at_s| jiff::Timestamp::from_second(at_s).unwrap();
    let records =
        (first_s..).zip(texts).map(|(at_s, text)| format!("{} stderr F {text}\n", time(at_s)));
    records.collect()
}

/// Returns a control plane whose etcd was started twice, and has filled a file since then.
fn control_plane() -> Arc<FakeHost> {
    let host = Arc::new(FakeHost::bare());
    let mut state = host.state();
    state.machine.clock_ms = 100_000;
    state.put(&format!("{FOLDER}/9.log"), &records(10, &["a", "b"]));
    state.put(&format!("{FOLDER}/10.log.19700101-000010.gz"), "\u{1f} compressed\n");
    state.put(&format!("{FOLDER}/10.log.19700101-000030"), &records(20, &["c", "d"]));
    state.put(&format!("{FOLDER}/10.log"), &records(30, &["e"]));
    state.put("/var/log/pods/tenant_etcd-0_2b/etcd/0.log", &records(40, &["foreign"]));
    drop(state);
    host
}

async fn all(host: &Arc<FakeHost>, request: LogRequest) -> Vec<String> {
    let portions = read(Arc::<FakeHost>::clone(host), request).await.unwrap();
    portions.try_concat().await.unwrap().into_iter().map(|line| line.text).collect()
}

async fn next(portions: &mut Portions) -> Vec<String> {
    portions.next().await.unwrap().unwrap().into_iter().map(|line| line.text).collect()
}

#[tokio::test]
async fn lines_of_all_starts_are_selected() {
    let host = control_plane();
    for (since_s, tail, expected) in [
        (None, None, "abcde"),
        (None, Some(2), "de"),
        (None, Some(0), ""),
        (None, Some(u32::MAX), "abcde"),
        (Some(80), None, "cde"),
        (Some(80), Some(4), "cde"),
        (Some(u64::MAX), Some(4), "bcde"),
    ] {
        let lines = all(&host, LogRequest { since_s, tail, ..ETCD }).await;
        assert_eq!(lines.concat(), expected, "{since_s:?} {tail:?}");
    }
}

#[tokio::test]
async fn follower_survives_rotation_and_restart() {
    let host = control_plane();
    let request = LogRequest { tail: Some(1), follow: true, ..ETCD };
    let mut portions = read(Arc::<FakeHost>::clone(&host), request).await.unwrap();
    assert_eq!(next(&mut portions).await, [""; 0]);
    assert_eq!(next(&mut portions).await, ["e"]);
    host.state().put(&format!("{FOLDER}/10.log.19700101-000040"), &records(30, &["e", "f"]));
    host.state().put(&format!("{FOLDER}/10.log"), &records(40, &["g"]));
    let restarted = FOLDER.replace("1a", "0c");
    host.state().put(&format!("{restarted}/0.log"), &records(50, &["h"]));
    for expected in ["f", "g", "h"] {
        assert_eq!(next(&mut portions).await, [expected]);
    }
}

#[tokio::test]
async fn large_log_is_read_in_portions() {
    let host = Arc::new(FakeHost::bare());
    let text = "x ".repeat(500);
    let split = format!("1970-01-01T01:00:00Z stderr P {}\n", "y ".repeat(8_192)).repeat(8);
    let log = records(1, &[text.as_str(); 100]) + &split + &records(3_600, &["end", "next"]);
    host.state().put(&format!("{FOLDER}/0.log"), &log);
    let portions = read(host, ETCD).await.unwrap().try_collect::<Vec<_>>().await.unwrap();
    assert!(portions.iter().all(|lines| lines.len() < 70));
    let lines = portions.concat();
    assert_eq!((lines.len(), &*lines[101].text), (102, "next"));
    assert!(lines[..100].iter().all(|line| line.text == text));
    assert!(lines[100].text.len() <= quorate_proto::redact::LONGEST_LINE);
}

#[tokio::test]
async fn secrets_are_hidden_wherever_the_tail_begins() {
    let host = Arc::new(FakeHost::bare());
    let (body, token) = ("c2VjcmV0".repeat(8), "token abcdef.0123456789abcdef\u{1b}[2J");
    let log =
        ["-----BEGIN PRIVATE KEY-----", &body, "c2VjcmV0", "-----END PRIVATE KEY-----", token];
    host.state().put(&format!("{FOLDER}/0.log"), &records(1, &log));
    for tail in 1..=5 {
        let lines = all(&host, LogRequest { tail: Some(tail), ..ETCD }).await;
        assert_eq!(lines.last().unwrap(), "token (secret)");
        assert!(!lines.concat().contains("c2VjcmV0"), "{lines:?}");
    }
}

#[tokio::test]
async fn external_etcd_is_read_from_the_journal() {
    let host = control_plane();
    host.state().put(ETCD_CONFIG, "");
    host.state().systemd.services.entry("etcd".to_owned()).or_default();
    let messages = [json!("one\ntwo"), json!(b"\x1b[1mbold"), json!("x".repeat(Records::LONGEST))];
    let entry = |message| format!("{}\n", json!({"__REALTIME_TIMESTAMP": "7", "MESSAGE": message}));
    host.state().systemd.journal = messages.map(entry).concat();
    assert_eq!(all(&host, ETCD).await, ["one", "two", "bold", "(an entry that is too long)"]);
}

#[tokio::test]
async fn absent_component_is_an_error() {
    for component in [Component::Etcd, Component::Haproxy] {
        let request = LogRequest { component, follow: true, ..ETCD };
        let result = read(Arc::new(FakeHost::bare()), request).await.map(drop);
        assert!(matches!(result, Err(HostError::Refused(_))), "{component}");
    }
}
