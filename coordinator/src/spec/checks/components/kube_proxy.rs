//! Rules of pkg/proxy/apis/config/validation in Kubernetes.

use std::net::{IpAddr, SocketAddr};

use quorate_proto::Version;
use quorate_proto::goal::Subnets;

use super::Rule::{Each, OneOf};
use super::{Rule, Settings};
use crate::spec::checks::kubeadm::KUBE_PROXY_PATH;
use crate::spec::parser::file::{self, Plugin, PluginName, PluginSettings};
use crate::spec::parser::report::Report;

const LISTENER: Rule = Each(
    |text| text.parse::<SocketAddr>().is_ok() || text.parse::<IpAddr>().is_ok(),
    "write an address and a port, such as 0.0.0.0:10249",
);
const SCHEDULERS: [&str; 11] =
    ["rr", "wrr", "lc", "wlc", "lblc", "lblcr", "dh", "sh", "sed", "nq", "mh"];
const RULES: [(&str, Rule); 6] = [
    ("bindAddress", Each(|text| text.parse::<IpAddr>().is_ok(), "write an IP address")),
    ("healthzBindAddress", LISTENER),
    ("ipvs.scheduler", OneOf(&SCHEDULERS)),
    ("metricsBindAddress", LISTENER),
    ("mode", OneOf(&["iptables", "ipvs", "nftables"])),
    ("nodePortAddresses", Each(|it| it == "primary" || is_subnet(it), "write subnets, or primary")),
];

/// Returns whether a text is one subnet, which kube-proxy reads as it does that of the pods.
fn is_subnet(text: &str) -> bool {
    text == text.trim() && text.parse::<Subnets>().is_ok_and(|subnets| subnets.second.is_none())
}

pub(super) fn check(spec: &file::Spec, version: Version, report: &mut Report) {
    let kubeadm = &spec.kubeadm;
    let settings = Settings::of_kube_proxy(kubeadm);
    settings.follow(&RULES, report);
    let mode = settings.get("mode").map_or_else(|| "iptables".to_owned(), |mode| mode.text);
    let least = format!("{mode}.minSyncPeriod");
    if settings.seconds(&least, 0.0) > settings.seconds(&format!("{mode}.syncPeriod"), 30.0) {
        settings.reject(&least, "it is longer than syncPeriod", "raise that", report);
    }
    if version.minor == 30
        && mode == "nftables"
        && settings.text("featureGates.NFTablesProxyMode") != "true"
    {
        let hint = "add featureGates: {NFTablesProxyMode: true}";
        settings.reject(
            "mode",
            "Kubernetes v1.30 has this mode behind a feature gate",
            hint,
            report,
        );
    }
    if kubeadm.ipvs_scheduler().is_some() && version.minor >= 35 {
        let message = "the mode ipvs is deprecated since Kubernetes v1.35";
        let hint = "write mode: nftables; until then quorate loads the modules of IPVS";
        report.warn(&format!("{KUBE_PROXY_PATH}.mode"), message, hint);
    }
    let is_flannel = matches!(
        spec.network.as_ref().and_then(|network| network.plugin.as_ref()),
        Some(Plugin::Named(PluginName::Flannel) | Plugin::Set(PluginSettings::Flannel(_)))
    );
    if kubeadm.kube_proxy == Some(false) && is_flannel {
        let message = "flannel does not replace kube-proxy, which Services and cluster DNS need";
        let hint = "remove kubeProxy, unless you install a replacement";
        report.warn("spec.kubeadm.kubeProxy", message, hint);
    }
}
