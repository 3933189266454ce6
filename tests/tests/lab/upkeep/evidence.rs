//! What `quorate upgrade --check` reads of gates and PodDisruptionBudgets.

use quorate_tests::lab::NEXT_MINOR;

use super::{Edit, apply_objects, has_all, run};
use crate::cluster::Cluster;

const LONGHORN: &str = "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
 metadata: {name: volumes.longhorn.io},
 spec: {group: longhorn.io, scope: Namespaced, names: {plural: volumes, kind: Volume},
  versions: [{name: v1beta2, served: true, storage: true,
   schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}";
const GATES: &str = "  updates:
    gates:
    - {use: longhorn}
    - {name: zero, resource: ds, namespace: kube-system, object: kube-proxy, field: status.numberUnavailable, is: 0}
    - {name: typo, resource: ds, namespace: kube-system, object: kube-proxy, field: status.numberUnavalable, is: 0}
    - {name: quiet, prometheus: 'http://10.77.0.1:9090', alert: Target.*}
    - {name: no-rules, prometheus: 'http://10.77.0.1:9090', alert: Target.*|Ceph.*}
    - {name: no-data, prometheus: 'http://10.77.0.1:9091', query: 'absent(errors)'}
";
const BUDGET: &str = "{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: pg-primary},
 spec: {minAvailable: 1, selector: {matchLabels: {cnpg.io/cluster: pg, cnpg.io/instanceRole: primary}}}}";

pub(super) fn opens_and_closes_gates(cluster: &Cluster) {
    let instance = |role: &str, node: &str| {
        apply_objects(cluster, &format!(
            "{{apiVersion: v1, kind: Pod, metadata: {{name: {role}, labels: {{cnpg.io/cluster: pg, cnpg.io/instanceRole: {role}}}}},
              spec: {{nodeName: {node}, containers: [{{name: pg, image: 'registry.k8s.io/pause:3.10'}}]}}}}"
        ));
        cluster.typed(&format!("wait pod/{role} --for=condition=Ready --timeout=2m"));
    };
    let volume = |name: &str, robustness: &str| {
        apply_objects(
            cluster,
            &format!(
                "{{apiVersion: longhorn.io/v1beta2, kind: Volume, metadata: {{name: {name}}}, status: {{state: detached, robustness: {robustness}}}}}"
            ),
        );
    };
    let check = || {
        let output = run(cluster, &format!("upgrade --check --to {NEXT_MINOR}"), 4);
        Vec::from_iter(output.split(' ').filter(|word| !word.is_empty())).join(" ")
    };
    apply_objects(cluster, LONGHORN);
    apply_objects(cluster, BUDGET);
    instance("primary", "worker-1");
    cluster.typed("wait pdb/pg-primary --for=jsonpath={.status.currentHealthy}=1 --timeout=1m");
    cluster.typed("-n kube-system rollout status daemonset/kube-proxy --timeout=2m");
    cluster.lab.must("supplies", &["prometheus", "9091"]);
    let _edit = Edit::before(cluster, "  nodes:\n", GATES);
    has_all(
        &check(),
        &[
            "longhorn is open: the cluster has no Volume",
            "zero is open: DaemonSet kube-system/kube-proxy has status.numberUnavailable 0",
            "typo is closed",
            "quiet is open: evaluated and inactive: TargetDown",
            "no-rules is closed: Prometheus has no alerting rule that matches Ceph.*",
            "no-data is closed: Prometheus has",
            "budgets blocks default/pg-primary",
        ],
    );

    instance("replica", "worker-2");
    volume("unused", "unknown");
    volume("lost", "faulted");
    has_all(
        &check(),
        &[
            "longhorn.faults is closed: Volume default/lost has status.robustness faulted, not healthy\n",
            "budgets warning default/pg-primary",
        ],
    );
    cluster.typed(
        "delete pdb/pg-primary pod/primary pod/replica crd/volumes.longhorn.io --grace-period=1",
    );
}
