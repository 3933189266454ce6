//! Diagnoses whose results the public report does not have.

use insta::assert_snapshot;
use quorate_proto::diagnosis::{Malfunction, PodObject, Resources, YoungMalfunction};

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

    fn diagnosis(&self) -> Diagnosis {
        let gathered = Gathered { survey: self.site.survey.clone(), ..self.gathered.clone() };
        Diagnosis::of(&self.site.spec, &gathered, NOW)
    }

    /// Returns each finding as its cause and its nodes.
    fn findings(&self) -> Vec<String> {
        let line = |finding: &Finding| {
            finding
                .nodes
                .iter()
                .fold(finding.cause.to_string(), |all, node| format!("{all} {node}"))
        };
        self.diagnosis().report.findings.iter().map(line).collect()
    }

    fn text(&self) -> String {
        let Diagnosis { mut report, remarks, .. } = self.diagnosis();
        report.practices.retain(|practice| practice.verdict != Verdict::NotFollowed);
        doctor_text::text_with(&report, &remarks, &Hints::default())
    }
}

fn without_sandbox() -> Malfunction {
    let message = "shop/web-1: no IP addresses available".to_owned();
    Malfunction::new(Cause::PodsDoNotStart, "", message).on("worker-1")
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
