//! Backups on a fake machine with a repository.

use quorate_proto::goal::RestorePlan;
use quorate_proto::{EtcdMember, RestoreSource, Sha256};

use super::*;
use crate::host::fake::FakeHost;
use crate::host::fake::etcd::Database;
use crate::host::fake::restic::Snapshot;
use crate::kubeadm::{ETCD_CA, sample};

fn plan(repository: &str) -> BackupPlan {
    sample::backup_plan("daily", repository)
}

/// Returns a control plane with a member of etcd that has 300 keys.
fn control_plane(repository: &str) -> FakeHost {
    let host = FakeHost::with_packages(&["containerd"]);
    let mut state = host.state();
    state.machine.clock_ms = 1_800_000_000_000;
    state.restic.keys = [300, 300];
    state.put(SETTINGS, &serde_json::to_string(&plan(repository)).unwrap());
    state.put(PASSWORD, "password");
    state.put("/var/lib/etcd/member/wal/0.wal", "log");
    let manifest = "spec: {containers: [{image: 'registry.k8s.io/etcd:3.6.6-0', command: [etcd]}]}";
    state.put("/etc/kubernetes/manifests/etcd.yaml", manifest);
    drop(state);
    host
}

#[tokio::test]
async fn backup_is_recorded_with_its_contents() {
    let host = control_plane("/var/backups/quorate");
    run(&host).await.unwrap();
    let BackupRecord { failed, backups, .. } = record(&host).await.unwrap().unwrap();
    assert_eq!((failed, backups.len()), (None, 1));
    let version = "v3.6.6".parse().unwrap();
    assert_eq!(backups[0].etcd, Some(SavedEtcd { version, revision: 4_711, keys: 300 }));
}

#[tokio::test]
async fn backup_after_a_rotation_has_etcd_and_newer_keys() {
    let plan = plan("/var/backups/quorate");
    let host = control_plane(&plan.backups.repository);
    for authority in ["first".to_owned(), etcd_origin::comment(b"first")] {
        host.state().put(ETCD_CA, &authority);
        host.state().machine.clock_ms += 60_000;
        run(&host).await.unwrap();
    }
    let repository = Repository::open(&host, &plan).await.unwrap();
    let backups = repository.backups().await.unwrap();
    assert_eq!(Backup::select(backups.iter(), None), backups.first());
    assert_eq!(repository.rotated_after(&backups[1]).await.unwrap(), backups[..1]);
}

#[tokio::test]
async fn backup_that_began_before_a_rotation_does_not_count_for_it() {
    let host = control_plane("/var/backups/quorate");
    run(&host).await.unwrap();
    let rotated = control_plane("/var/backups/quorate");
    run(&rotated).await.unwrap();
    require_another(&rotated).await.unwrap();
    let written = [RECORD, REQUESTED].map(|path| (path, Some(rotated.state().text(path))));
    host.state().restic.changed_meanwhile = written.into();
    for counts in [false, true] {
        run(&host).await.unwrap();
        assert_eq!(record(&host).await.unwrap().unwrap().at_s.is_some(), counts);
        assert_eq!(host.state().files.contains_key(REQUESTED), !counts);
    }
}

#[tokio::test]
async fn backup_leaves_no_record_after_the_end_of_backups() {
    let host = control_plane("/var/backups/quorate");
    host.state().restic.changed_meanwhile = vec![(SETTINGS, None)];
    run(&host).await.unwrap();
    assert_eq!(record(&host).await.unwrap(), None);
}

#[tokio::test]
async fn copy_with_fewer_keys_is_no_backup() {
    let host = control_plane("/var/backups/quorate");
    run(&host).await.unwrap();
    host.state().restic.keys = [300, 299];
    run(&host).await.unwrap_err();
    let record = record(&host).await.unwrap().unwrap();
    assert!(record.failed.is_some());
    assert_eq!(record.backups.len(), 1);
    assert_eq!(host.state().restic.snapshots.len(), 1);
}

#[tokio::test]
async fn backup_leaves_the_disk_to_etcd() {
    let host = control_plane("/var/backups/quorate");
    host.state().put("/etc/kubernetes/pki/etcd/server.crt", "certificate");
    let name = "cp-1".to_owned();
    let member = EtcdMember { id: 1, name, peer_urls: Vec::new(), learner: false, healthy: true };
    host.state().cluster.shared().members.push(member);
    for (disk_free_mib, is_enough) in [(79, false), (80, true)] {
        host.state().machine.disk_free_mib = disk_free_mib;
        assert_eq!(run(&host).await.is_ok(), is_enough, "{disk_free_mib} MiB");
    }
}

