//! The folder of patches that kubeadm reads.

use quorate_proto::Sha256;
use quorate_proto::goal::{Customisation, Patch, PatchKind};
use serde_json::Value;

use crate::host::{Command, Host, Result};

/// The parent of the folder for phases. Only one operation runs at a time.
pub(super) const OF_PHASES: &str = "/run/quorate/patches";

/// Returns the files by their names. kubeadm applies them in the order of the names.
fn files(custom: &Customisation) -> Vec<(String, String)> {
    let of_node = (!custom.kubelet.is_empty()).then(|| Patch {
        target: Patch::KUBELET.to_owned(),
        kind: PatchKind::Merge,
        content: Value::from(custom.kubelet.clone()).to_string(),
    });
    let file = |(at, Patch { target, kind, content }): (usize, &Patch)| {
        (format!("{}{at:04}+{}.yaml", target.replace('/', "-"), kind.as_str()), content.clone())
    };
    custom.patches.iter().chain(&of_node).enumerate().map(file).collect()
}

/// Returns the folder below `parent`; `None` without patches. Other patches have another folder,
/// so that no dry run is remembered for them.
pub(super) fn folder(parent: &str, custom: &Customisation) -> Option<String> {
    let files = files(custom);
    let digest = Sha256::of(format!("{files:?}").as_bytes());
    (!files.is_empty()).then(|| format!("{parent}/{:.16}", digest.as_str()))
}

/// Writes the folder, and removes those of other patches.
pub(super) async fn place(host: &dyn Host, parent: &str, custom: &Customisation) -> Result<()> {
    let Some(folder) = folder(parent, custom) else { return Ok(()) };
    for name in host.list(parent).await? {
        let other = format!("{parent}/{name}");
        if other != folder {
            host.output_of(&Command::new("rm", &["--recursive", "--", &other])).await?;
        }
    }
    let present = host.list(&folder).await?;
    for (name, content) in files(custom).into_iter().filter(|(name, _)| !present.contains(name)) {
        host.write(&format!("{folder}/{name}"), content.as_bytes(), 0o600).await?;
    }
    Ok(())
}
