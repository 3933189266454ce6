//! Selects the control plane that reads the objects of a backup, and receives its answer.

use std::ops::ControlFlow;

use quorate_proto::backup_objects::{Part, Query};
use quorate_proto::goal::EtcdGoal;
use quorate_proto::{Backup, Diagnose as _, Diagnostic, Goal, NodeName, plain};
use serde_json::Value;
use tokio::sync::mpsc;

use crate::fleet::{Fleet, FleetError};
use crate::plan::{Blocked, Observed, skew};
use crate::spec::{ClusterSpec, Role};

/// A control plane that can read a backup.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Reader {
    pub(crate) node: NodeName,
    /// `None` selects the newest backup in the node's repository.
    pub(crate) snapshot: Option<String>,
}

/// Returns a reader for the backup with an ID, or for the newest one.
///
/// # Errors
/// If no reachable control plane can read it.
pub(crate) async fn select(
    fleet: &dyn Fleet,
    spec: &ClusterSpec,
    observed: &Observed,
    id: Option<&str>,
) -> Result<Reader, Box<Diagnostic>> {
    let (nodes, snapshot) = holders(spec, observed, id)?;
    let agents = nodes.iter().filter_map(|node| observed.facts(node));
    skew::require(agents).map_err(|blocked| blocked.diagnostic())?;
    for node in nodes {
        if may_have_etcd(fleet, spec, observed, node).await {
            return Ok(Reader { node: node.clone(), snapshot });
        }
    }
    let lacking = Diagnostic::new(
        "no-etcd-programs",
        "no control plane has the programs of the external etcd",
    );
    Err(lacking
        .hint("run `quorate backup drill`, which installs them, then run the same command again")
        .into())
}

/// Sends a query, and passes the parts of its answer to `consume` until that breaks. The inner error
/// is the node's own.
pub(crate) async fn read(
    fleet: &dyn Fleet,
    node: &NodeName,
    query: Query,
    mut consume: impl FnMut(Part) -> ControlFlow<()>,
) -> Result<Result<(), String>, FleetError> {
    let (sender, mut portions) = mpsc::channel::<Vec<Part>>(1);
    let receive = async move {
        while let Some(portion) = portions.recv().await {
            for part in portion {
                if let Part::Ended { failure } = part {
                    return failure.map_or(Ok(()), Err);
                }
                if consume(part).is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    };
    let (called, received) = tokio::join!(fleet.read_backup(node, query, sender), receive);
    called.map(|()| received)
}

/// Returns an object as a YAML document; `None` if the text is not JSON.
pub(crate) fn document(json: &str) -> Option<String> {
    let object: Value = serde_json::from_str(json).ok()?;
    // kubectl's parser rejects a block scalar that begins with a tab.
    let options = serde_saphyr::ser_options! { prefer_block_scalars: !json.contains("\\t") };
    let yaml = serde_saphyr::to_string_with_options(&object, options).ok();
    // The JSON has escapes for the characters that could control a terminal, and is valid YAML.
    let yaml = yaml.filter(|yaml| yaml.split('\n').all(|line| plain(line) == line));
    Some(format!("---\n{}", yaml.unwrap_or_else(|| format!("{json}\n"))))
}

/// Returns the reachable control planes whose repository has the backup, and the ID to request.
fn holders<'a>(
    spec: &'a ClusterSpec,
    observed: &Observed,
    id: Option<&str>,
) -> Result<(Vec<&'a NodeName>, Option<String>), Box<Diagnostic>> {
    if !spec.manages_etcd() {
        return Err(Blocked::UnmanagedEtcd.diagnostic().into());
    }
    let backups = spec.backups.as_ref().ok_or_else(|| Blocked::NoBackups.diagnostic())?;
    if spec.external_etcd.is_some() && !backups.is_shared() {
        let message = "no node has both an API server and the backups of the external etcd";
        let hint = "set spec.backup.repository to a place that all nodes share; until then, only \
                    `quorate restore` can use these backups";
        return Err(Diagnostic::new("no-backup-reader", message).hint(hint).into());
    }
    let planes = spec.with_role(Role::ControlPlane).map(|node| &node.name);
    let records = Vec::from_iter(planes.filter_map(|node| Some((node, observed.backups(node)?))));
    let missing = || Box::new(Blocked::NoBackup { id: id.map(str::to_owned) }.diagnostic());
    if backups.is_shared() && !records.is_empty() {
        // The repository may have newer backups than any reachable node has recorded.
        return Ok((records.into_iter().map(|(node, _)| node).collect(), id.map(str::to_owned)));
    }
    let verified = records.iter().flat_map(|(_, record)| &record.backups);
    let mut unverified = records.iter().flat_map(|(_, record)| &record.unverified);
    let backup =
        Backup::select(verified, id).or_else(|| unverified.find(|backup| backup.is_named(id)));
    let backup = backup.ok_or_else(missing)?;
    let holders = records.iter().filter(|(_, record)| {
        record.backups.contains(backup) || record.unverified.contains(backup)
    });
    Ok((holders.map(|(node, _)| *node).collect(), Some(backup.id.clone())))
}

/// Returns `false` if a node is known to lack the programs of an external etcd. A stacked etcd has
/// them in its image.
async fn may_have_etcd(
    fleet: &dyn Fleet,
    spec: &ClusterSpec,
    observed: &Observed,
    node: &NodeName,
) -> bool {
    let Some(release) = spec.sources(observed.facts(node)).etcd.cloned() else { return true };
    let findings = fleet.check(node, &[Goal::Etcd(EtcdGoal::EtcdInstalled(release))]).await;
    !matches!(findings.as_deref(), Ok([quorate_proto::Finding::Drifted(_)]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn document_has_the_values_of_the_object() {
        for text in ["no", "010", "a: b\n---\n c\n\n", "\u{202e}\u{1b}[2J", "a\r\nb", "\ta\n"] {
            let object = json!({"data": {"key": text}});
            let Part::Object(json) = Part::object(&object) else { panic!("it is an object") };
            let yaml = document(json.expose()).unwrap();
            assert_eq!(serde_saphyr::from_str::<Value>(&yaml).unwrap(), object);
            assert!(!yaml.contains(['\u{202e}', '\u{1b}', '\r', '\t']), "{yaml:?}");
        }
    }
}
