//! Reads and writes YAML. The only module that uses the YAML library.

pub(in crate::spec) mod ansible;
pub(in crate::spec) mod kubectl;
pub(in crate::spec) mod scan;

use std::fmt;
use std::ops::Range;

use serde::Serialize;
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Number, Value};
pub(in crate::spec) use serde_saphyr::FlowMap;
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::{Budget, Error, Location, Options, Spanned};

use super::tree::{Key, Kind, Tree};
use crate::spec::checks::agents::VARIABLES;

/// The deepest nesting of mappings and lists.
const DEPTH: usize = 32;
/// Most keys and values, also those that aliases repeat. A node with four labels has 22.
const VALUES: usize = 500_000;
/// Most MiB of text, also that which aliases repeat.
const TEXT_MIB: usize = 16;

const FENCE: &str = "remove the lines with ```, which belong to Markdown";
pub(super) const NO_BREAK_SPACE: &str =
    "replace the no-break spaces (U+00A0) in this line or before it with plain ones";

/// Why a text is not a valid YAML document.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(in crate::spec) struct Malformed {
    pub(in crate::spec) message: String,
    /// `None` if the cause is not known.
    pub(in crate::spec) hint: Option<&'static str>,
    /// The position in bytes.
    pub(in crate::spec) span: Range<usize>,
}

/// Reads one document, and skips empty ones around it.
pub(in crate::spec) fn read(text: &str) -> Result<Tree, Malformed> {
    ansible::check_aliases(text)?;
    let all: Vec<Tree> = serde_saphyr::from_multiple_with_options(text, options())
        .map_err(|error| malformed(text, &error))?;
    let mut all = all.into_iter();
    match (all.next(), all.next()) {
        (first, None) => Ok(first.unwrap_or(Tree { kind: Kind::Null, span: 0..0 })),
        (_, Some(Tree { span, .. })) => Err(Malformed {
            message: "the file contains a second document".to_owned(),
            hint: Some("remove the `---` before it, or move it to a file of its own"),
            span: span.start..span.start,
        }),
    }
}

/// Returns the value of a document; null if it is not valid.
pub(crate) fn value(text: &str) -> Value {
    serde_saphyr::from_str(text).unwrap_or_default()
}

/// Reads several documents, such as a Kubernetes manifest, and skips empty ones. The limits of the
/// library apply, since definitions of resources are large and deep.
pub(in crate::spec) fn documents(text: &str) -> Result<Vec<Value>, Malformed> {
    // For kubectl, `defaultMode: 0400` is octal.
    let options = serde_saphyr::options! { legacy_octal_numbers: true };
    let all: Vec<Value> = serde_saphyr::from_multiple_with_options(text, options)
        .map_err(|error| malformed(text, &error))?;
    Ok(all.into_iter().filter(|document| !document.is_null()).collect())
}

/// Writes one document. Does not fail for plain structures.
pub(in crate::spec) fn text(
    document: &impl Serialize,
) -> Result<String, serde_saphyr::ser_error::Error> {
    serde_saphyr::to_string(document)
}

/// Writes documents. Does not fail for JSON values.
pub(in crate::spec) fn write(
    documents: &[Value],
) -> Result<String, serde_saphyr::ser_error::Error> {
    serde_saphyr::to_string_multiple(documents)
}

/// Limits that allow the largest cluster, and stop a file whose aliases expand without end.
fn options() -> Options {
    let mut budget = Budget::default();
    budget.max_nodes = VALUES;
    budget.max_events = 3 * VALUES;
    budget.max_recorded_anchor_events = 3 * VALUES;
    budget.max_total_scalar_bytes = TEXT_MIB << 20;
    budget.max_depth = DEPTH;
    budget.max_anchors = VALUES;
    budget.max_aliases = VALUES;
    budget.max_merge_keys = VALUES;
    // All nodes may share one anchor.
    budget.enforce_alias_anchor_ratio = false;
    let mut options = Options::default();
    options.budget = Some(budget);
    options.leading_zero_numbers_as_strings = true;
    options
}

fn malformed(text: &str, error: &Error) -> Malformed {
    let span = error.location().map(|location| span_in(text, &location)).unwrap_or_default();
    let (message, hint) = explained(error.without_snippet());
    Malformed { message, hint: hint.or_else(|| cause_at(text, span.start)), span }
}

