//! Whether the agent, which has its keys in memory, would find them again at its next start.

use quorate_proto::diagnosis::{Cause, Malfunction};

use crate::host::{Host, Result};

const NEEDED: [(&str, &[&str]); 2] = [
    ("/var/lib/quorate-agent/identity", &["chain.pem", "key.pem", "nodes.pem", "operators.pem"]),
    ("/var/lib/quorate-executor", &["trust.json"]),
];

pub(super) async fn lost(host: &dyn Host) -> Result<Option<Malfunction>> {
    // An agent that was installed by hand may have other directories.
    if !host.list("/var/lib/quorate-agent").await?.iter().any(|name| name == "identity") {
        return Ok(None);
    }
    let mut lost = Vec::new();
    for (directory, names) in NEEDED {
        let present = host.list(directory).await?;
        let missing = names.iter().filter(|name| !present.iter().any(|found| found == *name));
        lost.extend(missing.map(|name| format!("{directory}/{name}")));
    }
    let message = format!("missing: {}", lost.join(", "));
    Ok((!lost.is_empty()).then(|| Malfunction::new(Cause::IdentityIncomplete, "", message)))
}
