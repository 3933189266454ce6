//! Observes a fake machine.

use quorate_proto::diagnosis::{Probes, Resources};
use serde_json::json;

use super::*;
use crate::host::Clock as _;
use crate::host::fake::FakeHost;
use crate::kubeadm::{ETCD_CONFIG, manifest, sample};

const METRICS: &str = r#"# TYPE etcd_server_has_leader gauge
etcd_server_has_leader 1
etcd_server_has_leader_twice 7
etcd_server_version{server_version="3.6.8"} 1
etcd_mvcc_db_total_size_in_bytes 2.097152e+06
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.016"} 90
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.032"} 100
etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} 100
etcd_disk_wal_fsync_duration_seconds_sum 1.5
etcd_network_peer_round_trip_time_seconds_bucket{To="a",le="0.1"} 1
etcd_network_peer_round_trip_time_seconds_bucket{To="a",le="+Inf"} 2
etcd_network_peer_round_trip_time_seconds_sum{To="a"} 1
etcd_network_peer_round_trip_time_seconds_bucket{To="b",le="0.1"} 3
etcd_network_peer_round_trip_time_seconds_bucket{To="b",le="+Inf"} 3
etcd_network_peer_round_trip_time_seconds_sum{To="b"} 0.25
"#;
const LOG: &str = "/var/log/pods/kube-system_coredns-1_a1/coredns/0.log";

/// Returns a member of an external etcd that has reached its quota.
fn full_member() -> FakeHost {
    let host = FakeHost::bare();
    let server = "127.0.0.1:2381".parse().unwrap();
    let health = r#"{"health":"false","reason":"ALARM NOSPACE"}"#;
    host.state().put(ETCD_CONFIG, "listen-metrics-urls: http://127.0.0.1:2381\n");
    for (path, page) in [("/metrics", METRICS), ("/health?serializable=true", health)] {
        host.state().pages.insert((server, path.to_owned()), page.to_owned());
    }
    host
}

async fn scrape(collector: &Collector, host: &FakeHost) -> String {
    collector.collect(host, &sample::name("etcd-1"), None).await.unwrap().text()
}

#[tokio::test]
async fn metrics_of_etcd_are_exported() {
    let text = scrape(&Collector::default(), &full_member()).await;
    let series = text.lines().filter(|line| !line.starts_with('#'));
    insta::assert_snapshot!(series.collect::<Vec<_>>().join("\n"));
}

#[tokio::test]
async fn files_are_read_again_after_a_minute() {
    let (collector, host) = (Collector::default(), full_member());
    let first = scrape(&collector, &host).await;
    host.state().files.remove(ETCD_CONFIG);
    assert_eq!(scrape(&collector, &host).await, first);
    host.pause(std::time::Duration::from_mins(1)).await;
    assert_eq!(scrape(&collector, &host).await, "");
}

/// The fake machine has no `df`.
#[tokio::test]
async fn missing_part_leaves_the_other_evidence() {
    let evidence = examine(&full_member(), &Probes::default()).await;
    assert_ne!(evidence.missing, [""; 0]);
    let etcd = evidence.etcd.unwrap();
    assert_eq!((etcd.alarm.as_deref(), etcd.database_bytes), (Some("NOSPACE"), 2 << 20));
    assert_eq!((etcd.fsync_now_ms, etcd.fsync_p99_ms), (None, Some(16)));
}

#[tokio::test]
async fn prompt_disk_is_not_waited_for() {
    // The leader, the seconds of all calls, and the expected mean, entries and wait.
    let cases = [
        (1, "0.0{entries}", Some(10), 2, false),
        (1, "{entries}", Some(1_000), 4, true),
        (0, "0.0{entries}", None, 0, true),
    ];
    for (leader, sum, mean_ms, entries, waits) in cases {
        let host = FakeHost::bare();
        let server = "127.0.0.1:2381".parse().unwrap();
        let name = etcd::FSYNC;
        let page = format!(
            "etcd_server_has_leader {leader}\n{name}_bucket{{le=\"0.016\"}} 1{{entries}}\n{name}_sum {sum}\n"
        );
        host.state().pages.insert((server, "/metrics".to_owned()), page);
        let began_ms = host.uptime_ms();
        let found = etcd_evidence::of(&host, Some(server)).await.unwrap().fsync_now_ms;
        let has_waited = host.uptime_ms() - began_ms >= 1_000;
        let cluster = host.state().cluster.clone();
        let keys = &cluster.shared().keys;
        assert_eq!((found, keys.entries, has_waited), (mean_ms, entries, waits), "{sum}");
    }
}

