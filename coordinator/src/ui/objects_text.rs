//! The output of `quorate backup diff` and `quorate backup get`.

use std::collections::BTreeMap;

use quorate_proto::backup_objects::{Change, ObjectName};
use serde::Serialize;

use super::table;
use crate::spec::first_few;

/// The lines of a list are printed as they arrive, so its columns have fixed widths.
pub(crate) const HEADING: &str = "CHANGE   NAMESPACE        OBJECT\n";
const MOST_FIELDS: usize = 5;
const MOST_NAMES: usize = 8;
const MOST_NAMESPACES: usize = 20;

/// Returns the line for one difference.
pub(crate) fn change(change: Change, object: &ObjectName, fields: &[String]) -> String {
    let namespace = object.namespace.as_deref().unwrap_or("-");
    let fields = if fields.is_empty() {
        String::new()
    } else {
        format!(" ({})", first_few(fields, MOST_FIELDS))
    };
    format!("{change:<8} {namespace:<16} {object}{fields}\n")
}

/// The numbers of objects that differ from a backup.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(crate) struct Counts {
    deleted: u64,
    changed: u64,
    created: u64,
}

impl Counts {
    pub(crate) fn add(&mut self, change: Change) {
        match change {
            Change::Deleted => self.deleted += 1,
            Change::Created => self.created += 1,
            Change::Changed => self.changed += 1,
        }
    }

    pub(crate) fn total(self) -> u64 {
        self.deleted + self.changed + self.created
    }

    /// Returns the last line of `quorate backup diff`.
    pub(crate) fn line(self, backup: &str, unread: usize) -> String {
        let Self { deleted, changed, created } = self;
        let unread =
            if unread == 0 { String::new() } else { format!("; {unread} of the resources unread") };
        format!(
            "since backup {backup}: {deleted} deleted, {changed} changed, {created} created{unread}\n"
        )
    }
}

/// Returns what a restore would undo in each namespace, beginning with the largest numbers.
pub(crate) fn undone(namespaces: &BTreeMap<Option<String>, Counts>) -> String {
    if namespaces.is_empty() {
        return "the restore undoes no change that `quorate backup diff` lists\n".to_owned();
    }
    let mut sorted = Vec::from_iter(namespaces);
    sorted.sort_by_key(|(_, counts)| std::cmp::Reverse(counts.total()));
    let mut rows = vec![["NAMESPACE", "RECREATES", "REVERTS", "DELETES"].map(str::to_owned)];
    let (shown, others) = sorted.split_at(sorted.len().min(MOST_NAMESPACES));
    for (namespace, Counts { deleted, changed, created }) in shown {
        let namespace = namespace.as_deref().unwrap_or("(cluster)").to_owned();
        rows.push([namespace, deleted.to_string(), changed.to_string(), created.to_string()]);
    }
    if !others.is_empty() {
        let sum = |count: fn(&Counts) -> u64| {
            others.iter().map(|(_, counts)| count(counts)).sum::<u64>().to_string()
        };
        let name = format!("({} more)", others.len());
        rows.push([
            name,
            sum(|counts| counts.deleted),
            sum(|counts| counts.changed),
            sum(|counts| counts.created),
        ]);
    }
    format!(
        "the restore changes these numbers of objects, which `quorate backup diff` lists:\n{}",
        table(&rows, 1..4)
    )
}

/// The remarks of `quorate backup get`, grouped by their text. Warnings come last.
#[derive(Debug, Default)]
pub(crate) struct Notes(BTreeMap<(bool, String), Subjects>);

#[derive(Debug, Default)]
struct Subjects {
    first: Vec<String>,
    others: u64,
}

impl Notes {
    pub(crate) fn add(&mut self, about: String, text: String, needs_action: bool) {
        let subjects = self.0.entry((needs_action, text)).or_default();
        // The reader has to find each object that needs a manual step.
        if needs_action || subjects.first.len() < MOST_NAMES {
            subjects.first.push(about);
        } else {
            subjects.others += 1;
        }
    }

    pub(crate) fn text(&self) -> String {
        let paragraph =
            |((needs_action, text), Subjects { first, others }): (&(bool, String), &Subjects)| {
                let (level, separator) =
                    if *needs_action { ("warning", "\n  ") } else { ("note", ", ") };
                let others =
                    if *others == 0 { String::new() } else { format!(" and {others} more") };
                format!("{level}: {text}\n  {}{others}\n", first.join(separator))
            };
        self.0.iter().map(paragraph).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_are_shortened() {
        let (mut namespaces, mut notes) = (BTreeMap::new(), Notes::default());
        for number in 0..22 {
            let counts = Counts { deleted: number, changed: 1, created: 2 };
            namespaces.insert((number < 21).then(|| format!("team-{number}")), counts);
            notes.add(format!("pod/web-{number}"), "left out".to_owned(), false);
        }
        notes.add("job.batch/import".to_owned(), "suspended".to_owned(), true);
        insta::assert_snapshot!(undone(&namespaces) + &notes.text());
    }
}
