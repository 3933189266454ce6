//! The service, `status` and `doctor` on the same facts. tests/tests/web adds the dashboard.

use quorate_proto::diagnosis::Severity;

use super::{Action, Duty, Ledger, Situation, needs};
use crate::doctor::{Gathered, Report};
use crate::health::State;
use crate::plan::{Findings, pending};
use crate::procedure::Procedure;
use crate::status::Circumstances;
use crate::status::tests::{NOW, Site};
use crate::test_log::assert_logs;
use crate::ui::status_text;

/// Returns the action of the service while a renewal is due, or why it waits.
fn renewal(site: &Site) -> Result<Action, String> {
    let situation = Situation {
        now_s: (NOW / 1_000).try_into().unwrap(),
        observed: site.survey.observed.clone(),
        issuing_end_s: i64::MAX,
        root_end_s: i64::MAX,
        has_root_keys: true,
        agents: [].into(),
        absent_agents: [].into(),
        kubelets_wait: Some(true),
        other_settings: None,
        is_window_known: true,
    };
    let mut ledger = Ledger::default();
    let next = ledger.next(needs(&site.spec, &situation, &ledger), situation.now_s);
    next.map(|(_, action, _)| action)
        .ok_or_else(|| ledger.duties[&Duty::Kubelets].waits.clone().unwrap())
}

fn doctor(site: &Site) -> Report {
    Report::of(&site.spec, &Gathered { survey: site.survey.clone(), ..Gathered::default() }, NOW)
}

fn without(planes: &[&str]) -> Site {
    let mut site = Site::healthy();
    site.blame(&["cp-1", "cp-2", "cp-3"], planes);
    for plane in planes {
        site.set_unreachable(plane);
    }
    site
}

#[test]
fn status_doctor_and_service_agree_on_health() {
    // `Observed::etcd` returns the report of cp-3, which finds itself healthy.
    let mut outvoted = Site::healthy();
    outvoted.blame(&["cp-1", "cp-2"], &["cp-3"]);
    for (site, state, severity, unhealthy) in [
        (Site::healthy(), State::Healthy, None, 0),
        (outvoted, State::Degraded, Some(Severity::Error), 1),
        (without(&["cp-2"]), State::Degraded, Some(Severity::Error), 1),
        // cp-3 still names the dead leader.
        (without(&["cp-1", "cp-2"]), State::Down, Some(Severity::Critical), 2),
    ] {
        let health =
            site.judged(&Circumstances::default()).summary(quorate_proto::Role::Admin, None);
        assert_eq!(health.state, state, "{health:?}");
        let report = doctor(&site);
        assert_eq!(report.worst().map(|worst| worst.severity), severity, "{:?}", report.findings);
        assert_eq!(renewal(&site).err().as_ref(), health.faults.first());

        let status = site.status();
        let text = status_text::text(&status, false, Some(&health), None, &Default::default());
        assert!(text.contains(&format!("\nhealth: {}", state.as_str())), "{text}");
        assert_eq!(text.contains("\nnot examined: "), state == State::Healthy, "{text}");
        assert_eq!(status.next.starts_with("nothing to do"), state == State::Healthy, "{text}");
        let etcd = status.etcd.unwrap();
        assert_eq!(
            (etcd.leader.is_none(), etcd.count.unhealthy),
            (state == State::Down, unhealthy)
        );
    }
}

#[test]
fn decisions_are_logged_with_their_reasons() {
    let site = without(&["cp-2"]);
    assert_logs(&["duty=kubelets", "cp-2 is unreachable"], || renewal(&site));
    assert_logs(&["symptom=member-unhealthy", "cause=machine-down", "why="], || doctor(&site));
    let observed = &site.survey.observed;
    let desired = Procedure::BringUp.desired_steps(&site.spec, observed).unwrap();
    let plan = || pending(&desired, &Findings::default(), observed).is_ok();
    assert_logs(&["step=cp-2/", "unreachable"], plan);
}
