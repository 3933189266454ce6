//! Remembers the cordoned nodes. During an outage of the API, nothing else says that a person works
//! on one of them.

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::NodeFacts;
use serde::{Deserialize, Serialize};

use crate::host::{Host, Result, stored};
use crate::kubernetes::nodes::{DRAINED, FOR_CHANGE, FOR_MAINTENANCE};
use crate::kubernetes::{all, list};

const RECORD: &str = "/var/lib/quorate-executor/working/cordons.json";

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    nodes: Vec<Cordon>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Cordon {
    name: String,
    /// The annotation that says who uncordons it.
    drained: Option<String>,
}

pub(super) async fn record(host: &dyn Host) -> Result<()> {
    // From the cache of the API server, which saves etcd a read of all nodes.
    let cordoned = ListParams::default().fields("spec.unschedulable=true").match_any();
    let cordon = |node: Node| {
        Some(Cordon { name: node.name_any(), drained: node.annotations().get(DRAINED).cloned() })
    };
    let present = Record { nodes: list(all(host).await?, cordoned, cordon).await? };
    if stored::read(host, RECORD).await.ok().flatten().as_ref() == Some(&present) {
        return Ok(());
    }
    stored::write(host, RECORD, &present).await
}

/// Returns the nodes that were cordoned when the API server of this node last answered.
pub(in crate::goal) async fn recorded(host: &dyn Host) -> Result<Vec<NodeFacts>> {
    let record: Record = stored::read(host, RECORD).await?.unwrap_or_default();
    let facts = |Cordon { name, drained }| NodeFacts {
        name,
        drained: drained.as_deref() == Some(FOR_CHANGE),
        handed_over: drained.as_deref() == Some(FOR_MAINTENANCE),
        unschedulable: true,
        ..NodeFacts::default()
    };
    Ok(record.nodes.into_iter().map(facts).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn first_format_is_read() {
        let host = FakeHost::bare();
        host.state().put(RECORD, include_str!("../../../../tests/compat/repairs-1/cordons.json"));
        let nodes = recorded(&host).await.unwrap();
        assert_eq!(Vec::from_iter(nodes.iter().map(NodeFacts::in_maintenance)), [true, false]);
    }
}
