//! The small parts of all pages. Texts of nodes and of users pass through [`clean`].

use std::collections::BTreeMap;
use std::fmt;

use askama::Template;
use askama::filters::HtmlSafe;
use quorate_proto::Redactor;
use quorate_proto::redact::{HIDDEN, names_secret};

use crate::manual::with_installed_paths;
use crate::ui::hints::Hints;
use crate::ui::lists::abridged;

/// Returns a text without secrets and control characters. The templates escape it.
pub(super) fn clean(text: &str) -> String {
    Redactor::default().text(text)
}

/// Returns labels or annotations as `key=value`.
pub(super) fn pairs(all: &BTreeMap<String, String>) -> Vec<String> {
    let pair = |(key, value): (&String, &String)| {
        clean(&format!("{key}={}", if names_secret(key) { HIDDEN } else { value }))
    };
    all.iter().map(pair).collect()
}

/// The meaning of a state, from the best to the worst. Each has a colour and a shape.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tone {
    Good,
    Busy,
    Unknown,
    Warn,
    Bad,
}

impl fmt::Display for Tone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Good => "good",
            Self::Busy => "busy",
            Self::Unknown => "unknown",
            Self::Warn => "warn",
            Self::Bad => "bad",
        })
    }
}

/// A state in a word, with its icon.
#[derive(Debug, Clone, Copy, Template)]
#[template(
    ext = "html",
    source = r##"<span class="badge {{ tone }}"><svg class="icon" aria-hidden="true"><use href="#{{ tone }}"/></svg>{{ word }}</span>"##
)]
pub(super) struct Badge {
    pub(super) tone: Tone,
    pub(super) word: &'static str,
}

impl HtmlSafe for Badge {}

impl Badge {
    pub(super) const UNKNOWN: Self = Self { tone: Tone::Unknown, word: "Unknown" };
}

/// A text of quorate, in which backticks enclose commands. They get the flags of the value `hints`,
/// so that a pasted one acts on this cluster.
#[derive(Debug, Clone, Default, Template)]
#[template(
    ext = "html",
    source = r#"{% for part in parts %}{% if loop.index0 % 2 == 0 %}{{ part }}{% else %}<code>
        {%- if let Ok(hints) = "hints"|value::<Hints> %}{{ hints.command(part) }}{% else %}{{ part }}{% endif -%}
        </code>{% endif %}{% endfor %}"#
)]
pub(super) struct Text {
    parts: Vec<String>,
}

impl HtmlSafe for Text {}

impl Text {
    pub(super) fn of(text: &str) -> Self {
        let text = clean(&with_installed_paths(&abridged(text.trim())));
        if text.matches('`').count() % 2 == 1 {
            return Self { parts: vec![text] };
        }
        Self { parts: text.split('`').map(str::to_owned).collect() }
    }
}

/// The time since an event. The script of the page continues to count it.
#[derive(Debug, Clone, Template)]
#[template(
    ext = "html",
    source = r#"<time datetime="{{ utc }}" title="{{ utc }}" data-age="{{ ms }}">{{ words }} ago</time>"#
)]
pub(super) struct Age {
    utc: String,
    ms: u64,
    words: String,
}

impl HtmlSafe for Age {}

impl Age {
    /// Both are milliseconds since 1970.
    pub(super) fn of(at_ms: u64, now_ms: u64) -> Self {
        let ms = now_ms.saturating_sub(at_ms);
        let at =
            i64::try_from(at_ms / 1000).ok().and_then(|it| jiff::Timestamp::from_second(it).ok());
        Self { utc: at.unwrap_or_default().to_string(), ms, words: roughly(ms / 1000) }
    }

    /// `at_s` is seconds since 1970.
    pub(super) fn of_seconds(at_s: i64, now_ms: u64) -> Self {
        Self::of(u64::try_from(at_s).unwrap_or_default().saturating_mul(1000), now_ms)
    }
}

/// Formats seconds in one unit, as `roughly` of page.js does.
pub(super) fn roughly(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3_600 => format!("{} min", seconds / 60),
        3_600..172_800 => format!("{} h", seconds / 3_600),
        172_800.. => format!("{} days", seconds / 86_400),
    }
}

/// Returns a part of a whole as a length for SVG, such as `12.5%`.
pub(super) fn share(part: u64, whole: u64) -> String {
    let permille = part.saturating_mul(1000).checked_div(whole).unwrap_or_default().min(1000);
    format!("{}.{}%", permille / 10, permille % 10)
}

/// Returns a number of things for [`share`].
pub(super) fn wide(count: usize) -> u64 {
    count.try_into().unwrap_or(u64::MAX)
}

/// One page of a long list, with links to its neighbours.
#[derive(Debug, Clone, Template)]
#[template(path = "pager.html")]
pub(super) struct Pager {
    /// The number of entries before this page.
    pub(super) skip: usize,
    last: usize,
    total: usize,
    previous: Option<String>,
    next: Option<String>,
}

impl HtmlSafe for Pager {}

impl Pager {
    /// Returns the page with this number, or the nearest one. `query` has the other parameters,
    /// each with `&` after it.
    pub(super) fn of(number: &str, size: usize, total: usize, query: &str) -> Self {
        let pages = total.div_ceil(size).max(1);
        let number = number.parse::<usize>().unwrap_or(1).clamp(1, pages);
        let link = |number: usize| format!("?{query}page={number}");
        Self {
            skip: (number - 1) * size,
            last: total.min(number * size),
            total,
            previous: (number > 1).then(|| link(number - 1)),
            next: (number < pages).then(|| link(number + 1)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_backticks_become_markup() {
        let shown = |text| Text::of(text).to_string();
        assert_eq!(shown("<b> `a <i>`"), "&#60;b&#62; <code>a &#60;i&#62;</code>");
        assert_eq!(shown("one ` alone"), "one ` alone");
    }

    #[test]
    fn page_number_is_kept_in_range() {
        let skip = |number| Pager::of(number, 10, 25, "").skip;
        assert_eq!(["", "0", "2", "99", "-1", "x"].map(skip), [0, 0, 10, 20, 0, 0]);
    }
}
