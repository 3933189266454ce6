//! Finds patches that are no part of their object, such as a piece of a ClusterConfiguration.

use quorate_proto::goal::Patch;
use serde_json::Value;

use crate::spec::parser::report::Report;
use crate::spec::parser::shape::nearest;

const OBJECT: &str = "apiVersion kind metadata spec status";
const POD: &str = "activeDeadlineSeconds affinity automountServiceAccountToken containers dnsConfig \
    dnsPolicy enableServiceLinks ephemeralContainers hostAliases hostIPC hostNetwork hostPID hostUsers \
    hostname hostnameOverride imagePullSecrets initContainers nodeName nodeSelector os overhead \
    preemptionPolicy priority priorityClassName readinessGates resourceClaims resources restartPolicy \
    runtimeClassName schedulerName schedulingGates securityContext serviceAccount serviceAccountName \
    setHostnameAsFQDN shareProcessNamespace subdomain terminationGracePeriodSeconds tolerations \
    topologySpreadConstraints volumes";
/// Of a Deployment or a DaemonSet.
const WORKLOAD: &str = "minReadySeconds paused progressDeadlineSeconds replicas revisionHistoryLimit \
    selector strategy template updateStrategy";

/// `name` is that of the patch in messages.
pub(super) fn check(
    path: &str,
    name: &str,
    patch: &Patch,
    documents: &[Value],
    report: &mut Report,
) {
    let of_workload = [("", OBJECT), ("/spec", WORKLOAD), ("/spec/template/spec", POD)];
    let (kind, levels) = match patch.target.as_str() {
        Patch::KUBELET => return,
        Patch::COREDNS => ("Deployment", &of_workload[..]),
        Patch::KUBE_PROXY => ("DaemonSet", &of_workload[..]),
        _ => ("Pod", &[("", OBJECT), ("/spec", POD)][..]),
    };
    for (place, known) in levels {
        let mappings = documents.iter().filter_map(|it| it.pointer(place)?.as_object());
        let operations = documents.iter().filter_map(Value::as_array).flatten();
        let of_operations = operations.filter_map(|operation| {
            operation["path"].as_str()?.strip_prefix(place)?.strip_prefix('/')?.split('/').next()
        });
        let fields = mappings.flat_map(|it| it.keys().map(String::as_str)).chain(of_operations);
        let is_known = |field: &str| known.split_whitespace().any(|it| it == field);
        for field in fields.filter(|field| !field.starts_with('$') && !is_known(field)) {
            let whole = format!("{place}/{field}").trim_start_matches('/').replace('/', ".");
            let hint = nearest(field, known.split_whitespace()).unwrap_or_else(|| {
                format!("write a part of the {kind}; flags belong in spec.kubeadm.extraArgs")
            });
            report.warn(path, format!("{name} sets `{whole}`, which a {kind} does not have"), hint);
        }
    }
}
