//! Files of other tools, paths inside files, and valid values that a cluster cannot have.

use super::*;

fn problems(text: &str, files: &[(&str, &str)]) -> Vec<Problem> {
    let folder = folder();
    for (name, text) in files {
        fs::write(folder.path().join(name), text).unwrap();
    }
    parse(text, "cluster.yaml", folder.path()).map_or_else(|all| all.0, |loaded| loaded.warnings)
}

#[test]
fn file_of_another_tool_has_one_error() {
    let texts = [
        "kind: InitConfiguration\n---\nkind: ClusterConfiguration\n",
        "[kube_control_plane]\na ip=10.0.0.1\n",
        "all: {children: {kube_node: {hosts: {a: }}}}\n",
        "kube_version: 1.34.1\n",
        "apiVersion: v1\nkind: Config\nclusters: []\n",
        "apiVersion: k0sctl.k0sproject.io/v1beta1\nkind: Cluster\n",
        "apiVersion: kubeone.k8c.io/v1beta2\nkind: KubeOneCluster\n",
        "apiVersion: kind.x-k8s.io/v1alpha4\nkind: Cluster\n",
    ];
    assert_snapshot!(messages(Severity::Error, &texts.map(|text| (text.to_owned(), ""))));
}

#[test]
fn path_in_a_file_has_to_be_mounted() {
    let plugin = |path: &str| format!("plugins: [{{name: A, path: {path}}}]");
    let hook =
        "plugins: [{name: A, configuration: {kubeConfigFile: /etc/kubernetes/files/b.yaml}}]";
    let cluster =
        |path: &str| format!("clusters: [{{cluster: {{certificate-authority: {path}}}}}]");
    for (first, second, errors) in [
        (plugin("/etc/kubernetes/admission/b.yaml"), String::new(), 1),
        (plugin("/etc/kubernetes/files/c.yaml"), String::new(), 1),
        (plugin("c.yaml"), String::new(), 1),
        (plugin("./b.yaml"), String::new(), 0),
        (plugin("a.yaml"), String::new(), 0),
        (plugin("/srv/own/c.yaml"), String::new(), 0),
        (hook.to_owned(), cluster("/etc/hook/ca.crt"), 1),
        (hook.to_owned(), cluster("../pki/ca.crt"), 0),
        ("anonymous: {conditions: [{path: /livez}]}".to_owned(), String::new(), 0),
    ] {
        let text = with(
            "  kubeadm:
    files: [a.yaml, b.yaml]
    extraVolumes: {apiServer: [{name: own, hostPath: /srv/own, mountPath: /srv/own}]}
    extraArgs: {apiServer: {admission-control-config-file: /etc/kubernetes/files/a.yaml}}
",
        );
        let found = problems(&text, &[("a.yaml", &first), ("b.yaml", &second)]);
        assert_eq!(found.len(), errors, "{first} {second}: {found:?}");
    }
}

#[test]
fn only_the_kubeconfig_of_kube_proxy_is_kubeadms() {
    for (fields, errors) in [
        ("qps: 50, burst: 100", 0),
        ("qps: 50, kubeconfig: /var/lib/kube-proxy/kubeconfig.conf", 0),
        ("qps: 50, kubeconfig: /a", 1),
    ] {
        let text = with(&format!(
            "  kubeadm: {{kubeProxyConfiguration: {{clientConnection: {{{fields}}}}}}}\n"
        ));
        assert_eq!(problems(&text, &[]).len(), errors, "{fields}");
    }
}

#[test]
fn weaker_setting_names_its_control() {
    let controls = |settings: &str, of_node: &str| {
        let text = swapped("[worker]", &format!("[worker], kubeletExtraArgs: {{{of_node}}}"))
            + &format!("  hardening: cis\n  kubeadm: {{{settings}}}\n");
        let found = problems(&text, &[]);
        let numbers =
            found.iter().filter_map(|it| it.message.split_once("control ")?.1.split(' ').next());
        let mut numbers = Vec::from_iter(numbers);
        numbers.sort_unstable();
        numbers.join(" ")
    };
    let weaker = "extraArgs: {apiServer: {audit-log-maxage: 1, audit-log-maxbackup: 1}}, \
                  kubeProxyConfiguration: {metricsBindAddress: '0.0.0.0:10249'}, kubeletConfiguration: \
                  {tlsCipherSuites: [TLS_RSA_WITH_AES_128_CBC_SHA], makeIPTablesUtilChains: false}";
    assert_eq!(controls(weaker, ""), "1.2.17 1.2.18 4.2.12 4.2.6 4.3.1");
    assert_eq!(
        controls(
            "extraArgs: {apiServer: {authorization-mode: RBAC}}",
            "rotate-certificates: false"
        ),
        "1.2.7 4.2.10"
    );
    let stronger = "extraArgs: {apiServer: {audit-log-maxsize: 200}}, \
                    kubeProxyConfiguration: {metricsBindAddress: '127.0.0.1:10250'}";
    assert_eq!(controls(stronger, "tls-cipher-suites: TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"), "");
}

#[test]
fn patch_that_is_no_part_of_its_object_has_a_warning() {
    let patch = |fields: &str| {
        let text = with(&format!("  kubeadm: {{patches: {{inline: [{{{fields}}}]}}}}\n"));
        (text, "spec.kubeadm.patches.inline[0]")
    };
    let cases = [
        patch("target: kube-apiserver, patch: {extraArgs: {profiling: 'false'}}"),
        patch("target: etcd, patch: {spec: {volume: []}}"),
        patch("target: etcd, type: json, patch: [{op: add, path: /local/a, value: b}]"),
        patch("target: corednsdeployment, patch: {spec: {tolerations: []}}"),
    ];
    assert_snapshot!(messages(Severity::Warning, &cases));
}

#[test]
fn name_of_the_loopback_address_is_no_node() {
    for name in ["localhost", "a.localhost"] {
        assert_eq!(only_problem(&swapped("lb-1", name)).path, "spec.nodes[0].name");
    }
}
