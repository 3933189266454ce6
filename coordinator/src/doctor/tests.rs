//! Diagnoses whose results the public report does not have.

mod pod_paths;

use insta::assert_snapshot;
use quorate_proto::EtcdDatabase;
use quorate_proto::diagnosis::{
    Malfunction, Obstacle, PodObject, Resources, Stuck, YoungMalfunction,
};
use quorate_proto::victims::Recovery;

use super::*;
use crate::status::tests::{NOW, Site};
use crate::ui::doctor_text;
use crate::ui::hints::Hints;

/// A cluster without findings.
struct Examined {
    site: Site,
    gathered: Gathered,
}

impl Examined {
    fn healthy() -> Self {
        let site = Site::healthy();
        let allocatable = Resources { millicores: 2_000, memory_bytes: 4 << 30, pods: 110 };
        let object = |node: &NodeSpec| NodeObject {
            name: node.name.to_string(),
            allocatable,
            ..NodeObject::default()
        };
        let dns = PodObject {
            name: "kube-system/coredns".to_owned(),
            is_dns: true,
            is_ready: true,
            ..PodObject::default()
        };
        let nodes = site.spec.nodes.iter().map(object).collect();
        let objects = Objects { nodes, pods: vec![dns], is_complete: true, ..Objects::default() };
        let worker = Evidence { cni: vec!["10-net.conflist".to_owned()], ..Evidence::default() };
        let manifests = ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"]
            .map(|pod| quorate_proto::diagnosis::ManifestFile {
                file: format!("{pod}.yaml"),
                pod: Some(pod.to_owned()),
            });
        let evidence = Evidence { manifests: manifests.into(), ..worker };
        let evidence = site.spec.nodes.iter().map(|node| (node.name.clone(), evidence.clone()));
        let gathered = Gathered {
            evidence: evidence.collect(),
            objects: Some(objects),
            ..Gathered::default()
        };
        Self { site, gathered }
    }

    fn node(&mut self, node: &str) -> &mut Evidence {
        self.gathered.evidence.get_mut(&node.parse::<NodeName>().unwrap()).unwrap()
    }

    fn objects(&mut self) -> &mut Objects {
        self.gathered.objects.as_mut().unwrap()
    }

    /// Adds stuck pods on these nodes or, for an example without a slash, a stuck namespace.
    fn stick(&mut self, example: &str, obstacle: Obstacle, nodes: &[&str], millicores: u64) {
        let stuck = Stuck {
            obstacle,
            namespace: example.split('/').next().unwrap().to_owned(),
            pods: if example.contains('/') { 2 } else { 0 },
            nodes: nodes.iter().map(|&node| node.to_owned()).collect(),
            example: example.to_owned(),
            message: "the message of Kubernetes".to_owned(),
            age_s: 300,
        };
        let requests = Resources { millicores, ..Resources::default() };
        self.objects().pods.push(PodObject {
            name: example.to_owned(),
            requests,
            ..PodObject::default()
        });
        self.objects().stuck.push(stuck);
    }

    fn notices(&self) -> Vec<&'static str> {
        self.diagnosis().remarks.notices.iter().map(|notice| notice.cause).collect()
    }

    fn diagnosis(&self) -> Diagnosis {
        let gathered = Gathered { survey: self.site.survey.clone(), ..self.gathered.clone() };
        Diagnosis::of(&self.site.spec, &gathered, Known::default(), NOW)
    }

    fn findings(&self) -> Vec<String> {
        findings(&self.diagnosis())
    }

    fn text(&self) -> String {
        text(self.diagnosis())
    }
}

fn text(Diagnosis { mut report, remarks, .. }: Diagnosis) -> String {
    report.practices.retain(|practice| practice.verdict != Verdict::NotFollowed);
    doctor_text::text(&report, &remarks, &Hints::default())
}

/// Returns each finding as its cause and its nodes.
fn findings(diagnosis: &Diagnosis) -> Vec<String> {
    let line = |finding: &Finding| {
        finding.nodes.iter().fold(finding.cause.to_string(), |all, node| format!("{all} {node}"))
    };
    diagnosis.report.findings.iter().map(line).collect()
}

fn without_sandbox() -> Malfunction {
    let message = "shop/web-1: no IP addresses available".to_owned();
    Malfunction::new(Cause::PodsDoNotStart, "", message).on("worker-1")
}

#[test]
fn alarm_is_named_without_the_evidence() {
    for (alarm, cause) in [("NOSPACE", "etcd-full"), ("CORRUPT", "etcd-corrupt")] {
        let mut cluster = Examined::healthy();
        for plane in ["cp-1", "cp-2", "cp-3"] {
            let facts = cluster.site.facts(plane);
            let alarms = vec![alarm.to_owned()];
            facts.kubernetes.etcd_database = Some(EtcdDatabase { alarms, ..Default::default() });
            facts.etcd.iter_mut().flat_map(|it| &mut it.members).for_each(|it| it.healthy = false);
        }
        cluster.gathered.evidence.clear();
        assert_eq!(cluster.findings(), [cause]);
    }
}

