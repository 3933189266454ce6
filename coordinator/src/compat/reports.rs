//! Adds the deprecated keys of the early 0.1.0 to JSON reports, with the values that they had.

use quorate_proto::compat::Names;
use serde_json::Value;

/// The path of a present key, in which `*` is each item of a list, and its former name. Inner keys
/// come first, so that the copy of an outer one has them.
pub(crate) type FormerKeys = [(&'static str, &'static str)];

pub(crate) const STATUS: &FormerKeys =
    &[("nodes/*/unreachable", "silent"), ("nodes/*/under_way/started_by", "by")];
pub(crate) const VERIFY: &FormerKeys =
    &[("satisfied", "holds"), ("unreachable", "silent"), ("differences", "drifts")];
pub(crate) const PLAN: &FormerKeys = &[
    ("plan/steps/*/step/group", "lane"),
    ("plan/blocked/*/unreachable", "silent"),
    ("plan/taken_slots/*/group", "lane"),
    ("plan/satisfied", "holding"),
    ("plan/blocked", "withheld"),
    ("plan/taken_slots", "held"),
];
pub(crate) const RUNS: &FormerKeys = &[("runs/*/outcome/pending", "left")];
pub(crate) const TRUST: &FormerKeys = &[("rotating", "rotates"), ("reported", "kept")];

const VALUES: &Names = &[
    ("free", "unlimited"),
    ("running", "active-run"),
    ("over", "ended-run"),
    ("other", "other-coordinator"),
];

pub(crate) fn with_former(mut report: Value, keys: &FormerKeys) -> Value {
    for (path, former) in keys {
        copy(&mut report, path, former);
    }
    report
}

fn copy(within: &mut Value, path: &str, former: &str) {
    match (within, path.split_once('/')) {
        (Value::Array(items), Some(("*", rest))) => {
            for item in items {
                copy(item, rest, former);
            }
        }
        (Value::Object(fields), Some((key, rest))) => {
            if let Some(inner) = fields.get_mut(key) {
                copy(inner, rest, former);
            }
        }
        (Value::Object(fields), None) => {
            let Some(value) = fields.get(path) else { return };
            let renamed = VALUES.iter().find(|(_, present)| value == present);
            let value = renamed.map_or_else(|| value.clone(), |(former, _)| (*former).into());
            fields.insert(former.to_owned(), value);
        }
        _ => {}
    }
}
