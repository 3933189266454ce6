//! The states and next steps of a judgement.

use quorate_proto::{ClusterIdentity, EtcdData, LackingWorkload, Vitals};

use super::*;
use crate::status::tests::{NOW, Site};

const PLANES: [&str; 3] = ["cp-1", "cp-2", "cp-3"];
const DAY_MS: u64 = 86_400_000;

impl Site {
    pub(crate) fn judged(&self, circumstances: &Circumstances) -> Judgement {
        Judgement::of(&self.spec, &self.survey, circumstances, NOW)
    }

    /// Returns a healthy cluster that has run for a day, and whose vitals are known.
    fn serving() -> Self {
        let mut site = Self::healthy();
        for node in site.survey.observed.nodes.values_mut().flatten() {
            node.facts.machine.up_ms = DAY_MS;
            node.facts.kubernetes.api_server_up_ms = node.facts.nodes.as_ref().map(|_| DAY_MS);
        }
        site
    }

    fn vitals(&mut self) -> &mut Vitals {
        self.facts("cp-1").kubernetes.vitals.get_or_insert_default()
    }

    fn set_not_ready(&mut self, node: &str, for_s: u64) {
        let objects = self.facts("cp-1").nodes.iter_mut().flatten();
        objects.filter(|object| object.name == node).for_each(|object| object.ready = false);
        self.vitals().not_ready_s.insert(node.to_owned(), for_s);
    }

    fn summary(&self, reader: Role) -> Summary {
        self.judged(&applied()).summary(reader, None)
    }
}

fn applied() -> Circumstances {
    Circumstances { is_applied: true, ..Circumstances::default() }
}

fn after(change: impl FnOnce(&mut Site)) -> (State, Action) {
    let mut site = Site::serving();
    change(&mut site);
    let summary = site.summary(Role::Admin);
    (summary.state, summary.next.action)
}

fn kube_proxy(ready: usize, desired: Option<usize>) -> Vec<LackingWorkload> {
    vec![LackingWorkload { name: "kube-proxy".to_owned(), ready, desired }]
}

#[test]
fn cluster_that_does_not_work_is_not_healthy() {
    assert_eq!(after(|_| {}), (State::Healthy, Action::None));
    assert_eq!(after(|site| site.vitals().serves_dns = false), (State::Down, Action::Repair));
    let crashing = [("cp-2".to_owned(), vec!["kube-scheduler".to_owned()])];
    let found = [
        after(|site| site.vitals().lacking = kube_proxy(4, Some(5))),
        after(|site| site.vitals().lacking = kube_proxy(0, None)),
        after(|site| site.vitals().leaderless.push("kube-scheduler".to_owned())),
        after(|site| site.vitals().crashing = crashing.into()),
        after(|site| site.vitals().tainted = ["worker-2".to_owned()].into()),
    ];
    assert_eq!(found, [(State::Degraded, Action::Repair); 5]);
}

#[test]
fn unread_vitals_are_not_healthy() {
    let (state, _) = after(|site| {
        for plane in PLANES {
            site.facts(plane).kubernetes.vitals = None;
        }
    });
    assert_eq!(state, State::Degraded);
}

#[test]
fn controller_may_exit_when_its_server_restarts() {
    let (state, _) = after(|site| {
        site.vitals().crashing = [("cp-2".to_owned(), vec!["kube-scheduler".to_owned()])].into();
        site.facts("cp-2").kubernetes.api_server_up_ms = Some(300_000);
    });
    assert_eq!(state, State::Healthy);
}

#[test]
fn first_apply_is_changing_and_not_in_order() {
    let holder = Some("ci is running \"quorate up\"".to_owned());
    let first = Circumstances { holder, ..Circumstances::default() };
    let mut without_dns = Site::serving();
    without_dns.vitals().serves_dns = false;
    for site in [Site::bare(), without_dns] {
        let summary = site.judged(&first).summary(Role::Viewer, None);
        assert_eq!((summary.state, summary.is_in_order), (State::Changing, false));
    }
}

#[test]
fn part_that_is_turned_off_is_no_fault() {
    let found = after(|site| {
        site.spec.kubeadm.kube_proxy = Some(false);
        site.spec.custom.kubeadm.dns.image.disabled = true;
        *site.vitals() = Vitals { lacking: kube_proxy(0, None), ..Vitals::default() };
    });
    assert_eq!(found, (State::Healthy, Action::None));
}

#[test]
fn dead_node_explains_its_system_pods() {
    let mut site = Site::serving();
    site.set_unreachable("worker-2");
    site.set_not_ready("worker-2", 60);
    site.vitals().lacking = kube_proxy(4, Some(5));
    assert_eq!(site.summary(Role::Admin).faults, ["worker-2 is unreachable"]);
}

