//! Sequences that have gone wrong before.

use std::fs;
use std::time::Duration;

use quorate_agent::backup::{PASSWORD, SPEC};
use quorate_agent::host::fake::restic::PASSWORDS;

use super::scene::{Command, Edit, Scene};

const RECORD: &str = "/api/v1/namespaces/kube-system/secrets/quorate-applied";

/// Requires an exit code of `context status --strict`, and returns its output.
async fn overview(scene: &Scene, code: i32) -> String {
    scene.fleet.quorate(0, "context add fleet --state state -f cluster.yaml").await;
    let output = scene.fleet.quorate(code, "context status --strict").await.output;
    scene.fleet.quorate(0, "context remove fleet").await;
    output
}

async fn next_step(scene: &Scene) -> String {
    let status = scene.fleet.quorate(0, "status").await.output;
    status.lines().find(|line| line.starts_with("next: ")).unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_rotation_shows_and_keeps_a_draft() {
    let mut scene = Scene::running().await;
    for edit in [Edit::Label, Edit::Notice, Edit::Schedule] {
        scene.edit(edit).await;
    }
    let output = scene.exits(0, Command::PauseKeys).await;
    assert!(output.contains("spec.backup.schedule"));

    assert!(scene.fleet.quorate(1, "doctor").await.output.contains("rotation-unfinished"));
    assert!(overview(&scene, 1).await.contains("quorate certs rotate-keys"));
    let output = scene.fleet.quorate(0, "repair --dry-run -o json").await.output;
    let report = output.lines().find(|line| line.starts_with('{')).unwrap();
    let report: serde_json::Value = serde_json::from_str(report).unwrap();
    assert_eq!(report["tolerated"][0]["cause"], "rotation-unfinished");
}

#[tokio::test(flavor = "multi_thread")]
async fn move_needs_the_previous_addresses() {
    let mut scene = Scene::running().await;
    let local = scene.fleet.path("state/applied/fleet.json");
    fs::write(&local, "{").unwrap();
    scene.exits(0, Command::Move).await;

    fs::write(&local, "{").unwrap();
    scene.fleet.cluster.shared().objects.remove(RECORD);
    assert!(scene.exits(4, Command::Move).await.contains("applied/fleet.json"));
    fs::remove_file(local).unwrap();
    scene.exits(0, Command::Move).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn older_copy_brings_no_password_back() {
    let mut scene = Scene::running().await;
    scene.edit(Edit::Repository).await;
    scene.fleet.quorate(0, "backup rotate-key").await;
    scene.state = "older";
    scene.machine("cp-2").host.state().files.remove(PASSWORD);
    scene.exits(1, Command::Apply).await;
    scene.edit(Edit::Repository).await;
    scene.exits(0, Command::RotatePassword).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_keeps_the_new_repository() {
    let mut scene = Scene::running().await;
    scene.edit(Edit::Repository).await;
    scene.edit(Edit::Schedule).await;
    scene.fleet.quorate(0, "backup rotate-key").await;
    let copy = scene.machine("cp-2").host.state().text(SPEC);
    assert!(copy.contains("/var/backups/r1") && copy.contains("00:00"), "{copy}");
    scene.attempt(Command::Repair).await;
    scene.exits(0, Command::BackUp).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_password_rotation_is_continued() {
    let mut scene = Scene::running().await;
    let (taken, note) = (format!("{PASSWORDS}/var/backups/r1"), "state/backup-rotation.json");
    scene.machine("cp-3").host.state().put(&taken, "another password");
    scene.edit(Edit::Repository).await;
    scene.exits(1, Command::RotatePassword).await;
    assert!(next_step(&scene).await.contains("quorate backup rotate-key"));
    assert!(overview(&scene, 1).await.contains("quorate backup rotate-key"));
    scene.exits(4, Command::BackUp).await;
    assert!(!scene.exits(4, Command::Apply).await.contains("--set"));
    scene.state = "older";
    assert!(
        scene.exits(4, Command::RotatePassword).await.contains("state directory that has begun it")
    );
    scene.state = "state";

    let password = scene.machine("cp-2").host.state().text(PASSWORD);
    scene.machine("cp-3").host.state().files.remove(&taken);
    // This file stays after a Ctrl-C during the last node, which completes anyway.
    let kept = scene.fleet.path("kept");
    fs::copy(scene.fleet.path(note), &kept).unwrap();
    scene.exits(0, Command::RotatePassword).await;
    fs::rename(kept, scene.fleet.path(note)).unwrap();
    scene.exits(0, Command::RotatePassword).await;
    assert_eq!(scene.machine("cp-3").host.state().text(PASSWORD), password);
    scene.exits(4, Command::RotatePassword).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_that_has_moved_no_node_is_visible() {
    let mut scene = Scene::running().await;
    for node in ["cp-1", "cp-2", "cp-3"] {
        scene
            .machine(node)
            .host
            .state()
            .put(&format!("{PASSWORDS}/var/backups/r1"), "another password");
    }
    scene.edit(Edit::Repository).await;
    scene.exits(1, Command::RotatePassword).await;
    assert!(overview(&scene, 1).await.contains("quorate backup rotate-key"));
    assert!(scene.fleet.attempt("doctor", None).await.1.contains("rotation-unfinished"));
    scene.edit(Edit::NewWorker).await;
    assert!(next_step(&scene).await.contains("quorate backup rotate-key"));
    scene.exits(4, Command::Apply).await;
    scene.fleet.edit("/var/backups/r1", "/var/backups/r0");
    scene.exits(0, Command::Apply).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_what_is_left_to_do() {
    let mut scene = Scene::running().await;
    let record = scene.fleet.cluster.shared().objects[RECORD].clone();
    scene.edit(Edit::Label).await;
    scene.exits(0, Command::Apply).await;
    overview(&scene, 0).await;

    scene.machine("cp-3").host.state().put(&format!("{PASSWORDS}/var/backups/r0"), "another one");
    scene.exits(1, Command::BackUp).await;
    assert!(overview(&scene, 1).await.contains("backup of cp-3"));
    assert!(next_step(&scene).await.contains("quorate backup now"));

    // A restore brings back the record of its backup.
    scene.fleet.cluster.shared().objects.insert(RECORD.to_owned(), record);
    assert!(next_step(&scene).await.contains("quorate apply"));
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_apply_blocks_a_rotation() {
    let mut scene = Scene::running().await;
    scene.edit(Edit::Schedule).await;
    let location = format!("{PASSWORDS}/var/backups/r0");
    let password = scene.machine("cp-3").host.state().text(&location);
    scene.machine("cp-3").host.state().put(&location, "another password");
    scene.exits(1, Command::Apply).await;
    scene.machine("cp-3").host.state().put(&location, &password);
    scene.exits(0, Command::BackUp).await;
    scene.exits(4, Command::PauseKeys).await;
    scene.edit(Edit::Repository).await;
    scene.exits(4, Command::BackUp).await;
    scene.fleet.quorate(0, "certs renew --expiring --yes").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_holds_off_other_commands() {
    let mut scene = Scene::running().await;
    scene.edit(Edit::Label).await;
    assert!(!scene.exits(0, Command::ShutDown).await.contains("quorate node remove"));
    assert_eq!(scene.switch_on(), 4);
    assert_eq!(scene.cordoned().len(), 4);
    // The control planes have the note, so another state directory knows of the shutdown too.
    scene.state = "older";
    assert!(scene.exits(4, Command::Apply).await.contains("quorate cluster resume"));
    scene.exits(0, Command::Resume).await;
    assert_eq!(scene.cordoned(), [""; 0]);
    assert!(!next_step(&scene).await.contains("resume"));
    scene.exits(0, Command::Apply).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_node_does_not_count_as_off() {
    let mut scene = Scene::running().await;
    let lose_control_plane = async {
        while !scene.machine("worker-1").has_powered_off() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        scene.machine("cp-2").set_off(true);
    };
    let shutdown = scene.fleet.quorate(4, "cluster shutdown --yes");
    let (shutdown, ()) = tokio::join!(shutdown, lose_control_plane);
    assert!(shutdown.output.contains("cannot power off cp-2"), "{}", shutdown.output);
    assert!(scene.exits(4, Command::ShutDown).await.contains("--without cp-2"));
    scene.machine("cp-2").set_off(false);
    scene.exits(0, Command::ShutDown).await;
    assert_eq!(scene.switch_on(), 4);
}
