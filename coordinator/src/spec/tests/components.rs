//! Settings that Kubernetes would reject after the nodes were changed.

use super::*;

fn kubeadm(settings: &str) -> String {
    with(&format!("  kubeadm: {{{settings}}}\n"))
}

#[test]
#[rustfmt::skip]
fn invalid_setting_of_a_component_is_an_error() {
    let kubelet = |field: &str| kubeadm(&format!("kubeletConfiguration: {{{field}}}"));
    let flag = |flag: &str| kubeadm(&format!("extraArgs: {{{flag}}}"));
    let twice = "[{name: v, value: 1}, {name: v, value: 2}]";
    assert_snapshot!(messages(Severity::Error, &[
        (kubelet("maxPods: many"), "spec.kubeadm.kubeletConfiguration.maxPods"),
        (kubelet("syncFrequency: 1d"), "spec.kubeadm.kubeletConfiguration.syncFrequency"),
        (kubelet("kubeReserved: {cpu: 1}"), "spec.kubeadm.kubeletConfiguration.kubeReserved.cpu"),
        (kubelet("logging: {verbosty: 2}"), "spec.kubeadm.kubeletConfiguration.logging.verbosty"),
        (kubelet("registerWithTaints: [{name: a}]"), "spec.kubeadm.kubeletConfiguration.registerWithTaints[0].name"),
        (kubelet("failCgroupV1: false").replace("v1.35.4", "v1.30.14"), "spec.kubeadm.kubeletConfiguration.failCgroupV1"),
        (kubelet("featureGates: {NodeSwapp: true}"), "spec.kubeadm.kubeletConfiguration.featureGates.NodeSwapp"),
        (kubelet("cpuManagerPolicy: dynamic"), "spec.kubeadm.kubeletConfiguration.cpuManagerPolicy"),
        (kubelet("evictionHard: {memory.free: 5%}"), "spec.kubeadm.kubeletConfiguration.evictionHard"),
        (kubelet("evictionSoft: {memory.available: 5%}"), "spec.kubeadm.kubeletConfiguration.evictionSoft"),
        (kubelet("imageGCHighThresholdPercent: 70"), "spec.kubeadm.kubeletConfiguration.imageGCHighThresholdPercent"),
        (kubelet("healthzPort: 10249"), "spec.kubeadm.kubeletConfiguration.healthzPort"),
        (kubeadm("kubeProxyConfiguration: {mode: userspace}"), "spec.kubeadm.kubeProxyConfiguration.mode"),
        (kubeadm("ignorePreflightErrors: [all, Mem]"), "spec.kubeadm.ignorePreflightErrors"),
        (flag("apiServer: {insecure-port: 0}"), "spec.kubeadm.extraArgs.apiServer.insecure-port"),
        (flag("apiServer: {profiling: no}"), "spec.kubeadm.extraArgs.apiServer.profiling"),
        (flag("apiServer: {feature-gates: NodeSwap}"), "spec.kubeadm.extraArgs.apiServer.feature-gates"),
        (flag("scheduler: {config: /etc/scheduler.yaml}"), "spec.kubeadm.extraArgs.scheduler.config"),
        (flag("kubelet: {node-labels: gpu}"), "spec.kubeadm.extraArgs.kubelet.node-labels"),
        (flag("kubelet: {register-with-taints: 'a:Never'}"), "spec.kubeadm.extraArgs.kubelet.register-with-taints"),
        (flag(&format!("etcd: {twice}")), "spec.kubeadm.extraArgs.etcd"),
        (swapped("{plugin:", "{podSubnet: 169.254.0.0/16, plugin:"), "spec.network.podSubnet"),
    ]));
}

#[test]
fn flag_can_have_several_values() {
    let issuer = |value| format!("{{name: service-account-issuer, value: {value}}}");
    let text = kubeadm(&format!("extraArgs: {{apiServer: [{}, {}]}}", issuer("new"), issuer("a")));
    let arguments = parsed(&text).unwrap().spec.kubeadm.extra_args.api_server;
    assert_eq!(Vec::from_iter(arguments.values("service-account-issuer")), ["new", "a"]);
}

#[test]
fn addresses_have_one_spelling() {
    let text = kubeadm("certSANs: ['2001:DB8:0::1']").replace("host: 10.0.0.10", "host: '::ffff:10.0.0.10'");
    let spec = parsed(&text).unwrap().spec;
    assert_eq!([&spec.kubeadm.cert_sans[0], &spec.endpoint.host], ["2001:db8::1", "10.0.0.10"]);
}

#[test]
fn only_an_empty_list_removes_the_taint() {
    for (taints, untainted) in [("", false), (", taints: []", true), (", taints: ['a:NoExecute']", false)] {
        let text = swapped("[control-plane]", &format!("[control-plane]{taints}"));
        assert_eq!(parsed(&text).unwrap().spec.nodes[1].labels.untainted, untainted, "{taints}");
    }
}
