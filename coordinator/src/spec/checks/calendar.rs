//! Recognises the form of a calendar event of systemd.time(7). Nodes check the rest with
//! `systemd-analyze calendar`.

const SHORTHANDS: [&str; 13] = [
    "minutely",
    "hourly",
    "daily",
    "weekly",
    "monthly",
    "quarterly",
    "semiannually",
    "semi-annually",
    "biannually",
    "bi-annually",
    "yearly",
    "annually",
    // systemd accepts its former spelling too.
    "anually",
];
const DAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// Whether a text is a shorthand or `[WEEKDAYS] [DATE] [TIME]`, with an optional time zone.
pub(in crate::spec) fn is_event(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let mut words = Vec::from_iter(text.split(' ').filter(|word| !word.is_empty()));
    if words.len() > 1 {
        words.pop_if(|zone| zone.starts_with(|first: char| first.is_ascii_alphabetic()));
    }
    if matches!(words[..], [word] if SHORTHANDS.contains(&word)) {
        return true;
    }
    let mut rest = words.iter().peekable();
    for is_part in [is_weekdays, is_date, is_time] {
        rest.next_if(|word| is_part(word));
    }
    !words.is_empty() && rest.next().is_none()
}

fn is_weekdays(word: &str) -> bool {
    let is_day = |name: &str| DAYS.iter().any(|day| *day == name || day.get(..3) == Some(name));
    word.trim_end_matches(',').replace("..", ",").split([',', '-']).all(is_day)
}

fn is_date(word: &str) -> bool {
    let seconds = word.strip_prefix('@').is_some_and(|it| it.parse::<u64>().is_ok());
    let parts = Vec::from_iter(word.split(['-', '~']));
    seconds || ((2..=3).contains(&parts.len()) && parts.iter().all(|it| is_chain(it, 2199)))
}

fn is_time(word: &str) -> bool {
    let parts = Vec::from_iter(word.split(':'));
    let mut limited = parts.iter().zip([23, 59, u32::MAX]);
    (2..=3).contains(&parts.len()) && limited.all(|(part, most)| is_chain(part, most))
}

/// Whether a text is `*`, or numbers as in `1,4..8/2`.
fn is_chain(text: &str, most: u32) -> bool {
    let is_number = |it: &str| it.parse().is_ok_and(|number: u32| number <= most);
    text == "*" || text.replace("..", ",").split([',', '/', '.']).all(is_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_of_systemd_are_accepted() {
        for text in [
            "Daily",
            "weekly Europe/Berlin",
            "Sat 02:00",
            "Mon..Fri,sunday 1,13:00/15 UTC",
            "Wed, 17:48",
            "*-*-* *:*:00/20",
            "Mon *-05~07/1",
            "2030-02..04-05 05:40:23.42",
        ] {
            assert!(is_event(text), "{text}");
        }
    }

    #[test]
    fn other_schedules_are_rejected() {
        for text in [
            "",
            "0 2 * * *",
            "*/5 * * * *",
            "@daily",
            "6h",
            "nightly",
            "daily 02:00",
            "25:00",
            "*:*/5",
        ] {
            assert!(!is_event(text), "{text}");
        }
    }
}
