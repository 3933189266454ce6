//! The window in which `quorate serve --maintain` updates and reboots nodes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use jiff::civil::{Date, Time, Weekday};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _};
use quorate_proto::parse_duration;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::spec::parser::report::Report;

const PATH: &str = "spec.maintenance.rebootWindow";
const ZONES: &str = "/usr/share/zoneinfo";
/// The service looks at the cluster every five minutes, and must not miss a window.
const LENGTHS: std::ops::RangeInclusive<Duration> =
    Duration::from_mins(15)..=Duration::from_hours(24);
const DAYS: [(&str, Weekday); 7] = [
    ("monday", Weekday::Monday),
    ("tuesday", Weekday::Tuesday),
    ("wednesday", Weekday::Wednesday),
    ("thursday", Weekday::Thursday),
    ("friday", Weekday::Friday),
    ("saturday", Weekday::Saturday),
    ("sunday", Weekday::Sunday),
];

/// The settings of `quorate serve --maintain`.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(in crate::spec) struct Maintenance {
    /// When nodes reboot that have a new kernel or the file /run/reboot-required. Default: never.
    reboot_window: Option<Window>,
    /// The updates of the operating system that nodes install in that window. Default: none.
    update: Option<UpdateClass>,
}

/// Which updates of the operating system are installed.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, clap::ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum UpdateClass {
    Security,
    All,
}

impl UpdateClass {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Security => "security",
            Self::All => "all",
        }
    }
}

/// A weekly or daily period.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Window {
    /// The days on which it opens, such as Sat. Default: every day.
    days: Option<Vec<String>>,
    /// The time at which it opens, such as 02:00.
    #[schemars(required)]
    start: Option<String>,
    /// How long reboots may start, from 15m to 24h. Default: 4h.
    duration: Option<String>,
    /// The time zone of days and start, such as Europe/Berlin. Default: UTC.
    time_zone: Option<String>,
}

/// The period in which reboots may start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RebootWindow {
    days: Vec<Weekday>,
    start: Time,
    length: Duration,
    zone: TimeZone,
    pub(crate) update: Option<UpdateClass>,
}

impl RebootWindow {
    /// Returns whether the window is open at a time, in seconds since 1970.
    pub fn is_open(&self, now_s: i64) -> bool {
        let Ok(now) = Timestamp::from_second(now_s) else { return false };
        let today = self.zone.to_datetime(now).date();
        let contains = |day: Date| {
            // A time that the change to summer time skips is moved behind the gap.
            let start = self.zone.to_timestamp(day.to_datetime(self.start)).ok();
            let since = start.and_then(|start| Duration::try_from(now.duration_since(start)).ok());
            self.days.contains(&day.weekday()) && since.is_some_and(|it| it < self.length)
        };
        // It may have opened before midnight, and a day may have 23 hours.
        (0..=2).filter_map(|back: i32| today.checked_sub(back.days()).ok()).any(contains)
    }
}

/// Returns `None` if nodes do not reboot by themselves, or after reporting an error.
pub(in crate::spec) fn reboot_window(
    file: &Maintenance,
    report: &mut Report,
) -> Option<Box<RebootWindow>> {
    if file.update.is_some() && file.reboot_window.is_none() {
        let hint = "add rebootWindow, such as {days: [Sat], start: '02:00'}";
        report.error("spec.maintenance.update", "updates need a window", hint);
    }
    let Window { days, start, duration, time_zone } = file.reboot_window.as_ref()?;
    let days = weekdays(days.as_deref(), report);
    let start = start.as_ref().and_then(|text| {
        let time = Time::strptime("%H:%M", text).ok();
        let time = time.ok_or_else(|| format!("{text:?} is no time of day"));
        report.parsed(&format!("{PATH}.start"), time, "write hours and minutes, such as '02:00'")
    });

    let path = format!("{PATH}.duration");
    let text = report.or(&path, duration.clone(), "4h".to_owned());
    let length = parse_duration(&text).ok().filter(|it| LENGTHS.contains(it));
    let length = length.ok_or_else(|| format!("{text:?} is no duration from 15m to 24h"));
    let length = report.parsed(&path, length, "write a number with its unit, such as 4h or 90m");

    let path = format!("{PATH}.timeZone");
    let name = report.or(&path, time_zone.clone(), "UTC".to_owned());
    let zone = zone(&name).ok_or_else(|| format!("{ZONES} has no time zone {name:?}"));
    let hint = "write a name of `timedatectl list-timezones`, and install the package tzdata";
    let zone = report.parsed(&path, zone, hint);
    Some(Box::new(RebootWindow {
        days,
        start: start?,
        length: length?,
        zone: zone?,
        update: file.update,
    }))
}

