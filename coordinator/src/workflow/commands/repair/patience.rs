//! Tells a fault from the symptoms that pass: after a remedy, after a boot, or under load.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_proto::NodeName;
use quorate_proto::diagnosis::Cause;
use tokio::time::Instant;

use crate::doctor::prescription::Prescription;
use crate::doctor::young::YoungSymptom;
use crate::doctor::{Case, Confidence};
use crate::health::has_just_booted;
use crate::plan::{Observed, runs_control_plane};

/// An uncertain finding counts only if it is still there after this time.
const CONFIRMED: Duration = Duration::from_secs(10);
/// A node is Ready, and its system pods are, within this time after their cause has ended.
pub(super) const SETTLES: Duration = Duration::from_secs(60);
/// How long an uncertain cause has to last before a node is rebuilt for it.
pub(super) const LASTS: Duration = Duration::from_secs(150);

/// What a repair has seen and done so far.
pub(super) struct Patience {
    began: Instant,
    /// The end of the last remedy.
    acted: Option<Instant>,
    /// The findings for which a remedy was carried out.
    treated: BTreeSet<String>,
    /// The findings from before any remedy.
    original: BTreeSet<String>,
    /// Since when each finding has been in every diagnosis.
    seen: BTreeMap<String, Instant>,
}

impl Patience {
    pub(super) fn after(first: &BTreeSet<String>) -> Self {
        let (treated, original) = (BTreeSet::new(), first.clone());
        Self { began: Instant::now(), acted: None, treated, original, seen: BTreeMap::new() }
    }

    pub(super) fn note(&mut self, texts: &BTreeSet<String>) {
        let since = |text| self.seen.get(text).copied().unwrap_or_else(Instant::now);
        self.seen = texts.iter().map(|text| (text.clone(), since(text))).collect();
    }

    /// Returns whether a finding is certain, or has lasted. On a busy machine they come and go, which
    /// must not keep a repair waiting.
    pub(super) fn confirms(&self, case: &Case) -> bool {
        // A server that a remedy has just started can look like a network that drops packets.
        let may_be_effect = self.acted.is_some() && !self.original.contains(&case.finding.text);
        (case.finding.confidence == Confidence::High && !may_be_effect)
            || self.seen.get(&case.finding.text).is_some_and(|since| since.elapsed() > CONFIRMED)
            || self.waited() > LASTS
    }

    /// Notes that a remedy has just been carried out.
    pub(super) fn begin(&mut self, prescription: &Prescription) {
        self.acted = Some(Instant::now());
        self.treated.insert(prescription.trouble.text.clone());
    }

    /// Returns the time since the last remedy, or since the first diagnosis.
    pub(super) fn waited(&self) -> Duration {
        self.acted.unwrap_or(self.began).elapsed()
    }

    fn is_settled(&self) -> bool {
        self.acted.is_none_or(|acted| acted.elapsed() > SETTLES)
    }

    pub(super) fn is_ripe(&self, case: &Case) -> bool {
        let is_own_fault = match case.finding.confidence {
            Confidence::High => true,
            Confidence::Medium => self.original.contains(&case.finding.text),
            Confidence::Low => false,
        };
        let has_lasted = self.is_settled() && (is_own_fault || self.confirms(case));
        has_lasted || (is_own_fault && !self.treated.contains(&case.finding.text))
    }
}

/// Returns a symptom to wait for, until it has gone or is a finding. Each is old enough within
/// `LASTS`, so those that are left then are new ones, which must not keep a repair waiting.
pub(super) fn awaited(young: &[YoungSymptom], waited: Duration) -> Option<&YoungSymptom> {
    young.iter().find(|symptom| waited < LASTS && !symptom.cause.is_of_others())
}

/// Returns a node that has just booted, if a finding may only say that its components are starting.
pub(super) fn booting<'a>(case: &Case, observed: &'a Observed) -> Option<&'a NodeName> {
    let finding = &case.finding;
    // A service that waits for the network or a mount is inactive.
    if finding.confidence == Confidence::High && finding.cause != Cause::ServiceStopped {
        return None;
    }
    // Every node depends on the control planes.
    let may_be_effect = finding.nodes.is_empty() || finding.confidence == Confidence::Low;
    let mut booted = observed.all_facts().filter(|facts| has_just_booted(facts));
    let found = booted.find(|facts| {
        finding.nodes.contains(&facts.node) || (may_be_effect && runs_control_plane(facts))
    });
    found.map(|facts| &facts.node)
}

#[cfg(test)]
mod tests {
    use quorate_proto::diagnosis::Remedy;

    use super::*;
    use crate::doctor::Target;
    use crate::doctor::young::{Onset, Youth};
    use crate::health::BOOT_MS;
    use crate::workflow::repair::choice::tests::case;

    #[test]
    fn young_symptom_is_awaited_for_a_limited_time() {
        let youth = Youth { since: Onset::Symptom, age_s: 5, judged_in_s: 40 };
        let is_awaited = |cause, waited| {
            let (text, evidence) = Default::default();
            awaited(&[YoungSymptom { cause, text, node: None, evidence, youth }], waited).is_some()
        };
        assert!(is_awaited(Cause::PodsDoNotStart, Duration::from_millis(BOOT_MS)));
        assert!(!is_awaited(Cause::PodsDoNotStart, LASTS));
        assert!(!is_awaited(Cause::StartupTaintLeft, Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn certain_finding_after_a_remedy_has_to_last() {
        let lossy = case(Cause::PathMtu, Confidence::High, Target::Whole, &["cp-3"]);
        let mut patience = Patience::after(&BTreeSet::new());
        assert!(patience.confirms(&lossy));
        patience.begin(&Prescription::of(&lossy, Remedy::Restart, Vec::new()));
        patience.note(&[lossy.finding.text.clone()].into());
        assert!(!patience.confirms(&lossy));
        tokio::time::advance(CONFIRMED * 2).await;
        assert!(patience.confirms(&lossy));
    }
}
