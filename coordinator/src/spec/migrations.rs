//! The defaults that releases have changed, and how a running cluster keeps its previous values.
//!
//! The checks know only today's defaults. A record states its [`Edition`], and is read as if its
//! text had the previous values of all later rows. docs/development/architecture.md says how to
//! add a row.

use quorate_proto::{Backup, Diagnostic};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::parser::yaml;

/// A default that has changed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ChangedDefault {
    /// The name in messages, such as "graceful shutdown".
    name: &'static str,
    /// What the new default does, and why. A plan prints it.
    why: &'static str,
    /// What the previous values cannot undo once the default is applied.
    irreversible: Option<&'static str>,
    /// The fields with their previous values in YAML. The check of each field reports its default
    /// under the same path.
    previous: &'static [(&'static str, &'static str)],
    /// A file with one of these fields, or with `FIELD: VALUE`, must not have those of `previous`.
    unless: &'static [&'static str],
}

/// Records store how many of these rows they have, so rows are only appended.
const TABLE: &[ChangedDefault] = &[
    ChangedDefault {
        name: "graceful shutdown",
        why: "kubelets restart, and then delay a power-off by up to 30 s, so that pods terminate in \
              order",
        irreversible: None,
        previous: &[("spec.kubeadm.kubeletConfiguration.shutdownGracePeriod", "0s")],
        unless: &[],
    },
    ChangedDefault {
        name: "reserved memory",
        why: "kubelets restart, and then keep 512Mi from pods, so that full memory does not stop \
              the node",
        irreversible: None,
        previous: &[("spec.kubeadm.kubeletConfiguration.systemReserved.memory", "'0'")],
        unless: &[],
    },
    ChangedDefault {
        name: "hourly backup",
        why: "nodes back up every hour instead of every day, so that a restore loses at most an hour",
        irreversible: None,
        previous: &[("spec.backup.schedule", "daily"), ("spec.backup.keep", "{daily: 7}")],
        unless: &["spec.etcd.external.endpoints"],
    },
    ChangedDefault {
        name: "encryption of Secrets",
        why: "API servers restart twice, and write all Secrets again; then etcd is defragmented and \
              backed up, so that its database has none as plain text",
        irreversible: Some("API servers need the key from then on"),
        previous: &[("spec.encryption", "none")],
        unless: &["spec.encryption", "spec.hardening: cis"],
    },
    ChangedDefault {
        name: "Pod Security",
        why: "API servers restart, and then reject pods that could take over a node; the namespaces \
              that have such pods get a label that exempts them first",
        irreversible: None,
        previous: &[("spec.podSecurity", "none")],
        unless: &[],
    },
    ChangedDefault {
        name: "verification of kubelets",
        why: "kubelets restart with certificates of the cluster's CA, and then API servers verify them, \
              so that no other machine can intercept logs or exec",
        irreversible: None,
        previous: &[("spec.verifyKubelets", "false")],
        unless: &["spec.hardening: cis"],
    },
    ChangedDefault {
        name: "enforcement of NetworkPolicy",
        why: "kube-router runs on each node, because flannel ignores these policies; it accepts the traffic of \
              pods before the node's own rules of iptables or ufw",
        irreversible: None,
        previous: &[("spec.network.networkPolicy", "none")],
        unless: &[],
    },
    ChangedDefault {
        name: "failover",
        why: "kube-proxy restarts, and load balancers reload; the control planes then take a machine out of service that is \
              silent for 2 s, and its Deployments get new pods after about a minute instead of six",
        irreversible: None,
        previous: &[("spec.failover", "none")],
        unless: &[],
    },
];

/// The number of changed defaults that a specification has. Releases up to 0.5.0 had none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Edition(usize);

impl Edition {
    pub(crate) const CURRENT: Self = Self(TABLE.len());

    /// Returns all editions, the newest first.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..=TABLE.len()).rev().map(Self)
    }

    /// Returns the number of the earliest edition that has all these defaults, as backups store it.
    pub(super) fn needed_for(defaults: &[(String, String)]) -> Option<usize> {
        TABLE.iter().rposition(|row| row.is_among(defaults)).map(|row| row + 1)
    }

    /// Returns the edition with the number that a backup has stored.
    pub(crate) fn of_backup(backup: &Backup) -> Self {
        Self(backup.edition.unwrap_or_default())
    }

    pub(crate) fn is_first(&self) -> bool {
        self.0 == 0
    }

    /// Returns the rows that this edition lacks, and `newer` has.
    pub(super) fn until(self, newer: Self) -> impl Iterator<Item = &'static ChangedDefault> {
        TABLE.iter().take(newer.0).skip(self.0)
    }

    /// Returns the rows of this edition that a cluster.yaml turns off, and that cannot be undone.
    pub(super) fn postponed_in(
        self,
        document: &Value,
    ) -> impl Iterator<Item = &'static ChangedDefault> {
        Self(0).until(self).filter(|row| row.irreversible.is_some() && row.is_off_in(document))
    }

    /// Adds the previous values of this edition to a cluster.yaml, wherever it has no value.
    pub(crate) fn state_in(self, document: &mut Value) {
        for row in self.until(Self::CURRENT) {
            if row.unless.iter().all(|field| !states(document, field)) {
                row.previous.iter().for_each(|(path, value)| fill(document, path, value));
            }
        }
    }
}

