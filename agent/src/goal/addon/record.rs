//! The ConfigMap in which the cluster records how quorate has installed an add-on.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::DeleteParams;
use quorate_proto::goal::{Addon, ObjectId};
use quorate_proto::{Drift, in_one_line, stored};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::host::{Host, HostError, Result};
use crate::kubernetes::{SYSTEM, config_maps, namespaced, unless_gone};

const KEY: &str = "record";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub namespace: String,
    pub is_chart: bool,
    /// Those of the last complete installation.
    pub inputs: BTreeMap<String, String>,
    /// All objects of manifests, or the workloads of a chart.
    pub objects: Vec<ObjectId>,
    pub operands: Vec<ObjectId>,
    /// The revision of the release that quorate has made.
    pub revision: Option<u32>,
    /// Others have made the release, and no change of quorate has succeeded yet.
    pub is_of_others: bool,
    /// A change has begun, and has not ended.
    pub is_changing: bool,
    /// The same for a rollback, whose revision has no mark of quorate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rolling_back: bool,
}

fn config_map(name: &str) -> String {
    format!("quorate-addon-{name}")
}

impl Record {
    /// Returns `None` if quorate has not installed the add-on.
    pub(super) async fn read(host: &dyn Host, name: &str) -> Result<Option<Self>> {
        let map = config_map(name);
        let text = config_maps::value(host, &map, KEY).await?;
        let record = text.map(|text| stored::read(&format!("ConfigMap {map}"), text.as_bytes()));
        record.transpose().map_err(|error| HostError::Refused(in_one_line(&error)))
    }

    pub(super) async fn write(&self, host: &dyn Host, name: &str) -> Result<()> {
        let data = json!({KEY: stored::document(self).to_string()});
        config_maps::record(host, &config_map(name), data).await
    }

    pub(super) async fn delete(host: &dyn Host, name: &str) -> Result<()> {
        let maps = namespaced::<ConfigMap>(host, SYSTEM).await?;
        unless_gone(maps.delete(&config_map(name), &DeleteParams::default()).await)
    }

    /// Returns each input that the add-on adds, changes or removes.
    pub(super) fn differences(&self, addon: &Addon) -> Vec<Drift> {
        const UNSET: &str = "not set";
        let mut former = self.inputs.clone();
        let mut drifts = Vec::new();
        for (name, wanted) in &addon.values {
            let found = former.remove(name);
            // 0.2.0 has recorded only the files of a local chart.
            let is_implied = found.is_none() && name == Addon::CHART && addon.has_local_chart();
            if found.as_ref() != Some(wanted) && !is_implied {
                drifts.push(Drift::new(name, found.as_deref().unwrap_or(UNSET), wanted));
            }
        }
        drifts.extend(former.into_iter().map(|(name, found)| Drift::new(name, found, UNSET)));
        drifts
    }
}
