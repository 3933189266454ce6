//! The key of a running member of an external etcd: a copy that systemd made when it started.
//!
//! etcd reads its certificate at each handshake, which fails if that is for another key.

use super::SERVICE;
use crate::host::systemd::{ServiceState, in_own_unit};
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
    // systemd hides /run/credentials from a sandbox such as the executor's.
    let command = in_own_unit(Vec::new(), Command::new(Unit::LAUNCHER, &["sh", "-c", &script]));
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
        && host.changed_ms(&path).await? > ServiceState::of(host, SERVICE).await?.started_ms
        && is_previous(host).await?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::goal::tests::etcd::FILES;
    use crate::host::fake::FakeHost;
    use crate::host::systemd::systemctl;

    #[tokio::test]
    async fn keys_are_compared_only_after_a_change() {
        let host = FakeHost::bare();
        let put = |extension: &str, text: &str| {
            host.state().uptime_ms += 1_000;
            host.state().put(&format!("{ETCD_SERVER}.{extension}"), text);
            host.state().uptime_ms += 1_000;
        };
        host.state().systemd.services.entry("etcd".to_owned()).or_default();
        put("key", "the previous key");
        systemctl(&host, "start", "etcd").await.unwrap();
        put("key", &FILES[0]);
        assert!(!needs_restart(&host).await.unwrap(), "the key has no certificate");
        put("crt", &FILES[2]);
        assert!(needs_restart(&host).await.unwrap());

        systemctl(&host, "restart", "etcd").await.unwrap();
        let before = host.state().programs_started;
        assert!(!needs_restart(&host).await.unwrap());
        assert_eq!(host.state().programs_started, before + 1, "systemctl, and no unit");
    }
}