#[tokio::test]
async fn repository_of_another_site_is_refused() {
    let host = control_plane("/var/backups/quorate");
    host.state().restic.password = Some("another".to_owned());
    assert!(matches!(run(&host).await, Err(HostError::Refused(_))));
    assert_eq!(host.state().restic.snapshots.len(), 0);
}

#[tokio::test]
async fn unknown_revision_skips_no_backup() {
    let host = control_plane("sftp:backup@10.0.0.9:/quorate");
    run(&host).await.unwrap();
    host.state().restic.snapshots[0].host = "cp-2".to_owned();
    run(&host).await.unwrap();
    assert_eq!(host.state().restic.snapshots.len(), 2);
}

#[tokio::test]
async fn one_node_backs_up_to_a_common_repository() {
    let host = control_plane("sftp:backup@10.0.0.9:/quorate");
    etcd_data::tests::join(&host);
    host.state().machine.disk_free_mib = 1_000;
    run(&host).await.unwrap();
    host.state().restic.snapshots[0].host = "cp-2".to_owned();
    run(&host).await.unwrap();
    assert_eq!(host.state().restic.snapshots.len(), 1);
    host.state().put(REQUESTED, "");
    run(&host).await.unwrap();
    assert_eq!(host.state().restic.snapshots.len(), 2);
}

#[tokio::test]
async fn backup_from_before_a_restore_spares_no_other() {
    for (skipped_revisions, backups) in [(5_000, 1), (1_000_000_000, 2)] {
        let host = control_plane("sftp:backup@10.0.0.9:/quorate");
        etcd_data::tests::join(&host);
        host.state().machine.disk_free_mib = 1_000;
        run(&host).await.unwrap();
        host.state().restic.snapshots[0].host = "cp-2".to_owned();
        // As on a new machine.
        host.state().files.remove(RECORD);
        host.state().cluster.shared().rewrites = skipped_revisions;
        run(&host).await.unwrap();
        assert_eq!(host.state().restic.snapshots.len(), backups);
    }
}

#[tokio::test]
async fn next_cluster_keeps_the_backups_of_the_former() {
    let host = control_plane("sftp:backup@10.0.0.9:/quorate");
    for authority in ["former", "next"] {
        host.state().put(ETCD_CA, authority);
        run(&host).await.unwrap();
        let own = format!(",etcd-ca={}", Sha256::of(authority.as_bytes()));
        assert!(host.state().restic.pruned.last().unwrap().ends_with(&own));
    }
    assert_eq!(host.state().restic.snapshots.len(), 2);
}

#[tokio::test]
async fn interrupted_backup_is_removed() {
    let host = control_plane("/var/backups/quorate");
    host.state().restic.password = Some("password".to_owned());
    let (id, tags) = ("9".to_owned(), vec!["cluster=lab".to_owned()]);
    host.state().restic.snapshots.push(Snapshot { id, host: "cp-1".to_owned(), tags });
    run(&host).await.unwrap();
    let ids: Vec<_> = host.state().restic.snapshots.iter().map(|it| it.id.clone()).collect();
    assert_eq!(ids, ["2"]);
}

#[tokio::test]
async fn backup_before_a_change_removes_no_other() {
    let host = control_plane("/var/backups/quorate");
    host.state().put(REQUESTED, "restore");
    run(&host).await.unwrap();
    let record = record(&host).await.unwrap().unwrap();
    assert_eq!(record.backups[0].before, Some(Occasion::Restore));
    assert!(!host.history().contains(&"restic forget".to_owned()));
}

#[tokio::test]
async fn backup_that_undoes_a_change_stays_for_a_week() {
    let denied = Some(DENIED.to_owned());
    for (occasion, failure) in [("upgrade", None), ("restore", None), ("restore", denied)] {
        let host = control_plane("/var/backups/quorate");
        host.state().restic.etcd_failure.clone_from(&failure);
        host.state().put(REQUESTED, occasion);
        let changed_ms = host.state().machine.clock_ms;
        let last = (occasion == "upgrade").then(|| format!("at={}", changed_ms / 1_000));
        for (days, kept) in [(0, None), (6, Some(format!("before={occasion}"))), (8, last)] {
            host.state().machine.clock_ms = changed_ms + days * 86_400_000;
            assert_eq!(run(&host).await.is_ok(), failure.is_none());
            assert_eq!(host.state().restic.kept_tag, kept, "{occasion}, after {days} days");
        }
    }
}

