//! Warns of the modes of kube-proxy that Kubernetes v1.40 disables, or no longer has by default.

use quorate_proto::Version;
use serde_json::Value;

use super::Check;
use crate::status::readiness::Grade;

/// The first minor version whose kube-proxy announces the change of its default.
const ANNOUNCED: u16 = 37;

impl Check<'_> {
    pub(super) async fn kube_proxy(&mut self) {
        let last = self.last;
        let kubeadm = &last.loaded.spec.kubeadm;
        if kubeadm.kube_proxy == Some(false) {
            return;
        }
        // An administrator may have set the mode in the ConfigMap, and upgrades preserve that.
        let settings = match self.serving_plane() {
            Some(plane) => last.fleet.settings(&plane).await.ok(),
            None => None,
        };
        let running = settings.as_ref().and_then(|all| all.kube_proxy.get("mode")?.as_str());
        let specified = kubeadm.kube_proxy_configuration.get("mode").and_then(Value::as_str);
        let (grade, message) = judge(specified, running, self.to());
        self.add("kube-proxy", grade, message);
    }
}

fn judge(specified: Option<&str>, running: Option<&str>, to: Version) -> (Grade, String) {
    let specified = specified.filter(|mode| !mode.is_empty());
    let mode = specified.or(running).filter(|mode| !mode.is_empty()).unwrap_or("iptables");
    let (risk, choices) = match mode {
        "ipvs" => ("the mode ipvs is deprecated, and v1.40 disables it by default", "nftables"),
        "iptables" if specified.is_none() && to.minor >= ANNOUNCED => {
            ("the default mode changes from iptables to nftables in v1.40", "nftables or iptables")
        }
        _ => return (Grade::Ok, format!("{to} keeps the mode {mode}")),
    };
    (Grade::Warning, format!("{risk}: set kubeadm.kubeProxyConfiguration.mode to {choices}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipvs_and_changing_default_get_a_warning() {
        for (specified, running, to, warns) in [
            (Some("ipvs"), None, "v1.33.4", true),
            (None, Some("ipvs"), "v1.33.4", true),
            (Some("nftables"), Some("ipvs"), "v1.38.0", false),
            (None, Some(""), "v1.36.8", false),
            (None, Some("iptables"), "v1.38.0", true),
            (Some(""), None, "v1.37.4", true),
            (Some("iptables"), Some("iptables"), "v1.38.0", false),
            (None, Some("nftables"), "v1.38.0", false),
        ] {
            let (grade, _) = judge(specified, running, to.parse().unwrap());
            assert_eq!(grade == Grade::Warning, warns, "{specified:?} {running:?} {to}");
        }
    }
}
