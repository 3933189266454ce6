//! The minor versions of Kubernetes: the default release of each, and its end of life.

use jiff::civil::{Date, date};
use jiff::tz::TimeZone;
use quorate_proto::Version;

/// Each minor version, its default patch version in docs/reference/platforms.md, and its end of life
/// according to <https://kubernetes.io/releases/>.
const RELEASES: [(u16, u16, Date); 9] = [
    (30, 14, date(2025, 7, 15)),
    (31, 4, date(2025, 11, 11)),
    (32, 3, date(2026, 2, 28)),
    (33, 13, date(2026, 6, 28)),
    (34, 3, date(2026, 10, 27)),
    (35, 12, date(2027, 2, 28)),
    (36, 8, date(2027, 6, 28)),
    (37, 4, date(2027, 10, 28)),
    // The date follows from the 14 months for which upstream maintains a release.
    (38, 0, date(2028, 2, 28)),
];
/// Upstream fixes only critical faults in the last two months.
const WARNING_S: i64 = 60 * 86_400;

/// Returns the default release of the newest supported minor version up to this one.
pub(crate) fn default_release(up_to: u16) -> Version {
    let [oldest, ..] = RELEASES;
    let (minor, patch, _) = RELEASES.into_iter().rfind(|it| it.0 <= up_to).unwrap_or(oldest);
    Version { major: 1, minor, patch }
}

/// Returns the warning for a version whose end of life has passed, or is near.
pub(crate) fn end_of_life(version: Version, now_s: i64) -> Option<String> {
    let (minor, _, day) = RELEASES.into_iter().find(|it| it.0 == version.minor)?;
    let left_s = day.to_zoned(TimeZone::UTC).ok()?.timestamp().as_second() - now_s;
    let (verb, gets) = if left_s > 0 { ("reaches", "then gets") } else { ("reached", "gets") };
    (left_s <= WARNING_S).then(|| {
        format!(
            "Kubernetes v1.{minor} {verb} its end of life on {day}, and {gets} no security fixes"
        )
    })
}

/// Returns the remedy for [`end_of_life`].
pub(in crate::spec) fn successor_hint(now_s: i64) -> String {
    let mut releases = Version::MINORS.map(default_release);
    match releases.find(|it| end_of_life(*it, now_s).is_none()) {
        Some(Version { minor, .. }) => format!(
            "use v1.{minor} or newer; `quorate upgrade` takes a running cluster there, one minor \
             version at a time"
        ),
        None => "install a newer quorate, which supports newer versions of Kubernetes".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(day: &str) -> i64 {
        format!("{day}T12:00:00Z").parse::<jiff::Timestamp>().unwrap().as_second()
    }

    #[test]
    fn each_supported_minor_has_a_default_release() {
        assert!(Version::MINORS.eq(RELEASES.map(|it| it.0)));
        let page = include_str!("../../../../docs/reference/platforms.md");
        for version in Version::MINORS.map(default_release) {
            assert!(page.contains(&format!("| {version} |")), "{version}");
        }
    }

    #[test]
    fn warning_starts_60_days_before_the_end() {
        let on = |day| end_of_life("v1.36.0".parse().unwrap(), second(day));
        assert_eq!(on("2027-04-28"), None);
        assert!(on("2027-04-29").unwrap().contains("reaches"));
        assert!(on("2027-06-28").unwrap().contains("reached"));
    }

    #[test]
    fn hint_names_a_version_that_is_maintained() {
        assert!(successor_hint(second("2027-05-01")).starts_with("use v1.37 "));
        assert!(successor_hint(second("2028-03-01")).starts_with("install a newer quorate"));
    }
}
