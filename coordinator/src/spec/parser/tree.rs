//! A YAML document: values with their positions. Their meaning is checked by `shape` and the other
//! modules.

use std::ops::Range;

use serde_json::{Map, Number, Value};

/// A value with its position.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::spec) struct Tree {
    pub(in crate::spec) kind: Kind,
    /// Bytes of the source. The position of a mapping, a list or an empty value is its key or,
    /// without one, its first entry.
    pub(in crate::spec) span: Range<usize>,
}

/// The type of a value.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::spec) enum Kind {
    Null,
    Bool(bool),
    Number(Number),
    Text(String),
    List(Vec<Tree>),
    /// Sorted by key, so that the position of a problem is found quickly.
    Map(Vec<(Key, Tree)>),
}

/// The key of an entry of a mapping.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::spec) struct Key {
    pub(in crate::spec) name: String,
    pub(in crate::spec) span: Range<usize>,
}

impl Tree {
    /// Returns the position of the value at a path such as `spec.nodes[2].address` or, if it is
    /// missing, of the innermost value around it.
    pub(in crate::spec) fn locate(&self, path: &str) -> Range<usize> {
        self.innermost(path).span.clone()
    }

    /// Returns the value at a path or, if it is missing, the innermost value around it.
    pub(in crate::spec) fn innermost(&self, path: &str) -> &Self {
        let path = path.trim_start_matches(['.', '[']);
        // Keys such as registry.k8s.io contain dots, so the longest one counts.
        let ends = [path.len()].into_iter().chain(path.rmatch_indices(['.', '[']).map(|it| it.0));
        let child = match &self.kind {
            Kind::Map(entries) => ends.map(|end| path.split_at(end)).find_map(|(head, rest)| {
                let at = entries.binary_search_by(|(key, _)| key.name.as_str().cmp(head)).ok()?;
                Some((&entries.get(at)?.1, rest))
            }),
            Kind::List(items) => path
                .split_once(']')
                .and_then(|(index, rest)| Some((items.get(index.parse::<usize>().ok()?)?, rest))),
            Kind::Null | Kind::Bool(_) | Kind::Number(_) | Kind::Text(_) => None,
        };
        child.map_or(self, |(child, rest)| child.innermost(rest))
    }

    /// Returns the path below this value of a key or a text that matches.
    pub(in crate::spec) fn find(&self, matches: &dyn Fn(&str) -> bool) -> Option<String> {
        match &self.kind {
            Kind::Text(text) => matches(text).then(String::new),
            Kind::List(items) => (0..)
                .zip(items)
                .find_map(|(at, item): (usize, _)| Some(format!("[{at}]{}", item.find(matches)?))),
            Kind::Map(entries) => entries.iter().find_map(|(Key { name, .. }, value)| {
                let below = matches(name).then(String::new).or_else(|| value.find(matches))?;
                Some(format!(".{name}{below}"))
            }),
            Kind::Null | Kind::Bool(_) | Kind::Number(_) => None,
        }
    }

    /// Returns the value without its positions.
    pub(in crate::spec) fn to_value(&self) -> Value {
        match &self.kind {
            Kind::Null => Value::Null,
            Kind::Bool(value) => Value::Bool(*value),
            Kind::Number(number) => Value::Number(number.clone()),
            Kind::Text(text) => Value::String(text.clone()),
            Kind::List(items) => items.iter().map(Self::to_value).collect(),
            Kind::Map(entries) => Value::Object(
                entries
                    .iter()
                    .map(|(key, value)| (key.name.clone(), value.to_value()))
                    .collect::<Map<_, _>>(),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::spec::parser::yaml;

    #[test]
    fn missing_value_is_located_by_parent() {
        let text = "a:\n  b: [x, {c: deep}]\n  d:\n";
        let tree = yaml::read(text).unwrap();
        let at = |path| text.get(tree.locate(path)).unwrap();
        assert_eq!(at("a.b[0]"), "x");
        assert_eq!(at("a.b[1].c"), "deep");
        assert_eq!(at("a.b[1].missing"), "c");
        assert_eq!(at("a.b[7]"), "b");
        assert_eq!(at("a.d"), "d");
        assert_eq!(at("a.e.f"), "a");
    }
}
