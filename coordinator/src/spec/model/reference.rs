//! The fields, flags and feature gates that each minor version of Kubernetes has, and the check of
//! settings against them. `make schema` generates the table from the sources of Kubernetes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use quorate_proto::Version;
use serde_json::{Map, Value};

use crate::spec::parser::report::Report;
use crate::spec::parser::shape::nearest;

/// Sections beside those that have the names of their fields in cluster.yaml.
const ADMISSION_PLUGINS: &str = "admissionPlugins";
const API_VERSIONS: &str = "apiVersions";
const GATES: &str = "featureGates";
/// The type of its rows is the only value of the gate.
const LOCKED_GATES: &str = "lockedGates";

/// By section: a plan reads that of the kubelet for each node.
static ROWS: LazyLock<BTreeMap<&str, Vec<Row>>> = LazyLock::new(|| {
    let mut sections: BTreeMap<&str, Vec<Row>> = BTreeMap::new();
    for row in include_str!("kubernetes.txt").lines().filter_map(Row::parse) {
        sections.entry(row.section).or_default().push(row);
    }
    sections
});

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
pub(in crate::spec) struct Section {
    pub(in crate::spec) name: &'static str,
    pub(in crate::spec) version: Version,
}

impl Section {
    /// Checks a configuration field by field. kubeadm would drop unknown fields with a warning.
    pub(in crate::spec) fn check_fields(
        self,
        path: &str,
        fields: &Map<String, Value>,
        report: &mut Report,
    ) {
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
            ("duration", Value::String(text)) if seconds(text).is_some() => {}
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
    pub(in crate::spec) fn check_flag(
        self,
        path: &str,
        name: &str,
        value: &str,
        report: &mut Report,
    ) {
        let Some(kind) = self.kind_of(path, "flag", name, report) else { return };
        let is_valid = match kind {
            "boolean" => boolean(value).is_some(),
            "duration" => seconds(value).is_some(),
            "integer" => value.parse::<i64>().is_ok(),
            _ => true,
        };
        if !is_valid {
            wrong_type(path, &format!("{value:?}"), kind, report);
        }
    }

    /// Returns the names that only earlier versions have.
    pub(in crate::spec) fn removed(self) -> BTreeSet<String> {
        let removed = self.rows().filter(|row| *row.minors.end() < self.version.minor);
        removed.map(|row| row.name.to_owned()).collect()
    }

    fn rows(self) -> impl Iterator<Item = &'static Row> {
        ROWS.get(self.name).into_iter().flatten()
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

/// Returns the name, the type and the minor versions of each setting in a section.
pub(in crate::spec) fn settings(
    section: &str,
) -> impl Iterator<Item = (&'static str, &'static str, &'static RangeInclusive<u16>)> {
    let rows = ROWS.get(section).into_iter().flatten();
    rows.map(|row| (row.name, row.kind, &row.minors))
}

/// Checks the name of a feature gate, and that it can have this value.
pub(in crate::spec) fn check_gate(
    path: &str,
    (gate, on): (&str, bool),
    version: Version,
    report: &mut Report,
) {
    Section { name: GATES, version }.kind_of(path, "feature gate", gate, report);
    let is_it = |row: &&Row| row.name == gate && row.minors.contains(&version.minor);
    let locked = Section { name: LOCKED_GATES, version }.rows().find(is_it);
    if let Some(Row { kind, .. }) = locked.filter(|row| row.kind != on.to_string()) {
        let message = format!("the feature gate {gate} is always {kind} in v1.{}", version.minor);
        report.error(path, message, "remove it");
    }
}

pub(in crate::spec) fn check_admission_plugin(
    path: &str,
    name: &str,
    version: Version,
    report: &mut Report,
) {
    Section { name: ADMISSION_PLUGINS, version }.kind_of(path, "admission plugin", name, report);
}

/// Checks an item of `--runtime-config`, `GROUP/VERSION[/RESOURCE][=BOOLEAN]`. The API server ignores
/// an unknown group, and exits at an unknown version of a known one.
pub(in crate::spec) fn check_api_version(
    path: &str,
    item: &str,
    version: Version,
    report: &mut Report,
) {
    let mut parts = item.split('=').next().unwrap_or_default().trim().split('/');
    let (Some(group), Some(named)) = (parts.next(), parts.next()) else { return };
    let section = Section { name: API_VERSIONS, version };
    let rows = section.rows().filter(|row| row.minors.contains(&version.minor));
    let known =
        Vec::from_iter(rows.filter_map(|it| it.name.strip_prefix(group)?.strip_prefix('/')));
    if !known.is_empty() && !known.contains(&named) {
        let message = format!("Kubernetes v1.{} has no API {group}/{named}", version.minor);
        report.error(path, message, format!("remove it; {group} has {}", known.join(", ")));
    }
}

/// Gives a value the type of its setting if only quotes differ: `maxPods: "110"`, or `cpu: 1` for a
/// text. kubeadm rejects both.
pub(in crate::spec) fn convert(section: &str, name: &str, value: &mut Value) {
    let kind = |name: &str| settings(section).find(|it| it.0 == name).map(|it| it.1);
    let converted = match (kind(name), &mut *value) {
        (Some("mapping"), Value::Object(fields)) => {
            let any = Some(format!("{name}.*")).filter(|any| kind(any).is_some());
            for (key, value) in fields {
                convert(section, &any.clone().unwrap_or_else(|| format!("{name}.{key}")), value);
            }
            None
        }
        (Some("list"), Value::Array(items)) => {
            items.iter_mut().for_each(|item| convert(section, &format!("{name}[]"), item));
            None
        }
        (Some("integer" | "number"), Value::String(text)) => text.parse().ok().map(Value::Number),
        (Some("boolean"), Value::String(text)) => text.to_lowercase().parse().ok().map(Value::Bool),
        (Some("string"), Value::Number(number)) => Some(number.to_string().into()),
        (Some("duration"), Value::Number(number)) => {
            (number.as_u64() == Some(0)).then(|| "0s".into())
        }
        _ => None,
    };
    if let Some(converted) = converted {
        *value = converted;
    }
}

/// Returns the value of a text that Go's `strconv.ParseBool` accepts.
pub(in crate::spec) fn boolean(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "1" | "t" | "true" => Some(true),
        "0" | "f" | "false" => Some(false),
        _ => None,
    }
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

/// Returns the seconds of a text that Go's `time.ParseDuration` accepts.
pub(in crate::spec) fn seconds(text: &str) -> Option<f64> {
    const UNITS: [(&str, f64); 7] = [
        ("ns", 1e-9),
        ("us", 1e-6),
        ("µs", 1e-6),
        ("ms", 1e-3),
        ("s", 1.0),
        ("m", 60.0),
        ("h", 3600.0),
    ];
    let is_numeric = |letter: char| letter.is_ascii_digit() || letter == '.';
    let (mut rest, mut sum) = (text.trim_start_matches(['+', '-']), 0.0);
    if rest == "0" {
        return Some(sum);
    }
    loop {
        let (number, after) = rest.split_at(rest.find(|letter| !is_numeric(letter))?);
        let (unit, factor) = UNITS.iter().find(|(unit, _)| after.starts_with(unit))?;
        sum = number.parse::<f64>().ok()?.mul_add(*factor, sum);
        rest = after.strip_prefix(unit)?;
        if rest.is_empty() {
            return Some(if text.starts_with('-') { -sum } else { sum });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_has_each_supported_version() {
        for minor in Version::MINORS {
            for (section, name) in [("kubeletConfiguration", "maxPods"), ("apiServer", "profiling")]
            {
                let row = ROWS[section].iter().find(|row| row.name == name);
                assert!(row.unwrap().minors.contains(&minor), "run `make schema` for v1.{minor}");
            }
        }
    }

    #[test]
    fn durations_are_those_of_go() {
        let found = ["0", "90s", "1h30m", "-1.5s"].map(seconds);
        assert_eq!(found, [0.0, 90.0, 5400.0, -1.5].map(Some));
        assert_eq!(["", "90", "1d", "h", "1h30", "1 h"].map(seconds), [None; 6]);
    }
}
