//! The output of `quorate context`.

use super::table;
use crate::context::{Context, Contexts};

/// Returns the contexts as a table.
pub fn list(contexts: &Contexts) -> String {
    if contexts.all().is_empty() {
        return "no contexts yet; `quorate up` and `quorate context add` create one\n".to_owned();
    }
    let row = |context: &Context| {
        let Context { name, file, state, credentials, confirm } = context;
        [
            if contexts.current() == Some(context) { "*" } else { "" }.to_owned(),
            name.clone(),
            if *confirm { "yes" } else { "no" }.to_owned(),
            file.display().to_string(),
            credentials.as_ref().unwrap_or(state).display().to_string(),
        ]
    };
    let head = ["CURRENT", "NAME", "CONFIRM", "FILE", "STATE OR CREDENTIALS"].map(str::to_owned);
    table(&Vec::from_iter([head].into_iter().chain(contexts.all().iter().map(row))), 0..0)
}

/// Returns the result of `context add`. `is_usable` says whether it has a site or credentials.
pub fn added(Context { name, file, state, .. }: &Context, is_usable: bool) -> String {
    let next = if is_usable {
        format!("run `quorate status --context {name}`")
    } else {
        format!("{} has no site yet: run `quorate up --context {name}`", state.display())
    };
    format!("added context {name} for {}\nnext: {next}\n", file.display())
}
