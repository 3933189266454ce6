//! Invalid specifications and their problems.

use super::*;

#[test]
fn all_problems_are_reported_in_file_order() {
    let text = "\
apiVersion: quorate.dev/v1
metadata: {nme: lab}
spec:
  kubernetes: {version: v1.20.1}
  endpoint: {port: 70000}
  network: {podSubnet: 10.0.0.0/8, serviceSubnet: 10.96.0.0/12, plugin: weave}
  etcd: external
  loadBalancer: {haproxy: {healthCheck: ping}}
  nodes:
  - {name: cp-1, address: 10.9.0.11, roles: [control-plan]}
  - {name: 'cp-[3-1]', roles: [control-plane]}
  - cp-7
  joins: [1]
  wrkers: 1
";
    let problems = parsed(text).unwrap_err();
    let paths: Vec<_> = problems.0.iter().map(|problem| problem.path.as_str()).collect();
    let wanted = [
        "kind",
        "apiVersion",
        "metadata.name",
        "metadata.nme",
        "spec.kubernetes.version",
        "spec.endpoint.host",
        "spec.endpoint.port",
        "spec.network.podSubnet",
        "spec.network.plugin",
        "spec.etcd",
        "spec.loadBalancer.haproxy.healthCheck",
        "spec.nodes[0].address",
        "spec.nodes[0].roles[0]",
        "spec.nodes[1].address",
        "spec.nodes[1].name",
        "spec.nodes[2]",
        "spec.joins",
        "spec.wrkers",
    ];
    assert_eq!(paths, wanted, "{}", problems.render(false));
}

#[test]
fn unknown_field_is_rendered_by_its_key() {
    let shown = only_problem(&with("  apiPrt: 7000\n")).render(false);
    assert_snapshot!(shown);
}

#[test]
fn other_file_is_refused() {
    let missing = load(Path::new("/no/such/file"));
    let problems = [parsed(""), parsed("- a"), missing].map(|it| it.unwrap_err().render(false));
    assert_snapshot!(problems.join("\n"));
}

