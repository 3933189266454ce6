//! Parses the durations in the flags and settings of both programs.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

/// Why a text is not a duration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    #[error("a duration has numbers with the units s, m, h, d or w, such as 30m, 1h30m or 7d")]
    Malformed,
    #[error("a duration must be positive, such as 2h")]
    Negative,
}

/// Parses a duration such as `90s`, `1h30m`, `7d` or `PT2H`.
///
/// A day has 24 hours. Months and years are rejected, because their length varies.
pub fn parse_duration(text: &str) -> Result<Duration, DurationError> {
    let with_days = |_| text.parse::<Span>()?.to_duration(SpanRelativeTo::days_are_24_hours());
    // A span has a smaller range.
    let signed = text.parse::<SignedDuration>().or_else(with_days);
    signed.or(Err(DurationError::Malformed))?.try_into().or(Err(DurationError::Negative))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_of_both_programs_are_accepted() {
        for (text, seconds) in [
            ("0s", 0),
            ("090s", 90),
            ("+30m", 1_800),
            ("1h30m", 5_400),
            ("1h 30m", 5_400),
            ("1.5h", 5_400),
            ("2 hours", 7_200),
            ("PT2H", 7_200),
            ("1d12h", 129_600),
            ("7d", 604_800),
            ("1w", 604_800),
            ("4294967295h", 4_294_967_295 * 3_600),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
    }

    #[test]
    fn other_texts_are_rejected() {
        for text in ["", "1", "soon", "1mo", "1y", "99999999999999999999d"] {
            assert_eq!(parse_duration(text), Err(DurationError::Malformed), "{text}");
        }
        for text in ["-1h", "2d ago"] {
            assert_eq!(parse_duration(text), Err(DurationError::Negative), "{text}");
        }
    }
}
