//! The files of a release's coordinator.

use std::time::{Duration, UNIX_EPOCH};

use quorate::drill::DrillReport;
use quorate::site::{OperatorCredentials, Site};
use quorate_tests::lab::edit;
use quorate_trust::EnrolToken;

use super::{FIRST, RELEASES};

#[test]
fn runs_keep_their_steps_and_outcomes() {
    for release in RELEASES {
        let copy = release.site();
        let store = Site::open(&copy.path("state")).unwrap().store().unwrap();
        let (then, now) = (release.output("degraded", "runs"), copy.report("runs --local"));
        for (at, run) in store.runs().unwrap().iter().enumerate() {
            assert!(run.outcome.is_some(), "{release:?}: {run:?}");
            assert_eq!(store.events(&run.id).unwrap().iter().find(|it| it.read().is_none()), None);
            for key in ["run", "cluster", "done", "failed", "took_ms"] {
                assert_eq!(now["runs"][at][key], then["runs"][at][key], "{release:?}: {key}");
            }
        }
        let oldest = now["runs"].as_array().unwrap().last().unwrap();
        assert_eq!(oldest["outcome"]["kind"], "failed");
        let shown = copy.exits(0, &format!("runs show {}", oldest["run"].as_str().unwrap()));
        assert!(shown.contains("cp-2 failed"), "{shown}");
    }
}

#[test]
fn tokens_and_credentials_load() {
    for release in RELEASES {
        let copy = release.site();
        let site = Site::open(&copy.path("state")).unwrap();
        let token: EnrolToken = release.text("token").parse().unwrap();
        let record = site.store().unwrap().token(&token.id()).unwrap().unwrap();
        assert_eq!(record.verify_key, token.verify_key().unwrap());
        let then = UNIX_EPOCH + Duration::from_secs(record.issued_at.unsigned_abs());
        let operator = OperatorCredentials::read(&copy.path("credentials.json"), then).unwrap();
        assert_eq!(operator.credentials.identity().unwrap().site, site.id());
        assert_eq!(site.bundle().unwrap().0.deny.len(), release.denials());
    }
}

#[test]
fn fields_of_the_specification_are_kept() {
    let schema = quorate::spec::schema();
    for release in RELEASES {
        for field in release.text("fields.txt").lines() {
            assert!(schema.contains(&format!("\"{field}\":")), "{release:?}: {field}");
        }
    }
}

#[test]
fn bundle_list_and_drill_report_load() {
    let copy = FIRST.site();
    edit(
        &copy.path("state/cluster.yaml"),
        &[("\nspec:\n", "\nspec:\n  bundle: {url: 'http://192.0.2.1:7447'}\n")],
    );
    copy.exits(0, "spec check cluster.yaml");
    let (reports, errors) = DrillReport::read_all(&copy.path("drills"), "lab");
    assert_eq!((reports[0].faults.len(), errors.len()), (1, 0));
}

#[test]
fn migration_keeps_the_password_of_the_backups() {
    let copy = FIRST.site();
    for lost in ["state/backup.key", "state/root-keys/trust.json"] {
        std::fs::remove_file(copy.path(lost)).unwrap();
    }
    Site::open(&copy.path("state")).unwrap();
    let kept = "state/root-keys/backup.key";
    assert_eq!(std::fs::read_to_string(copy.path(kept)).unwrap(), FIRST.text(kept));
}
