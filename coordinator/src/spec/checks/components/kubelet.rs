//! Rules of pkg/kubelet/apis/config/validation and pkg/kubelet/eviction in Kubernetes.

use std::net::IpAddr;

use quorate_proto::Version;
use quorate_proto::goal::Taint;

use super::Rule::{AtLeast, Each, OneOf, Within};
use super::{CLOUD_PROVIDER, Rule, Setting, Settings, TLS, items};
use crate::spec::checks::labels;
use crate::spec::model::reference::seconds;
use crate::spec::parser::report::Report;

const RESERVED: Rule = Each(
    |item| {
        let (resource, amount) = pair(item);
        ["cpu", "memory", "ephemeral-storage", "pid"].contains(&resource) && is_quantity(amount)
    },
    "reserve cpu, memory, ephemeral-storage or pid, with quantities such as 500m or 1Gi",
);
const THRESHOLD: Rule = Each(
    |item| {
        let (signal, amount) = pair(item);
        let percent = amount.strip_suffix('%').and_then(|number| number.parse::<f64>().ok());
        let is_share = percent.is_some_and(|percent| (0.0..=100.0).contains(&percent));
        SIGNALS.contains(&signal) && (is_share || is_quantity(amount))
    },
    "write a signal such as memory.available or nodefs.inodesFree, with 10% or a quantity such as 500Mi",
);
const RULES: [(&str, Rule); 29] = [
    ("authorization.mode", OneOf(&["Webhook", "AlwaysAllow"])),
    ("clusterDNS", Each(|text| text.parse::<IpAddr>().is_ok(), "write IP addresses")),
    ("containerLogMaxFiles", AtLeast(2)),
    ("containerLogMaxSize", Each(is_quantity, "write a quantity such as 10Mi")),
    ("cpuManagerPolicy", OneOf(&["none", "static"])),
    ("eventBurst", AtLeast(0)),
    ("eventRecordQPS", AtLeast(0)),
    ("evictionHard", THRESHOLD),
    ("evictionMinimumReclaim", THRESHOLD),
    ("evictionSoft", THRESHOLD),
    ("evictionSoftGracePeriod", Each(|it| seconds(pair(it).1).is_some(), "write durations: 90s")),
    ("hairpinMode", OneOf(&["promiscuous-bridge", "hairpin-veth", "none"])),
    ("healthzPort", Within(0, 65535)),
    ("kubeAPIBurst", AtLeast(0)),
    ("kubeAPIQPS", AtLeast(0)),
    ("kubeReserved", RESERVED),
    ("logging.format", OneOf(&["text", "json"])),
    ("maxPods", AtLeast(0)),
    ("memoryManagerPolicy", OneOf(&["None", "Static"])),
    ("memorySwap.swapBehavior", OneOf(&["NoSwap", "LimitedSwap"])),
    ("oomScoreAdj", Within(-1000, 1000)),
    ("podsPerCore", AtLeast(0)),
    ("port", Within(0, 65535)),
    ("readOnlyPort", Within(0, 65535)),
    ("registryBurst", AtLeast(0)),
    ("registryPullQPS", AtLeast(0)),
    ("systemReserved", RESERVED),
    ("topologyManagerPolicy", OneOf(&["none", "best-effort", "restricted", "single-numa-node"])),
    ("topologyManagerScope", OneOf(&["container", "pod"])),
];
const SIGNALS: [&str; 9] = [
    "allocatableMemory.available",
    "containerfs.available",
    "containerfs.inodesFree",
    "imagefs.available",
    "imagefs.inodesFree",
    "memory.available",
    "nodefs.available",
    "nodefs.inodesFree",
    "pid.available",
];

pub(super) fn check(settings: &Settings<'_>, version: Version, report: &mut Report) {
    settings.follow(&RULES, report);
    settings.follow(&TLS, report);
    if version.minor > 30 {
        settings.follow(&[CLOUD_PROVIDER], report);
    }
    reservations(settings, report);
    evictions(settings, report);
    if settings.seconds("shutdownGracePeriodCriticalPods", 0.0)
        > settings.seconds("shutdownGracePeriod", 0.0)
    {
        let (message, hint) =
            ("it is longer than shutdownGracePeriod", "raise that, which includes it");
        settings.reject("shutdownGracePeriodCriticalPods", message, hint, report);
    }
    if settings.text("serializeImagePulls") == "true"
        && settings.integer("maxParallelImagePulls", 1) > 1
    {
        let message = "serializeImagePulls permits one pull at a time";
        settings.reject("maxParallelImagePulls", message, "remove one of them", report);
    }
    if let Some(Setting { path, text }) = settings.get("resolvConf")
        && text.starts_with("/run/systemd/resolve/")
    {
        let message = format!("{text} exists only on nodes that run systemd-resolved");
        report.warn(&path, message, "remove it: kubeadm selects it on these nodes");
    }
    if let Some(Setting { path, text }) = settings.get("node-labels") {
        labels::of_kubelet(&path, &text, report);
    }
    taints(settings, report);
}

