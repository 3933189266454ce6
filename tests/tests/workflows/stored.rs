//! The stored requests of format version 1, and of a later one.

use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};

use quorate::site::SiteError;
use quorate::workflow::agent_upgrade::AgentUpgradeRequest;
use quorate::workflow::destroy::DestroyRequest;
use quorate::workflow::{
    DrillRequest, HandOverRequest, Journal, MaintainRequest, MoveRequest, RemoveRequest,
    ReplaceRequest, RestoreRequest, RollbackRequest, RotateRootsRequest, Selection, UpgradeRequest,
    Workflow, WorkflowError,
};
use quorate_tests::lab::edit;

use super::auto_join;
use super::bench::Bench;
use crate::house::root;

fn with_fixtures() -> Bench {
    let bench = Bench::running();
    let folder = bench.path("state/workflows");
    DirBuilder::new().mode(0o700).create(&folder).unwrap();
    for file in root().join("tests/compat/workflows-1").read_dir().unwrap().map(Result::unwrap) {
        let copy = folder.join(file.file_name());
        fs::copy(file.path(), &copy).unwrap();
        fs::set_permissions(copy, Permissions::from_mode(0o600)).unwrap();
    }
    bench
}

fn read<W: Workflow>(bench: &Bench) -> (W, W::Progress) {
    let stored = Journal::read(&bench.path("state"), W::KIND).unwrap().requests.remove(0);
    (
        serde_json::from_value(stored.request).unwrap(),
        serde_json::from_value(stored.progress).unwrap(),
    )
}

#[tokio::test(start_paused = true)]
async fn requests_of_version_1_are_read() {
    let bench = with_fixtures();
    assert!(read::<ReplaceRequest>(&bench).1.removing);
    assert_ne!(read::<RestoreRequest>(&bench).0, RestoreRequest::Abort);
    assert!(read::<RollbackRequest>(&bench).0.restores.is_some());
    assert_eq!(read::<MoveRequest>(&bench).1.len(), 2);
    assert!(read::<RemoveRequest>(&bench).0.reset);
    assert_eq!(read::<UpgradeRequest>(&bench).0.via.len(), 1);
    assert_eq!(read::<MaintainRequest>(&bench).1.boots.len(), 5);
    assert_eq!(read::<HandOverRequest>(&bench).1.done.len(), 1);
    assert_eq!(read::<DrillRequest>(&bench).1.faults.len(), 1);
    assert!(!read::<RotateRootsRequest>(&bench).0.retire);
    assert!(read::<DestroyRequest>(&bench).1.saved.is_some());
    assert_eq!(read::<AgentUpgradeRequest>(&bench).0.packages.len(), 1);
    assert!(auto_join(&bench, &[], 0).await.unwrap().unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn unreadable_request_is_not_taken_as_none() {
    for damage in [("\"formatVersion\": 1", "\"formatVersion\": 2"), ("\"requests\"", "requests")] {
        let bench = with_fixtures();
        edit(&bench.path("state/workflows/maintain.json"), &[damage]);
        let outcome = bench.run(&MaintainRequest::of(Selection::All)).await;
        assert!(matches!(outcome, Err(WorkflowError::Site(SiteError::Format(_)))), "{outcome:?}");
        assert_eq!(bench.sent(""), [""; 0]);
    }
}
