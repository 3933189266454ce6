//! The fields of an object that patches set, as paths of [`merge`]. cluster.yaml
//! determines them, so an edit of one is drift.

use quorate_proto::goal::{Customisation, PatchKind};
use serde_json::Value;

use super::merge;

/// Paths of keys and names.
pub(super) struct Patched(Vec<Vec<String>>);

impl Patched {
    /// Returns the fields of a target. `rendered` is its object with all patches.
    pub(super) fn of(custom: &Customisation, target: &str, rendered: &Value) -> Self {
        let mut patched = Self(Vec::new());
        for patch in custom.patches.iter().filter(|patch| patch.target == target) {
            let documents = serde_saphyr::from_multiple::<Value>(&patch.content);
            for document in documents.unwrap_or_default().iter().filter(|it| !it.is_null()) {
                match patch.kind {
                    PatchKind::Strategic | PatchKind::Merge => patched.add(Vec::new(), document),
                    PatchKind::Json => {
                        for operation in document.as_array().into_iter().flatten() {
                            patched.add_operation(operation, rendered);
                        }
                    }
                }
            }
        }
        patched
    }

    /// Adds the fields of a value at a path.
    pub(super) fn add(&mut self, path: Vec<String>, value: &Value) {
        let list = path.last().map_or("", String::as_str);
        let parts: Vec<(String, &Value)> = match value {
            // Directives of strategic patches start with a dollar.
            Value::Object(fields) if !fields.contains_key("$patch") => {
                let fields = fields.iter().filter(|(name, _)| !name.starts_with('$'));
                fields.map(|(name, value)| (name.clone(), value)).collect()
            }
            Value::Array(items) => {
                items.iter().filter_map(|item| Some((merge::key(list, item)?, item))).collect()
            }
            Value::Null
            | Value::Bool(_)
            | Value::Number(_)
            | Value::String(_)
            | Value::Object(_) => Vec::new(),
        };
        for (name, value) in &parts {
            self.add([&path[..], std::slice::from_ref(name)].concat(), value);
        }
        if parts.is_empty() && !path.is_empty() {
            self.0.push(path);
        }
    }

    /// Adds the field of an operation of a JSON patch, whose pointer has the positions of items.
    fn add_operation(&mut self, operation: &Value, rendered: &Value) {
        let pointer = operation["path"].as_str().filter(|_| operation["op"] != "test");
        let mut names = pointer.unwrap_or_default().split('/').skip(1).peekable();
        let (mut path, mut at, value) = (Vec::<String>::new(), rendered, &operation["value"]);
        while let Some(name) = names.next() {
            let name = name.replace("~1", "/").replace("~0", "~");
            let Value::Array(items) = at else {
                at = &at[&name];
                path.push(name);
                continue;
            };
            let item = name.parse().ok().and_then(|at: usize| items.get(at));
            // A removed item has no name, and its successor has taken its position.
            let Some(item) = (if names.peek().is_none() { Some(value) } else { item }) else {
                return;
            };
            let list = path.last().map_or("", String::as_str);
            let flag = item.as_str().and_then(|word| word.split('=').next()).map(str::to_owned);
            match merge::key(list, item).or_else(|| flag.filter(|_| list == "command")) {
                Some(key) => path.push(key),
                None if item.is_string() => return self.0.push(path),
                None => return,
            }
            at = item;
        }
        self.add(path, value);
    }

    /// Returns whether a patch sets a field, a part of it, or something that contains it.
    pub(super) fn has(&self, path: &[String]) -> bool {
        self.0.iter().any(|own| own.starts_with(path) || path.starts_with(own))
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::goal::Patch;
    use serde_json::json;

    use super::*;

    fn fields(kind: PatchKind, content: &str) -> Vec<String> {
        let patches = vec![Patch { target: "etcd".to_owned(), kind, content: content.to_owned() }];
        let pod = json!({"spec": {"containers": [{"name": "etcd", "command": ["etcd", "--a=1"]}]}});
        let Patched(paths) =
            Patched::of(&Customisation { patches, ..Default::default() }, "etcd", &pod);
        paths.iter().map(|path| path.join(" ")).collect()
    }

    #[test]
    fn items_of_lists_are_known_by_their_names() {
        let strategic = "spec: {containers: [{name: etcd, env: [{name: A, $patch: delete}]}]}";
        assert_eq!(
            fields(PatchKind::Strategic, strategic),
            ["spec containers etcd env A", "spec containers etcd name"]
        );
        let json = "- {op: add, path: /spec/containers/0/command/-, value: --a=1}\n\
                    - {op: remove, path: /spec/containers/0/command/3}\n\
                    - {op: add, path: /metadata/labels/a~1b, value: c}\n";
        assert_eq!(
            fields(PatchKind::Json, json),
            ["spec containers etcd command --a", "metadata labels a/b"]
        );
    }
}
