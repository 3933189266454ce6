//! Checks the paths inside the files that control plane pods read.

use std::collections::BTreeSet;

use quorate_proto::goal::{ApiServerFiles, ConfigFile};
use serde_json::Value;

use crate::spec::checks::components::unmounted;
use crate::spec::parser::report::Report;
use crate::spec::parser::{file, yaml};

/// Keys with a path in the configurations of admission, authorisation, egress and the scheduler.
const KEYS: [&str; 9] = [
    "caBundle",
    "caFile",
    "certFile",
    "clientCert",
    "clientKey",
    "keyFile",
    "kubeConfigFile",
    "kubeconfig",
    "udsName",
];
/// Those of a kubeconfig, where a relative path starts at its directory.
const OF_KUBECONFIG: [&str; 4] =
    ["certificate-authority", "client-certificate", "client-key", "tokenFile"];

/// Checks the file that the flag at `path` names, and the files that it names in turn.
pub(super) fn check(
    spec: &file::Spec,
    (component, path): (&str, &str),
    first: &ConfigFile,
    files: &[ConfigFile],
    report: &mut Report,
) {
    let inside = format!("{}/", ApiServerFiles::MOUNT);
    let (mut queue, mut seen) = (vec![first], BTreeSet::from([&first.name]));
    while let Some(ConfigFile { name, content }) = queue.pop() {
        let mut named = Vec::new();
        collect("", &yaml::documents(content).unwrap_or_default().into(), &mut named);
        for other in named {
            if let Some(hint) = unmounted(spec, component, &other) {
                let message = format!("{name} names {other}, which is not mounted into the pod");
                report.error(path, message, hint);
            } else if let Some(other) = other.strip_prefix(&inside) {
                match files.iter().find(|file| file.name == other) {
                    Some(file) => queue.extend(seen.insert(&file.name).then_some(file)),
                    None => {
                        let message =
                            format!("{name} names {other}, which spec.kubeadm.files lacks");
                        report.error(path, message, format!("add the path of {other} there"));
                    }
                }
            }
        }
    }
}

/// Adds the paths in a value, which is at the key `parent` or an item of the list there.
fn collect(parent: &str, value: &Value, found: &mut Vec<String>) {
    for item in value.as_array().into_iter().flatten() {
        collect(parent, item, found);
    }
    for (key, inner) in value.as_object().into_iter().flatten() {
        // The API server reads the file of an admission plugin only if it has no configuration.
        let of_plugin = parent == "plugins" && key == "path" && value["configuration"].is_null();
        let may_be_relative = of_plugin || OF_KUBECONFIG.contains(&key.as_str());
        match inner.as_str().filter(|path| !path.is_empty()) {
            Some(path) if may_be_relative && !path.starts_with('/') => {
                found.push(beside_the_file(path));
            }
            Some(path) if may_be_relative || KEYS.contains(&key.as_str()) => {
                found.push(path.to_owned());
            }
            Some(_) => {}
            None => collect(key, inner, found),
        }
    }
}

fn beside_the_file(relative: &str) -> String {
    let mut parts = Vec::from_iter(ApiServerFiles::MOUNT.split('/'));
    for part in relative.split('/').filter(|part| !["", "."].contains(part)) {
        if part == ".." {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    parts.join("/")
}