#[tokio::test]
async fn only_finished_files_are_fetched() {
    let host = control_plane("/backups");
    let digest = "ab".repeat(32);
    let finished = ["config", "keys/#", "data/ab/#", "index/#", "snapshots/#"];
    let finished = finished.map(|path| path.replace('#', &digest));
    let others = [format!("locks/{digest}"), format!("data/ab/{digest}-tmp-1")];
    for path in finished.iter().chain(&others) {
        host.state().put(&format!("/backups/{path}"), "encrypted");
    }
    let files = fetch::files(&host).await.unwrap();
    assert_eq!(Vec::from_iter(files.iter().map(|file| file.path())), finished);
    assert_eq!(fetch::part(&host, &files[2], 2).await.unwrap(), b"crypted");
}

const DENIED: &str = "env: 'etcd': Permission denied";

#[tokio::test]
async fn unchecked_snapshot_is_kept_as_unverified() {
    let host = control_plane("/var/backups/quorate");
    host.state().restic.etcd_failure = Some(DENIED.to_owned());
    run(&host).await.unwrap_err();
    let record = record(&host).await.unwrap().unwrap();
    assert_eq!((record.at_s, record.backups.len(), record.unverified.len()), (None, 0, 1));
    assert!(record.failed.unwrap().ends_with(DENIED));
    let state = host.state();
    assert_eq!(state.restic.pruned, ["cluster=lab,unverified"]);
    let tags = ["cluster=lab", "unverified", "saved=1800000000", "format=1", "bytes=0"];
    assert_eq!(state.restic.snapshots[0].tags, tags);
}

#[tokio::test]
async fn unverified_snapshot_is_replaced_after_a_week() {
    let host = control_plane("/var/backups/quorate");
    host.state().restic.etcd_failure = Some(DENIED.to_owned());
    run(&host).await.unwrap_err();
    host.state().restic.etcd_failure = None;
    let failed_ms = host.state().machine.clock_ms;
    for (days, kept) in [(6, 1), (8, 0)] {
        host.state().machine.clock_ms = failed_ms + days * 86_400_000;
        run(&host).await.unwrap();
        assert_eq!(record(&host).await.unwrap().unwrap().unverified.len(), kept, "{days} days");
    }
}

#[tokio::test]
async fn unverified_snapshot_is_checked_by_its_restore() {
    let host = control_plane("/var/backups/quorate");
    host.state().restic.etcd_failure = Some(DENIED.to_owned());
    run(&host).await.unwrap_err();
    let prepare = async |id: Option<&str>| {
        let source = RestoreSource::Backup(id.map(str::to_owned));
        let plan = sample::restore_plan(source, plan("/var/backups/quorate"));
        restore::run(&host, &serde_json::to_string(&plan).unwrap()).await?;
        restore::prepared_from(&host, &plan.restore).await
    };
    assert!(prepare(Some("1")).await.unwrap_err().to_string().ends_with(DENIED));
    host.state().restic.etcd_failure = None;
    assert!(prepare(None).await.unwrap_err().to_string().ends_with("--snapshot 1"));
    assert_eq!(prepare(Some("1")).await.unwrap().unwrap().revision(), 4_711);
}

#[tokio::test]
async fn old_restic_is_named_as_the_cause() {
    let host = control_plane("/var/backups/quorate");
    run(&host).await.unwrap();
    host.state().restic.is_newer = true;
    assert!(run(&host).await.unwrap_err().to_string().contains("restic 0.14"));
}

#[test]
fn denied_program_is_explained_by_noexec() {
    let denied = |verb: &str| {
        let source = std::io::ErrorKind::PermissionDenied.into();
        reason(&HostError::Io { attempt: format!("{verb} {FOLDER}/programs/etcdctl"), source })
    };
    assert!(denied("running").contains("noexec") && !denied("reading").contains("noexec"));
}

/// Prepares the data of a restore for a quota of 100 bytes.
async fn prepare(host: &FakeHost, source: RestoreSource) -> Result<()> {
    let bootstrap_tokens = Some("/token-".to_owned());
    let plan = sample::restore_plan(source, plan("/var/backups/quorate"));
    let plan = RestorePlan { quota_bytes: Some(100), bootstrap_tokens, ..plan };
    restore::run(host, &serde_json::to_string(&plan).unwrap()).await
}

#[tokio::test]
async fn restored_data_have_room_and_no_alarm() {
    for source in [RestoreSource::Backup(None), RestoreSource::Survivor] {
        for (history_bytes, alarm) in [(0, true), (90, false)] {
            let host = control_plane("/var/backups/quorate");
            run(&host).await.unwrap();
            host.state().restic.copy =
                Database { live_bytes: 30, history_bytes, alarm, ..Database::default() };
            prepare(&host, source.clone()).await.unwrap();
            let saved = host.state().restic.saved.unwrap();
            assert_eq!((saved.bytes(), saved.alarm), (30, false));
        }
    }
}

