//! Valid specifications.

use std::collections::BTreeSet;

use quorate_proto::goal::{BalancerProgram, HealthCheck};

use super::*;

#[test]
fn sample_matches_the_lab() {
    let loaded = parsed(SAMPLE).unwrap_or_else(|problems| panic!("{}", problems.render(false)));
    assert_eq!(loaded.warnings, []);
    assert_eq!(loaded.sha256, Sha256::of(SAMPLE.as_bytes()));
    let spec = loaded.spec;
    let nodes: Vec<_> = spec.nodes.iter().map(|n| format!("{} {}", n.name, n.address)).collect();
    let wanted = [
        "lb-1 10.77.0.10",
        "cp-1 10.77.0.11",
        "cp-2 10.77.0.12",
        "cp-3 10.77.0.13",
        "worker-1 10.77.0.21",
        "worker-2 10.77.0.22",
    ];
    assert_eq!(nodes, wanted);
    let balancer = spec.load_balancer.unwrap();
    assert_eq!(balancer.program, BalancerProgram::Haproxy(HealthCheck::Readyz));
    assert_eq!(spec.kubeadm.kubelet_configuration["failCgroupV1"], Value::Bool(false));
    assert_eq!(spec.kubeadm.kube_proxy_configuration["conntrack"]["maxPerCore"], 0);
    assert_eq!(spec.containerd.sandbox_image, "registry.k8s.io/pause:3.10.1");
    assert_eq!(spec.packages.kubernetes, "1.35.12-1.1");
    assert_eq!(spec.packages.repository.unwrap().deb.unwrap().key, KEY);
    assert_eq!(spec.images.len(), 1);
}

#[test]
fn load_reads_files_relative_to_spec() {
    let folder = folder();
    let path = folder.path().join("cluster.yaml");
    fs::write(&path, SAMPLE).unwrap();
    assert_eq!(load(&path).unwrap(), parse(SAMPLE, "cluster.yaml", folder.path()).unwrap());
    fs::write(&path, "x".repeat(companion::LARGEST + 1)).unwrap();
    let problems = load(&path).unwrap_err();
    assert_snapshot!(masked(&problems.render(false), folder.path()));
}

#[test]
fn repository_follows_the_minor_version() {
    let folder = folder();
    let path = folder.path().join("cluster.yaml");
    let repository =
        "  packages: {repository: {url: 'https://x/v{minor}/deb/', keyFile: key.asc}}\n";
    fs::write(&path, with(repository)).unwrap();
    let url = |version: Option<&str>| {
        let spec = load_as(
            &path,
            version.map_or(Variant::AsWritten, |it| Variant::Version(it.parse().unwrap())),
        )
        .unwrap()
        .spec;
        let url = spec.packages.repository.unwrap().deb.unwrap().url;
        (spec.version.to_string(), url)
    };
    assert_eq!(url(None), ("v1.35.4".to_owned(), "https://x/v1.35/deb/".to_owned()));
    assert_eq!(url(Some("v1.36.3")), ("v1.36.3".to_owned(), "https://x/v1.36/deb/".to_owned()));
}

#[test]
fn defaults_are_reported() {
    let loaded = parsed(GOOD).unwrap();
    let defaults: Vec<_> = loaded.defaults.iter().map(|(p, v)| format!("{p} {v}")).collect();
    for wanted in [
        "spec.apiPort 6443",
        "spec.network.podSubnet 10.244.0.0/16",
        "spec.network.plugin.flannel.port 8472",
        "spec.packages.kubernetes 1.35.4, any revision",
        "spec.joins.workers 50",
        "spec.updates.maxUnavailable 1",
        "spec.kubeadm.imageRepository registry.k8s.io",
    ] {
        assert!(defaults.iter().any(|line| line == wanted), "{wanted}: {defaults:#?}");
    }
    assert_eq!(loaded.spec.nodes[4].name.as_str(), "worker-01");
    let given = parsed(&with("  apiPort: 7000\n")).unwrap();
    assert_eq!(given.spec.api_port, 7000);
    assert!(given.defaults.iter().all(|(path, _)| path != "spec.apiPort"));
}

#[test]
fn share_of_workers_is_rounded_down() {
    let limit = |text: &str| {
        let text = with(&format!("  updates: {{maxUnavailable: {text}}}\n"));
        parsed(&text).map(|loaded| loaded.spec.max_unavailable).ok()
    };
    // Of twelve workers.
    assert_eq!(["3", "1%", "30%"].map(limit), [Some(3), Some(1), Some(3)]);
    assert_eq!(["0", "0%", "101%", "half"].map(limit), [None; 4]);
}

