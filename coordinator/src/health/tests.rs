//! The rules of health, and a cluster for the tests of their readers.

use quorate_proto::{CertificateFacts, EtcdDatabase, EtcdMember, Vitals};

use super::{Health, OF_CONTROL_PLANES, State, Work};
use crate::status::tests::{NOW, Site, known, voter};

const PLANES: [&str; 3] = ["cp-1", "cp-2", "cp-3"];
const NODES: [&str; 5] = ["cp-1", "cp-2", "cp-3", "worker-1", "worker-2"];

impl Site {
    /// Returns a cluster without a fault, whose leader is cp-1.
    pub(crate) fn healthy() -> Self {
        let mut site = Self::half_way();
        site.etcd(&[voter(0xa1, "cp-1", 11), voter(0xb2, "cp-2", 12), voter(0xc3, "cp-3", 13)]);
        site.facts("worker-2").kubernetes.kubelet_conf = true;
        let mut model = site.facts("cp-1").clone();
        model.kubernetes.static_pods = OF_CONTROL_PLANES.map(str::to_owned).into();
        model.kubernetes.static_pods.push("etcd".to_owned());
        model.kubernetes.vitals = Some(Vitals { serves_dns: true, ..Vitals::default() });
        for plane in PLANES {
            let facts = site.facts(plane);
            facts.kubernetes = model.kubernetes.clone();
            facts.etcd = model.etcd.clone();
            facts.nodes = Some(NODES.map(|node| known(node, true, "v1.35.4")).into());
        }
        site
    }

    /// Lets the members on some nodes report others as unhealthy.
    pub(crate) fn blame(&mut self, reporters: &[&str], blamed: &[&str]) {
        for reporter in reporters {
            for EtcdMember { name, healthy, .. } in
                &mut self.facts(reporter).etcd.as_mut().unwrap().members
            {
                *healthy = !blamed.contains(&name.as_str());
            }
        }
    }

    pub(crate) fn health(&self) -> Health {
        Health::of(&self.spec, &self.survey.observed, NOW)
    }
}

/// Returns the state after a change, and whether it stops renewals and reboots.
fn after(change: impl FnOnce(&mut Site)) -> (State, [bool; 2]) {
    let mut site = Site::healthy();
    change(&mut site);
    let health = site.health();
    (health.state, [Work::OnServers, Work::Reboot].map(|work| health.obstacle_to(work).is_some()))
}

#[test]
fn minority_of_reports_only_stops_maintenance() {
    for (reporter, blamed) in [("cp-1", "cp-2"), ("cp-2", "cp-3"), ("cp-3", "cp-1")] {
        assert_eq!(after(|site| site.blame(&[reporter], &[blamed])), (State::Healthy, [true; 2]));
    }
}

#[test]
fn renewal_needs_only_etcd_and_api_servers() {
    let expired = CertificateFacts { path: "/etc/kubernetes/admin.conf".to_owned(), expires_s: 1 };
    let found = [
        after(|site| site.set_unreachable("worker-1")),
        after(|site| site.facts("cp-2").kubernetes.stopped.push("kube-scheduler".to_owned())),
        after(|site| site.facts("cp-2").kubernetes.certificates.push(expired)),
    ];
    assert_eq!(found, [(State::Degraded, [false, true]); 3]);
    assert_eq!(after(|site| site.facts("cp-2").nodes = None), (State::Degraded, [true; 2]));
}

#[test]
fn overdue_certificate_degrades_30_days_ahead() {
    let now_s = i64::try_from(NOW / 1_000).unwrap();
    let judged = |path: &str, days_left: i64, validity_days: Option<i64>| {
        after(|site| {
            site.spec.custom.kubeadm.certificates.validity_s =
                validity_days.map(|days| days * 86_400);
            let expires_s = now_s + days_left * 86_400;
            let held = &mut site.facts("cp-2").kubernetes.certificates;
            held.push(CertificateFacts { path: path.to_owned(), expires_s });
        })
    };
    let of_etcd = "/etc/kubernetes/pki/apiserver-etcd-client.crt";
    assert_eq!(judged(of_etcd, 30, None).0, State::Healthy);
    assert_eq!(judged(of_etcd, 29, None), (State::Degraded, [false; 2]), "it stops no renewal");
    assert_eq!(judged(of_etcd, 3, Some(30)).0, State::Healthy);
    assert_eq!(judged(of_etcd, 2, Some(30)).0, State::Degraded);
    for path in ["/etc/kubernetes/pki/ca.crt", "/var/lib/kubelet/pki/kubelet.crt"] {
        assert_eq!(judged(path, 29, Some(30)).0, State::Degraded, "{path}");
    }
}

#[test]
fn api_server_outlives_its_loopback_certificate() {
    let judged = |minor, days: u64| {
        let (state, _) = after(|site| {
            site.spec.version.minor = minor;
            site.facts("cp-2").kubernetes.api_server_up_ms = Some(days * 86_400_000);
        });
        state == State::Healthy
    };
    assert_eq!([334, 336, 400].map(|days| judged(32, days)), [true, false, false]);
    assert_eq!([400, 1_070].map(|days| judged(33, days)), [true, false]);
}

#[test]
fn alarm_is_an_outage() {
    let full = EtcdDatabase { alarms: ["NOSPACE".to_owned()].into(), ..EtcdDatabase::default() };
    let found = after(|site| site.facts("cp-2").kubernetes.etcd_database = Some(full));
    assert_eq!(found, (State::Down, [true; 2]));
}

#[test]
fn unseen_cluster_is_neither_healthy_nor_down() {
    let lost = after(|site| PLANES.into_iter().for_each(|plane| site.set_unreachable(plane)));
    assert_eq!(lost, (State::Unknown, [true; 2]));
    assert_eq!(after(|site| *site = Site::bare()), (State::Absent, [true; 2]));
}
