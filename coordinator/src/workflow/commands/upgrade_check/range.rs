//! The ranges of versions in the `kubeVersion` of a chart. Helm's syntax has alternatives, hyphens
//! and spaces, which that of Cargo lacks.

use quorate_proto::Version;

type Release = [u32; 3];

/// Returns whether a range has a version; `None` if it cannot be read.
pub(super) fn contains(range: &str, version: Version) -> Option<bool> {
    let version = [version.major, version.minor, version.patch].map(u32::from);
    let mut found = false;
    for alternative in range.split("||") {
        let text = match alternative.split_once(" - ") {
            Some((from, to)) => format!(">={from} <={to}"),
            None => alternative.to_owned(),
        };
        let (mut operator, mut holds) = (String::new(), true);
        for word in text.split([' ', ',']).filter(|word| !word.is_empty()) {
            let bound = word.trim_start_matches(['<', '>', '=', '!', '~', '^']);
            operator.push_str(word.strip_suffix(bound)?);
            if !bound.is_empty() {
                holds &= compare(version, &std::mem::take(&mut operator), bound)?;
            }
        }
        found |= holds;
    }
    Some(found)
}

fn compare(version: Release, operator: &str, bound: &str) -> Option<bool> {
    let bound = bound.trim_start_matches('v');
    let (numbers, suffix) = bound.split_once('-').unwrap_or((bound, ""));
    let given = numbers.split(['.', '+']).take(3).take_while(|it| !["x", "X", "*"].contains(it));
    let given: Vec<u32> = given.map(|it| it.parse().ok()).collect::<Option<_>>()?;
    let own = |count: usize| version.get(..count.min(given.len()));
    let order = own(3)?.cmp(&given);
    // A release is later than its own prereleases.
    let is_later = order.is_gt() || (order.is_eq() && given.len() == 3 && !suffix.is_empty());
    let shares = |count: usize| own(count) == given.get(..count.min(given.len()));
    Some(match operator {
        "" | "=" => order.is_eq(),
        "!=" => order.is_ne(),
        ">" => is_later,
        ">=" | "=>" => order.is_ge(),
        "<" => order.is_lt(),
        "<=" | "=<" => !is_later,
        "~" | "~>" => order.is_ge() && shares(2),
        "^" => order.is_ge() && shares(1),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_charts() {
        let has = |range| contains(range, "v1.34.3".parse().unwrap());
        for range in [
            ">=1.21.0-0",
            ">= 1.30.0-0 < 1.35.0-0",
            "^1.8",
            "1.30 - 1.34",
            "1.34.x",
            "<1.2 || ~v1.34.1",
            "*",
            "<=1.34",
        ] {
            assert_eq!(has(range), Some(true), "{range}");
        }
        for range in [
            ">=1.25.0-0, <1.34.0-0",
            "~1.33.0",
            "1.30.0 - 1.34.2",
            ">1.34",
            "!=1.34.3",
            "<=1.34.3-0",
        ] {
            assert_eq!(has(range), Some(false), "{range}");
        }
        assert_eq!(has("newest"), None);
    }
}