#[test]
fn flannel_manifest_has_specified_settings() {
    let plugin = "{flannel: {backend: host-gw, image: 'r.example/flannel:1'}}";
    let text = swapped(
        "{plugin: {flannel: {}}}",
        &format!("{{podSubnet: 10.8.0.0/16, plugin: {plugin}}}"),
    );
    let Plugin::Manifest { manifest, images, .. } = parsed(&text).unwrap().spec.plugin else {
        panic!("no manifest");
    };
    let documents = parser::yaml::documents(&manifest.yaml).unwrap();
    let kinds: Vec<_> = documents.iter().map(|d| d["kind"].as_str().unwrap()).collect();
    let wanted = [
        "Namespace",
        "ServiceAccount",
        "ClusterRole",
        "ClusterRoleBinding",
        "ConfigMap",
        "DaemonSet",
    ];
    let of_kube_router = ["ServiceAccount", "ClusterRole", "ClusterRoleBinding", "DaemonSet"];
    assert_eq!(kinds, [&wanted[..], &of_kube_router].concat());
    let network: Value =
        serde_json::from_str(documents[4]["data"]["net-conf.json"].as_str().unwrap()).unwrap();
    assert_eq!(
        (&network["Network"], &network["Backend"]["Type"]),
        (&"10.8.0.0/16".into(), &"host-gw".into())
    );
    let pod = &documents[5]["spec"]["template"]["spec"];
    assert_eq!(pod["containers"][0]["image"], "r.example/flannel:1");
    assert_eq!(
        pod["initContainers"][0]["image"],
        "ghcr.io/flannel-io/flannel-cni-plugin:v1.8.0-flannel1"
    );
    assert_eq!(pod["containers"][0]["env"][3]["value"], "5000", "numbers as text stay text");
    assert_eq!(
        images,
        BTreeSet::from(
            [
                "docker.io/cloudnativelabs/kube-router:v2.12.1",
                "r.example/flannel:1",
                "ghcr.io/flannel-io/flannel-cni-plugin:v1.8.0-flannel1"
            ]
            .map(str::to_owned)
        )
    );
    assert_eq!(manifest.sha256, Sha256::of(manifest.yaml.as_bytes()));
}

#[test]
fn flannel_uses_both_families_of_a_dual_stack_cluster() {
    let spec = parsed(&dual_stack()).unwrap_or_else(|it| panic!("{}", it.render(false))).spec;
    assert_eq!(spec.network.pod_subnet.to_string(), "10.244.0.0/16,fd00:244::/56");
    assert_eq!(spec.nodes[1].second_address.unwrap().to_string(), "fd00::11");
    let Plugin::Manifest { manifest, .. } = spec.plugin else { panic!("no manifest") };
    let documents = parser::yaml::documents(&manifest.yaml).unwrap();
    let network = documents[4]["data"]["net-conf.json"].as_str().unwrap();
    let network: Value = serde_json::from_str(network).unwrap();
    assert_eq!(network["Network"], "10.244.0.0/16");
    assert_eq!(network["IPv6Network"], "fd00:244::/56");
    let flannel = &documents[5]["spec"]["template"]["spec"]["containers"][0];
    assert_snapshot!(format!("{:#}", serde_json::json!([flannel["command"], flannel["env"]])));
}

#[test]
fn choices_have_short_and_long_forms() {
    let tcp =
        parsed(&swapped("loadBalancer: haproxy", "loadBalancer: {haproxy: {healthCheck: tcp}}"));
    let balancer = tcp.unwrap().spec.load_balancer.unwrap();
    assert_eq!(balancer.program, BalancerProgram::Haproxy(HealthCheck::Tcp));
    let meaning = |text: &str| ClusterSpec { text: String::new(), ..parsed(text).unwrap().spec };
    let [short, long] = ["nginx", "{nginx: {}}"].map(|text| meaning(&swapped("haproxy", text)));
    assert_eq!(short, long);
    assert_eq!(short.load_balancer.unwrap().program, BalancerProgram::Nginx);
    assert_eq!(meaning(&swapped("{flannel: {}}", "flannel")), meaning(GOOD));
    assert_eq!(parsed(&swapped("{flannel: {}}", "none")).unwrap().spec.plugin, Plugin::None);
    let own = "{manifest: {file: calico.yaml, images: ['quay.io/calico/node:v3.31.0']}}";
    let Plugin::Manifest { manifest, images, .. } =
        parsed(&swapped("{flannel: {}}", own)).unwrap().spec.plugin
    else {
        panic!("no manifest");
    };
    assert_eq!((manifest.name.as_str(), images.len()), ("calico", 1));
}

