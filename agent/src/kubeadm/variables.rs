//! The references `$(NAME)` in the command of a container, which the kubelet expands.

use std::collections::BTreeMap;

use serde_json::Value;

/// Returns the command and the arguments of a container as its process gets them. References to a
/// variable with `valueFrom` remain, because the manifest lacks its value.
pub(crate) fn command_line(container: &Value) -> Vec<String> {
    let list = |name| container.get(name).and_then(Value::as_array).into_iter().flatten();
    let mut variables = BTreeMap::new();
    for variable in list("env") {
        let name = variable["name"].as_str().unwrap_or_default();
        if variable["valueFrom"].is_null() {
            // A value can refer to the variables before it.
            let value = expand(variable["value"].as_str().unwrap_or_default(), &variables);
            variables.insert(name, value);
        } else {
            variables.remove(name);
        }
    }
    let words = list("command").chain(list("args")).filter_map(Value::as_str);
    words.map(|word| expand(word, &variables)).collect()
}

/// Returns whether a word of [`command_line`] has a reference left.
pub(crate) fn is_unresolved(word: &str) -> bool {
    word.contains("$(")
}

/// Returns whether the kubelet can have made a text of a word that has references left.
pub(super) fn may_become(word: &str, text: &str) -> bool {
    let Some((start, rest)) = word.split_once("$(") else { return false };
    let Some((_, end)) = rest.rsplit_once(')') else { return false };
    text.strip_prefix(start).is_some_and(|rest| rest.ends_with(end))
}

fn expand(mut rest: &str, variables: &BTreeMap<&str, String>) -> String {
    let mut expanded = String::new();
    while let Some((before, after)) = rest.split_once('$') {
        expanded.push_str(before);
        if let Some((name, tail)) = after.strip_prefix('(').and_then(|open| open.split_once(')')) {
            match variables.get(name) {
                Some(value) => expanded.push_str(value),
                None => expanded.extend(["$(", name, ")"]),
            }
            rest = tail;
        } else {
            expanded.push('$');
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    expanded + rest
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn references_are_expanded_as_by_the_kubelet() {
        let env = json!([
            {"name": "A", "value": "a"},
            {"name": "B", "value": "$(A)$(C)"},
            {"name": "C"},
            {"name": "IP", "value": "replaced"},
            {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.hostIP"}}},
        ]);
        for (word, expected) in [
            ("--x=$(A)/$(A)$(C)", "--x=a/a"),
            ("$(B)", "a$(C)"),
            ("$(IP)", "$(IP)"),
            ("$$(A) $$$(A)", "$(A) $a"),
            ("$A ${A} ^ü$", "$A ${A} ^ü$"),
            ("$(A$(A)) $() $(A", "$(A$(A)) $() $(A"),
        ] {
            assert_eq!(command_line(&json!({"env": env, "args": [word]})), [expected]);
        }
    }
}