#[test]
fn structure_is_checked() {
    let cases = [
        (swapped("[control-plane]", "[control-plan]"), "spec.nodes[1].roles[0]"),
        (swapped("{flannel: {}}", "{flannel: [1]}"), "spec.network.plugin.flannel"),
        (swapped("spec:", "spec: ["), ""),
        (swapped("kind: Cluster", "kind: Cluster\nkind: Cluster"), ""),
        (swapped("metadata: {name: lab}\n", ""), "metadata"),
        (swapped("{name: lab}", "lab"), "metadata"),
        (swapped("{name: lab}", "{name: }"), "metadata.name"),
        (
            swapped("address: 10.0.0.10", "adress: 10.0.0.10, address: 10.0.0.10"),
            "spec.nodes[0].adress",
        ),
        (with("  zzz: 1\n"), "spec.zzz"),
        (with("  networking: {}\n"), "spec.networking"),
        (with("  kubeadm: {featureGates: {A: true}}\n"), "spec.kubeadm.featureGates"),
        (with("  etcd: external\n"), "spec.etcd"),
        (with("  apiPort: 70000\n"), "spec.apiPort"),
        (with("  apiPort: six\n"), "spec.apiPort"),
        (with("  containerd: {systemdCgroup: 1}\n"), "spec.containerd.systemdCgroup"),
        (swapped("{flannel: {}}", "weave"), "spec.network.plugin"),
        (swapped("{flannel: {}}", "{weave: {}}"), "spec.network.plugin"),
        (swapped("{flannel: {}}", "{cilium: {mtu: 1}}"), "spec.network.plugin.cilium.mtu"),
        (swapped("{flannel: {}}", "{flannel: {mtu: 1}}"), "spec.network.plugin.flannel.mtu"),
        (swapped("[worker]", "[wroker]"), "spec.nodes[2].roles[0]"),
        (swapped("[worker]", "worker"), "spec.nodes[2].roles"),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
}

#[test]
fn head_version_and_nodes_are_checked() {
    let cases = [
        (swapped("v1alpha1", "v1"), "apiVersion"),
        (swapped("kind: Cluster", "kind: cluster"), "kind"),
        (swapped("name: lab}", "name: My_Lab}"), "metadata.name"),
        (swapped("v1.35.4", "v1.29.15"), "spec.kubernetes.version"),
        (swapped("v1.35.4", "v1.39.0"), "spec.kubernetes.version"),
        (swapped("v1.35.4", "1.35"), "spec.kubernetes.version"),
        (swapped("name: lb-1", "name: LB-1"), "spec.nodes[0].name"),
        (swapped("cp-[1-3]", "cp-[1-3"), "spec.nodes[1].name"),
        (swapped("address: 10.0.0.10", "address: 10.0.0.300"), "spec.nodes[0].address"),
        (swapped("10.0.1.[1-12]", "10.0.1.[1-11]"), "spec.nodes[2].address"),
        (swapped("address: 10.0.0.11", "address: 127.0.0.1"), "spec.nodes[1].address"),
        (swapped("10.0.1.[1-12]", "10.0.0.13"), "spec.nodes[2].address"),
        (swapped("[control-plane]", "[control-plane, worker]"), "spec.nodes[1].roles"),
        (swapped("[worker]", "[]"), "spec.nodes[2].roles"),
        (swapped("[control-plane]", "[worker]"), "spec.nodes"),
        (swapped("cp-[1-3]", "cp-[1-9]"), "spec.nodes"),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
    let problems = parsed(&swapped("cp-[1-3]", "worker-[10-12]")).unwrap_err().0;
    assert_eq!(problems.len(), 3, "worker-10 to worker-12 are duplicates");
    let no_nodes = format!("{}  nodes: []\n", GOOD.split_once("  nodes:").unwrap().0);
    let problems = parsed(&no_nodes).unwrap_err().0;
    let paths: Vec<_> = problems.iter().map(|problem| problem.path.as_str()).collect();
    assert_eq!(paths, ["spec.loadBalancer", "spec.nodes"]);
}

#[test]
fn too_many_nodes_are_refused() {
    // In addition to the 16 existing nodes.
    let nodes = |last: u32| {
        let range = |(number, count)| {
            format!(
                "  - {{name: 'w{number}-[1-{count}]', address: 10.{number}.0.1, roles: [worker]}}\n"
            )
        };
        let ranges = [(2, 1000), (3, 1000), (4, 1000), (5, 1000), (6, last)].map(range).concat();
        swapped("  nodes:\n", &format!("  nodes:\n{ranges}"))
            .replace("{plugin:", "{podSubnet: 100.64.0.0/10, plugin:")
    };
    let most = parsed(&nodes(984)).map_err(|problems| problems.render(false));
    assert_eq!(most.map(|loaded| loaded.spec.nodes.len()), Ok(5000));
    let problem = only_problem(&nodes(985));
    assert_eq!(problem.path, "spec.nodes");
    assert_snapshot!(problem.message);
}

#[test]
fn networks_are_checked() {
    let net = |fields: &str| swapped("{plugin:", &format!("{{{fields}, plugin:"));
    let pod = "spec.network.podSubnet";
    let service = "spec.network.serviceSubnet";
    let cases = [
        (net("podSubnet: 10.244.0.0"), pod),
        (net("podSubnet: 10.244.0.1/16"), pod),
        (net("podSubnet: 10.97.0.0/16"), pod),
        (net("podSubnet: 10.244.0.0/25"), pod),
        (net("podSubnet: 10.244.0.0/21"), pod),
        (net("podSubnet: 64.0.0.0/7"), pod),
        (net("serviceSubnet: 172.0.0.0/11"), service),
        (net("serviceSubnet: 10.97.0.0/29"), service),
        (net("podSubnet: 10.0.0.0/16"), "spec.nodes[0].address"),
        (net("serviceSubnet: 10.0.1.0/24"), "spec.nodes[2].address"),
        (net("dnsDomain: cluster_local"), "spec.network.dnsDomain"),
        (
            swapped("{flannel: {}}", "{flannel: {backend: host-gw, port: 1}}"),
            "spec.network.plugin.flannel.port",
        ),
        (
            swapped("{flannel: {}}", "{flannel: {image: flannel}}"),
            "spec.network.plugin.flannel.image",
        ),
        (
            swapped("{flannel: {}}", "{manifest: {file: none.yaml}}"),
            "spec.network.plugin.manifest.file",
        ),
        (
            swapped("{flannel: {}}", "{manifest: {file: no-objects.yaml}}"),
            "spec.network.plugin.manifest.file",
        ),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
}

#[test]
fn mixed_address_families_are_refused() {
    let subnet = swapped("{plugin:", "{podSubnet: 'fd00:1::/56', plugin:");
    let node = swapped("address: 10.0.0.10", "address: 'fd00::1'");
    let problems = [subnet, node].map(|text| parsed(&text).unwrap_err().render(false));
    assert_snapshot!(problems.join("\n"));
}

#[test]
fn dual_stack_cluster_needs_two_of_each() {
    let without = |text: &str| dual_stack().replace(text, "");
    let cases = [
        (without(",fd00::11"), "spec.nodes[1].address"),
        (without(",fd00:96::/112"), "spec.network.serviceSubnet"),
        (dual_stack().replace("fd00:244::/56", "10.245.0.0/16"), "spec.network.podSubnet"),
        (dual_stack().replace("fd00:244::/56", "fd00:244::/40"), "spec.network.podSubnet"),
        (dual_stack().replace("fd00::11", "10.0.2.11"), "spec.nodes[1].address"),
        (dual_stack().replace("fd00::11", "fd00:96::1"), "spec.nodes[1].address"),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
}

#[test]
fn endpoint_and_ports_are_checked() {
    let both = swapped("[control-plane]", "[control-plane, load-balancer]");
    let host = |host: &str| swapped("host: 10.0.0.10", &format!("host: {host}"));
    let own = |text: String| {
        text.replace("haproxy", "none")
            .replace("  - {name: lb-1, address: 10.0.0.10, roles: [load-balancer]}\n", "")
    };
    let cases = [
        (host("10.0.0.300"), "spec.endpoint.host"),
        (host("https://api.example"), "spec.endpoint.host"),
        (host("10.0.0.12"), "spec.endpoint.host"),
        (
            host("10.244.3.3").replace("haproxy", "none").replace("load-balancer", "worker"),
            "spec.endpoint.host",
        ),
        (swapped("haproxy", "none"), "spec.loadBalancer"),
        (swapped("[load-balancer]", "[worker]"), "spec.loadBalancer"),
        (own(host("10.0.1.1")), "spec.endpoint.host"),
        (own(host("10.0.0.11").replace("port: 6443", "port: 8443")), "spec.endpoint.port"),
        (with("  apiPort: 10250\n"), "spec.apiPort"),
        (
            swapped("[control-plane]", "[control-plane], agentPort: 6443")
                .replace("cp-[1-3]", "cp-1"),
            "spec.nodes[1].agentPort",
        ),
        (swapped("[load-balancer]", "[load-balancer], agentPort: 6443"), "spec.nodes[0].agentPort"),
        (both.replace("10.0.0.10, port", "vip.example, port"), "spec.endpoint.port"),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
    let fine = [
        host("api.example.org"),
        swapped("10.0.0.10, port: 6443", "lb-1"),
        both.replace("port: 6443", "port: 8443").replace("10.0.0.10, port", "vip.example, port"),
    ];
    for text in fine {
        let loaded = parsed(&text).unwrap_or_else(|problems| panic!("{}", problems.render(false)));
        assert_eq!(loaded.warnings, [], "{text}");
    }
}

#[test]
fn virtual_ip_is_checked() {
    let two = "  nodes:\n  - {name: lb-2, address: 10.0.0.9, roles: [load-balancer]}\n";
    let text = |settings: &str| {
        GOOD.replace("host: 10.0.0.10", "host: 10.0.0.100")
            .replace("loadBalancer: haproxy", &format!("loadBalancer: {{{settings}}}"))
            .replace("  nodes:\n", two)
    };
    let address = "spec.loadBalancer.virtualIP.address";
    let cases = [
        (text("haproxy: {}, nginx: {}, virtualIP: {}"), "spec.loadBalancer"),
        (text("virtualIP: {address: 10.0.0.100/24}"), address),
        (text("virtualIP: {address: 10.0.0.101}"), "spec.endpoint.host"),
        (text("virtualIP: {}").replace("host: 10.0.0.100", "host: api.example"), address),
        (text("virtualIP: {}").replace("host: 10.0.0.100", "host: 10.0.0.9"), address),
        (text("virtualIP: {}").replace("host: 10.0.0.100", "host: 'fd00::1'"), address),
        (text("virtualIP: {}").replace(two, "  nodes:\n"), "spec.loadBalancer.virtualIP"),
        (text("virtualIP: {virtualRouterID: 256}"), "spec.loadBalancer.virtualIP.virtualRouterID"),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
}

#[test]
fn node_local_balancer_is_checked() {
    let text = |endpoint: &str, settings: &str| {
        GOOD.replace("host: 10.0.0.10, port: 6443", endpoint)
            .replace("loadBalancer: haproxy", &format!("loadBalancer: {{{settings}}}"))
            .replace("  - {name: lb-1, address: 10.0.0.10, roles: [load-balancer]}\n", "")
    };
    let good = text("host: api.example, port: 8443", "nodeLocal: true");
    assert!(parsed(&good).unwrap().spec.node_local().is_some());
    let balancer = "  nodes:\n  - {name: lb-2, address: 10.0.0.9, roles: [load-balancer]}\n";
    let cases = [
        (good.replace("  nodes:\n", balancer), "spec.loadBalancer.nodeLocal"),
        (good.replace("host: api.example", "host: 10.0.0.10"), "spec.endpoint.host"),
        (good.replace("host: api.example", "host: cp-1"), "spec.endpoint.host"),
        (good.replace("port: 8443", "port: 6443"), "spec.endpoint.port"),
        (
            good.replace("nodeLocal: true", "nodeLocal: true, virtualIP: {}"),
            "spec.loadBalancer.virtualIP",
        ),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
}

#[test]
fn external_etcd_is_checked() {
    let members = "  nodes:\n  - {name: 'etcd-[1-3]', address: 10.0.0.31, roles: [etcd]}\n";
    let digest = "0".repeat(64);
    let etcd = |version: &str, url: &str, sha256: &str| {
        let archive = format!("{{url: '{url}', sha256: '{sha256}'}}");
        with(&format!("  etcd: {{external: {{version: {version}, archive: {archive}}}}}\n"))
    };
    let with_members = |text: String| text.replace("  nodes:\n", members);
    let url = "https://example.com/etcd.tar.gz";
    let cases = [
        (etcd("v3.6.14", url, &digest), "spec.etcd"),
        (swapped("  nodes:\n", members), "spec.etcd"),
        (with_members(etcd("v3.4.30", url, &digest)), "spec.etcd.external.version"),
        (with_members(etcd("v3.6.4", url, &digest)), "spec.etcd.external.version"),
        (with_members(etcd("v3.6.14", "ftp://a/b", &digest)), "spec.etcd.external.archive.url"),
        (with_members(etcd("v3.6.14", url, "abc")), "spec.etcd.external.archive.sha256"),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
    let even = with_members(etcd("v3.6.14", url, &digest)).replace("etcd-[1-3]", "etcd-[1-4]");
    let many = "  nodes:\n  - {name: 'w-[1-100]', address: 10.0.2.1, roles: [worker]}\n";
    let cases = [
        (with_members(etcd("v3.6.8", url, &digest)), "spec.etcd.external.version"),
        (even, "spec.nodes"),
        (swapped("  nodes:\n", many), "spec.etcd"),
    ];
    assert_snapshot!(messages(Severity::Warning, &cases));
}

#[test]
fn labels_and_taints_are_checked() {
    let worker = |fields: &str| swapped("roles: [worker]", &format!("roles: [worker], {fields}"));
    let cases = [
        (worker("labels: {'a b': x}"), "spec.nodes[2].labels"),
        (worker("labels: {a: 'x y'}"), "spec.nodes[2].labels"),
        (worker("annotations: {/a: x}"), "spec.nodes[2].annotations"),
        (worker("zone: a, labels: {topology.kubernetes.io/zone: b}"), "spec.nodes[2].zone"),
        (worker("taints: [gpu]"), "spec.nodes[2].taints[0]"),
        (worker("taints: ['gpu=a b:NoSchedule']"), "spec.nodes[2].taints[0]"),
        (worker("taints: ['a:NoExecute', 'a=b:NoExecute']"), "spec.nodes[2].taints[1]"),
        (swapped("[load-balancer]", "[load-balancer], zone: a"), "spec.nodes[0].roles"),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
}

#[test]
fn disadvantages_are_warnings() {
    let two = "  - {name: lb-2, address: 10.0.0.9, roles: [load-balancer]}\n";
    let cases = [
        (swapped("cp-[1-3]", "cp-[1-4]"), "spec.nodes"),
        (swapped("cp-[1-3]", "cp-[1-2]"), "spec.nodes"),
        (
            swapped(
                "  - {name: 'cp-[1-3]', address: 10.0.0.11, roles: [control-plane]}",
                "  - {name: 'cp-[1-2]', address: 10.0.0.11, roles: [control-plane], zone: a}\n  \
                 - {name: cp-3, address: 10.0.0.13, roles: [control-plane], zone: b}",
            ),
            "spec.nodes",
        ),
        (swapped("host: 10.0.0.10", "host: 10.0.0.99"), "spec.endpoint.host"),
        (with(two), "spec.endpoint.host"),
        (
            swapped("haproxy", "none")
                .replace("load-balancer", "worker")
                .replace("host: 10.0.0.10", "host: cp-1"),
            "spec.endpoint.host",
        ),
    ];
    assert_snapshot!(messages(Severity::Warning, &cases));
}

#[test]
fn overrides_are_checked() {
    let kubeadm = |fields: &str| with(&format!("  kubeadm: {{{fields}}}\n"));
    let cases = [
        (kubeadm("kubeletConfiguration: {clusterDomain: other}"), "spec.kubeadm.kubeletConfiguration.clusterDomain"),
        (kubeadm("kubeletConfiguration: {kind: X}"), "spec.kubeadm.kubeletConfiguration.kind"),
        (kubeadm("kubeletConfiguration: {cgroupDriver: cgroupfs}"), "spec.containerd.systemdCgroup"),
        (with("  containerd: {systemdCgroup: false}\n"), "spec.containerd.systemdCgroup"),
        (kubeadm("kubeletConfiguration: {featureGates: {ControlPlaneKubeletLocalMode: true}}"), "spec.kubeadm.kubeletConfiguration.featureGates.ControlPlaneKubeletLocalMode"),
        (kubeadm("extraArgs: {apiServer: {feature-gates: 'AllBeta=true,ControlPlaneKubeletLocalMode=true'}}").replace("v1.35.4", "v1.36.1"), "spec.kubeadm.extraArgs.apiServer.feature-gates"),
        (kubeadm("extraArgs: {scheduler: {feature-gates: 'MemoryManager=true,PodIndexLabel=true'}}"), "spec.kubeadm.extraArgs.scheduler.feature-gates"),
        (kubeadm("extraArgs: {kubelet: {cloud-config: /etc/cloud.conf}}"), "spec.kubeadm.extraArgs.kubelet.cloud-config"),
        (kubeadm("kubeProxyConfiguration: {clusterCIDR: x}"), "spec.kubeadm.kubeProxyConfiguration.clusterCIDR"),
        (kubeadm("extraArgs: {etcd: {initial-cluster-state: new}}"), "spec.kubeadm.extraArgs.etcd.initial-cluster-state"),
        (kubeadm("extraArgs: {kubelet: {--v: 4}}"), "spec.kubeadm.extraArgs.kubelet.--v"),
        (kubeadm("certSANs: ['https://x']"), "spec.kubeadm.certSANs[0]"),
        (kubeadm("files: [none.yaml]"), "spec.kubeadm.files[0]"),
        (kubeadm("files: [encryption.yaml]"), "spec.kubeadm.files[0]"),
        (kubeadm("files: [audit policy.yaml]"), "spec.kubeadm.files[0]"),
        (kubeadm("files: [audit-policy.yaml, ./audit-policy.yaml]"), "spec.kubeadm.files[1]"),
        (kubeadm("extraArgs: {apiServer: {audit-policy-file: /etc/kubernetes/files/a.yaml}}"), "spec.kubeadm.extraArgs.apiServer.audit-policy-file"),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
}

#[test]
fn packages_and_images_are_checked() {
    let repository = |fields: &str| with(&format!("  packages: {{repository: {{{fields}}}}}\n"));
    let at = |field: &str| repository(&format!("url: 'https://x/', {field}"));
    let archive = |fields: &str| with(&format!("  images: {{archives: [{{{fields}}}]}}\n"));
    let good_digest = format!("sha256: {DIGEST}");
    let cases = [
        (with("  packages: {kubernetes: 1.35.3-1.1}\n"), "spec.packages.kubernetes"),
        (at("keyFile: none.asc"), "spec.packages.repository.keyFile"),
        (at("keyFile: private.asc"), "spec.packages.repository.keyFile"),
        (at("keyFile: binary.asc"), "spec.packages.repository.keyFile"),
        (at("name: a"), "spec.packages.repository"),
        (
            with("  packages: {rpmRepository: {url: 'x', keyFile: key.asc}}\n"),
            "spec.packages.rpmRepository.url",
        ),
        (with("  packages: {rpmRepository: {url: 'https://x/'}}\n"), "spec.packages.rpmRepository"),
        (at("keyFile: key.asc, key: x"), "spec.packages.repository.key"),
        (at("keyFile: key.asc, name: ../x"), "spec.packages.repository.name"),
        (at("keyFile: key.asc, components: [main]"), "spec.packages.repository.components"),
        (at("keyFile: key.asc, suite: stable"), "spec.packages.repository.components"),
        (
            repository("url: 'https://me:a-password@x/', keyFile: key.asc"),
            "spec.packages.repository.url",
        ),
        (repository("url: 'x', keyFile: key.asc"), "spec.packages.repository.url"),
        (archive(&format!("url: 'ftp://x/a', {good_digest}")), "spec.images.archives[0].url"),
        (archive("url: 'https://x/a', sha256: 12"), "spec.images.archives[0].sha256"),
        (
            archive(&format!("url: 'https://x/a', {good_digest}, names: [pause]")),
            "spec.images.archives[0].names[0]",
        ),
        (with("  images: {archivesFile: none.yaml}\n"), "spec.images.archivesFile"),
    ];
    assert_snapshot!(messages(Severity::Error, &cases));
    for (text, _) in &cases {
        let shown =
            parsed(text).unwrap_err().0.iter().map(|p| p.message.clone()).collect::<String>();
        assert!(!shown.contains("a-password"), "a message contains a password: {shown}");
    }
}

#[test]
fn token_in_the_file_is_not_printed() {
    let token = "abcdef.0123456789abcdef";
    for field in [format!("  token: {token}\n"), format!("  version: '{token}'\n")] {
        let shown = parsed(&with(&field)).unwrap_err().render(false);
        assert!(shown.contains(&"*".repeat(token.len())), "{shown}");
        assert!(!shown.contains(token), "{shown}");
    }
}

#[test]
fn problem_in_other_file_is_shown_there() {
    let problems = parsed(&with("  images: {archivesFile: bad-images.yaml}\n")).unwrap_err();
    let places: Vec<_> = problems.0.iter().map(|p| (p.path.as_str(), p.line)).collect();
    assert_eq!(
        places,
        [("[0].url", 1), ("[0].sha256", 1), ("[1].sha", 2), ("[1].url", 2), ("[1].sha256", 2)]
    );
    assert_snapshot!(problems.render(false));
}

#[test]
fn refused_file_always_has_a_hint() {
    let lines: Vec<_> = SAMPLE.lines().collect();
    let mut texts = Vec::new();
    for at in 0..lines.len() {
        let without: Vec<_> = lines.iter().enumerate().filter(|(n, _)| *n != at).collect();
        texts.push(without.into_iter().map(|(_, line)| format!("{line}\n")).collect::<String>());
        texts.push(lines[..at].join("\n"));
        let emptied = lines[at].split_once(':').map_or("", |(key, _)| key);
        texts.push(SAMPLE.replacen(lines[at], &format!("{emptied}:"), 1));
    }
    let folder = folder();
    let refused = texts
        .iter()
        .filter_map(|text| parse(text, "cluster.yaml", folder.path()).err())
        .inspect(|problems| {
            assert!(problems.0.iter().any(|problem| problem.severity == Severity::Error));
            assert!(problems.render(false).contains("help: "));
        })
        .count();
    assert!(refused > 0);
}

#[test]
fn silenced_practice_needs_its_id_and_a_reason() {
    let text = with("  doctor: {silence: {zone: one room, backups: '', zones: one room}}\n");
    insta::assert_snapshot!(parsed(&text).unwrap_err().render(false));
}