#[test]
fn api_servers_get_files_and_their_folder() {
    let kubeadm = "  kubeadm: {files: [audit-policy.yaml], extraArgs: {apiServer: \
                   {audit-policy-file: /etc/kubernetes/files/audit-policy.yaml}}}\n";
    let files = parsed(&with(kubeadm)).unwrap().spec.files;
    let names = Vec::from_iter(files.files.iter().map(|file| &*file.name));
    assert_eq!(names, ["quorate-admission.yaml", "audit-policy.yaml"]);
    let mut others = files.clone();
    others.files[1].content.push('\n');
    assert_ne!(files.folder(), others.folder(), "API servers would not restart");
    assert!(parsed(&with("  podSecurity: none\n")).unwrap().spec.api_server_files().is_none());
}

#[test]
fn pause_image_matches_kubeadm() {
    for (version, tag) in
        [("v1.30.14", "3.9"), ("v1.33.1", "3.10"), ("v1.34.0", "3.10.1"), ("v1.36.1", "3.10.2")]
    {
        let spec = parsed(&swapped("v1.35.4", version)).unwrap().spec;
        assert_eq!(spec.containerd.sandbox_image, format!("registry.k8s.io/pause:{tag}"));
    }
    let mirror = parsed(&with("  kubeadm: {imageRepository: r.example/k8s}\n")).unwrap().spec;
    assert_eq!(mirror.containerd.sandbox_image, "r.example/k8s/pause:3.10.1");
}

#[test]
fn node_mask_allows_smaller_pod_subnet() {
    let text = swapped("{plugin:", "{podSubnet: 10.244.0.0/21, plugin:");
    assert!(parsed(&text).is_err());
    let mask = "  kubeadm: {extraArgs: {controllerManager: {node-cidr-mask-size: 26}}}\n";
    let spec = parsed(&format!("{text}{mask}")).unwrap().spec;
    assert_eq!(spec.network.pod_subnet.first.prefix_len(), 21);
}

#[test]
fn numeric_digest_stays_text() {
    let digest = "1".repeat(64);
    let archive = format!("  images: {{archives: [{{url: 'http://x/a', sha256: {digest}}}]}}\n");
    assert_eq!(parsed(&with(&archive)).unwrap().spec.images[0].sha256.as_str(), digest);
}

#[test]
fn archives_without_kubernetes_are_a_warning() {
    let warns = |fields: &[&str]| {
        let digest = "a".repeat(64);
        let archives =
            fields.iter().map(|it| format!("{{url: 'http://x/a', sha256: {digest}, {it}}}"));
        let archives = Vec::from_iter(archives).join(", ");
        let text = with(&format!("  images: {{archives: [{archives}]}}\n"));
        parsed(&text).unwrap().warnings.iter().any(|it| it.path == "spec.images")
    };
    let addon = "names: ['quay.io/metallb/speaker:v0.15.2']";
    let kubernetes = "names: ['registry.k8s.io/kube-apiserver:v1.35.4']";
    assert!(warns(&[addon]) && warns(&[kubernetes, &format!("{addon}, architecture: amd64")]));
    assert!(!warns(&[addon, kubernetes]) && !warns(&[addon, "names: []"]) && !warns(&[]));
}

#[test]
fn scalars_keep_their_text() {
    let text = with("  kubeadm: {extraArgs: {etcd: {v: 4, profiling: no, x: 1.30}}}\n");
    let arguments = parsed(&text).unwrap().spec.kubeadm.extra_args.etcd;
    assert_eq!(Vec::from_iter(arguments.iter()), [("profiling", "no"), ("v", "4"), ("x", "1.30")]);
}

#[test]
fn reference_has_every_field() {
    let schema = schema();
    let reference = include_str!("../../../../docs/reference/cluster-yaml.md");
    let schema: Value = serde_json::from_str(&schema).unwrap();
    let definitions = schema["$defs"].as_object().unwrap().values().chain([&schema]);
    let fields = definitions
        .filter_map(|definition| definition["properties"].as_object())
        .flat_map(|properties| properties.iter());
    for (field, inner) in fields {
        assert!(
            reference.contains(&format!("`{field}`")),
            "docs/reference/cluster-yaml.md lacks {field}"
        );
        assert!(inner.get("description").is_some() || inner.get("$ref").is_some(), "{field}");
    }
    let unread = parse(SAMPLE, "x", Path::new("/nowhere")).unwrap_err();
    assert_snapshot!(unread.render(false));
}

