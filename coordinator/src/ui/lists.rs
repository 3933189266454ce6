//! Long lists of nodes, summed up. JSON has each node.

use super::plural;

/// The most entries of one kind that a report lists.
const FEW: usize = 10;
/// The most characters of a line that lists nodes.
const LONGEST: usize = 1_200;

/// Joins entries that end with a line break: the first few, and the number of the other nodes.
pub(super) fn few(entries: impl IntoIterator<Item = String>) -> String {
    let mut entries = entries.into_iter();
    let text: String = entries.by_ref().take(FEW).collect();
    match entries.count() {
        0 => text,
        more => {
            let indent = text.len() - text.trim_start().len();
            format!("{text}{:indent$}and {}; -o json lists all\n", "", plural(more, "more node"))
        }
    }
}

/// Returns a reason without the middle of each line that is an overlong list.
pub(crate) fn abridged(reason: &str) -> String {
    let line = |line: &str| {
        // Entries such as `cp-1 (no route, timed out)` contain commas themselves.
        let separator = if line.matches("), ").count() > FEW { "), " } else { ", " };
        let entries = Vec::from_iter(line.split_inclusive(separator));
        match entries.split_at_checked(FEW / 2) {
            Some((first, [omitted @ .., last])) if line.len() > LONGEST && omitted.len() > FEW => {
                format!("{}{} more, {last}", first.concat(), omitted.len())
            }
            Some(_) | None => line.to_owned(),
        }
    };
    reason.split_inclusive('\n').map(line).collect()
}

/// Returns names as ranges, such as `cp-[1-3]` and `worker-[01-50]`.
pub(super) fn ranges<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    // The part before the number, the first number, and the last one, as written.
    let mut runs: Vec<(&str, &str, &str)> = Vec::new();
    for name in names {
        let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
        let number = name.strip_prefix(stem).unwrap_or_default();
        match runs.last_mut() {
            Some((before, _, last)) if *before == stem && follows(last, number) => *last = number,
            Some(_) | None => runs.push((stem, number, number)),
        }
    }
    let shown = runs.iter().map(|(stem, first, last)| {
        if first == last { format!("{stem}{first}") } else { format!("{stem}[{first}-{last}]") }
    });
    shown.collect()
}

fn follows(last: &str, number: &str) -> bool {
    let next = last.parse::<u64>().ok().and_then(|last| last.checked_add(1));
    next.is_some_and(|next| format!("{next:0width$}", width = last.len()) == number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_lists_are_shortened() {
        let reason = |count| {
            let nodes = Vec::from_iter((1..=count).map(|it| format!("w-{it} (refused, twice)")));
            format!("unreachable: {}\nhint: start it", nodes.join(", "))
        };
        assert_eq!(abridged(&reason(20)), reason(20));
        let entries = |count| few((1..=count).map(|it| format!("  w-{it}\n")));
        assert_eq!(entries(FEW).lines().count(), FEW);
        insta::assert_snapshot!(entries(5_000) + &abridged(&reason(5_000)));
    }
}