fn weekdays(names: Option<&[String]>, report: &mut Report) -> Vec<Weekday> {
    let path = format!("{PATH}.days");
    let Some(names) = names else {
        report.default(&path, "every day");
        return DAYS.map(|(_, day)| day).into();
    };
    if names.is_empty() {
        report.error(&path, "the window never opens", "name a day, or remove days for every day");
    }
    let day = |(index, name): (usize, &String)| {
        let lower = name.to_ascii_lowercase();
        let found = DAYS.iter().find(|(day, _)| *day == lower || day.get(..3) == Some(&lower));
        let found = found.map(|(_, day)| *day).ok_or_else(|| format!("{name:?} is no weekday"));
        report.parsed(&format!("{path}[{index}]"), found, "write days such as [Sat, Sun]")
    };
    names.iter().enumerate().filter_map(day).collect()
}

fn zone(name: &str) -> Option<TimeZone> {
    if name == "UTC" {
        return Some(TimeZone::UTC);
    }
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/_+-".contains(letter);
    if name.starts_with('/') || !name.chars().all(is_plain) {
        return None;
    }
    TimeZone::tzif(name, &fs::read(Path::new(ZONES).join(name)).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{Problems, parse};

    fn window(fields: &str) -> Result<RebootWindow, Problems> {
        let text = format!("{}  maintenance: {{rebootWindow: {{{fields}}}}}\n", crate::cli::SPEC);
        Ok(*parse(&text, "cluster.yaml", Path::new(""))?.spec.reboot_window.unwrap())
    }

    fn open(window: &RebootWindow, times: [&str; 4]) -> [bool; 4] {
        times.map(|it| window.is_open(it.parse::<Timestamp>().unwrap().as_second()))
    }

    #[test]
    fn window_lasts_beyond_midnight() {
        let window = window("days: [Sat], start: 23:00, duration: 2h").unwrap();
        let edges =
            ["2027-01-02T22:59Z", "2027-01-02T23:00Z", "2027-01-03T00:59Z", "2027-01-03T01:00Z"];
        assert_eq!(open(&window, edges), [false, true, true, false]);
        let days =
            ["2027-01-01T23:30Z", "2027-01-02T00:30Z", "2027-01-03T23:30Z", "2027-01-09T23:30Z"];
        assert_eq!(open(&window, days), [false, false, false, true]);
    }

    #[test]
    fn window_follows_summer_time() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let window = RebootWindow { zone, ..window("start: '02:30', duration: 15m").unwrap() };
        // There is no 02:30 on 28 March.
        let times =
            ["2027-03-27T01:30Z", "2027-03-28T01:30Z", "2027-03-29T00:30Z", "2027-03-29T01:30Z"];
        assert_eq!(open(&window, times), [true, true, true, false]);
    }

    #[test]
    fn invalid_window_names_its_field() {
        for (fields, path) in [
            ("start: '25:00'", "start"),
            ("start: '02:00', days: []", "days"),
            ("start: '02:00', days: [Sat, Caturday]", "days[1]"),
            ("start: '02:00', duration: 5m", "duration"),
            ("start: '02:00', duration: 2d", "duration"),
            ("start: '02:00', timeZone: Europe/Atlantis", "timeZone"),
            ("start: '02:00', timeZone: ../zoneinfo/UTC", "timeZone"),
        ] {
            let Problems(problems) = window(fields).unwrap_err();
            let path = format!("{PATH}.{path}");
            assert!(problems.iter().any(|it| it.path == path), "{fields}: {problems:?}");
        }
        assert!(window("days: [Sat]").is_err());
    }
}
