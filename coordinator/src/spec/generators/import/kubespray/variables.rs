//! Takes the variables of one host, with their templates and types, and records what it cannot take.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::LazyLock;

use quorate_proto::Sha256;
use quorate_proto::redact::masked;
use serde_json::Value;

use crate::spec::generators::import::inventory::Scope;
use crate::spec::generators::import::put;

/// Most variables through which a template leads.
const HOPS: usize = 8;

/// The lines `NAME VALUE` of Kubespray's sample inventory.
static SAMPLE: LazyLock<BTreeSet<&str>> =
    LazyLock::new(|| include_str!("sample.txt").lines().collect());

/// The values of a variable that cluster.yaml can express.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Type {
    /// Or a number.
    Text,
    /// Also in quotes.
    Integer,
    /// A boolean, also as text such as `yes`.
    Switch,
    /// A switch that Kubespray tests without `| bool`, so that the text `false` may count as true.
    Condition,
    List,
    Mapping,
}

/// A variable, its type, and the field that it becomes.
pub(super) type Row = (&'static str, Type, &'static str);

pub(super) struct Taken<'a> {
    scope: &'a Scope<'a>,
    /// The bytes that all hosts together may still take. At 0, results are incomplete.
    room: &'a Cell<usize>,
    /// The variables that were asked for, whether the host has them or not.
    pub(super) asked: Vec<&'static str>,
    /// Those among them whose values cannot be carried over.
    pub(super) refused: Vec<&'static str>,
    /// The variables in their templates, each with the one that was asked for.
    pub(super) referenced: BTreeSet<(&'a str, &'static str)>,
}

impl<'a> Taken<'a> {
    pub(super) fn new(scope: &'a Scope<'a>, room: &'a Cell<usize>) -> Self {
        Self { scope, room, asked: Vec::new(), refused: Vec::new(), referenced: BTreeSet::new() }
    }

    /// Returns a value; null if it is missing, empty or refused.
    pub(super) fn take(&mut self, name: &'static str, wanted: Type) -> Value {
        self.asked.push(name);
        let value = self.scope.get(name).map(|it| self.resolved(it, name, 0)).unwrap_or_default();
        if value.is_null() || value == "" {
            return Value::Null;
        }
        let value = Some(value).filter(is_plain).and_then(|value| converted(value, wanted));
        self.refused.extend(value.is_none().then_some(name));
        value.unwrap_or_default()
    }

    /// Returns a path with its templates, or the name of its variable if it has another form.
    pub(super) fn path(&mut self, name: &'static str) -> Option<String> {
        self.asked.push(name);
        let value = self.scope.get(name).filter(|value| !value.is_null() && *value != "")?;
        let path = value.as_str().filter(|text| text.starts_with(['/', '{']));
        Some(path.unwrap_or(name).to_owned())
    }

    /// Takes the first of these synonyms that the host has.
    pub(super) fn take_first(&mut self, names: [&'static str; 2], wanted: Type) -> Value {
        self.asked.extend(names);
        let name = names.into_iter().find(|name| self.scope.get(name).is_some());
        name.map(|name| self.take(name, wanted)).unwrap_or_default()
    }

    pub(super) fn carry(&mut self, table: &[Row], document: &mut Value) {
        for (name, wanted, pointer) in table {
            put(document, pointer, self.take(name, *wanted));
        }
    }

    /// Replaces each value that is just `{{ another_variable }}`. Other templates stay.
    fn resolved(&mut self, value: &'a Value, asked: &'static str, hops: usize) -> Value {
        let bytes = value.as_str().map_or(8, |text| text.len() + 4);
        self.room.set(self.room.get().saturating_sub(bytes));
        match value {
            _ if self.room.get() == 0 => Value::Null,
            Value::String(text) => {
                let name = text.strip_prefix("{{").and_then(|it| it.strip_suffix("}}"));
                let name = name.map(str::trim).filter(|_| hops < HOPS);
                let Some((name, other)) = name.and_then(|it| Some((it, self.scope.get(it)?)))
                else {
                    return value.clone();
                };
                self.referenced.insert((name, asked));
                self.resolved(other, asked, hops + 1)
            }
            Value::Array(items) => items.iter().map(|it| self.resolved(it, asked, hops)).collect(),
            Value::Object(fields) => {
                let keys: usize = fields.keys().map(String::len).sum();
                self.room.set(self.room.get().saturating_sub(keys));
                let field =
                    |(key, it): (&String, &'a Value)| (key.clone(), self.resolved(it, asked, hops));
                fields.iter().map(field).collect()
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
        }
    }
}

/// Whether a value has no template, no password and nothing from a vault.
fn is_plain(value: &Value) -> bool {
    match value {
        Value::String(text) => {
            !["{{", "{%", "$ANSIBLE_VAULT"].iter().any(|it| text.contains(it))
                && masked(text) == *text
        }
        Value::Array(items) => items.iter().all(is_plain),
        Value::Object(fields) => fields.iter().all(|(key, it)| !key.contains("{{") && is_plain(it)),
        Value::Null | Value::Bool(_) | Value::Number(_) => true,
    }
}

fn converted(value: Value, wanted: Type) -> Option<Value> {
    let text = || value.as_str().map_or_else(|| value.to_string(), str::to_lowercase);
    match wanted {
        Type::Text => (value.is_string() || value.is_number()).then_some(value),
        Type::Integer => text().trim().parse::<u64>().ok().map(Value::from),
        Type::Switch | Type::Condition => match text().as_str() {
            "true" | "yes" | "on" | "1" => Some(true.into()),
            _ if wanted == Type::Condition && value.is_string() => None,
            "false" | "no" | "off" | "0" => Some(false.into()),
            _ => None,
        },
        Type::List => value.is_array().then_some(value),
        Type::Mapping => value.is_object().then_some(value),
    }
}

/// Whether a variable has the value that it has in Kubespray's sample inventory.
pub(super) fn is_untouched(name: &str, value: &Value) -> bool {
    let text = value.to_string();
    let digest = || Sha256::of(text.as_bytes()).to_string().chars().take(12).collect::<String>();
    SAMPLE.contains(format!("{name} {text}").as_str())
        || SAMPLE.contains(format!("{name} sha256:{}", digest()).as_str())
}