fn reservations(settings: &Settings<'_>, report: &mut Report) {
    let reserves_cpu = |name| items(&settings.text(name)).any(|item| pair(item).0 == "cpu");
    let has_cpus = settings.has("reservedSystemCPUs") || settings.has("reserved-cpus");
    if settings.text("cpuManagerPolicy") == "static"
        && !(has_cpus || reserves_cpu("kubeReserved") || reserves_cpu("systemReserved"))
    {
        let hint = "set reservedSystemCPUs, or cpu in kubeReserved or systemReserved";
        settings.reject(
            "cpuManagerPolicy",
            "the static policy needs reserved processors",
            hint,
            report,
        );
    }
    if settings.text("memoryManagerPolicy") == "Static" && !settings.has("reservedMemory") {
        let message = "the static policy needs reserved memory";
        settings.reject("memoryManagerPolicy", message, "set reservedMemory", report);
    }
    let enforced =
        settings.get("enforceNodeAllocatable").map_or_else(|| "pods".into(), |it| it.text);
    for (part, cgroup) in
        [("system-reserved", "systemReservedCgroup"), ("kube-reserved", "kubeReservedCgroup")]
    {
        if enforced.contains(part) && !settings.has(cgroup) {
            let (message, hint) = (format!("{part} has no cgroup"), format!("set {cgroup}"));
            settings.reject("enforceNodeAllocatable", &message, &hint, report);
        } else if has_cpus {
            settings.reject(cgroup, "reservedSystemCPUs is set too", "remove one of them", report);
        }
    }
    if settings.text("cgroupsPerQOS") == "false" && items(&enforced).any(|it| it != "none") {
        let hint = "remove it, or write enforceNodeAllocatable: []";
        settings.reject(
            "cgroupsPerQOS",
            "enforceNodeAllocatable needs these cgroups",
            hint,
            report,
        );
    }
}

fn evictions(settings: &Settings<'_>, report: &mut Report) {
    let (soft, periods) = (settings.text("evictionSoft"), settings.text("evictionSoftGracePeriod"));
    let has_period = |signal: &&str| items(&periods).any(|item| pair(item).0 == *signal);
    if let Some(signal) = items(&soft).map(|item| pair(item).0).find(|it| !has_period(it)) {
        let message = format!("{signal} has no grace period");
        settings.reject("evictionSoft", &message, "add it to evictionSoftGracePeriod", report);
    }
    let high = settings.integer("imageGCHighThresholdPercent", 85);
    let low = settings.integer("imageGCLowThresholdPercent", 80);
    if low < 0 || low >= high || high > 100 {
        let message = format!("images are removed from {high} % down to {low} % of the disk");
        let hint = "imageGCLowThresholdPercent has to be lower, and both from 0 to 100";
        let is_set = settings.has("imageGCHighThresholdPercent");
        let name =
            if is_set { "imageGCHighThresholdPercent" } else { "imageGCLowThresholdPercent" };
        settings.reject(name, &message, hint, report);
    }
}

/// The flag has taints as kubectl writes them, and the field has objects.
fn taints(settings: &Settings<'_>, report: &mut Report) {
    const HINT: &str = "write a valid key and effect, best into the taints of the node";
    let of_flag = |item: &str| item.parse::<Taint>().is_ok_and(|taint| labels::is_taint(&taint));
    let of_field = |item: &str| match pair(item) {
        ("effect", effect) => format!("a:{effect}").parse::<Taint>().is_ok(),
        ("key", key) => labels::is_qualified(key),
        _ => true,
    };
    let is_flag = settings.get("register-with-taints").is_some();
    let rule = Each(if is_flag { of_flag } else { of_field }, HINT);
    settings.follow(&[("registerWithTaints", rule)], report);
}

/// Splits `a=1`, or `a<1` of the flags for evictions.
fn pair(item: &str) -> (&str, &str) {
    item.split_once(['=', '<']).unwrap_or((item, ""))
}

/// Whether Kubernetes accepts a text as a quantity that is not negative.
pub(in crate::spec) fn is_quantity(text: &str) -> bool {
    quorate_proto::quantity(text).is_some_and(|value| value >= 0.0)
}
