//! The level `baseline` of the Pod Security Standards, as k8s.io/pod-security-admission v0.38 has it.
//!
//! The API server judges a pod only against the label of its namespace, so it cannot say which
//! templates of an unlabelled namespace it would reject.

use serde_json::Value;

use super::text;

const CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE \
                            SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
/// Those that every supported version of Kubernetes allows.
const SYSCTLS: &str = "kernel.shm_rmid_forced net.ipv4.ip_local_port_range net.ipv4.tcp_syncookies \
                       net.ipv4.ping_group_range net.ipv4.ip_unprivileged_port_start \
                       net.ipv4.ip_local_reserved_ports net.ipv4.tcp_keepalive_time \
                       net.ipv4.tcp_fin_timeout net.ipv4.tcp_keepalive_intvl \
                       net.ipv4.tcp_keepalive_probes";
const SELINUX_TYPES: &str = "container_t container_init_t container_kvm_t";
const APPARMOR: &str = "container.apparmor.security.beta.kubernetes.io/";
const HANDLERS: [&str; 5] = [
    "/livenessProbe",
    "/readinessProbe",
    "/startupProbe",
    "/lifecycle/postStart",
    "/lifecycle/preStop",
];
/// Their own pods pass, but they create a pod with a host path for each volume.
const PROVISIONERS: [&str; 2] = ["local-path-provisioner", "provisioner-localpv"];

/// Returns the first thing for which a pod, or the template of one, needs more than `baseline`.
pub(crate) fn excess(pod: &Value) -> Option<&'static str> {
    let lists = ["/spec/containers", "/spec/initContainers", "/spec/ephemeralContainers"];
    let containers = || lists.into_iter().flat_map(|list| items(pod, list));
    let contexts =
        containers().chain(pod.get("spec")).filter_map(|part| part.get("securityContext"));
    of_pod(pod)
        .or_else(|| containers().find_map(of_container))
        .or_else(|| contexts.into_iter().find_map(of_context))
}

fn of_pod(pod: &Value) -> Option<&'static str> {
    let annotations = pod.pointer("/metadata/annotations").and_then(Value::as_object);
    let mut profiles =
        annotations.into_iter().flatten().filter(|(key, _)| key.starts_with(APPARMOR));
    let is_confined = |profile: &str| {
        ["", "runtime/default"].contains(&profile) || profile.starts_with("localhost/")
    };
    first_true([
        (is_true(pod, "/spec/hostNetwork"), "hostNetwork"),
        (is_true(pod, "/spec/hostPID"), "hostPID"),
        (is_true(pod, "/spec/hostIPC"), "hostIPC"),
        (items(pod, "/spec/volumes").any(|volume| volume.get("hostPath").is_some()), "hostPath"),
        (profiles.any(|(_, profile)| !is_confined(text(profile, ""))), "its AppArmor profile"),
    ])
}

fn of_container(container: &Value) -> Option<&'static str> {
    let names_host = |handler: &Value| {
        ["/httpGet/host", "/tcpSocket/host"].iter().any(|host| !text(handler, host).is_empty())
    };
    let has_host_port = |port: &Value| port.get("hostPort").is_some_and(|number| number != 0);
    let image = text(container, "/image");
    first_true([
        (items(container, "/ports").any(has_host_port), "hostPort"),
        (is_true(container, "/hostCgroupNamespace"), "hostCgroupNamespace"),
        (HANDLERS.iter().filter_map(|at| container.pointer(at)).any(names_host), "a probe's host"),
        (PROVISIONERS.iter().any(|name| image.contains(name)), "its helper pods"),
    ])
}

fn of_context(context: &Value) -> Option<&'static str> {
    let is_beyond = |allowed: &str, value: &str| {
        !value.is_empty() && allowed.split_whitespace().all(|word| word != value)
    };
    let mut added = items(context, "/capabilities/add").map(|name| text(name, ""));
    let mut sysctls = items(context, "/sysctls").map(|sysctl| text(sysctl, "/name"));
    let is_relabelled = is_beyond(SELINUX_TYPES, text(context, "/seLinuxOptions/type"))
        || !text(context, "/seLinuxOptions/user").is_empty()
        || !text(context, "/seLinuxOptions/role").is_empty();
    first_true([
        (is_true(context, "/privileged"), "privileged"),
        (is_true(context, "/windowsOptions/hostProcess"), "hostProcess"),
        (added.any(|name| is_beyond(CAPABILITIES, name)), "capabilities"),
        (sysctls.any(|name| is_beyond(SYSCTLS, name)), "sysctls"),
        (is_beyond("Default", text(context, "/procMount")), "procMount"),
        (text(context, "/seccompProfile/type") == "Unconfined", "its seccomp profile"),
        (text(context, "/appArmorProfile/type") == "Unconfined", "its AppArmor profile"),
        (is_relabelled, "seLinuxOptions"),
    ])
}

fn first_true<const N: usize>(tests: [(bool, &'static str); N]) -> Option<&'static str> {
    tests.into_iter().find_map(|(holds, name)| holds.then_some(name))
}

fn items<'a>(value: &'a Value, pointer: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    value.pointer(pointer).and_then(Value::as_array).into_iter().flatten()
}

fn is_true(value: &Value, pointer: &str) -> bool {
    value.pointer(pointer).and_then(Value::as_bool) == Some(true)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_pods_beyond_the_baseline_are_named() {
        let with = |context: Value| json!({"initContainers": [{"securityContext": context}]});
        let sysctl = |name: &str| json!({"securityContext": {"sysctls": [{"name": name}]}});
        for (spec, expected) in [
            (json!({"hostNetwork": false, "volumes": [{"emptyDir": {}}]}), None),
            (json!({"volumes": [{"hostPath": {"path": "/"}}]}), Some("hostPath")),
            (json!({"containers": [{"ports": [{"containerPort": 80, "hostPort": 0}]}]}), None),
            (json!({"containers": [{"ports": [{"hostPort": 80}]}]}), Some("hostPort")),
            (json!({"containers": [{"hostCgroupNamespace": true}]}), Some("hostCgroupNamespace")),
            (with(json!({"capabilities": {"add": ["KILL"]}, "procMount": "Default"})), None),
            (with(json!({"capabilities": {"add": ["NET_RAW"]}})), Some("capabilities")),
            (with(json!({"seLinuxOptions": {"level": "s0"}})), None),
            (with(json!({"seLinuxOptions": {"type": "spc_t"}})), Some("seLinuxOptions")),
            (sysctl("net.ipv4.tcp_syncookies"), None),
            (sysctl("net.core.somaxconn"), Some("sysctls")),
        ] {
            assert_eq!(excess(&json!({"spec": spec})), expected, "{spec}");
        }
    }
}
