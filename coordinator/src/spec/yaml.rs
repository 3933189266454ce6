//! Reads and writes YAML. The only module that uses the YAML library.

use std::fmt;
use std::ops::Range;

use serde::Serialize;
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Number, Value};
pub(super) use serde_saphyr::FlowMap;
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::{Budget, Error, Location, Options, Spanned};

use super::tree::{Key, Kind, Tree};

/// The start of the message for a key that a mapping has twice.
pub(super) const DUPLICATE: &str = "duplicate field";

/// Why a text is not a valid YAML document.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(super) struct Malformed {
    pub(super) message: String,
    /// The position in bytes.
    pub(super) span: Range<usize>,
}

/// Reads one document.
pub(super) fn read(text: &str) -> Result<Tree, Malformed> {
    serde_saphyr::from_str_with_options(text, options()).map_err(|error| malformed(text, &error))
}

/// Reads several documents, such as a Kubernetes manifest, and skips empty ones. The limits of the
/// library apply, since definitions of resources are large and deep.
pub(super) fn documents(text: &str) -> Result<Vec<Value>, Malformed> {
    let all: Vec<Value> =
        serde_saphyr::from_multiple(text).map_err(|error| malformed(text, &error))?;
    Ok(all.into_iter().filter(|document| !document.is_null()).collect())
}

/// Writes one document. Does not fail for plain structures.
pub(super) fn text(document: &impl Serialize) -> Result<String, serde_saphyr::ser_error::Error> {
    serde_saphyr::to_string(document)
}

/// Writes documents. Does not fail for JSON values.
pub(super) fn write(documents: &[Value]) -> Result<String, serde_saphyr::ser_error::Error> {
    serde_saphyr::to_string_multiple(documents)
}

/// Limits that allow a thousand nodes and stop a YAML bomb. Aliases are rejected: ranges replace
/// them, and bombs need them.
fn options() -> Options {
    let mut budget = Budget::default();
    budget.max_events = 200_000;
    budget.max_nodes = 100_000;
    budget.max_depth = 32;
    budget.max_anchors = 0;
    budget.max_aliases = 0;
    budget.max_merge_keys = 0;
    let mut options = Options::default();
    options.budget = Some(budget);
    options.leading_zero_numbers_as_strings = true;
    options
}

fn malformed(text: &str, error: &Error) -> Malformed {
    let span = error.location().map(|location| span_in(text, &location)).unwrap_or_default();
    Malformed { message: message(error.without_snippet()), span }
}

/// Returns the message of the library, or a simpler one.
fn message(error: &Error) -> String {
    if let Error::DuplicateMappingKey { key, .. } = error {
        let key = key.as_deref().unwrap_or_default();
        return format!("{DUPLICATE} `{key}`");
    }
    if let Error::MultipleDocuments { .. } = error {
        return "the file contains a second document".to_owned();
    }
    if let Error::Budget { breach, .. } = error {
        let anchors = matches!(breach, BudgetBreach::Anchors { .. } | BudgetBreach::Aliases { .. });
        let what =
            if anchors { "anchors and aliases are not supported" } else { "the file is too large" };
        return what.to_owned();
    }
    let message = error.to_string();
    // The position is shown separately.
    message.rsplit_once(" at line ").map_or_else(|| message.clone(), |(what, _)| what.to_owned())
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
        let Spanned { value: kind, referenced, .. } = Spanned::<Kind>::deserialize(deserializer)?;
        let first = if let Kind::Map(entries) = &kind { entries.first() } else { None };
        let span = first.map_or_else(|| span(&referenced), |(key, _)| key.span.clone());
        Ok(Self { kind, span })
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let key = Spanned::<String>::deserialize(deserializer)?;
        Ok(Self { span: span(&key.referenced), name: key.value })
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
        let (deep, wide) = ("[".repeat(5000), "- [a, b]\n".repeat(100_000));
        assert_snapshot!(
            [bomb, deep, wide].map(|text| read(&text).unwrap_err().message).join("\n")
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