#[test]
fn every_field_has_a_class() {
    let schema: Value = serde_json::from_str(&schema()).unwrap();
    let mut leaves = BTreeSet::new();
    leaves_below(&schema, &schema, "", &mut leaves);
    assert!(leaves.len() > 40, "{leaves:?}");
    for leaf in &leaves {
        assert!(class::class_of(leaf).is_some(), "{leaf} has no row in spec/class.rs");
    }
    let is_below = |path: &str, other: &str| {
        path.strip_prefix(other).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    for field in class::FIELDS {
        // A field can also be one of the settings in a leaf.
        let known =
            leaves.iter().any(|leaf| is_below(leaf, field.path) || is_below(field.path, leaf));
        assert!(known, "{} is no field", field.path);
    }
}

/// Collects the paths of all fields without fields below them; items of a list are `[]`.
fn leaves_below(root: &Value, schema: &Value, path: &str, leaves: &mut BTreeSet<String>) {
    let target = schema["$ref"].as_str().and_then(|at| root.pointer(at.strip_prefix('#')?));
    let forms = ["anyOf", "oneOf", "allOf"].into_iter().filter_map(|key| schema[key].as_array());
    for form in target.into_iter().chain(forms.flatten()) {
        leaves_below(root, form, path, leaves);
    }
    if schema["additionalProperties"]["type"] == "string" {
        leaves.insert(path.to_owned());
    }
    if schema["items"].is_object() {
        leaves_below(root, &schema["items"], &format!("{path}[]"), leaves);
    }
    for (name, below) in schema["properties"].as_object().into_iter().flatten() {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        let before = leaves.len();
        leaves_below(root, below, &path, leaves);
        if leaves.len() == before {
            leaves.insert(path);
        }
    }
}

#[test]
fn reference_lists_the_class_of_each_field() {
    let rows: String = class::FIELDS
        .iter()
        .map(|field| {
            let class = format!("{:?}", field.class).to_lowercase();
            format!("| `{}` | {class} | {} |\n", field.path, field.why)
        })
        .collect();
    let reference = include_str!("../../../../docs/reference/cluster-yaml.md");
    assert!(
        reference.contains(&rows),
        "docs/reference/cluster-yaml.md should have these rows:\n{rows}"
    );
}

#[test]
fn virtual_ip_defaults_to_the_endpoint() {
    let text = GOOD
        .replace("host: 10.0.0.10", "host: 10.0.0.100")
        .replace("loadBalancer: haproxy", "loadBalancer: {virtualIP: {}}")
        .replace(
            "  nodes:\n",
            "  nodes:\n  - {name: lb-2, address: 10.0.0.9, roles: [load-balancer]}\n",
        );
    let loaded = parsed(&text).unwrap();
    assert_eq!(loaded.warnings, []);
    let wanted =
        VirtualIp { address: "10.0.0.100".parse().unwrap(), interface: None, router_id: 100 };
    assert_eq!(loaded.spec.virtual_ip(), Some(&wanted));
    let named = text.replace("host: 10.0.0.100", "host: api.example").replace(
        "virtualIP: {}",
        "nginx: {}, virtualIP: {address: 10.0.0.100, interface: eth1, virtualRouterID: 7}",
    );
    let spec = parsed(&named).unwrap().spec;
    let wanted = VirtualIp { interface: Some("eth1".to_owned()), router_id: 7, ..wanted };
    assert_eq!(spec.virtual_ip(), Some(&wanted));
}

#[test]
fn labels_include_zone_and_region() {
    let text = swapped(
        "roles: [worker]",
        "roles: [worker], zone: a, region: eu, labels: {disk: ssd}, taints: ['gpu=true:NoSchedule']",
    );
    let spec = parsed(&text).unwrap().spec;
    let labels = &spec.nodes[4].labels;
    let found: Vec<_> =
        labels.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let wanted = ["disk=ssd", "topology.kubernetes.io/region=eu", "topology.kubernetes.io/zone=a"];
    assert_eq!(found, wanted);
    assert_eq!(labels.taints[0].to_string(), "gpu=true:NoSchedule");
}
