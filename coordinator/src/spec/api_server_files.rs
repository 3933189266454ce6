//! Reads the files of API servers.

use std::path::Path;

use quorate_proto::goal::{ApiServerFiles, ConfigFile};
use quorate_proto::redact::masked;

use super::companion::read;
use super::kubeadm::Kubeadm;
use super::report::Report;

/// The largest file. A check has all files of a node in one message.
const LARGEST: usize = 128 * 1024;
/// Words of files with secrets, which would be in plans.
const SECRET: [&str; 5] =
    ["EncryptionConfiguration", "PRIVATE KEY-----", "client-key-data", "token:", "password:"];

/// Returns the files, and reports arguments that name others.
pub(super) fn files(file: &Kubeadm, folder: &Path, report: &mut Report) -> ApiServerFiles {
    let mut files: Vec<ConfigFile> = Vec::new();
    for (index, path) in file.files.iter().enumerate() {
        let place = format!("spec.kubeadm.files[{index}]");
        let hint = "write the path of a text file, relative to this file";
        let content = report.parsed(&place, read(&folder.join(path), LARGEST), hint);
        let name = Path::new(path).file_name().unwrap_or_default().to_string_lossy().into_owned();
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-+".contains(letter);
        if !name.chars().all(is_plain) || name.starts_with('-') {
            let hint = "rename it: use letters, digits, '.', '_', '+' and '-'";
            report.error(&place, format!("{name:?} is not a plain file name"), hint);
        }
        if files.iter().any(|other| other.name == name) {
            let message = format!("there is another file {name}");
            report.error(&place, message, "rename one: API servers find all files in one folder");
        }
        if content.as_ref().is_some_and(|text| has_secret(text)) {
            let hint = "copy it to /etc/kubernetes/pki on each control plane, with mode 0600, and write that \
                        path into extraArgs.apiServer";
            report.error(
                &place,
                format!("{path} contains a key or a token, which plans would show"),
                hint,
            );
        }
        files.extend(content.map(|content| ConfigFile { name, content }));
    }
    let inside = format!("{}/", ApiServerFiles::MOUNT);
    for (argument, value) in file.extra_args.api_server.iter() {
        let Some(name) = value.strip_prefix(&inside) else { continue };
        if !files.iter().any(|file| file.name == name) {
            let path = format!("spec.kubeadm.extraArgs.apiServer.{argument}");
            let message = format!("spec.kubeadm.files has no file {name}");
            report.error(&path, message, format!("add the path of {name} there"));
        }
    }
    ApiServerFiles { files }
}

fn has_secret(text: &str) -> bool {
    masked(text) != text || SECRET.iter().any(|word| text.contains(word))
}