#[test]
fn hanging_proxy_is_found_beside_other_faults() {
    let mut cluster = Examined::healthy();
    let found = |cause| Malfunction::new(cause, "", "evidence".to_owned());
    cluster.node("cp-1").outcomes.cluster = Some(vec![found(Cause::SecretsUnreadable)]);
    cluster.node("worker-1").outcomes.machine =
        vec![found(Cause::ProxyStale), found(Cause::SearchDomainWildcard)];
    let expected =
        ["secrets-unreadable", "kube-proxy-stale worker-1", "search-domain-wildcard worker-1"];
    assert_eq!(cluster.findings(), expected);
}

#[test]
fn young_symptom_is_shown_once_and_fails_nothing() {
    let mut cluster = Examined::healthy();
    for plane in ["cp-1", "cp-2"] {
        cluster.node(plane).outcomes.young = vec![YoungMalfunction::new(without_sandbox(), 12, 45)];
    }
    assert!(cluster.diagnosis().report.is_healthy(), "{}", cluster.text());
    assert_snapshot!(cluster.text());

    cluster.node("cp-3").outcomes.cluster = Some(vec![without_sandbox()]);
    assert_eq!(cluster.findings(), ["pods-do-not-start worker-1"]);
    assert_eq!(cluster.diagnosis().remarks.young, []);
}

#[test]
fn symptom_of_a_booting_node_is_young() {
    let mut cluster = Examined::healthy();
    cluster.node("cp-1").outcomes.cluster = Some(vec![without_sandbox()]);
    cluster.site.facts("worker-1").machine.up_ms = 50_000;
    let Diagnosis { report, remarks, .. } = cluster.diagnosis();
    let youth = young::Youth { since: young::Onset::Boot, age_s: 50, judged_in_s: 70 };
    assert_eq!(Vec::from_iter(remarks.young.iter().map(|symptom| symptom.youth)), [youth]);
    assert_eq!(report.findings, []);
}

fn lack_of_cpu() -> Obstacle {
    Obstacle::Capacity { resources: ["cpu".to_owned()].into() }
}

fn registry(is_in_use: bool) -> Obstacle {
    Obstacle::Registry { host: "images.example".to_owned(), is_in_use }
}

#[test]
fn notices_are_counted_and_fail_nothing() {
    let mut cluster = Examined::healthy();
    cluster.stick("shop/web-1", lack_of_cpu(), &[], 100);
    cluster.stick("blog/web-1", lack_of_cpu(), &[], 100);
    cluster.stick("shop/db-0", registry(true), &["worker-1", "worker-2"], 0);
    cluster.stick("old", Obstacle::Finalizer { name: "example.org/cleanup".to_owned() }, &[], 0);
    cluster.stick("blog/typo-1", Obstacle::Image, &["worker-1"], 0);
    cluster.stick("shop/typo-1", Obstacle::Image, &["worker-1"], 0);
    assert!(cluster.diagnosis().report.is_healthy());
    assert_snapshot!(cluster.text());
}

#[test]
fn typo_of_one_tenant_is_no_shared_cause() {
    let mut cluster = Examined::healthy();
    let healthy = cluster.text().lines().count();
    cluster.stick("shop/web-1", lack_of_cpu(), &[], 100_000);
    cluster.stick("shop/db-0", registry(false), &["worker-1", "worker-2"], 0);
    assert_eq!(cluster.notices(), ["image-not-pulled", "requests-too-large"]);
    assert_eq!(cluster.text().lines().count(), healthy + 3, "two lines, and an empty one");
    cluster.stick("blog/db-0", registry(false), &["worker-1"], 0);
    assert_eq!(cluster.notices(), ["registry-unusable", "requests-too-large"]);
}

#[test]
fn effect_of_a_finding_is_no_notice() {
    let mut cluster = Examined::healthy();
    cluster.stick("shop/web-1", Obstacle::Start, &["worker-1"], 0);
    cluster.stick("shop/typo-1", Obstacle::Image, &["worker-1"], 0);
    assert_eq!(cluster.notices(), ["image-not-pulled", "not-started"]);
    cluster.node("cp-1").outcomes.cluster = Some(vec![without_sandbox()]);
    assert_eq!(cluster.notices(), ["image-not-pulled"]);
}

#[test]
fn lost_machine_with_a_stateful_pod_gets_its_release() {
    let mut cluster = Examined::healthy();
    cluster.site.set_unreachable("worker-2");
    let advises = |cluster: &Examined| {
        let case = cluster.diagnosis().cases.remove(0);
        [case.finding.remedy, case.by_hand]
            .map(|hint| hint.contains("repair --powered-off worker-2"))
    };
    cluster.site.report_victims(&[Recovery::Automatic, Recovery::LocalVolume]);
    assert_eq!(advises(&cluster), [false; 2]);
    cluster.site.report_victims(&[Recovery::PoweredOff]);
    assert_eq!(advises(&cluster), [true; 2]);
}

#[test]
fn bare_pod_that_a_shutdown_ended_has_a_notice() {
    let mut cluster = Examined::healthy();
    cluster.stick("shop/debug", Obstacle::Shutdown, &["worker-1"], 0);
    assert_eq!(cluster.notices(), ["ended-by-shutdown"]);
}