/// Returns a hint for the usual mistakes that make a text invalid at a byte.
fn cause_at(text: &str, at: usize) -> Option<&'static str> {
    let (before, after) = text.split_at_checked(at).unwrap_or_default();
    let line = [before.rsplit('\n').next(), after.lines().next()].map(Option::unwrap_or_default);
    // These mistakes show only in a later line.
    let has_space = |line: &str| {
        line.contains(":\u{a0}") || line.trim_start_matches([' ', '-']).starts_with('\u{a0}')
    };
    let earlier = || {
        let fence = before.lines().any(|line| line.starts_with("```")).then_some(FENCE);
        fence.or_else(|| before.lines().any(has_space).then_some(NO_BREAK_SPACE))
    };
    cause_in(&line.concat()).or_else(earlier)
}

/// Returns the message of the library or a simpler one, and a hint if the error shows its cause.
fn explained(error: &Error) -> (String, Option<&'static str>) {
    const SHORTEN: &str =
        "write similar nodes as a range, such as worker-[1-50], and nest fewer aliases";
    if let Error::AliasError { error, .. } = error {
        return explained(error.without_snippet());
    }
    if let Error::DuplicateMappingKey { key, .. } = error {
        let hint = "remove one of them; for a flag with several values, write the extraArgs of its \
                    component as a list: [{name: FLAG, value: A}, {name: FLAG, value: B}]";
        return (format!("duplicate field `{}`", key.as_deref().unwrap_or_default()), Some(hint));
    }
    if let Error::UnknownAnchor { .. } = error {
        let hint =
            "define it with &NAME before this place, or put a value that starts with * in quotes";
        return ("this alias has no anchor".to_owned(), Some(hint));
    }
    if let Error::NonFiniteFloat { .. } = error {
        let message = "YAML reads this value as a number, which is out of range".to_owned();
        return (message, Some("put it in quotes"));
    }
    let message = error.to_string();
    if message.starts_with("recursive reference") {
        return (
            "this alias is inside of its own anchor".to_owned(),
            Some("write the value itself"),
        );
    }
    let breach = if let Error::Budget { breach, .. } = error { Some(breach) } else { None };
    if let Some(BudgetBreach::Depth { depth }) = breach {
        let most = depth.saturating_sub(1);
        let hint = "check the indentation, and that each bracket is closed";
        return (format!("mappings and lists are nested deeper than {most} levels"), Some(hint));
    }
    if let Some(BudgetBreach::ScalarBytes { .. }) = breach {
        return (format!("with its aliases, the file has more than {TEXT_MIB} MiB"), Some(SHORTEN));
    }
    if let Some(BudgetBreach::Nodes { nodes: count } | BudgetBreach::Events { events: count }) =
        breach
    {
        let message = format!("the file has more than {} keys and values", count.saturating_sub(1));
        return (message, Some(SHORTEN));
    }
    // The position is shown separately.
    let what = message.rsplit_once(" at line ").map_or(message.as_str(), |(what, _)| what);
    (what.to_owned(), None)
}

/// Returns a hint for the usual mistakes in a line that is not valid YAML.
fn cause_in(line: &str) -> Option<&'static str> {
    let has_bracket = |word: &str| {
        let word = word.trim_start_matches(['{', '[']);
        !word.starts_with(['"', '\'']) && word.contains(['[', '{'])
    };
    // Inside of braces or brackets, a comma or their end follows the value.
    let ends_with_colon =
        |value: &str| value.split([',', '}', ']']).any(|part| part.trim_end().ends_with(':'));
    if line.contains('\t') {
        Some("indent with spaces, not with tabs")
    } else if line.starts_with("```") {
        Some(FENCE)
    } else if line.contains("${") || line.contains("{{") {
        Some(VARIABLES)
    } else if line.split_whitespace().any(has_bracket) {
        Some("put a value with brackets in quotes, as in name: \"cp-[1-3]\"")
    } else if line.contains(['“', '”', '‘', '’', '\u{a0}']) {
        Some("replace the typographic quotes or no-break spaces in this line with plain ones")
    } else if line.split_once(": ").is_some_and(|(_, value)| ends_with_colon(value)) {
        Some("put a value that ends with a colon in quotes")
    } else {
        None
    }
}

fn span(location: &Location) -> Range<usize> {
    let offset = |value: Option<u64>| value.and_then(|value| usize::try_from(value).ok());
    let start = offset(location.span().byte_offset()).unwrap_or_default();
    start..start + offset(location.span().byte_len()).unwrap_or_default()
}

