//! What an upgrade would wait for: PodDisruptionBudgets and gates.

use quorate_proto::Capability;
use quorate_proto::goal::GateTest;
use quorate_proto::inquiry::{Inquiry, Item};

use super::Check;
use crate::status::readiness::Grade;

impl Check<'_> {
    fn has_evidence(&self) -> bool {
        let plane = self.serving_plane();
        plane.is_some_and(|plane| self.observed.supports(&plane, Capability::GATE_EVIDENCE))
    }

    pub(super) async fn budgets(&mut self) {
        if self.from.minor == self.to().minor {
            return self.otherwise("budgets", "a patch version drains no node".to_owned());
        }
        let mut questions = vec![(Inquiry::Budgets, Grade::Blocks, "")];
        if self.has_evidence() {
            let remark = "; a drain waits until its operator makes room";
            questions.push((Inquiry::OperatedBudgets, Grade::Warning, remark));
        }
        let mut has_longhorn = false;
        for (inquiry, grade, remark) in questions {
            for item in self.ask("budgets", None, inquiry).await {
                let Item::Closed { name, why } = item else { continue };
                if name.contains("/instance-manager-") {
                    has_longhorn = true;
                } else {
                    self.add("budgets", grade, format!("{name} allows no eviction: {why}{remark}"));
                }
            }
        }
        if has_longhorn {
            let message = "Longhorn deletes its budget for a cordoned node, unless that has the last \
                           replica of a volume";
            self.add("budgets", Grade::Warning, message.to_owned());
        }
        self.otherwise("budgets", "each PodDisruptionBudget allows an eviction".to_owned());
    }

    pub(super) async fn gates(&mut self) {
        let mut gates = self.last.loaded.spec.custom.upkeep.gates.clone();
        for job in gates.extract_if(.., |gate| matches!(gate.test, GateTest::Job { .. })) {
            self.add("gates", Grade::Ok, format!("{} has a Job, which was not run", job.name));
        }
        if gates.is_empty() {
            return self.otherwise("gates", "cluster.yaml has none".to_owned());
        }
        let inquiry = if self.has_evidence() {
            Inquiry::Readings(gates)
        } else {
            let message = "an agent before 0.4.0 opens a gate without rules or data in Prometheus: \
                           run `quorate agent upgrade`";
            self.add("gates", Grade::Warning, message.to_owned());
            Inquiry::Gates(gates)
        };
        for item in self.ask("gates", None, inquiry).await {
            if let Item::Closed { name, why } = item {
                self.add("gates", Grade::Blocks, format!("{name} is closed: {why}"));
            } else if let Item::Open { name, read } = item {
                self.add("gates", Grade::Ok, format!("{name} is open: {read}"));
            }
        }
    }
}
