//! Merges a change of what kubeadm renders into an object that an administrator may have edited.
//!
//! The base is what kubeadm rendered last. Lists are merged as in Kubernetes' strategic patches, by
//! the names of their items, and a command line by the names of its flags.

use quorate_proto::Drift;
use serde_json::Value;

/// Most characters of a value in a message.
const SHOWN: usize = 200;

/// Decides a field that differs from what kubeadm renders.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    /// cluster.yaml determines it: an edit is undone, and the plan shows that.
    Quorate,
    /// The same, also if kubeadm renders a third value.
    Upgrade,
    /// An edit stays. If kubeadm renders a third value later, that is a conflict.
    Shared,
    /// An edit stays even then.
    Administrator,
    /// It is never changed.
    Other,
}

/// Returns the owner of the field at a path of keys and names.
pub(super) type Owners<'a> = &'a dyn Fn(&[String]) -> Owner;

/// The result of a merge.
#[derive(Debug, Default)]
pub(super) struct Merged {
    /// The object with all changes. Fields with a conflict have their present values.
    pub value: Value,
    changes: Vec<Drift>,
    conflicts: Vec<Drift>,
}

pub(super) fn three_way(base: &Value, found: &Value, wanted: &Value, owners: Owners<'_>) -> Merged {
    let mut merged = Merged::default();
    merged.value = merged.field(&[], [base, found, wanted], owners);
    merged
}

impl Merged {
    pub(super) fn is_changed(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Returns all changes of the object with this name.
    pub(super) fn drifts(&self, object: &str) -> impl Iterator<Item = Drift> {
        let of_object =
            move |it: &Drift| Drift { what: format!("{} in {object}", it.what), ..it.clone() };
        self.changes.iter().map(of_object)
    }

    /// Returns the reasons why the object with this name must not be written.
    pub(super) fn conflicts(&self, object: &str) -> impl Iterator<Item = String> {
        self.conflicts.iter().cloned().map(Drift::without_secrets).map(move |it| {
            format!(
                "{} in {object} was edited, and is {}; by cluster.yaml and kubeadm it becomes {}. \
                 Give it the same value in both places",
                it.what, it.found, it.wanted
            )
        })
    }

    fn field(&mut self, path: &[String], sides: [&Value; 3], owners: Owners<'_>) -> Value {
        let ([base, found, wanted], owner) = (sides, owners(path));
        if is_same(found, wanted) || owner == Owner::Other {
            return found.clone();
        }
        if let Some(parts) = parts(path, sides) {
            let mut keys: Vec<&String> = Vec::new();
            for (key, _) in parts.iter().skip(1).flatten() {
                keys.extend((!keys.contains(&key)).then_some(key));
            }
            let merged = keys.into_iter().filter_map(|key| {
                let sides = parts.each_ref().map(|side| part(side, key));
                let value = self.field(&[path, std::slice::from_ref(key)].concat(), sides, owners);
                (!value.is_null()).then(|| (key.clone(), value))
            });
            return joined(path, found, wanted, merged.collect());
        }
        let drift = Drift::new(name(path), shown(path, found), shown(path, wanted));
        match (is_same(found, base), is_same(wanted, base), owner) {
            (true, ..) => self.changes.push(drift),
            (false, true, Owner::Quorate) | (false, _, Owner::Upgrade) => {
                self.changes.push(drift.foreign());
            }
            (false, true, _) | (false, false, Owner::Administrator) => return found.clone(),
            (false, false, _) => {
                self.conflicts.push(drift);
                return found.clone();
            }
        }
        wanted.clone()
    }
}

/// Writers differ in whether they omit empty values.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

fn is_same(one: &Value, other: &Value) -> bool {
    one == other || (is_empty(one) && is_empty(other))
}

type Parts = Vec<(String, Value)>;

/// Returns the parts of each side by their keys; `None` if the field is merged as a whole.
fn parts(path: &[String], sides: [&Value; 3]) -> Option<[Parts; 3]> {
    let list = path.last().map_or("", String::as_str);
    let [base, found, wanted] = sides;
    // Half of a probe or of a volume would be invalid.
    let is_whole = sides.iter().any(|it| it.is_object()) && (found.is_null() || wanted.is_null());
    if is_whole || is_flag(path) || (found.is_array() && wanted.is_object()) {
        return None;
    }
    let of = |side: &Value| match side {
        Value::Null => Some(Parts::new()),
        Value::Object(fields) => Some(fields.clone().into_iter().collect()),
        Value::Array(words) if list == "command" => flags(words),
        Value::Array(items) => {
            let parts = items.iter().map(|item| Some((key(list, item)?, item.clone())));
            let parts: Parts = parts.collect::<Option<_>>()?;
            parts.iter().all(|(key, item)| part(&parts, key) == item).then_some(parts)
        }
        Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    };
    Some([of(base)?, of(found)?, of(wanted)?])
}

fn part<'a>(parts: &'a Parts, key: &str) -> &'a Value {
    parts.iter().find(|(other, _)| other == key).map_or(&Value::Null, |(_, value)| value)
}

/// Returns what identifies an item of a list. One without a name, such as a toleration, is its own
/// key.
pub(super) fn key(list: &str, item: &Value) -> Option<String> {
    let name = item.as_object()?.get(if list == "volumeMounts" { "mountPath" } else { "name" });
    Some(name.and_then(Value::as_str).map_or_else(|| item.to_string(), str::to_owned))
}

