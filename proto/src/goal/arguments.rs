//! Command-line arguments of a component.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ApiServerFiles;

/// Arguments without dashes, sorted by name. A name can have several values, which keep their
/// order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Document", into = "Document")]
pub struct Arguments(Vec<Argument>);

/// An item of the list in kubeadm's v1beta4.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Argument {
    name: String,
    value: String,
}

/// Only repeated names need the list.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Document {
    Map(BTreeMap<String, String>),
    List(Vec<Argument>),
}

impl Arguments {
    /// Returns each name with each of its values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|argument| (argument.name.as_str(), argument.value.as_str()))
    }

    /// Returns all values of an argument.
    pub fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.iter().filter(move |(other, _)| *other == name).map(|(_, value)| value)
    }

    /// Returns the last value of an argument, which counts unless it is a list.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.values(name).last()
    }

    /// Replaces the values of an argument.
    pub fn set(&mut self, name: &str, value: &str) {
        self.0.retain(|argument| argument.name != name);
        let at = self.0.partition_point(|argument| argument.name.as_str() < name);
        self.0.insert(at, Argument { name: name.to_owned(), value: value.to_owned() });
    }

    /// Replaces the values of each argument that `other` has with those of `other`.
    pub fn set_all(&mut self, other: &Self) {
        self.retain(|name, _| other.get(name).is_none());
        self.0.extend(other.0.iter().cloned());
        self.0.sort_by(|one, other| one.name.cmp(&other.name));
    }

    /// Removes the values for which a test of name and value fails.
    pub fn retain(&mut self, is_kept: impl Fn(&str, &str) -> bool) {
        self.0.retain(|argument| is_kept(&argument.name, &argument.value));
    }

    /// Returns whether a value is the path of one of the [`ApiServerFiles`].
    pub fn names_file(&self) -> bool {
        let mut rests = self.iter().filter_map(|(_, it)| it.strip_prefix(ApiServerFiles::MOUNT));
        rests.any(|rest| rest.starts_with('/'))
    }

    /// Returns the first name that has several values.
    pub fn repeated(&self) -> Option<&str> {
        let mut pairs = self.iter().zip(self.iter().skip(1));
        pairs.find_map(|((name, _), (next, _))| (name == next).then_some(name))
    }
}

impl From<Document> for Arguments {
    fn from(document: Document) -> Self {
        let mut list = match document {
            Document::Map(map) => {
                map.into_iter().map(|(name, value)| Argument { name, value }).collect()
            }
            Document::List(list) => list,
        };
        list.sort_by(|one, other| one.name.cmp(&other.name));
        Self(list)
    }
}

impl From<Arguments> for Document {
    fn from(arguments: Arguments) -> Self {
        if arguments.repeated().is_some() {
            return Self::List(arguments.0);
        }
        Self::Map(arguments.0.into_iter().map(|it| (it.name, it.value)).collect())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn repeated_values_keep_their_order() {
        let item = |name, value| json!({"name": name, "value": value});
        let list = json!([item("v", "2"), item("issuer", "new"), item("issuer", "former")]);
        let mut arguments: Arguments = serde_json::from_value(list).unwrap();
        assert_eq!(arguments.repeated(), Some("issuer"));
        let sorted = json!([item("issuer", "new"), item("issuer", "former"), item("v", "2")]);
        assert_eq!(json!(arguments), sorted);
        arguments.set("issuer", "only");
        assert_eq!(json!(arguments), json!({"issuer": "only", "v": "2"}));
    }
}
