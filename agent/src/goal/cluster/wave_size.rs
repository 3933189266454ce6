//! Goal: the cluster records `updates.maxUnavailable`, for the rollouts of its DaemonSets.

use quorate_proto::{Drift, Finding, stored};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubernetes::config_maps;

const RECORD: &str = "quorate-updates";
const KEY: &str = "updates.json";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Updates {
    max_unavailable: usize,
}

pub(super) async fn check(host: &dyn Host, workers: usize) -> Result<Finding> {
    let found = recorded(host).await?;
    let drift = Drift::new("maxUnavailable", found.to_string(), workers.to_string());
    Ok(Finding::from_drifts((found != workers).then_some(drift)))
}

pub(super) async fn apply(host: &dyn Host, _: &Work<'_>, workers: usize) -> Result<()> {
    if recorded(host).await? == workers {
        return Ok(());
    }
    let updates = stored::document(&Updates { max_unavailable: workers }).to_string();
    config_maps::record(host, RECORD, json!({KEY: updates})).await
}

/// Returns the recorded number, or the safest one if the record is missing or invalid.
pub(super) async fn recorded(host: &dyn Host) -> Result<usize> {
    let json = config_maps::value(host, RECORD, KEY).await?;
    let updates = json.and_then(|json| stored::read::<Updates>(RECORD, json.as_bytes()).ok());
    Ok(updates.map_or(1, |updates| updates.max_unavailable))
}