#[test]
fn removal_is_advised_only_after_ten_minutes() {
    let advises = |away_s, plane_up_ms| {
        let mut site = Site::serving();
        site.set_unreachable("worker-2");
        site.set_not_ready("worker-2", away_s);
        for plane in PLANES {
            site.facts(plane).machine.up_ms = plane_up_ms;
        }
        let Next { action, text } = site.summary(Role::Admin).next;
        assert_eq!(action, Action::CheckMachines);
        text.contains("`quorate node remove worker-2`")
    };
    assert_eq!([advises(599, DAY_MS), advises(600, DAY_MS)], [false, true]);
    assert!(!advises(86_400, 300_000), "the whole site has just booted");
}

#[test]
fn restore_is_advised_only_after_ten_minutes() {
    let advises = |written_s_ago: u64, up_ms| {
        let mut site = Site::serving();
        site.blame(&["cp-3"], &["cp-1", "cp-2"]);
        site.set_unreachable("cp-1");
        site.set_unreachable("cp-2");
        let at_s = i64::try_from(NOW / 1_000 - written_s_ago).unwrap();
        let identity = Some(ClusterIdentity { cluster_id: 7, at_s, ..ClusterIdentity::default() });
        let survivor = site.facts("cp-3");
        survivor.kubernetes.etcd_state = Some(EtcdData { identity, ..EtcdData::default() });
        survivor.nodes = None;
        survivor.machine.up_ms = up_ms;
        let status = site.judged(&applied()).status;
        (status.next + &status.blocked.concat()).contains("quorate restore")
    };
    let found = [advises(599, DAY_MS), advises(86_400, 30_000), advises(600, DAY_MS)];
    assert_eq!(found, [false, false, true]);
}

#[test]
fn returned_node_is_awaited_and_then_repaired() {
    let returned = |up_ms| {
        after(|site| {
            site.set_not_ready("worker-2", 900);
            site.facts("worker-2").machine.up_ms = up_ms;
        })
    };
    assert_eq!(returned(10_000), (State::Degraded, Action::Wait));
    assert_eq!(returned(300_000), (State::Degraded, Action::Repair));
}

#[test]
fn holder_of_the_lease_explains_a_restart() {
    let holder = Some("ci is running \"quorate apply\"".to_owned());
    let changing = Circumstances { holder, ..applied() };
    let mut site = Site::serving();
    assert!(site.judged(&changing).summary(Role::Viewer, None).is_in_order);
    site.facts("cp-2").nodes = None;
    let summary = site.judged(&changing).summary(Role::Viewer, None);
    assert_eq!((summary.state, summary.next.action), (State::Changing, Action::Wait));
    assert!(!summary.is_in_order);
    site.set_unreachable("worker-1");
    let summary = site.judged(&changing).summary(Role::Viewer, None);
    assert_eq!((summary.state, summary.next.action), (State::Degraded, Action::Wait));
}

#[test]
fn cluster_that_is_off_is_never_new_or_lost() {
    let mut site = Site::serving();
    for node in site.spec.nodes.clone() {
        site.set_unreachable(node.name.as_str());
    }
    let judged = |is_shut_down| {
        let judgement = site.judged(&Circumstances { is_shut_down, ..Circumstances::default() });
        assert_eq!(judgement.status.blocked, [""; 0]);
        judgement.summary(Role::Admin, None)
    };
    let (known, unknown) = (judged(true), judged(false));
    assert_eq!((known.state, known.next.action), (State::ShutDown, Action::Resume));
    assert_eq!((unknown.state, unknown.next.action), (State::Unknown, Action::CheckMachines));
    insta::assert_snapshot!([known.next.text, unknown.next.text].join("\n"));
}

#[test]
fn reader_is_told_to_ask_for_a_higher_role() {
    let next = Action::ByHand
        .with("run `quorate plan`, run `quorate repair`, or run `quorate node remove worker-2`");
    insta::assert_snapshot!(Role::ALL.map(|role| next.for_role(role).text).join("\n"));
}

#[test]
fn finding_of_doctor_worsens_the_state() {
    let judgement = Site::serving().judged(&applied());
    let with = |severity, reader| {
        let remedy = Some(Action::Repair.with("a line of a log"));
        judgement.summary(reader, Some(&Explanation { severity, is_certain: true, remedy }))
    };
    assert_eq!(with(Severity::Error, Role::Operator).state, State::Degraded);
    let (operator, viewer) =
        (with(Severity::Critical, Role::Operator), with(Severity::Critical, Role::Viewer));
    assert_eq!((operator.state, operator.next.action), (State::Down, Action::Repair));
    assert_eq!((viewer.state, viewer.next.action), (State::Down, Action::ByHand));
}