/// Returns the position of an error that has only a line and a column.
fn span_in(text: &str, location: &Location) -> Range<usize> {
    let number = |value: u64| usize::try_from(value).unwrap_or(usize::MAX).saturating_sub(1);
    let before = text.split_inclusive('\n').take(number(location.line()));
    let start: usize = before.map(str::len).sum();
    let line = text.get(start..).unwrap_or_default();
    let column: usize = line.chars().take(number(location.column())).map(char::len_utf8).sum();
    let start = (start + column).min(text.len());
    start..start
}

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // The position of an alias is that of its value, whose text is taken from there.
        let Spanned { value: mut kind, defined, .. } = Spanned::<Kind>::deserialize(deserializer)?;
        let mut span = span(&defined);
        if let Kind::Map(entries) = &mut kind {
            span = entries.first().map_or(span, |(key, _)| key.span.clone());
            entries.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
        }
        Ok(Self { kind, span })
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let key = Spanned::<String>::deserialize(deserializer)?;
        Ok(Self { span: span(&key.defined), name: key.value })
    }
}

impl<'de> Deserialize<'de> for Kind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(KindVisitor)
    }
}

struct KindVisitor;

impl<'de> Visitor<'de> for KindVisitor {
    type Value = Kind;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Kind, E> {
        Ok(Kind::Null)
    }

    fn visit_none<E>(self) -> Result<Kind, E> {
        Ok(Kind::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Kind, D::Error> {
        Kind::deserialize(deserializer)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Kind, E> {
        Ok(Kind::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Kind, E> {
        Ok(Kind::Number(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Kind, E> {
        Ok(Kind::Number(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Kind, E> {
        // The library rejects infinities.
        Ok(Number::from_f64(value).map_or(Kind::Null, Kind::Number))
    }

    fn visit_str<E>(self, value: &str) -> Result<Kind, E> {
        Ok(Kind::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Kind, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element()? {
            list.push(item);
        }
        Ok(Kind::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Kind, A::Error> {
        let mut map = Vec::new();
        while let Some((key, mut value)) = entries.next_entry::<Key, Tree>()? {
            if matches!(value.kind, Kind::Null | Kind::List(_) | Kind::Map(_)) {
                value.span = key.span.clone();
            }
            map.push((key, value));
        }
        Ok(Kind::Map(map))
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use insta::assert_snapshot;

    use super::*;

    #[test]
    fn values_and_keys_have_positions() {
        let text = "a: 'x'\nbé:\n- 1.30\n- {c: no, d: 0123}\n";
        let tree = read(text).unwrap();
        assert_eq!(text.get(tree.locate("a")).unwrap(), "'x'");
        assert_eq!(text.get(tree.locate("bé[0]")).unwrap(), "1.30");
        assert_eq!(text.get(tree.locate("bé[1].c")).unwrap(), "no");
        assert_eq!(tree.to_value()["bé"][1], serde_json::json!({"c": false, "d": "0123"}));
    }

    #[test]
    fn invalid_yaml_has_message_and_position() {
        let mut texts = Vec::new();
        for (bad, place) in [
            ("a: [1, 2\nb: 3\n", 10),
            ("a: 1\na: 2\n", 5),
            ("é: b: c", 5),
            ("a: 1\n---\nb: 2\n", 9),
        ] {
            let error = read(bad).unwrap_err();
            assert_eq!(error.span, place..place, "{bad}: {error}");
            texts.push(error.message);
        }
        assert_snapshot!(texts.join("\n"));
    }

    #[test]
    fn yaml_bomb_is_refused() {
        let mut bomb = "a: &a [x, x]\n".to_owned();
        for (level, next) in ('a'..='y').zip('b'..='z') {
            writeln!(bomb, "{next}: &{next} [*{level}, *{level}, *{level}]").unwrap();
        }
        let deep = "[".repeat(40) + &"]".repeat(40);
        let long = format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a, ".repeat(200));
        assert_snapshot!(
            [bomb, deep, long].map(|text| read(&text).unwrap_err().message).join("\n")
        );
    }

    #[test]
    fn written_documents_read_back() {
        let text = "a: \"1.30\"\nb: \"no\"\n---\nc:\n  - |\n    two\n    lines\n";
        let read = documents(&format!("---\n{text}---\n")).unwrap();
        assert_eq!(read.len(), 2);
        assert_eq!(documents(&write(&read).unwrap()).unwrap(), read);
    }
}
