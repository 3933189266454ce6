//! Recovers requests from the runs of 0.1.0, which stored only the command that continues them.

use std::collections::BTreeSet;

use jiff::Timestamp;
use quorate_proto::goal::Service;

use crate::run::PastRun;
use crate::workflow::{MaintainRequest, Selection};

pub(crate) fn is_upgrade(run: &PastRun) -> bool {
    run.state.title.command.starts_with("quorate upgrade")
}

/// Returns the request of `quorate node maintain`, without its options for drains.
pub(crate) fn maintenance(run: &PastRun) -> Option<MaintainRequest> {
    let words = run.state.title.command.strip_prefix("quorate node maintain ")?.split(' ');
    let value = |option| words.clone().skip_while(|word| *word != option).nth(1);
    let names = words.clone().take_while(|word| !word.starts_with("--"));
    let names: BTreeSet<_> = names.map(str::parse).collect::<Result<_, _>>().ok()?;
    let since: Timestamp = value("--booted-before")?.parse().ok()?;
    let nodes = if names.is_empty() { Selection::All } else { Selection::Named(names) };
    Some(MaintainRequest {
        if_required: words.clone().any(|word| word == "--reboot-if-required"),
        first: value("--run").map(|unit| Service { unit: unit.to_owned() }),
        booted_before_ms: Some(since.as_millisecond().try_into().ok()?),
        ..MaintainRequest::of(nodes)
    })
}
