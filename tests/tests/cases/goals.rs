//! The goals of specifications that `spec check` accepts.

use quorate::spec::{self, ClusterSpec};
use quorate_proto::Goal;
use quorate_proto::goal::HostGoal;
use quorate_tests::sim::Random;

use crate::house::root;
use crate::plan::bare;

/// Each `«text»` is valid, and the place of a mistake.
const TEMPLATE: &str = "\
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: «lab»}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: «api.example», port: 8443}
  network: {dnsDomain: «cluster.local», plugin: {flannel: {image: «r.example/flannel:1»}}}
  loadBalancer: {virtualIP: {address: 10.0.0.10, interface: «eth0»}}
  etcd: {external: {version: v3.6.14, archive: {url: «https://e.example/etcd.tgz», sha256: DIGEST}}}
  kubeadm:
    certSANs: [«k8s.example»]
    ignorePreflightErrors: [«Mem»]
    kubeletConfiguration: {resolvConf: «/etc/dns», providerID: «a», cpuManagerPolicyOptions: {«b»: «c»}}
    kubeProxyConfiguration: {hostnameOverride: «a»}
    extraArgs: {apiServer: {external-hostname: «a»}, etcd: {«log-level»: «info»}, kubelet: {provider-id: «a»}}
  containerd: {sandboxImage: «r.example/pause:3»}
  packages:
    kubernetes: «1.35.4-1.1»
    repository: {name: «k8s», url: «https://p.example/deb», suite: «stable», components: [«main»], keyFile: endless.asc}
    rpmRepository: {url: «https://p.example/rpm», keyFile: endless.asc}
  images: {archives: [{url: «file:///srv/a.tar», sha256: DIGEST, names: [«r.example/a:1»]}]}
  proxy: {http: «http://proxy.example/», no: [«.example»]}
  registries: {«r.example»: {mirror: «https://m.example/v2»}}
  backup: {schedule: «daily UTC», repository: «/srv/backups»}
  nodes:
  - {name: 'cp-[1-2]', address: 10.0.0.11, roles: [control-plane, load-balancer]}
  - {name: etcd-1, address: 10.0.0.31, roles: [etcd]}
  - {name: «w», address: 10.0.0.21, roles: [worker], zone: «a», labels: {«b»: «c»}, annotations: {«d»: «e»}, taints: [«f=g:NoSchedule»],
     kubeletExtraArgs: {resolv-conf: «/etc/dns»}, kernelModules: [«rbd»], sysctls: {«vm.swappiness»: «10»}}
";
const MISTAKES: [&str; 16] =
    [" ", "\n", "\t", "\r", "\"", "'", "$", ";", "|", "<", "\\", "-", "/../", "ü", "\u{202e}", "%"];

fn goals(spec: ClusterSpec) -> impl Iterator<Item = Goal> {
    bare(spec).steps.into_iter().map(|step| step.goal)
}

/// Returns the specification with a change of the text at one place, if it is accepted.
fn changed(place: usize, change: impl Fn(&str) -> String) -> Option<ClusterSpec> {
    let parts = TEMPLATE.split(['«', '»']).enumerate().map(|(at, part)| match (at / 2, at % 2) {
        (_, 0) => part.replace("DIGEST", &"a".repeat(64)),
        (at, _) => {
            serde_json::json!(if at == place { change(part) } else { part.into() }).to_string()
        }
    });
    let keys = root().join("proto/src/openpgp");
    spec::parse(&String::from_iter(parts), "cluster.yaml", &keys).ok().map(|loaded| loaded.spec)
}

#[test]
fn agents_accept_what_spec_check_accepts() {
    assert!(changed(0, str::to_owned).is_some(), "the template is invalid");
    let (mut random, mut accepted) = (Random::new(1), 0);
    for place in 0..TEMPLATE.matches('«').count() {
        for round in 0..6 {
            let (mistake, at) = (random.one_of(MISTAKES), random.below(100));
            let insert = |text: &str| match round {
                0 => String::new(),
                1 | 2 => format!("{text}{mistake}x"),
                _ => [text.split_at(at % (text.len() + 1))]
                    .map(|(a, b)| [a, mistake, b].concat())
                    .concat(),
            };
            let Some(spec) = changed(place, insert) else { continue };
            accepted += 1;
            for goal in goals(spec) {
                assert_eq!(goal.validate(), Ok(()), "place {place}, {}", goal.id());
            }
        }
    }
    assert!(accepted > 20, "only {accepted} specifications reached a plan");
}

#[test]
fn protected_kernel_defaults_are_set() {
    for (setting, wanted) in [("{protectKernelDefaults: true}", Some("10")), ("{}", None)] {
        let text = format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: lab}}\nspec:\n  \
             kubernetes: {{version: v1.35.4}}\n  endpoint: {{host: cp-1}}\n  network: {{plugin: none}}\n  \
             kubeadm: {{kubeletConfiguration: {setting}}}\n  \
             nodes: [{{name: cp-1, address: 10.0.0.11, roles: [control-plane]}}]\n"
        );
        let spec = spec::parse(&text, "cluster.yaml", root()).unwrap().spec;
        let values = goals(spec).find_map(|goal| {
            if let Goal::Host(HostGoal::Sysctls(goal)) = goal { Some(goal.values) } else { None }
        });
        assert_eq!(values.unwrap().get("kernel.panic").map(String::as_str), wanted);
    }
}

#[test]
fn only_its_pool_gets_a_setting() {
    let text = "\
apiVersion: quorate.dev/v1alpha1
kind: Cluster
metadata: {name: lab}
spec:
  kubernetes: {version: v1.35.4}
  endpoint: {host: cp-1}
  network: {plugin: none}
  kubeadm: {extraArgs: {kubelet: {max-pods: 90, v: 2}}}
  nodes:
  - {name: cp-1, address: 10.0.0.11, roles: [control-plane]}
  - name: disk-1
    address: 10.0.0.21
    roles: [worker]
    kubeletExtraArgs: {max-pods: 50, fail-swap-on: false}
    kernelModules: [nvme_tcp]
    sysctls: {vm.max_map_count: 262144}
";
    let spec = spec::parse(text, "cluster.yaml", root()).unwrap().spec;
    // Backups have the whole file.
    let steps = bare(ClusterSpec { text: String::new(), ..spec }).steps;
    for (node, is_in_pool) in [("cp-1", false), ("disk-1", true)] {
        let own = steps.iter().filter(|step| step.id.node.as_str() == node).map(|step| &step.goal);
        let goals = serde_json::json!(Vec::from_iter(own)).to_string();
        let has = ["nvme_tcp", r#""vm.max_map_count":"262144""#, r#""max-pods":"50","v":"2""#];
        assert_eq!(has.map(|text| goals.contains(text)), [is_in_pool; 3], "{node}");
        let lacks = ["swap-off", r#""max-pods":"90""#];
        assert_eq!(lacks.map(|text| goals.contains(text)), [!is_in_pool; 2], "{node}");
    }
}
