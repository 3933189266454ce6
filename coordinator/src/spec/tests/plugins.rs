//! The values of Cilium and Calico, in `values` and in `valuesFiles`.

use super::*;

const NO_PROXY: &str = "  kubeadm: {kubeProxy: false}\n";

/// Returns the problems of a text beside these files.
fn problems(text: &str, files: &[(&str, &str)]) -> Vec<Problem> {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in files {
        fs::write(folder.path().join(name), content).unwrap();
    }
    parse(text, "cluster.yaml", folder.path()).map_or_else(|it| it.0, |it| it.warnings)
}

#[test]
fn values_are_compared_with_the_cluster() {
    let pools =
        |pools: &str| format!("{{installation: {{calicoNetwork: {{ipPools: [{pools}]}}}}}}");
    let cluster_pool = |list: &str| {
        format!(
            "{{ipam: {{mode: cluster-pool, operator: {{clusterPoolIPv4PodCIDRList: {list}}}}}}}"
        )
    };
    let mut texts = Vec::new();
    for (plugin, values, more) in [
        ("cilium", "{kubeProxyReplacement: false}", NO_PROXY),
        ("cilium", "{ipam: {mode: cluster-pool}}", ""),
        ("cilium", "{ipam: null}", ""),
        ("cilium", &cluster_pool("[10.42.0.0/16]"), ""),
        ("cilium", &cluster_pool("10.0.0.0/8"), ""),
        ("cilium", &cluster_pool("[10.244.0.0/25]"), ""),
        ("cilium", "{routingMode: native}", ""),
        ("cilium", "{k8sServiceHost: 192.0.2.1}", ""),
        ("cilium", "{k8sServiceHost: ''}", NO_PROXY),
        ("cilium", "{k8sServicePort: '443'}", ""),
        ("cilium", "{ipv6: {enabled: true}}", ""),
        ("cilium", "{ipv4NativeRoutingCIDR: 10.42.0.0/16}", ""),
        ("calico", &pools("{cidr: 10.244.0.0/16, encapsulation: IPIP}"), ""),
        ("calico", &pools("{cidr: 10.244.0.0/16}"), ""),
        ("calico", &pools("{cidr: 10.244.0.0/16, encapsulation: VXLAN, blockSize: 12}"), ""),
        ("calico", &pools("{cidr: 192.168.0.0/16, encapsulation: VXLAN}"), ""),
        ("calico", "{installation: {calicoNetwork: {linuxDataplane: Iptables}}}", NO_PROXY),
        ("calico", "{installation: {serviceCIDRs: [10.43.0.0/16]}}", ""),
        ("calico", "{kubernetesServiceEndpoint: {host: old.example.org}}", ""),
    ] {
        let [inline, of_file] = [format!("values: {values}"), "valuesFiles: [v.yaml]".to_owned()]
            .map(|field| {
                let text = swapped("{flannel: {}}", &format!("{{{plugin}: {{{field}}}}}")) + more;
                let mut found = problems(&text, &[("v.yaml", values)]);
                assert_eq!(found.len(), 1, "{values}: {found:?}");
                found.remove(0)
            });
        assert_eq!((&inline.message, inline.severity), (&of_file.message, of_file.severity));
        assert_eq!(of_file.path, format!("spec.network.plugin.{plugin}.valuesFiles[0]"));
        let Problem { severity, path, message, hint, .. } = inline;
        texts.push(format!("{severity:?} at {path}: {message}\n    hint: {hint}\n"));
    }
    assert_snapshot!(texts.concat());
}

#[test]
fn fitting_values_have_no_problem() {
    let with_bgp =
        "{installation: {calicoNetwork: {bgp: Enabled, ipPools: [{cidr: 10.244.0.0/17}]}}}";
    for plugin in [
        "cilium",
        "calico",
        "{cilium: {valuesFiles: [v.yaml], values: {ipam: {mode: kubernetes}}}}",
        &format!("{{calico: {{values: {with_bgp}}}}}"),
    ] {
        for more in ["", NO_PROXY] {
            let text = swapped("{flannel: {}}", plugin) + more;
            assert_eq!(problems(&text, &[("v.yaml", "ipam: {mode: cluster-pool}")]), [], "{text}");
        }
    }
}

#[test]
fn chart_is_checked_as_any_addon() {
    let addon = "  addons: [{name: net, chart: 'oci://example.org/cilium', version: 1.20.5}]\n";
    let found = problems(&(swapped("{flannel: {}}", "{addon: net}") + addon), &[]);
    assert!(found[0].message.contains("10.0.0.0/8"), "{found:?}");
}

#[test]
fn old_calico_needs_a_name_that_pods_resolve() {
    for (version, count) in [("v3.31.7", 1), ("v3.32.1", 0)] {
        let text = swapped("{flannel: {}}", &format!("{{calico: {{version: {version}}}}}"))
            .replace("host: 10.0.0.10, port: 6443", "host: api.example, port: 8443")
            .replace("loadBalancer: haproxy", "loadBalancer: {nodeLocal: true}")
            .replace("  - {name: lb-1, address: 10.0.0.10, roles: [load-balancer]}\n", "");
        let found = problems(&(text + NO_PROXY), &[]);
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| it.severity)),
            vec![Severity::Error; count]
        );
    }
}

#[test]
fn large_definitions_of_calico_are_manifests() {
    let text = swapped("{flannel: {}}", "{calico: {version: v3.33.0}}");
    assert_eq!(problems(&text, &[])[0].path, "spec.network.plugin.calico.version");
    let folder = tempfile::tempdir().unwrap();
    let definition = "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, \
                      metadata: {name: installations.operator.tigera.io}}";
    fs::write(folder.path().join("crds.yaml"), definition).unwrap();
    let text = text + "  addons: [{name: crds, manifests: [crds.yaml], bootstrap: true}]\n";
    let addons = parse(&text, "cluster.yaml", folder.path()).unwrap().spec.addons;
    assert_eq!(Vec::from_iter(addons.goals().map(|it| it.name.as_str())), ["crds", "calico"]);
}
