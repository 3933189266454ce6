//! Runs kubectl as the cluster's administrator, for manifests and drains.

use std::time::Duration;

use quorate_proto::Secret;

use crate::host::work::Work;
use crate::host::{Command, Host, Profile, Result, Unit};
use crate::kubeadm::ADMIN_CONF;

/// A manifest has few objects. Most of the time kubectl reads the API's schema.
const APPLY: Duration = Duration::from_secs(180);

/// Applies a manifest, and overwrites fields that others have set.
pub(crate) async fn apply(
    host: &dyn Host,
    work: &Work<'_>,
    file: &str,
    content: String,
) -> Result<()> {
    let path = format!("{{dir}}/{file}");
    let args =
        ["apply", "--server-side", "--force-conflicts", "--field-manager=quorate", "-f", &path];
    let files = vec![(file.to_owned(), Secret::new(content))];
    run(host, work, &args, files, APPLY).await
}

/// Runs kubectl. The files are in the folder of its unit.
pub(crate) async fn run(
    host: &dyn Host,
    work: &Work<'_>,
    args: &[&str],
    files: Vec<(String, Secret)>,
    deadline: Duration,
) -> Result<()> {
    let args: Vec<&str> = ["--kubeconfig", ADMIN_CONF].iter().chain(args).copied().collect();
    let command = Command::new("kubectl", &args).within(deadline);
    host.run_unit(&Unit::new(Profile::Client, command).with_files(files), work.progress).await
}
