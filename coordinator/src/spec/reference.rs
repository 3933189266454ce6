//! The fields, flags and feature gates that each minor version of Kubernetes has, and the check of
//! settings against them. `make schema` generates the table from the sources of Kubernetes.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use quorate_proto::Version;
use serde_json::{Map, Value};

use super::report::Report;
use super::shape::nearest;

/// The section of feature gates. The others have the names of their fields in cluster.yaml.
const GATES: &str = "featureGates";

static ROWS: LazyLock<Vec<Row>> =
    LazyLock::new(|| include_str!("kubernetes.txt").lines().filter_map(Row::parse).collect());

struct Row {
    section: &'static str,
    /// Of a field: its path, with `[]` for an item of a list and `*` for a key of a map.
    name: &'static str,
    kind: &'static str,
    minors: RangeInclusive<u16>,
}

impl Row {
    fn parse(line: &'static str) -> Option<Self> {
        let [section, name, kind, first, last] = line.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(Self { section, name, kind, minors: first.parse().ok()?..=last.parse().ok()? })
    }
}

/// The settings of a component in one version.
#[derive(Clone, Copy)]
pub(super) struct Section {
    pub(super) name: &'static str,
    pub(super) version: Version,
}

impl Section {
    /// Checks a configuration field by field. kubeadm would drop unknown fields with a warning.
    pub(super) fn check_fields(self, path: &str, fields: &Map<String, Value>, report: &mut Report) {
        for (name, value) in fields {
            self.check_value(&format!("{path}.{name}"), name, value, report);
        }
    }

    fn check_value(self, path: &str, name: &str, value: &Value, report: &mut Report) {
        let Some(kind) = self.kind_of(path, "field", name, report) else { return };
        match (kind, value) {
            ("mapping", Value::Object(fields)) => {
                let any = format!("{name}.*");
                let is_map = self.rows().any(|row| row.name == any);
                for (key, value) in fields {
                    let inner = if is_map { any.clone() } else { format!("{name}.{key}") };
                    self.check_value(&format!("{path}.{key}"), &inner, value, report);
                }
            }
            ("list", Value::Array(items)) => {
                for (at, item) in items.iter().enumerate() {
                    self.check_value(&format!("{path}[{at}]"), &format!("{name}[]"), item, report);
                }
            }
            ("duration", Value::String(text)) if is_duration(text) => {}
            ("integer", Value::Number(number)) if !number.is_f64() => {}
            ("any", _)
            | (_, Value::Null)
            | ("boolean", Value::Bool(_))
            | ("number", Value::Number(_))
            | ("string", Value::String(_)) => {}
            _ => wrong_type(path, &value.to_string(), kind, report),
        }
    }

    /// Checks a flag. A component does not start with an unknown flag or an invalid value.
    pub(super) fn check_flag(self, path: &str, name: &str, value: &str, report: &mut Report) {
        let Some(kind) = self.kind_of(path, "flag", &name.replace('_', "-"), report) else {
            return;
        };
        let is_valid = match kind {
            "boolean" => ["1", "t", "true", "0", "f", "false"].contains(&&*value.to_lowercase()),
            "duration" => is_duration(value),
            "integer" => value.parse::<i64>().is_ok(),
            _ => true,
        };
        if !is_valid {
            wrong_type(path, &format!("{value:?}"), kind, report);
        }
    }

    /// Returns the names that only earlier versions have.
    pub(super) fn removed(self) -> BTreeSet<String> {
        let removed = self.rows().filter(|row| *row.minors.end() < self.version.minor);
        removed.map(|row| row.name.to_owned()).collect()
    }

    fn rows(self) -> impl Iterator<Item = &'static Row> {
        ROWS.iter().filter(move |row| row.section == self.name)
    }

    /// Returns the type of a setting, or reports that this version does not have it.
    fn kind_of(
        self,
        path: &str,
        noun: &str,
        name: &str,
        report: &mut Report,
    ) -> Option<&'static str> {
        let minor = self.version.minor;
        let (message, hint) = match self.rows().find(|row| row.name == name) {
            Some(row) if row.minors.contains(&minor) => return Some(row.kind),
            Some(Row { minors, .. }) if *minors.end() < minor => (
                format!("Kubernetes v1.{} has removed the {noun} {name}", minors.end() + 1),
                "remove it".to_owned(),
            ),
            Some(Row { minors, .. }) => (
                format!("Kubernetes v1.{minor} does not have the {noun} {name} yet"),
                format!("remove it until the cluster runs v1.{}", minors.start()),
            ),
            None => {
                let known = self.rows().filter(|row| row.minors.contains(&minor));
                let hint = nearest(name, known.map(|row| row.name));
                let hint = hint.unwrap_or_else(|| "remove it, or correct its name".to_owned());
                (format!("unknown {noun} `{name}`"), hint)
            }
        };
        report.error(path, message, hint);
        None
    }
}

/// Checks the name of a feature gate.
pub(super) fn check_gate(path: &str, gate: &str, version: Version, report: &mut Report) {
    Section { name: GATES, version }.kind_of(path, "feature gate", gate, report);
}

fn wrong_type(path: &str, value: &str, kind: &str, report: &mut Report) {
    let hint = match kind {
        "boolean" => "write true or false",
        "duration" => "write a duration with units up to hours, such as 90s or 1h30m",
        "integer" => "write an integer",
        "list" => "write a list",
        "mapping" => "write a mapping",
        "number" => "write a number",
        _ => "write text, in quotes if it looks like a number",
    };
    report.error(path, format!("{value} has the wrong type for this setting"), hint);
}

/// Whether Go's `time.ParseDuration` accepts a text.
fn is_duration(text: &str) -> bool {
    let is_numeric = |letter: char| letter.is_ascii_digit() || letter == '.';
    let text = text.trim_start_matches(['+', '-']);
    let mut units = text.split(is_numeric).filter(|unit| !unit.is_empty());
    let has_units = units.all(|unit| ["ns", "us", "µs", "ms", "s", "m", "h"].contains(&unit));
    text == "0" || (text.starts_with(is_numeric) && !text.ends_with(is_numeric) && has_units)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_has_each_supported_version() {
        for minor in Version::MINORS {
            for (section, name) in [("kubeletConfiguration", "maxPods"), ("apiServer", "profiling")]
            {
                let row = ROWS.iter().find(|row| (row.section, row.name) == (section, name));
                assert!(row.unwrap().minors.contains(&minor), "run `make schema` for v1.{minor}");
            }
        }
    }

    #[test]
    fn durations_are_those_of_go() {
        assert!(["0", "90s", "1h30m", "-1.5ms"].into_iter().all(is_duration));
        assert!(!["", "90", "1d", "h", "1h30", "1 h"].into_iter().any(is_duration));
    }
}
