//! Whether the kubelet uses the name of its node.

use quorate_proto::diagnosis::{Cause, Malfunction};

use crate::host::{Host, Result};
use crate::kubeadm::{KUBELET_FLAGS, KUBELET_PEM, kubelet_flags, manifest, pki};

const OVERRIDE: &str = "hostname-override";

/// Reports a host name that the kubelet takes as its node's name, although its certificate has
/// another. kubeadm omits `--hostname-override` if both are equal at the join.
pub(super) async fn changed(host: &dyn Host) -> Result<Option<Malfunction>> {
    let flags = kubelet_flags(&host.read(KUBELET_FLAGS).await?.unwrap_or_default());
    // /etc/default/kubelet may have the flag too.
    let processes = host.processes("kubelet").await?;
    let has_flag = |process| manifest::process_args(process).contains_key(OVERRIDE);
    if flags.contains_key(OVERRIDE) || processes.iter().any(has_flag) {
        return Ok(None);
    }
    let subject = pki::common_name(&host.read(KUBELET_PEM).await?.unwrap_or_default());
    let name = host.text("/proc/sys/kernel/hostname").await?;
    Ok(subject.zip(name).and_then(|(subject, name)| mismatch(&subject, &name)))
}

fn mismatch(subject: &str, host_name: &str) -> Option<Malfunction> {
    let node = subject.strip_prefix("system:node:")?;
    let host_name = host_name.trim();
    let message = format!(
        "its host name is {host_name}, the kubelet's certificate is for {node}, and the kubelet has \
         no --{OVERRIDE}"
    );
    // The kubelet converts the host name to lower case.
    (!host_name.eq_ignore_ascii_case(node))
        .then(|| Malfunction::new(Cause::HostNameChanged, "", message))
}

#[cfg(test)]
mod tests {
    use super::mismatch;

    #[test]
    fn only_another_name_is_a_change() {
        assert!(mismatch("system:node:worker-2", "dhcp-22\n").is_some());
        assert_eq!(mismatch("system:node:worker-2", "Worker-2\n"), None);
    }
}
