//! Sorts the settings that were not carried over by how much they matter.

/// Parts of names that concern security, access to the cluster, its network or its data.
const VITAL: &str = "admission audit auth cert cidr cloud_provider container_manager encrypt etcd \
    feature_gates featuregates hardening hostname image_repo ip6 ipv6 kube_version kube_vip \
    loadbalancer mirror network_plugin oidc pod_security proxy registr reserved service_addresses \
    stack subnet swap taint tls";
/// Ends of names for which quorate has its own values, and starts of those of Ansible itself.
const REPLACED: [&str; 4] = [".bootstrapTokens", ".certificateKey", ".discovery", ".timeouts"];
const OF_ANSIBLE: &str = "ansible_";

/// Sorts by importance and then by name, and removes repetitions.
pub(super) fn sort(settings: &mut Vec<String>) {
    settings.sort_by_cached_key(|setting| (rank(setting), setting.clone()));
    settings.dedup();
}

fn rank(setting: &str) -> u8 {
    let name = setting.split(" of ").next().unwrap_or(setting).to_lowercase();
    let is_switch = name.ends_with("_enabled") || name.starts_with("enable_");
    if name.contains(' ') {
        // A whole file or host.
        0
    } else if REPLACED.iter().any(|end| setting.ends_with(end)) || name.starts_with(OF_ANSIBLE) {
        4
    } else if VITAL.split_whitespace().any(|part| name.contains(part)) {
        1
    } else if is_switch || name.starts_with("kube") || setting.contains(char::is_uppercase) {
        2
    } else {
        3
    }
}