impl ChangedDefault {
    /// Returns whether a file gets this default. `defaults` are those that its checks have reported.
    pub(super) fn is_among(&self, defaults: &[(String, String)]) -> bool {
        self.previous.iter().any(|(path, _)| defaults.iter().any(|(unset, _)| unset == path))
    }

    /// Returns whether a cluster.yaml states the previous values.
    fn is_off_in(&self, document: &Value) -> bool {
        self.previous
            .iter()
            .all(|(path, value)| value_at(document, path) == Some(&yaml::value(value)))
    }

    /// Returns the explanation for a plan that brings this default to a running cluster.
    pub(crate) fn announcement(&self) -> Diagnostic {
        let Self { name, why, irreversible, .. } = self;
        let lasting = irreversible.map(|what| format!("; this cannot be undone: {what}"));
        let message = format!("{name} is a new default: {why}{}", lasting.unwrap_or_default());
        let hint = format!("to keep the previous behaviour, set {} in cluster.yaml", self.lines());
        Diagnostic::new("new-default", message).hint(hint)
    }

    fn lines(&self) -> String {
        let lines = self.previous.iter().map(|(path, value)| format!("`{path}: {value}`"));
        Vec::from_iter(lines).join(" and ")
    }
}

/// Returns a sentence for each safe default that a cluster.yaml turns off with its previous values.
pub(crate) fn turned_off(document: &Value) -> Vec<String> {
    let rows = TABLE.iter().filter(|row| row.is_off_in(document));
    rows.map(|row| {
        format!(
            "no {}, as in the existing cluster: {} turns this safe default off",
            row.name,
            row.lines()
        )
    })
    .collect()
}

fn states(document: &Value, field: &str) -> bool {
    match field.split_once(": ") {
        Some((path, wanted)) => value_at(document, path).is_some_and(|value| value == wanted),
        None => value_at(document, field).is_some(),
    }
}

fn value_at<'a>(document: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').try_fold(document, |value, key| value.get(key)).filter(|value| !value.is_null())
}

/// Sets a field unless it has a value. A section such as `backup: none` has no fields, and stays.
fn fill(document: &mut Value, path: &str, previous: &str) {
    let field = path.split('.').try_fold(document, |value, key| {
        if value.is_null() {
            *value = Map::new().into();
        }
        Some(value.as_object_mut()?.entry(key).or_insert(Value::Null))
    });
    let is_unset = |value: &Value| value.is_null() || value.as_object().is_some_and(Map::is_empty);
    if let Some(field) = field.filter(|field| is_unset(field)) {
        *field = yaml::value(previous);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use serde_json::json;

    use super::*;
    use crate::cli::SPEC;
    use crate::spec::parse;

    #[test]
    fn each_row_undoes_a_default_of_the_checks() {
        let file =
            parse(&SPEC.replace("plugin: none", "plugin: flannel"), "cluster.yaml", Path::new(""))
                .unwrap();
        for (count, row) in TABLE.iter().enumerate() {
            let [without, with] = [count, count + 1].map(|rows| file.in_edition(Edition(rows)));
            let (without, with) = (without.unwrap(), with.unwrap());
            assert_ne!(without.spec, with.spec, "{}", row.name);
            assert_eq!(with.new_defaults(Edition(count)), [row]);
            assert!(!row.is_among(&without.defaults), "{}", row.name);
        }
    }

    #[test]
    fn encrypted_cluster_stays_encrypted() {
        for (line, key) in [("", None), ("encryption: {}", Some(1)), ("hardening: cis", Some(1))] {
            let file = parse(&format!("{SPEC}  {line}\n"), "cluster.yaml", Path::new("")).unwrap();
            assert_eq!(file.in_edition(Edition::default()).unwrap().spec.encryption, key, "{line}");
        }
    }

    #[test]
    fn edition_of_a_backup_brings_its_defaults_back() {
        let file = parse(SPEC, "cluster.yaml", Path::new("")).unwrap();
        let stored = Edition(file.spec.custom.edition.unwrap());
        let without = file.in_edition(Edition::default()).unwrap();
        assert_eq!((without.spec.encryption, without.spec.custom.edition), (None, None));
        assert_eq!(without.read_in(stored).unwrap().spec, file.spec);
    }

    #[test]
    fn stated_values_and_plain_sections_are_kept() {
        let mut document = json!({"a": {"set": 1, "empty": {}}, "plain": "none"});
        for path in ["a.set", "a.empty", "a.b.c", "plain.c"] {
            fill(&mut document, path, "7");
        }
        assert_eq!(document, json!({"a": {"set": 1, "empty": 7, "b": {"c": 7}}, "plain": "none"}));
    }
}