/// Groups the words of a command line by their flags. A value may be a word of its own.
fn flags(words: &[Value]) -> Option<Parts> {
    let (mut groups, mut flag) = (Vec::<(&str, Vec<&str>)>::new(), "program");
    for word in words {
        let word = word.as_str()?;
        if word.starts_with('-') {
            flag = word.split_once('=').map_or(word, |(flag, _)| flag);
        }
        match groups.iter_mut().find(|(other, _)| *other == flag) {
            Some((_, group)) => group.push(word),
            None => groups.push((flag, vec![word])),
        }
    }
    Some(groups.into_iter().map(|(flag, words)| (flag.to_owned(), words.into())).collect())
}

/// Reverses [`parts`].
fn joined(path: &[String], found: &Value, wanted: &Value, parts: Parts) -> Value {
    if found.is_object() || wanted.is_object() {
        return Value::Object(parts.into_iter().collect());
    }
    let mut items = Vec::from_iter(parts.into_iter().map(|(_, item)| item));
    if path.last().is_some_and(|list| list == "command") {
        items = items.iter().filter_map(Value::as_array).flatten().cloned().collect();
    }
    if items.is_empty() { Value::Null } else { items.into() }
}

fn is_flag(path: &[String]) -> bool {
    matches!(path, [.., list, _] if list == "command")
}

/// Returns the name of a field without the part of its path that all fields of a pod have.
fn name(path: &[String]) -> String {
    let path = Vec::from_iter(path.iter().map(String::as_str));
    match path[..] {
        [.., "command", flag] => flag.to_owned(),
        ["spec", "template", "spec", ref rest @ ..]
        | ["data", "config.conf", ref rest @ ..]
        | ["spec" | "data", ref rest @ ..]
            if !rest.is_empty() =>
        {
            rest.join(".")
        }
        _ => path.join("."),
    }
}

fn shown(path: &[String], value: &Value) -> String {
    let text = match value {
        Value::Null => "not set".to_owned(),
        Value::String(text) if !text.is_empty() && !text.contains('\n') => text.clone(),
        Value::Array(words) if is_flag(path) => {
            let words = words.iter().filter_map(Value::as_str);
            Vec::from_iter(words.map(|it| it.split_once('=').map_or(it, |(_, value)| value)))
                .join(" ")
        }
        Value::Bool(_)
        | Value::Number(_)
        | Value::String(_)
        | Value::Array(_)
        | Value::Object(_) => value.to_string(),
    };
    if text.len() > SHOWN { format!("{text:.SHOWN$}...") } else { text }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn shared(base: &Value, found: &Value, wanted: &Value) -> Merged {
        three_way(base, found, wanted, &|_| Owner::Shared)
    }

    #[test]
    fn flags_of_both_sides_are_kept() {
        let command = |line: &str| json!({"command": Vec::from_iter(line.split(' '))});
        let merged = shared(
            &command("etcd --a=1 --gone=1 --deleted=1"),
            &command("etcd --own x --a=1 --gone=1"),
            &command("etcd --a=2 --a=3 --deleted=1 --new"),
        );
        assert_eq!(merged.value, command("etcd --own x --a=2 --a=3 --new"));
        assert_eq!(merged.drifts("it").next(), Some(Drift::new("--a in it", "1", "2 3")));
        assert_eq!((merged.changes.len(), merged.conflicts.len()), (3, 0));
    }

    #[test]
    fn items_are_merged_by_name() {
        let main =
            |image: &str, memory: &str| json!({"name": "main", "image": image, "memory": memory});
        let (sidecar, scratch) = (json!({"name": "log"}), json!([{"name": "x", "emptyDir": {}}]));
        let merged = shared(
            &json!({"containers": [main("1", "70Mi")]}),
            &json!({"containers": [sidecar, main("1", "1Gi")], "volumes": scratch}),
            &json!({"containers": [main("2", "70Mi")]}),
        );
        assert_eq!(
            merged.value,
            json!({"containers": [sidecar, main("2", "1Gi")], "volumes": scratch})
        );
    }

    #[test]
    fn owner_decides_an_edited_field() {
        for (owner, unchanged, changed) in [
            (Owner::Quorate, 1, None),
            (Owner::Upgrade, 1, Some(3)),
            (Owner::Shared, 2, None),
            (Owner::Administrator, 2, Some(2)),
            (Owner::Other, 2, Some(2)),
        ] {
            let result = |wanted: i64| {
                let merged = three_way(&json!(1), &json!(2), &json!(wanted), &|_| owner);
                merged.value.as_i64().filter(|_| merged.conflicts.is_empty())
            };
            assert_eq!([1, 2, 3].map(result), [Some(unchanged), Some(2), changed], "{owner:?}");
        }
    }

    #[test]
    fn removed_probe_is_not_restored_in_part() {
        let probe = |port: &str| json!({"name": "a", "probe": {"path": "/", "port": port}});
        let merged = shared(&probe("1"), &json!({"name": "a"}), &probe("2"));
        assert_eq!((merged.conflicts.len(), merged.value), (1, json!({"name": "a"})));
    }

    #[test]
    fn false_and_zero_differ_from_absent() {
        let (none, set) = (json!({"a": 1, "c": null}), json!({"a": 1, "b": false, "c": 0}));
        assert_eq!(shared(&none, &none, &set).value, set);
        assert_eq!(shared(&set, &set, &none).value, json!({"a": 1}));
    }
}
