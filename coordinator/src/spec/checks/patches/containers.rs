//! Finds the usual mistakes in the containers of a patch, which otherwise show only on a node.

use quorate_proto::goal::{Patch, PatchKind};
use serde_json::Value;

use crate::spec::checks::components::is_quantity;
use crate::spec::parser::report::Report;
use crate::spec::parser::shape::advice;

const FIELDS: &str = "args command env envFrom image imagePullPolicy lifecycle livenessProbe name ports \
    readinessProbe resizePolicy resources restartPolicy restartPolicyRules securityContext startupProbe \
    stdin stdinOnce terminationMessagePath terminationMessagePolicy tty volumeDevices volumeMounts workingDir";

/// `name` is that of the patch in messages.
pub(super) fn check(
    path: &str,
    name: &str,
    patch: &Patch,
    documents: &[Value],
    report: &mut Report,
) {
    let (own, place) = match patch.target.as_str() {
        Patch::COREDNS => ("coredns", "/spec/template/spec/containers"),
        Patch::KUBE_PROXY => ("kube-proxy", "/spec/template/spec/containers"),
        pod => (pod, "/spec/containers"),
    };
    let known = Vec::from_iter(FIELDS.split_whitespace());
    let containers = documents.iter().filter_map(|it| it.pointer(place)?.as_array()).flatten();
    for container in containers.filter(|it| it.get("$patch").is_none()) {
        let hint = format!("that of kubeadm is {own}");
        match container["name"].as_str() {
            None => report.error(path, format!("{name} has a container without a name"), hint),
            // An earlier patch may have added it.
            Some(other) if other != own && container.get("image").is_none() => {
                report.warn(
                    path,
                    format!("{name} adds the container {other} without an image"),
                    hint,
                );
            }
            Some(_) if patch.kind == PatchKind::Merge && container.get("image").is_none() => {
                let message = format!("{name} replaces all containers, by one without an image");
                report.error(path, message, "choose the type strategic, which merges them by name");
            }
            Some(_) => {}
        }
        let fields = container.as_object().into_iter().flat_map(|fields| fields.keys());
        for field in fields.filter(|it| !it.starts_with('$') && !known.contains(&it.as_str())) {
            let message = format!("{name} has the unknown field `{field}` in a container");
            report.warn(path, message, advice(field, &known));
        }
        let amounts = ["/resources/limits", "/resources/requests"]
            .into_iter()
            .filter_map(|kind| container.pointer(kind)?.as_object())
            .flatten();
        for (resource, amount) in amounts.filter(|(resource, _)| !resource.starts_with('$')) {
            if let Some(amount) = amount.as_str().filter(|it| !is_quantity(it)) {
                let message = format!("{name} has `{resource}: {amount}`, which is not valid");
                report.error(path, message, "write a quantity such as 100m or 256Mi");
            }
        }
        let values = container["env"].as_array().into_iter().flatten().map(|it| &it["value"]);
        for value in values.filter(|it| it.is_number() || it.is_boolean()) {
            let message =
                format!("{name} has a variable with the value {value}, which is not text");
            report.error(path, message, format!("write \"{value}\""));
        }
    }
}
