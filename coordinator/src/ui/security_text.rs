//! The line about encryption and auditing in the output of `quorate status`.

use std::collections::BTreeSet;

use quorate_proto::goal::encryption_keys;
use quorate_proto::{InForce, plain};

use crate::spec::first_few;
use crate::status::Status;

/// Returns how many API servers encrypt Secrets and write an audit log, by the manifests of the
/// reachable control planes. It is empty if no API server does either.
pub(super) fn line(status: &Status) -> String {
    let facts = status.nodes.iter().filter_map(|node| node.facts.as_ref());
    let settings = facts.map(|facts| &facts.kubernetes.in_force);
    of_servers(&Vec::from_iter(settings.filter(|settings| settings.version.is_some())))
}

fn of_servers(servers: &[&InForce]) -> String {
    let configurations = servers.iter().filter_map(|server| server.encryption.as_deref());
    let keys = Vec::from_iter(configurations.map(encryption_keys));
    // An API server writes with its first key, and the key 0 stands for plain text.
    let encrypting = keys.iter().flatten().filter(|keys| keys.first().is_some_and(|key| *key > 0));
    let logs = Vec::from_iter(servers.iter().filter_map(|server| server.audit_log.as_deref()));
    let paths = BTreeSet::from_iter(logs.iter().map(|path| plain(path).into_owned()));
    let auditing = format!("audit log {}", first_few(&Vec::from_iter(paths), 2));
    let counts = [
        ("encryption of Secrets", encrypting.count()),
        ("custom encryption configuration", keys.iter().filter(|keys| keys.is_none()).count()),
        (auditing.as_str(), logs.len()),
    ];
    let used = counts.into_iter().filter(|(_, count)| *count > 0);
    let parts =
        Vec::from_iter(used.map(|(what, count)| format!("{what} on {count} of {}", servers.len())));
    if parts.is_empty() { String::new() } else { format!("API servers: {}\n", parts.join("; ")) }
}

#[cfg(test)]
mod tests {
    use quorate_proto::goal::encryption_path;

    use super::*;

    #[test]
    fn server_writing_plain_text_is_not_counted() {
        let server = |path: String| InForce {
            encryption: Some(path),
            audit_log: Some("/var/log/kubernetes/audit.log".to_owned()),
            ..InForce::default()
        };
        let paths = [encryption_path(&[1, 0]), encryption_path(&[0, 1]), "/kms.yaml".to_owned()];
        let servers = paths.map(server);
        assert!(of_servers(&[&InForce::default()]).is_empty());
        insta::assert_snapshot!(of_servers(&servers.each_ref()));
    }
}
