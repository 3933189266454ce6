//! The settings of `quorate doctor`.

use std::collections::BTreeMap;

use quorate_proto::diagnosis::Practice;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::spec::parser::report::Report;

/// The settings of `quorate doctor`.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Doctor {
    /// The IDs of best practices that the cluster does not follow on purpose, each with the reason.
    #[serde(default)]
    silence: BTreeMap<String, String>,
}

/// Returns the silenced practices with their reasons.
pub(in crate::spec) fn silenced(file: &Doctor, report: &mut Report) -> BTreeMap<Practice, String> {
    let mut silenced = BTreeMap::new();
    for (id, reason) in &file.silence {
        let path = format!("spec.doctor.silence.{id}");
        match Practice::of(id) {
            None => {
                let all: Vec<&str> = Practice::ALL.iter().map(|practice| practice.id()).collect();
                let hint = format!("write one of {}", all.join(", "));
                report.error(&path, format!("there is no best practice `{id}`"), hint);
            }
            Some(_) if reason.trim().is_empty() => {
                let hint = "write why the cluster does not follow it";
                report.error(&path, format!("{path} has no reason"), hint);
            }
            Some(practice) => drop(silenced.insert(practice, reason.clone())),
        }
    }
    silenced
}
