//! The reports of `quorate node updates` and `quorate upgrade --check`.

use std::collections::BTreeMap;

use quorate_proto::NodeName;
use quorate_proto::inquiry::PendingUpdate;

use super::lists::ranges;
use super::{plural, table};
use crate::status::readiness::{Grade, Readiness};

/// Lists each update once, with its nodes. Security updates come first.
pub(crate) fn updates(listing: &BTreeMap<NodeName, Result<Vec<PendingUpdate>, String>>) -> String {
    let mut nodes: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    let (mut unknown, mut behind, mut exposed) = (String::new(), 0, 0);
    for (node, listed) in listing {
        match listed {
            Err(why) => unknown.extend([format!("{node}: unknown, as {why}\n")]),
            Ok(all) => {
                behind += usize::from(!all.is_empty());
                exposed += usize::from(all.iter().any(|it| it.security));
                for it in all {
                    let key = (!it.unfinished, !it.security, &it.name, &it.installed, &it.version);
                    nodes.entry(key).or_default().push(node.as_str());
                }
            }
        }
    }
    let mut rows = vec![["PACKAGE", "INSTALLED", "AVAILABLE", "KIND", "NODES"].map(str::to_owned)];
    rows.extend(nodes.into_iter().map(
        |((is_finished, is_other, name, installed, version), nodes)| {
            let kind = match (is_finished, is_other) {
                (false, _) => "failed",
                (true, false) => "security",
                (true, true) => "-",
            };
            [name, installed, version, kind, &ranges(nodes).join(", ")].map(str::to_owned)
        },
    ));
    let known = plural(listing.values().flatten().count(), "node");
    if behind == 0 {
        return format!("{unknown}no updates are pending on {known}\n");
    }
    let next = if exposed > 0 {
        "`quorate node maintain --all --update security`"
    } else {
        "`quorate node maintain --all --update all`"
    };
    format!(
        "{}\n{unknown}{behind} of {known} with updates, {exposed} with security updates\n\
         next: {next}\n",
        table(&rows, 0..0)
    )
}

pub(crate) fn readiness(readiness: &Readiness) -> String {
    let rows = readiness.findings.iter().map(|it| {
        let result = match it.result {
            Grade::Ok => "ok",
            Grade::Warning => "warning",
            Grade::Unknown => "unknown",
            Grade::Blocks => "blocks",
        };
        [it.check, result, &it.message.replace('\n', "; ")].map(str::to_owned)
    });
    let to = readiness.path.last().map(ToString::to_string).unwrap_or_default();
    let verdict = match readiness.grade() {
        Grade::Ok => format!("nothing stands in the way of {to}"),
        Grade::Warning => format!("nothing blocks {to}, but read the warnings"),
        Grade::Unknown => format!("it is unknown whether the cluster is ready for {to}"),
        Grade::Blocks => format!("the cluster is not ready for {to}"),
    };
    format!("{}\n{verdict}\n", table(&Vec::from_iter(rows), 0..0))
}
