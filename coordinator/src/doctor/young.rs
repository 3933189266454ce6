//! Symptoms that a healthy cluster also has for a short time, so that they are no findings yet.

use quorate_proto::NodeName;
use quorate_proto::diagnosis::Cause;
use serde::Serialize;

use super::symptom::Symptom;
use crate::health::BOOT_MS;
use crate::spec::ClusterSpec;

/// A symptom that is too young to judge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct YoungSymptom {
    /// What it becomes if it lasts.
    pub(crate) cause: Cause,
    pub(crate) text: String,
    /// `None` if it is about the whole cluster.
    pub(crate) node: Option<NodeName>,
    pub(crate) evidence: String,
    #[serde(flatten)]
    pub(crate) youth: Youth,
}

/// The age of a symptom, and how much longer it has to last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) struct Youth {
    pub(crate) since: Onset,
    pub(crate) age_s: u64,
    pub(crate) judged_in_s: u64,
}

/// The event from which an age counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Onset {
    Symptom,
    Boot,
    ApiServerStart,
}

impl Youth {
    /// Returns the youth of a symptom that may be a part of a start; `None` once that is over.
    pub(super) fn after(since: Onset, up_ms: u64) -> Option<Self> {
        let left_ms = BOOT_MS.checked_sub(up_ms).filter(|left_ms| *left_ms > 0)?;
        Some(Self { since, age_s: up_ms / 1_000, judged_in_s: left_ms.div_ceil(1_000) })
    }
}

/// Returns the young symptoms that the `older` ones neither repeat nor explain.
pub(super) fn unexplained(
    young: Vec<Symptom>,
    older: &[Symptom],
    spec: &ClusterSpec,
) -> Vec<YoungSymptom> {
    let mut kept: Vec<YoungSymptom> = Vec::new();
    for symptom in young {
        let text = symptom.text();
        let is_known = older.iter().any(|old| {
            (old.node == symptom.node && old.text() == text) || old.explains(&symptom, spec)
        });
        let is_repeated = kept.iter().any(|other| other.node == symptom.node && other.text == text);
        let Symptom { cause, node, evidence, youth, .. } = symptom;
        if let Some(youth) = youth.filter(|_| !is_known && !is_repeated) {
            tracing::debug!(%cause, ?youth, "no finding yet: the symptom is too young");
            kept.push(YoungSymptom { cause, text, node, evidence, youth });
        }
    }
    kept
}
