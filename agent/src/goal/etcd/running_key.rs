//! The key of a running member of an external etcd: a copy that systemd made when it started.
//!
//! etcd reads its certificate at each handshake, which fails if that is for another key.

use crate::host::{Command, Host, Result, Unit};
use crate::kubeadm::{ETCD_SERVER, pki};

/// Only the service's user can read it.
pub(super) const COPY: &str = "/run/credentials/etcd.service/server.key";
/// The exit status of the comparison. systemd-run itself fails with 1.
const DIFFERENT: i32 = 3;

/// Returns whether the member runs with another key than that of its file.
pub(super) async fn is_previous(host: &dyn Host) -> Result<bool> {
    let script = format!(
        "[ -e {COPY} ] || exit 0; copy=$(cat {COPY}) && key=$(cat {ETCD_SERVER}.key) || exit 1; \
         [ \"$copy\" = \"$key\" ] || exit {DIFFERENT}"
    );
    // systemd hides /run/credentials from a sandbox such as the executor's, and expands variables.
    let script = script.replace('$', "$$");
    let args = ["--quiet", "--wait", "--collect", "--", Unit::LAUNCHER, "sh", "-c", &script];
    let command = Command::new("systemd-run", &args);
    let compared = host.run(&command).await?;
    if compared.status == DIFFERENT {
        return Ok(true);
    }
    compared.success(&command).map(|_| false)
}

/// Returns whether the member needs a restart to serve its certificate. With a key that belongs to
/// no certificate, it would not start again.
pub(super) async fn needs_restart(host: &dyn Host) -> Result<bool> {
    let path = format!("{ETCD_SERVER}.key");
    let key = host.read(&path).await?.unwrap_or_default();
    let certificate = host.read(&format!("{ETCD_SERVER}.crt")).await?.unwrap_or_default();
    // The usual case needs no unit, which would leave lines in the journal at each check.
    Ok(pki::is_key_of(&key, &certificate)
        && host.changed_ms(&path).await? > started_ms(host).await?
        && is_previous(host).await?)
}

/// Returns the uptime at the service's last start; 0 if it has had none.
async fn started_ms(host: &dyn Host) -> Result<u64> {
    let args = ["show", "--value", "--property=ExecMainStartTimestampMonotonic", "etcd.service"];
    let shown = host.output_of(&Command::new("systemctl", &args)).await?;
    Ok(shown.trim().parse::<u64>().unwrap_or_default() / 1_000)
}