#[tokio::test]
async fn logs_have_no_secrets_and_no_long_lines() {
    let host = FakeHost::bare();
    let key = "-----BEGIN PRIVATE KEY-----\nCANARY\n-----END PRIVATE KEY-----";
    let (cut_key, long) = ("CANARY\n-----END PRIVATE KEY-----", "x".repeat(1 << 20));
    let log = format!("{cut_key}\n{key}\nhttps://me:CANARY@host\n\u{1b}[2J{long}\nlast\n");
    host.state().put(LOG, &log);
    let lines = logs::of_pods(&host, &logs::Exited::default()).await.unwrap().remove(0).log;
    assert_eq!(lines.last().unwrap(), "last");
    for line in lines {
        assert!(
            line.len() <= 1_000 && !line.contains("CANARY") && !line.contains('\u{1b}'),
            "{line}"
        );
    }
}

/// Returns the message that the evidence has of a container, whose next run has written `next` at
/// 01:00:00.
async fn message_at(now_s: u64, container: &str, manifest: &str, next: &str) -> String {
    let host = FakeHost::bare();
    let folder = format!("/var/log/pods/kube-system_{container}-1_a1/{container}");
    host.state().put(&format!("{folder}/9.log"), "1970-01-01T00:59:58.2Z stderr F cause\n");
    host.state().put(&format!("{folder}/10.log"), next);
    host.state().put(&manifest::path(container), manifest);
    host.state().machine.clock_ms = now_s * 1_000;
    let log = log_of(&host, container, true).await.unwrap();
    log.last().and_then(|line| line.rsplit(' ').next()).unwrap_or_default().to_owned()
}

#[tokio::test]
async fn restarted_container_keeps_the_cause() {
    let next = "1970-01-01T01:00:00.4Z stderr F starting\n";
    let running =
        "metadata: {name: etcd}\nspec: {containers: [{name: etcd, image: etcd, command: [etcd]}]}";
    for (now_s, container, manifest, next, expected) in [
        (3_601, "kube-flannel", "", next, "cause"),
        (3_601, "kube-flannel", "", "", "cause"),
        (3_611, "kube-flannel", "", next, "starting"),
        (60, "kube-flannel", "", next, "starting"),
        (3_600, "etcd", "", next, "cause"),
        (3_600, "etcd", "", "", "cause"),
        // It has no process, so the run that began earlier has ended too.
        (3_601, "etcd", "", next, "starting"),
        (3_600, "etcd", running, next, "starting"),
    ] {
        let found = message_at(now_s, container, manifest, next).await;
        assert_eq!(found, expected, "{container} at {now_s} with {manifest:?} and {next:?}");
    }
}

#[tokio::test]
async fn journal_begins_with_the_last_start() {
    let host = FakeHost::bare();
    let start = "2026-12-26T10:00:00+0000 cp-1 systemd[1]: Started kubelet.service.";
    host.state().systemd.journal = format!("{start}\nformer\n{start}\nnew\n");
    assert_eq!(logs::of_service(&host, "kubelet", true).await.unwrap(), [start, "new"]);
}

#[test]
fn requests_of_a_pod_are_those_of_the_scheduler() {
    let needs = |cpu: &str, memory: &str| json!({"requests": {"cpu": cpu, "memory": memory}});
    let pod = json!({"spec": {
        "initContainers": [
            {"resources": needs("2", "1e3")},
            {"resources": needs("50m", "1M"), "restartPolicy": "Always"},
        ],
        "containers": [{"resources": needs("250m", "1Gi")}, {}],
    }});
    let expected = Resources { millicores: 2_000, memory_bytes: (1 << 30) + 1_000_000, pods: 1 };
    assert_eq!(objects::pod(&serde_json::from_value(pod).unwrap()).unwrap().requests, expected);
}

#[test]
fn node_has_its_pressures_and_taints() {
    let condition = |kind: &str, status: &str| json!({"type": kind, "status": status});
    let node = json!({
        "spec": {"taints": [{"key": "a", "effect": "NoSchedule"}, {"key": "b", "effect": "PreferNoSchedule"}]},
        "status": {"conditions": [
            condition("DiskPressure", "True"),
            condition("MemoryPressure", "False"),
            condition("Ready", "True"),
        ]},
    });
    let node = objects::node(&serde_json::from_value(node).unwrap());
    assert_eq!(node.not_ready, None);
    assert_eq!([node.pressures, node.taints], [["DiskPressure"], ["a"]]);
}

#[test]
fn crashed_service_has_to_stay_active() {
    use quorate_proto::diagnosis::RunState::{Exited, Running};
    for (restarts, uptime_ms, state) in
        [(1, 60_500, Exited), (1, 64_000, Running), (0, 60_500, Running), (1, 9_000, Running)]
    {
        let shown = format!(
            "Id=kubelet.service\nLoadState=loaded\nActiveState=active\nNRestarts={restarts}\n\
             ActiveEnterTimestampMonotonic=60000000"
        );
        assert_eq!(evidence::service(&shown, uptime_ms).unwrap().1, state);
    }
}
