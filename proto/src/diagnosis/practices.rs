//! The table of best practices, with one row for each.

use crate::table::table;

/// What is known about a best practice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recommendation {
    /// What is true of a cluster that follows it.
    pub text: &'static str,
    /// What is wrong with a cluster that does not follow it.
    pub problem: &'static str,
    pub remedy: &'static str,
    /// The URL of a document about it.
    pub source: &'static str,
}

const fn row(
    text: &'static str,
    problem: &'static str,
    remedy: &'static str,
    source: &'static str,
) -> Recommendation {
    Recommendation { text, problem, remedy, source }
}

table! {
    /// A best practice that `quorate doctor` checks.
    Practice: Recommendation;

    EtcdOdd "etcd-odd"
        => row("etcd has an odd number of members, at least three",
            "etcd has an even number of members, or fewer than three",
            "add a member to cluster.yaml, and run `quorate apply`",
            "https://etcd.io/docs/v3.6/faq/");
    EtcdExternal "etcd-external"
        => row("etcd has nodes of its own in a cluster of more than 100 nodes",
            "etcd shares the control planes in a cluster of more than 100 nodes",
            "create the next cluster with `etcd: {external: ...}`",
            "https://kubernetes.io/docs/setup/best-practices/cluster-large/");
    EtcdSealed "etcd-sealed"
        => row("no etcd member can start without its data",
            "an etcd member can start without its data",
            "run `quorate apply`, which \
             restarts one member at a time",
            "https://github.com/etcd-io/etcd/issues/12227");
    Zones "zones"
        => row("the cluster survives the loss of a zone",
            "the cluster may not survive the loss of a zone",
            "spread the nodes over three zones, and set `zone` of each in cluster.yaml",
            "https://kubernetes.io/docs/setup/best-practices/multiple-zones/");
    WorkerCapacity "worker-capacity"
        => row("the pods of each worker fit on the others",
            "the pods of a worker do not fit on the other workers",
            "add a worker, or lower the requests of the pods",
            "https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/");
    ControlPlaneCapacity "control-plane-capacity"
        => row("pods request at most 60 % of a control plane, so that two can carry the load of \
                three",
            "pods request more than 60 % of a control plane",
            "give the control planes more processors or memory, or move pods to workers",
            "https://kubernetes.io/docs/setup/best-practices/cluster-large/");
    NetworkPaths "network-paths"
        => row("control planes, etcd and load balancers have two paths to the network",
            "a control plane, etcd node or load balancer has only one network path",
            "bond two interfaces, and connect them to different switches; quorate cannot see \
             switches",
            "https://docs.kernel.org/networking/bonding.html");
    DnsSpread "dns-spread"
        => row("CoreDNS runs on several nodes",
            "CoreDNS runs on fewer than two nodes",
            "run `kubectl -n kube-system scale deployment coredns --replicas=2`, then `quorate \
             apply`",
            "https://kubernetes.io/docs/setup/production-environment/tools/kubeadm/high-availability/");
    DisruptionBudgets "disruption-budgets"
        => row("no PodDisruptionBudget blocks a drain",
            "a PodDisruptionBudget blocks drains",
            "start more replicas, or change the budget with `kubectl edit pdb`",
            "https://kubernetes.io/docs/tasks/run-application/configure-pdb/");
    Backups "backups"
        => row("a backup outside the cluster is newer than a day, and one has passed a drill",
            "a recent backup outside the cluster, or a passed drill, is missing",
            "run `quorate backup now` and `quorate backup drill`",
            "https://kubernetes.io/docs/tasks/administer-cluster/configure-upgrade-etcd/");
    Certificates "certificates"
        => row("no certificate expires within 30 days",
            "a certificate expires within 30 days",
            "run `quorate certs renew`, and start the quorate daemon: see docs/tasks/daemon.md",
            "https://kubernetes.io/docs/tasks/administer-cluster/kubeadm/kubeadm-certs/");
    Disks "disks"
        => row("disks and the quota of etcd have 15 % left, and etcd writes within 10 ms",
            "a disk or etcd's quota is almost full, or etcd writes slowly",
            "free space, and give etcd an SSD of its own",
            "https://etcd.io/docs/v3.6/op-guide/hardware/");
    PodLimits "pod-limits"
        => row("nodes run less than 90 % of the pods that they may",
            "a node runs at least 90 % of the pods that it may",
            "add a worker",
            "https://kubernetes.io/docs/setup/best-practices/cluster-large/");
    Balancers "balancers"
        => row("the endpoint survives the loss of a machine",
            "the loss of one machine stops the endpoint",
            "use two load balancers and `virtualIP`, or `nodeLocal`: see `quorate endpoint change \
             --help`",
            "https://kubernetes.io/docs/setup/production-environment/tools/kubeadm/ha-topology/");
    ContainerdVersion "containerd-version"
        => row("containerd is as new as upstream recommends for this Kubernetes",
            "containerd is older than upstream recommends for this Kubernetes",
            "set spec.containerd.version in cluster.yaml, and run `quorate apply`",
            "https://github.com/containerd/containerd/blob/main/RELEASES.md");
    PlannedRestarts "planned-restarts"
        => row("upgrades of libraries do not restart the services of the cluster",
            "upgrades of libraries restart the services of the cluster",
            "run `echo '$nrconf{override_rc}{qr(^(containerd|kubelet|etcd|haproxy|nginx|keepalived))} \
             = 0;' >/etc/needrestart/conf.d/kubernetes.conf` on these nodes, and restart them with \
             `quorate node maintain --all --reboot` after upgrades",
            "https://discourse.ubuntu.com/t/44671");
    PackageKeys "package-keys"
        => row("the key of the package repository does not expire within 60 days",
            "the key of the package repository expires within 60 days, or has expired",
            "replace the key in spec.packages by its extended one, and run `quorate apply`; with \
             `upstream: true`, that command fetches it",
            "https://github.com/kubernetes/release/issues/3818");
    EndOfLife "end-of-life"
        => row("the version of Kubernetes gets security fixes for more than 60 days",
            "security fixes for this Kubernetes end within 60 days, or have ended",
            "write the next minor version into cluster.yaml, and run `quorate upgrade`; \
             `quorate spec check` says how far to go",
            "https://kubernetes.io/releases/");
    PlannedUpdates "planned-updates"
        => row("no automatic update bypasses the drains, the gates and the window of a rollout",
            "automatic updates bypass the drains, the gates and the window of a rollout",
            "let quorate install the updates with spec.maintenance.update, then run `systemctl \
             disable --now TIMER` on these nodes",
            "https://documentation.ubuntu.com/server/how-to/software/automatic-updates/");
    ServiceTraffic "service-traffic"
        => row("control planes that run workloads also take the traffic of their Services",
            "a control plane runs workloads, but takes no traffic of their Services",
            "run `kubectl label node NODE node.kubernetes.io/exclude-from-external-load-balancers-`, \
             or, to keep the node excluded, list that label in `labels` of cluster.yaml",
            "https://metallb.io/troubleshooting/");
    GracefulShutdown "graceful-shutdown"
        => row("pods terminate in order when their machine powers off",
            "pods are killed when their machine powers off",
            "remove `shutdownGracePeriod: 0s` if cluster.yaml has it, and run `quorate apply`; if \
             logind does not grant that delay, see docs/tasks/power.md",
            "https://kubernetes.io/docs/concepts/cluster-administration/node-shutdown/");
    ReservedMemory "reserved-memory"
        => row("kubelets keep memory from pods, for themselves and the operating system",
            "pods can use up the memory that the kubelet and the operating system need",
            "remove `systemReserved: {memory: '0'}` if cluster.yaml has it, and run `quorate apply`",
            "https://kubernetes.io/docs/tasks/administer-cluster/reserve-compute-resources/");
    ApplicationSpread "application-spread"
        => row("applications survive the loss of a node or a zone",
            "the loss of one node or zone would stop some applications",
            "run at least two replicas, and spread them over nodes and zones with \
             `topologySpreadConstraints`",
            "https://kubernetes.io/docs/concepts/scheduling-eviction/topology-spread-constraints/");
}