#[tokio::test]
async fn restore_revives_no_bootstrap_token() {
    let keys = |all: &[(&str, u64)]| all.iter().map(|(key, at)| ((*key).to_owned(), *at)).collect();
    let saved = [("/other", 1), ("/token-deleted", 2), ("/token-kept", 3), ("/token-replaced", 4)];
    let live = [("/token-kept", 3), ("/token-replaced", 9)];
    for (live, left) in [(Some(&live), &["/other", "/token-kept"][..]), (None, &["/other"])] {
        let host = control_plane("/var/backups/quorate");
        run(&host).await.unwrap();
        host.state().restic.copy_keys = keys(&saved);
        host.state().restic.member_keys = live.map(|live| keys(live));
        prepare(&host, RestoreSource::Backup(None)).await.unwrap();
        assert_eq!(host.state().restic.saved_keys, left);
    }
}

#[tokio::test]
async fn empty_backup_is_neither_restored_nor_drilled() {
    let host = control_plane("/var/backups/quorate");
    host.state().restic.keys = [0, 0];
    run(&host).await.unwrap();
    let restored = prepare(&host, RestoreSource::Backup(None)).await;
    let drilled = drill::serve_newest(&host, &plan("/var/backups/quorate")).await.map(drop);
    for result in [restored, drilled] {
        assert!(result.is_err_and(|error| error.to_string().contains("is of an empty etcd")));
    }
}

#[tokio::test]
async fn backup_above_the_quota_is_refused() {
    let host = control_plane("/var/backups/quorate");
    run(&host).await.unwrap();
    host.state().restic.copy.live_bytes = 100;
    let error = prepare(&host, RestoreSource::Backup(None)).await.unwrap_err();
    assert!(error.to_string().contains("quota-backend-bytes"), "{error}");
}

#[tokio::test]
async fn lock_of_a_lost_node_delays_only_backups() {
    let host = control_plane("/var/backups/quorate");
    run(&host).await.unwrap();
    host.state().restic.lock_stale_ms = Some(1_800_000);
    prepare(&host, RestoreSource::Backup(None)).await.unwrap();
    assert_eq!(host.state().uptime_ms, 0);
    run(&host).await.unwrap();
    assert_eq!(host.state().uptime_ms, 1_800_000);
}

/// Returns a control plane of three that has recorded its cluster, and made a good backup.
async fn with_good_backup() -> FakeHost {
    let host = control_plane("/var/backups/quorate");
    etcd_data::tests::join(&host);
    host.state().machine.disk_free_mib = 1_000;
    etcd_data::witness::round(&host).await.unwrap();
    run(&host).await.unwrap();
    host.state().restic.pruned.clear();
    host
}

#[tokio::test]
async fn snapshot_of_wrong_data_replaces_no_backup() {
    use etcd_data::tests::{UID, keys};
    let faults: [fn(&FakeHost); 4] = [
        |host| host.state().cluster.shared().keys = keys(7, UID, 9_000),
        |host| host.state().cluster.shared().keys.cluster_id = 8,
        |host| {
            let odd = quorate_proto::Divergence::new("cp-2".to_owned(), "its hash".to_owned());
            host.state().cluster.shared().diverged.push(odd);
        },
        |host| {
            let tags = &mut host.state().restic.snapshots[0].tags;
            *tags.iter_mut().find(|it| *it == "revision=4711").unwrap() =
                "revision=4712".to_owned();
        },
    ];
    for (number, fault) in faults.into_iter().enumerate() {
        let host = with_good_backup().await;
        fault(&host);
        run(&host).await.unwrap_err();
        let record = record(&host).await.unwrap().unwrap();
        assert_eq!((record.backups.len(), record.unverified.len()), (1, 1), "fault {number}");
        assert_eq!(host.state().restic.pruned, ["cluster=lab,suspect"], "fault {number}");
        // The remedy is not held up.
        host.state().put(REQUESTED, "restore");
        run(&host).await.unwrap();
    }
}

#[tokio::test]
async fn member_without_data_fails_its_backup() {
    let host = with_good_backup().await;
    host.state().files.retain(|path, _| !path.starts_with("/var/lib/etcd/"));
    host.state().put("/var/lib/etcd/member/snap/db", "of a start that failed");
    run(&host).await.unwrap_err();
    assert_eq!(host.state().restic.snapshots.len(), 1);
}

#[tokio::test]
async fn backups_of_another_identity_are_kept() {
    let host = with_good_backup().await;
    let other = "ffffffff-7a52-4f0e-9d0b-5d3c1f6b8a11";
    etcd_data::witness::forget(&host).await.unwrap();
    host.state().cluster.shared().keys = etcd_data::tests::keys(8, other, 9);
    run(&host).await.unwrap();
    assert_eq!(host.state().restic.kept_tag, Some(format!("uid={}", etcd_data::tests::UID)));
}
