//! Files that the kubelet creates once, and has to create again for some changes.

use quorate_proto::Drift;
use quorate_proto::goal::{KubeNode, kubelet_managers};

use crate::host::{Host, Result};
use crate::kubeadm::{KUBELET_CONFIG, KUBELET_SELF_SIGNED, kubelet_flags, manifest, pki};
use crate::node::facts;

/// The kubelet exits if its settings differ from those in these files.
pub(super) const CHECKPOINTS: [&str; 2] =
    ["/var/lib/kubelet/cpu_manager_state", "/var/lib/kubelet/memory_manager_state"];
/// The checkpoints whose format changes between minor versions. A kubelet converts those of older
/// ones, and exits on newer ones. It rebuilds all of them on a drained node.
pub(super) const OF_VERSION: [&str; 7] = [
    "/var/lib/kubelet/actuated_pods_state",
    "/var/lib/kubelet/allocated_pods_state",
    "/var/lib/kubelet/cpu_manager_state",
    "/var/lib/kubelet/dra_health_state",
    "/var/lib/kubelet/dra_manager_state",
    "/var/lib/kubelet/memory_manager_state",
    "/var/lib/kubelet/pod_status_manager_state",
];
/// The certificate is removed last: it shows that the renewal is pending.
pub(super) const SELF_SIGNED: [&str; 2] = ["/var/lib/kubelet/pki/kubelet.key", KUBELET_SELF_SIGNED];
/// A new self-signed certificate is valid for a year, and no renewal makes it last longer.
const LONGEST_S: i64 = 363 * 86_400;

/// Returns whether the checkpoints of a kubelet do not fit its next configuration and flags.
pub(super) fn outdates_checkpoints(former: [&[u8]; 2], next: [&[u8]; 2]) -> bool {
    let [former, next] = [former, next].map(|[config, flags]| {
        let (config, flags) = (manifest::yaml(config), kubelet_flags(flags));
        let flag = |name: &str| flags.get(name).map(String::as_str);
        config.as_object().map(|config| kubelet_managers(config, flag))
    });
    former.is_some() && former != next
}

/// Returns the difference if the kubelet serves with a self-signed certificate that expires soon.
pub(super) async fn expiring(host: &dyn Host, node: &KubeNode) -> Result<Option<Drift>> {
    let config = manifest::yaml(&host.read(KUBELET_CONFIG).await?.unwrap_or_default());
    let Some(pem) = facts::self_signed(host, &config).await? else { return Ok(None) };
    let now_s = host.clock_s().await;
    let before_s = node.cluster.renew_before_s.map(|before_s| before_s.min(now_s + LONGEST_S));
    let found = pki::expiring(&pem, before_s, now_s);
    Ok(found.map(|found| Drift::new(KUBELET_SELF_SIGNED, found, "renewed")))
}

pub(super) async fn remove(host: &dyn Host, files: &[&str]) -> Result<()> {
    for file in files {
        host.remove(file).await?;
    }
    Ok(())
}
