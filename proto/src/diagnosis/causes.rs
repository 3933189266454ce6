//! The table of causes, with one row for each.

use super::Remedy::{
    self, BackUp, Defragment, DrainAndMoveCheckpoint, EndAlarm, MoveCheckpoint, MoveCopies,
    PutBack, Readmit, RebuildRuntime, Rejoin, RemoveLearner, Renew, ReplaceMember, Restart,
    RestartNetwork, RestartProxy, ScaleUp, Settings, StartAgent,
};
use super::Severity::{self, Critical, Error, Warning};
use crate::table::table;

/// What is known about a cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signature {
    /// The cause as a sentence. Braces stand for its subject, such as a service.
    pub text: &'static str,
    /// The remedy, with braces as in `text`. `NODE` stands for the name of the node.
    pub remedy: &'static str,
    pub severity: Severity,
    /// What `quorate repair` tries, the mildest first.
    pub remedies: &'static [Remedy],
    /// Why it needs a person, if there is no such remedy or none has helped.
    pub manual: &'static str,
    /// Texts that must all be in the output of a failed step, on any lines.
    pub(super) output: &'static [&'static str],
    /// Texts of which one is enough in that output.
    pub(super) any_output: &'static [&'static str],
    /// Texts of which one must be in the log of a component that fails.
    pub(super) log: &'static [&'static str],
}

const fn row(text: &'static str, remedy: &'static str) -> Signature {
    Signature {
        text,
        remedy,
        severity: Error,
        remedies: &[],
        manual: OF_A_COMMAND,
        output: &[],
        any_output: &[],
        log: &[],
    }
}

const OF_A_COMMAND: &str = "it has stopped another command, which has to be run again";
const NOT_HELPED: &str = "quorate has no further remedy for it";
const HARDWARE: &str = "quorate cannot change power, cables or hardware";
const NETWORK: &str = "the network, and firewall rules of others, are not quorate's to change";
const SYSTEM: &str = "this part of the operating system is not quorate's to change";
const CHOICE: &str = "a choice between copies of the data can lose writes";
const OF_OTHERS: &str = "quorate changes no object of others";
const INTENDED: &str = "only a person knows whether that is intended";

impl Signature {
    const fn in_output(self, output: &'static [&'static str]) -> Self {
        Self { output, ..self }
    }

    const fn any_in_output(self, any_output: &'static [&'static str]) -> Self {
        Self { any_output, ..self }
    }

    const fn in_log(self, log: &'static [&'static str]) -> Self {
        Self { log, ..self }
    }

    const fn repaired(self, remedies: &'static [Remedy]) -> Self {
        Self { remedies, manual: NOT_HELPED, ..self }
    }

    const fn manual(self, manual: &'static str) -> Self {
        Self { manual, ..self }
    }

    const fn severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }
}

// The first match counts, so specific rows precede general ones.
table! {
    /// The cause of a failed step, or of a finding of `quorate doctor`.
    Cause: Signature;

    DiskFull "disk-full"
        => row("a disk of the node is full",
            "free some space (`df -h` and `df -i` show where: usually in /var/lib/etcd, \
             /var/lib/containerd or /var/log), then run the same command again")
            .in_output(&["o space left on device"])
            .in_log(&["o space left on device"])
            // Once there is space again, only the log of the component that has crashed shows it.
            .repaired(&[Restart])
            .manual("only a person knows which files can be deleted");
    // The status after SIGKILL.
    Killed "killed"
        => row("it was killed by a person or for lack of memory",
            "check `journalctl -k -g 'out of memory'` on the node, then run the same command \
             again, which continues from here")
            .in_output(&["ended with status 137"]);
    // The texts are those of apt with gpgv, apt with sqv, and dnf. apt adds "is not signed" to the
    // first two causes, and dnf 4 does not distinguish them.
    PackageKeyExpired "package-key-expired"
        => row("the key of a package repository has expired",
            "download its key again, for pkgs.k8s.io from the newest minor version, replace that \
             in spec.packages, and run `quorate apply`; with `upstream: true`, that command \
             fetches the key as soon as it is extended")
            .any_in_output(&["EXPKEYSIG", "key is not live", "signature: key has expired"])
            .severity(Warning)
            .manual(SYSTEM);
    PackageKeyWrong "package-key-wrong"
        => row("the node has no valid key for the signature of a package repository",
            "download the current key of the repository that the output names, replace that in \
             spec.packages or in the node's own source, then run the same command again")
            .any_in_output(&[
                "NO_PUBKEY",
                "which is needed to verify signature",
                "GPG signature verification error",
                "Public key for ",
                "Public key is not installed",
            ])
            .manual(SYSTEM);
    PackagesNotSigned "packages-not-signed"
        => row("a package or its repository has no signature",
            "check the URL that the output names, and that no proxy answers in its place; a mirror \
             needs InRelease or repodata/repomd.xml.asc; then run the same command again")
            .any_in_output(&[
                "Release' is not signed",
                "Release' is no longer signed",
                "GPG signature is not available",
                ".rpm is not signed",
                "The package is not signed",
            ])
            .manual(SYSTEM);
    BalancerNotRouting "balancer-not-routing"
        => row("the load balancer does not yet route to the first API server",
            "check that `curl -k https://ENDPOINT/livez` returns ok, then run `quorate apply` \
             again, which continues from here")
            .in_output(&["could not bootstrap the admin user", "context deadline exceeded"]);
    NoBackend "no-backend"
        => row("the endpoint accepts connections but no API server is behind it",
            "check the load balancer's backends with `quorate verify`, then run `quorate apply` \
             again")
            .in_output(&["/livez", "EOF"]);
    SwapOn "swap-on"
        => row("swap is on",
            "run `swapoff -a`, remove swap from /etc/fstab and disable zram, then run `quorate \
             apply` again")
            .in_output(&["running with swap on is not supported"])
            .in_log(&["running with swap on is not supported"])
            .repaired(&[Settings]);
    InotifyLimits "inotify-limits"
        => row("the limits of inotify are too low",
            "raise fs.inotify.max_user_instances and fs.inotify.max_user_watches in a file of \
             /etc/sysctl.d, run `sysctl --system`, then `quorate apply` again")
            .in_output(&["too many open files"])
            .in_log(&["too many open files"])
            .manual(SYSTEM);
    KubeletNotRunning "kubelet-not-running"
        => row("the kubelet does not run",
            "read `journalctl -u kubelet`: swap, another cgroup driver than containerd's, an \
             unknown flag or a stopped containerd are the usual causes")
            .in_output(&["127.0.0.1:10248/healthz"])
            .repaired(&[Restart, PutBack, Settings, Rejoin]);
    CriDisabled "cri-disabled"
        => row("containerd runs without its CRI plugin, or is too old",
            "check that disabled_plugins in /etc/containerd/config.toml does not contain cri, \
             then run `quorate apply` again")
            .in_output(&["unknown service runtime.v1.RuntimeService"])
            .in_log(&["unknown service runtime.v1."])
            .repaired(&[PutBack, Settings]);
    ConntrackMissing "conntrack-missing"
        => row("the package conntrack is missing",
            "install conntrack on the node and run `quorate apply` again")
            .in_output(&["[ERROR FileExisting-conntrack]"]);
    NoForwarding "no-forwarding"
        => row("the node does not forward IPv4",
            "a file in /etc/sysctl.d that sorts after k8s.conf may set net.ipv4.ip_forward to 0: \
             correct it, then run `quorate apply` again")
            .in_output(&["[ERROR FileContent--proc-sys-net-ipv4-ip_forward]"])
            .repaired(&[Settings]);
    ImagePull "image-pull"
        => row("an image cannot be pulled",
            "check that the node reaches the registry, or name image archives in spec.images")
            .in_output(&["[ERROR ImagePull]"])
            .in_log(&["ImagePullBackOff", "ErrImagePull", "ErrImageNeverPull"])
            .repaired(&[PutBack]);
    KernelUnsupported "kernel-unsupported"
        => row("the kernel or its cgroups are not as the kubelet needs them",
            "read the lines above: a missing cgroup needs another kernel or its argument \
             cgroup_enable; to ignore other differences, add SystemVerification to \
             spec.kubeadm.ignorePreflightErrors")
            .in_output(&["[ERROR SystemVerification]"])
            .manual(SYSTEM);
    TooFewCpus "too-few-cpus"
        => row("a control plane needs two processors",
            "add processors, or add NumCPU to spec.kubeadm.ignorePreflightErrors")
            .in_output(&["[ERROR NumCPU]"])
            .manual(HARDWARE);
    TooLittleMemory "too-little-memory"
        => row("a control plane needs 1700 MB of memory",
            "add memory, or add Mem to spec.kubeadm.ignorePreflightErrors")
            .in_output(&["[ERROR Mem]"])
            .manual(HARDWARE);
    PortInUse "port-in-use"
        => row("another process listens on a port that Kubernetes needs",
            "find it with `ss -ltnp` and stop it, then run `quorate apply` again")
            .in_output(&["[ERROR Port-"])
            .in_log(&["ddress already in use"])
            .manual("quorate ends no program of others");
    FormerEtcdData "former-etcd-data"
        => row("/var/lib/etcd holds data of an earlier member",
            "move it out of that directory, where it stays available, then run `quorate apply` again")
            .in_output(&["[ERROR DirAvailable--var-lib-etcd]"]);
    FormerFiles "former-files"
        => row("the node holds files of an earlier cluster",
            "if you do not need them, move /var/lib/etcd/member away and run `kubeadm reset` on the \
             node, then `quorate apply` again")
            .in_output(&["[ERROR FileAvailable--"]);
    SharedCertificatesGone "shared-certificates-gone"
        => row("the shared certificates are no longer in the cluster",
            "run `quorate apply` again, which uploads them")
            .in_output(&["Secret \"kubeadm-certs\" was not found"]);
    SharedCertificatesKey "shared-certificates-key"
        => row("the shared certificates were encrypted with another key",
            "run `quorate apply` again, which uploads them")
            .in_output(&["error decrypting"]);
    CertificateNotValid "certificate-not-valid"
        => row("the nodes' clocks differ, or a certificate has expired",
            "compare `date` on the nodes and check that they synchronise their clocks; then run \
             `quorate certs status`")
            .in_output(&["certificate has expired or is not yet valid"])
            .in_log(&["certificate has expired or is not yet valid"])
            .repaired(&[Settings, Restart]);
    NameNotInCertificate "name-not-in-certificate"
        => row("an API server's certificate lacks a name that clients use",
            "add the name to certSANs, delete /etc/kubernetes/pki/apiserver.crt and .key on that \
             node, and run `quorate apply` again")
            .in_output(&["x509: certificate is valid for"])
            .in_log(&["x509: certificate is valid for"])
            .repaired(&[Settings]);
    UnknownAuthority "unknown-authority"
        => row("the node has files of another cluster, or another cluster answers",
            "compare /etc/kubernetes/pki/ca.crt on the nodes; if that of this node is of a former \
             cluster, move /var/lib/etcd/member away and run `kubeadm reset` there")
            .in_output(&["x509: certificate signed by unknown authority"])
            .in_log(&["x509: certificate signed by unknown authority"])
            .repaired(&[Settings, Restart]);
    NodeNameTaken "node-name-taken"
        => row("a node of this name is Ready in the cluster already",
            "if it is this machine, run `quorate apply` again in a minute; if not, one of the two \
             needs another name")
            .in_output(&["a Node with name", "already exists in the cluster"]);
    LearnerBehind "learner-behind"
        => row("the new etcd member does not catch up",
            "check that ports 2379 and 2380 are open in both directions between the control \
             planes, and read the new member's log in /var/log/pods; then run `quorate apply` \
             again")
            .in_output(&["can only promote a learner member which is in sync with leader"]);
    LearnerMarkLeft "learner-mark-left"
        => row("etcd 3.5 left a member marked as learner, and 3.6 does not start with it",
            "upgrade all members to etcd 3.5.26 or newer before you upgrade to 3.6")
            .in_output(&["membership: too many learner members"])
            .in_log(&["membership: too many learner members"])
            .manual(NOT_HELPED);
    LearnerLeft "learner-left"
        => row("an earlier join left a learner in etcd",
            "finish that node's join with `quorate apply`; if its machine has failed, remove it \
             from cluster.yaml and run `quorate node remove NAME`")
            .in_output(&["too many learner members in cluster"])
            .repaired(&[RemoveLearner, Settings]);
    PromotedTwice "promoted-twice"
        => row("kubeadm promoted the member twice, and the first time was successful",
            "run `quorate apply` again, which continues from here")
            .in_output(&["member already promoted"]);
    LearnerCalled "learner-called"
        => row("kubeadm called the new etcd member before it could answer",
            "run `quorate apply` again, which continues from here")
            .in_output(&["rpc not supported for learner"]);
    MemberNotAnswering "member-not-answering"
        => row("a member of etcd is listed but does not answer",
            "start it; if its machine has failed, remove it from cluster.yaml and run `quorate \
             node remove NAME`")
            .in_output(&["etcd cluster is not healthy"]);
    MemberNotHealthy "member-not-healthy"
        => row("etcd refuses to change while a member is not healthy",
            "start all members and wait ten seconds, then run `quorate apply` again")
            .in_output(&["etcdserver: unhealthy cluster"]);
    MemberNotStarted "member-not-started"
        => row("etcd refuses to change while a member has not started",
            "start all members and wait ten seconds, then run `quorate apply` again")
            .in_output(&["not enough started members"]);
    UnknownFeatureGate "unknown-feature-gate"
        => row("the configuration names a feature gate that this version does not have",
            "remove it from the kubelet's configuration or the extra arguments in cluster.yaml")
            .in_output(&["unknown feature gate"])
            .in_log(&["unknown feature gate", "unrecognized feature gate"])
            .repaired(&[PutBack, Settings]);
    CniNotInitialised "cni-not-initialised"
        => row("no pod network is installed yet, or /opt/cni/bin lacks its plugins",
            "check that kubernetes-cni is installed, then run `quorate apply` again")
            .in_output(&["cni plugin not initialized"])
            .in_log(&["cni plugin not initialized"])
            .repaired(&[RestartNetwork]);
    SeveralBudgets "several-budgets"
        => row("Kubernetes never evicts a pod that two PodDisruptionBudgets select",
            "change one of their selectors, then run the same command again")
            .in_output(&["more than one PodDisruptionBudget"]);
    BudgetExhausted "budget-exhausted"
        => row("a PodDisruptionBudget does not let a pod leave the node",
            "`kubectl get pdb -A` shows which one allows no disruption: start more replicas or \
             repair those that are not ready, then run the same command again")
            .in_output(&["would violate the pod's disruption budget"]);
    PodsWithoutController "pods-without-controller"
        => row("the node has pods that nothing would start again elsewhere",
            "delete the named pods if they are not needed, then run the same command again")
            .in_output(&["that declare no controller"]);
    UnknownFlag "unknown-flag"
        => row("{} does not know one of its arguments",
            "remove it from spec.kubeadm.extraArgs or from the file on the node, then run \
             `quorate apply`")
            .in_log(&["unknown flag: ", "flag provided but not defined"])
            .repaired(&[PutBack, Settings]);
    ConfigInvalid "config-invalid"
        => row("{} rejects its configuration",
            "correct the file that the message names, or run `quorate apply`, which writes its \
             own files again")
            .in_log(&[
                "failed to load kubelet config file",
                "failed to load TOML",
                "found in configuration file",
                "nginx.conf test failed",
                "Error during parsing",
            ])
            .repaired(&[PutBack, Settings]);
    CredentialsMissing "credentials-missing"
        => row("{} lacks a certificate, a key or a kubeconfig",
            "run `quorate plan` to see what creates the file again, then `quorate apply`")
            .in_log(&[".crt: no such file", ".key: no such file", "kubelet.conf: no such file"])
            .repaired(&[Settings, Renew, PutBack, Restart, Rejoin]);
    DnsLoop "dns-loop"
        => row("CoreDNS forwards queries to itself",
            "name a resolver outside of the node in the Corefile or in the kubelet's resolvConf, \
             then delete the pods of CoreDNS")
            .in_log(&["plugin/loop: Loop"])
            .repaired(&[PutBack]);
    EtcdDamaged "etcd-damaged"
        => row("the data of an etcd member are damaged",
            "replace the member with `quorate node rejoin NODE`; see the runbook etcd-damaged.md")
            .in_log(&[
                "failed to open database",
                "failed to recover v3 backend",
                "crc mismatch",
                "go.etcd.io/bbolt.",
                "Was the raft log corrupted",
            ])
            .repaired(&[ReplaceMember]);
    MemberRemoved "member-removed"
        => row("the member of the node was removed from etcd",
            "run `quorate node rejoin NODE`")
            .in_log(&["has been permanently removed from the cluster"])
            .repaired(&[ReplaceMember]);
    MachineDown "machine-down"
        => row("the machine is off, or not connected to the network",
            "check its power and its network")
            .manual(HARDWARE);
    JumpHostDown "jump-host-down"
        => row("the jump host of the node is unavailable, so the state of the node is unknown",
            "log in to the jump host with `ssh`, and check `ssh.proxyJump` in cluster.yaml")
            .manual(HARDWARE);
    AgentDown "agent-down"
        => row("the machine is running, but its agent does not answer",
            "run `systemctl restart quorate-executor.socket quorate-agent` on the node, and check \
             that port 7443 is open")
            .repaired(&[StartAgent]).manual("only the agent can act on its node");
    AgentRejects "agent-rejects"
        => row("the agent rejects calls, or is not trusted",
            "read `journalctl -u quorate-agent -u quorate-executor` on the node, and run `quorate \
             trust status`")
            .manual("only the agent can act on its node");
    ClockWrong "clock-wrong"
        => row("the clock differs from those of the other nodes",
            "run `timedatectl status` on the node, and let it synchronise its clock")
            .manual(SYSTEM);
    SameMachineId "same-machine-id"
        => row("several nodes have the same machine ID",
            "run `rm /etc/machine-id; systemd-machine-id-setup` on all of them but one")
            .severity(Warning)
            .manual(SYSTEM);
    FolderRestricted "folder-restricted"
        => row("the options of the mount {} prevent the work of the node",
            "run `mount -o remount,rw,exec {}` on the node, and correct /etc/fstab; a disk with \
             errors in `dmesg` needs a repair first")
            .manual(SYSTEM);
    PortBlocked "port-blocked"
        => row("connections to port {} are blocked",
            "open the port between the nodes, also in routers and security groups: `iptables-save` \
             and `nft list ruleset` on the node show its own rules")
            .manual(NETWORK);
    PathMtu "path-mtu"
        => row("large packets are lost between this node and others",
            "find the largest size that passes with `ping -M do -s SIZE` between them, and correct \
             the MTU of the switch or tunnel, or lower that of the nodes")
            .manual(NETWORK);
    SourceAddress "source-address"
        => row("the node sends from another address than its own in cluster.yaml",
            "etcd rejects such a peer, and firewalls may: write that address into cluster.yaml, or \
             set `src` in the node's route to the others, which `ip route get ADDRESS` shows")
            .manual(NETWORK);
    MtuDiffers "mtu-differs"
        => row("the MTU of {} differs from that of the other nodes",
            "run `ip link set {} mtu NUMBER` on the node, and correct its network configuration")
            .severity(Warning)
            .manual(NETWORK);
    CertificateExpired "certificate-expired"
        => row("a certificate has expired",
            "run `quorate certs renew`, or `quorate apply` for that of a kubelet")
            .repaired(&[Settings, Renew]);
    CertificateExpiring "certificate-expiring"
        => row("a certificate expires soon, and has not been renewed",
            "run `quorate certs renew --expiring`; `quorate certs status` has the command for a CA \
             or a kubelet")
            .repaired(&[Renew]);
    ForeignAuthority "foreign-authority"
        => row("the node has no certificate authority, or that of another cluster",
            "copy /etc/kubernetes/pki/ca.crt from a control plane; if the node belongs to another \
             cluster, remove it from cluster.yaml")
            .repaired(&[PutBack]).manual(INTENDED);
    ServiceStopped "service-stopped"
        => row("the service {} was stopped",
            "run `systemctl start {}` on the node, or `quorate apply`")
            .repaired(&[Restart, Settings]);
    ComponentFails "component-fails"
        => row("{} does not keep running",
            "read its log with `quorate logs NODE {}`")
            .repaired(&[Restart, PutBack, Settings, ReplaceMember, Rejoin]);
    ManifestMissing "manifest-missing"
        => row("the static pod {} has no manifest",
            "run `quorate apply`")
            .repaired(&[PutBack, Settings]);
    ManifestInvalid "manifest-invalid"
        => row("the manifest of the static pod {} is invalid",
            "move /etc/kubernetes/manifests/{}.yaml away on the node, then run `quorate apply`")
            .repaired(&[PutBack, Settings]);
    ManifestRepeated "manifest-repeated"
        => row("several manifests define the static pod {}",
            "move the copies out of /etc/kubernetes/manifests on the node: the kubelet reads \
             every file there")
            .repaired(&[MoveCopies]);
    EtcdFull "etcd-full"
        => row("etcd has reached its quota, and accepts no writes",
            "compact and defragment it: see the runbook etcd-full.md")
            .severity(Critical)
            .repaired(&[Defragment]);
    EtcdCorrupt "etcd-corrupt"
        => row("the members of etcd have different data, and it accepts no writes",
            "find the member that differs: see the runbook etcd-damaged.md")
            .severity(Critical)
            .repaired(&[EndAlarm]).manual(CHOICE);
    EtcdDataMissing "etcd-data-missing"
        => row("an etcd member has no data, and does not start",
            "mount its disk, or replace the member: see the runbook wrong-data.md")
            .repaired(&[ReplaceMember]).manual(CHOICE);
    EtcdDataForeign "etcd-data-foreign"
        => row("an etcd member has the data of another cluster",
            "find the best copy with `quorate status`: see the runbook wrong-data.md")
            .severity(Critical)
            .repaired(&[ReplaceMember]).manual(CHOICE);
    EtcdDataOlder "etcd-data-older"
        => row("an etcd member has older data, without writes that etcd has acknowledged",
            "find the best copy with `quorate status`: see the runbook wrong-data.md")
            .severity(Critical)
            .repaired(&[ReplaceMember]).manual(CHOICE);
    EtcdDataDiverged "etcd-data-diverged"
        => row("an etcd member has different data than the others",
            "choose the copy to keep: see the runbook wrong-data.md")
            .severity(Critical)
            .manual(CHOICE);
    EtcdDiskSlow "etcd-disk-slow"
        => row("the disk of etcd is slow",
            "find what else uses the disk of /var/lib/etcd with `iostat -x 1` on the node, or \
             give etcd an SSD of its own")
            .manual(HARDWARE);
    MemberUnhealthy "member-unhealthy"
        => row("an etcd member is not healthy",
            "read its log on the node: `quorate doctor --bundle FILE` collects it")
            .repaired(&[Restart, PutBack]);
    MemberUnknown "member-unknown"
        => row("etcd has the member {}, which is not in cluster.yaml",
            "add the node to cluster.yaml, or run `quorate node remove {}`")
            .manual(INTENDED);
    QuorumLost "quorum-lost"
        => row("etcd has no leader, and accepts no writes",
            "start the members of etcd; if most are permanently lost, see the runbook \
             quorum-lost.md")
            .severity(Critical)
            .manual(CHOICE);
    ApiServerNotReady "api-server-not-ready"
        => row("the API server is not ready",
            "read its log in /var/log/pods on the node; `pkill -KILL kube-apiserver` there \
             restarts one that hangs")
            .repaired(&[Restart, PutBack, Settings]);
    BackendDisabled "backend-disabled"
        => row("the load balancer sends no connections to {}",
            "run `systemctl reload haproxy` on the node, which enables all backends")
            .severity(Warning)
            .repaired(&[Restart]);
    BackendDown "backend-down"
        => row("the health check of the load balancer fails for the API server",
            "run `curl --insecure https://NODE:6443/readyz` on the load balancer")
            .manual(NETWORK);
    VirtualIpMissing "virtual-ip-missing"
        => row("no load balancer has the virtual IP address",
            "read `journalctl -u keepalived` on the load balancers")
            .severity(Critical)
            .repaired(&[Restart, Settings]);
    VirtualIpSplit "virtual-ip-split"
        => row("several load balancers have the virtual IP address",
            "allow IP protocol 112 (VRRP) between them")
            .manual(NETWORK);
    EndpointDown "endpoint-down"
        => row("the endpoint leads to no API server",
            "see the runbook endpoint-lost.md")
            .severity(Critical)
            .repaired(&[Settings]);
    EndpointUnreachable "endpoint-unreachable"
        => row("the node does not reach an API server at the endpoint",
            "check /etc/hosts, the routes and the firewall of the node with `curl --insecure \
             https://{}/readyz`")
            .repaired(&[Settings]).manual(NETWORK);
    NodeNotReady "node-not-ready"
        => row("the node is not Ready",
            "run `kubectl describe node NODE`, and read `journalctl -u kubelet` on the node")
            .repaired(&[Restart, PutBack, Settings]);
    NodeUnderPressure "node-under-pressure"
        => row("the kubelet evicts pods because of {}",
            "run `kubectl describe node NODE`, and free what it lacks")
            .manual(HARDWARE);
    NodeDeleted "node-deleted"
        => row("the node has joined, but its Node object is missing",
            "run `systemctl restart kubelet` on the node, then `quorate apply`")
            .repaired(&[Settings]);
    NodeCordoned "node-cordoned"
        => row("the node accepts no pods",
            "run `quorate node uncordon NODE` when the work on it is complete")
            .severity(Warning)
            .repaired(&[Settings]).manual(INTENDED);
    NodeReleased "node-released"
        => row("the node runs, but has the taint out-of-service",
            "remove that taint with `kubectl taint` once the previous pods of the node are gone")
            .severity(Warning)
            .repaired(&[Readmit]);
    NodeUnknown "node-unknown"
        => row("the cluster has the node {}, which is not in cluster.yaml",
            "add the node to cluster.yaml, or run `quorate node remove {}`")
            .severity(Warning)
            .manual(INTENDED);
    NodeNotJoined "node-not-joined"
        => row("the node has not joined the cluster",
            "run `quorate apply`")
            .severity(Warning)
            .repaired(&[ReplaceMember, Settings]);
    CniMissing "cni-missing"
        => row("the node has no configuration of a network plugin",
            "delete the pod of the plugin on this node with `kubectl delete pod`: its successor \
             writes the file again")
            .repaired(&[RestartNetwork]);
    CniForeign "cni-foreign"
        => row("containerd uses the network configuration {}",
            "move it out of /etc/cni/net.d on the node, then restart the pods that were started \
             with it")
            .repaired(&[PutBack]).manual(INTENDED);
    SystemPodFails "system-pod-fails"
        => row("the pod {} does not start",
            "run `kubectl describe pod` and `kubectl logs --previous` for it")
            .repaired(&[Restart, PutBack]);
    PodNetworkBlocked "pod-network-blocked"
        => row("packets do not pass between the pods of this node and those of others",
            "open the port of the network plugin between the nodes, for flannel UDP 8472, let the \
             firewall pass the pod subnet, and read the log of the plugin's pod")
            .repaired(&[RestartNetwork]).manual(NETWORK);
    ServicesUnreachable "services-unreachable"
        => row("the node reaches pods, but not their Service",
            "read the log of kube-proxy on this node; `kubectl delete pod` restarts it")
            .repaired(&[RestartProxy]);
    DnsWithoutPods "dns-without-pods"
        => row("the cluster has no pod of CoreDNS",
            "run `kubectl -n kube-system scale deployment coredns --replicas=2`")
            .severity(Critical)
            .repaired(&[ScaleUp, Settings]);
    DnsDown "dns-down"
        => row("no pod of CoreDNS is ready",
            "run `kubectl -n kube-system describe pods -l k8s-app=kube-dns`")
            .severity(Critical)
            .repaired(&[Restart, PutBack]);
    BackupFails "backup-fails"
        => row("the last backup does not protect the cluster",
            "read `journalctl -u quorate-backup` on the node, then run `quorate backup now`")
            .severity(Warning)
            .repaired(&[BackUp]);
    SettingsDiffer "settings-differ"
        => row("a goal of cluster.yaml is not satisfied: {}",
            "run `quorate plan` to see the necessary changes, then `quorate apply`")
            .severity(Warning)
            .repaired(&[Settings]);
    PlanBlocked "plan-blocked"
        => row("quorate cannot plan changes of the cluster",
            "run `quorate plan`, which prints the whole reason and what to do")
            .severity(Warning)
            .manual(NOT_HELPED);
    PodsDoNotStart "pods-do-not-start"
        => row("the node starts no sandbox for a pod",
            "the message says why; if it is about the network, delete the pod of the network plugin \
             on this node, and otherwise read `quorate logs NODE containerd`; `quorate doctor --probe` \
             shows whether other pods start")
            .manual("a restarted network plugin might not start again on this node");
    PluginMissing "plugin-missing"
        => row("the CNI plugin {} is missing, so the node starts no pod",
            "delete the pod of the network plugin on this node, whose successor copies its own \
             program; for the standard ones, reinstall the package kubernetes-cni")
            .repaired(&[Settings, RestartNetwork]);
    RuntimeProgramMissing "runtime-program-missing"
        => row("the program {} is missing, so the node starts no pod",
            "reinstall the package of containerd or runc on the node, with `apt-get install \
             --reinstall` or `dnf reinstall`")
            .repaired(&[Settings]);
    RuntimeHangs "runtime-hangs"
        => row("{} is running, but does not answer",
            "run `systemctl restart containerd` on the node, which keeps its pods")
            .repaired(&[Restart]);
    RuntimeDatabaseDamaged "runtime-database-damaged"
        => row("the database meta.db of containerd is damaged",
            "if the node can fetch its images again, run `systemctl stop kubelet containerd && cd \
             /var/lib/containerd && mkdir damaged && mv io.containerd.* damaged && reboot` there, \
             which restarts its pods, then `quorate apply`")
            .repaired(&[RebuildRuntime]);
    WebhookDown "webhook-down"
        => row("a webhook of {} does not answer, so the API rejects what it checks",
            "repair its server or, after an x509 error, its caBundle; if it was uninstalled, run \
             `kubectl delete {}`")
            .manual(OF_OTHERS);
    ApiServiceDown "api-service-down"
        => row("the APIService {} is unavailable, so API discovery fails and no namespace can be deleted",
            "repair its server, or the path to it from the control planes; if it was uninstalled, run \
             `kubectl delete apiservice {}`")
            .manual(OF_OTHERS);
    ControllerIdle "controller-idle"
        => row("no {} is leading",
            "read its log on the control planes with `quorate logs`")
            .manual(NOT_HELPED);
    ObjectMissing "object-missing"
        => row("the object {} is missing",
            "run `quorate apply`, which creates it again")
            .repaired(&[Settings]);
    SysctlOverridden "sysctl-overridden"
        => row("a file sets a kernel parameter to a value with which Kubernetes does not work",
            "remove that line on the node, then run `quorate apply`")
            .manual(SYSTEM);
    ProbeNotStarted "probe-not-started"
        => row("a new pod does not start on the node",
            "read `quorate logs NODE kubelet` and `quorate logs NODE containerd`")
            .manual(NOT_HELPED);
    ControllerStalled "controller-stalled"
        => row("the {} does not do its work",
            "read its log on each control plane, with `quorate logs NODE {}`")
            .manual(NOT_HELPED);
    SystemPodsRejected "system-pods-rejected"
        => row("the API rejects the pods of {}",
            "correct what the message names, or exempt the namespace from that policy")
            .manual(OF_OTHERS);
    QuotaExceeded "quota-exceeded"
        => row("a ResourceQuota keeps out pods that the cluster needs",
            "raise its limits with `kubectl edit resourcequota {}`")
            .manual(OF_OTHERS);
    LogsUnavailable "logs-unavailable"
        => row("an API server cannot call the kubelet, so `kubectl logs` and `exec` fail",
            "the message says why: check the address in `kubectl get node NODE -o wide`, pending \
             requests in `kubectl get csr`, which `quorate certs renew --expiring` approves, and the \
             kubelet's authentication settings")
            .manual(NOT_HELPED);
    NamesUnresolved "names-unresolved"
        => row("CoreDNS does not resolve the names of Services",
            "read `kubectl -n kube-system logs -l k8s-app=kube-dns`, and check the Corefile and the \
             NetworkPolicies of kube-system")
            .repaired(&[Restart, PutBack]);
    OutsideNamesUnresolved "outside-names-unresolved"
        => row("CoreDNS resolves no name outside the cluster",
            "its pods keep the resolv.conf of their start, so run `kubectl -n kube-system rollout \
             restart deployment coredns`; then check the upstream name servers after `forward` in the \
             Corefile, and that the packets of pods are forwarded and masqueraded")
            .repaired(&[Restart]).manual(NETWORK);
    HostPortClosed "host-port-closed"
        => row("a hostPort does not lead to the pod {}",
            "a reload of the firewall removes such rules, and only the start of a pod writes them: \
             restart that pod")
            .manual(OF_OTHERS);
    IdentityIncomplete "identity-incomplete"
        => row("the agent has lost a part of its identity",
            "restore that file, or run `quorate-agent reset --identity && systemctl stop \
             quorate-agent` on the node, and enrol it again; Kubernetes keeps running")
            .manual("only an administrator can enrol a node");
    CheckpointDamaged "checkpoint-damaged"
        => row("the kubelet does not start with its checkpoint {}",
            "move {} away on the node, and run `systemctl restart kubelet`")
            .repaired(&[MoveCheckpoint]);
    PinningDamaged "pinning-damaged"
        => row("the kubelet does not start with its checkpoint {}, which assigns CPUs, memory or devices",
            "run `quorate node drain NODE --delete-after-timeout --drain-timeout 2m`, which overrides \
             PodDisruptionBudgets, move {} away on the node, run `systemctl restart kubelet`, then \
             `quorate node uncordon NODE`")
            .repaired(&[DrainAndMoveCheckpoint]);
    RoutesMissing "routes-missing"
        => row("the node has no route to the pods of other nodes",
            "delete the pod of the network plugin on this node, whose successor adds them again; \
             a restart of systemd-networkd or NetworkManager can remove routes of other programs")
            .repaired(&[RestartNetwork]);
    ServiceRouteMissing "service-route-missing"
        => row("the node has no route for the addresses of Services",
            "give it a default route, or one for the Service subnet: the kernel needs it before \
             kube-proxy translates an address")
            .manual(NETWORK);
    PodResolverDown "pod-resolver-down"
        => row("the name server that the kubelet gives to pods does not answer",
            "start that server, or correct the setting, usually in /etc/default/kubelet, \
             /etc/sysconfig/kubelet, /var/lib/kubelet/config.yaml or cluster.yaml; \
             pods keep the address of their start")
            .manual(INTENDED);
    DnsNotSelected "dns-not-selected"
        => row("the Service kube-dns selects no pod",
            "set its selector to `k8s-app: kube-dns` with `kubectl -n kube-system edit service \
             kube-dns`")
            .severity(Critical)
            .manual(INTENDED);
    NamespaceStuck "namespace-stuck"
        => row("the namespace {} cannot be deleted, because a webhook does not answer",
            "start the webhook that the message names, or install its operator again; the deletion \
             then continues")
            .manual(OF_OTHERS);
    PoliciesIgnored "policies-ignored"
        => row("nothing enforces the NetworkPolicies, so pods accept the traffic that these forbid",
            "with quorate's flannel, set `spec.network.networkPolicy: kube-router` in cluster.yaml and \
             run `quorate apply`; with another manifest, install a policy controller")
            .severity(Warning)
            .manual("a policy that was never enforced may block traffic that applications need");
    StartupTaintLeft "startup-taint-left"
        => row("no ordinary pod is scheduled on the node, which still has the taint {}",
            "install or repair the cloud controller manager or the network plugin, which removes \
             that taint")
            .manual(OF_OTHERS);
    SharedKeysDiffer "shared-keys-differ"
        => row("the control planes have different files {}, so some API servers reject valid clients",
            "find out which API servers work; on the others, keep a copy of the file and its key, \
             fetch both from one that works, run `quorate apply`, and restart the API server, the \
             controller manager, and pods whose tokens are rejected")
            .manual(INTENDED);
    IssuerUnusable "issuer-unusable"
        => row("API servers cannot verify logins by the OIDC issuer {}",
            "start the issuer and let the control planes reach it, or correct its URL and its CA in \
             cluster.yaml; the admin's kubeconfig works meanwhile")
            .manual("the identity provider is not quorate's to change");
    RotationUnfinished "rotation-unfinished"
        => row("`quorate {}` is not complete, so the previous keys still work",
            "run `quorate {}`")
            .severity(Warning)
            .manual("a person may have paused it, to give others the new keys");
    HostNameChanged "host-name-changed"
        => row("the host name has changed, so the kubelet no longer reports as this node",
            "run `hostnamectl set-hostname NODE && systemctl restart kubelet` on the node, and keep \
             DHCP or cloud-init from changing it; or run `quorate apply`, which gives the kubelet its \
             name by --hostname-override")
            .repaired(&[Settings]);
    PodTrafficFiltered "pod-traffic-filtered"
        => row("a firewall on the node keeps its pods from {}",
            "let the node forward packets from and to the pod subnet: `nft list ruleset` and \
             `iptables-save` there show all its rules")
            .manual(NETWORK);
    PodPathBlocked "pod-path-blocked"
        => row("pods on the node do not reach {}",
            "read the logs of kube-proxy and of the network plugin on this node, and check that it \
             forwards and masquerades the packets of pods")
            .manual(NETWORK);
    PodMtu "pod-mtu"
        => row("large packets are lost between pods on the node and {}",
            "give the network plugin an MTU that leaves room for its tunnel in that of the nodes, \
             50 bytes for VXLAN over IPv4; then restart its pods, and those that keep the previous MTU")
            .manual(NETWORK);
    PodNamesUnresolved "pod-names-unresolved"
        => row("pods on the node do not resolve {}",
            "compare clusterDNS and clusterDomain of the node's kubelet with the Service kube-dns and \
             the Corefile, and check that UDP and TCP port 53 pass from its pods to that server")
            .manual(NETWORK);
    ProxyStale "kube-proxy-stale"
        => row("kube-proxy does not follow the changes of Services",
            "read the log of kube-proxy on this node; `kubectl delete pod` restarts it")
            .repaired(&[RestartProxy]);
    SecretsUnreadable "secrets-unreadable"
        => row("Secrets cannot be listed, because an API server cannot decrypt or read one",
            "restart no API server, because it may not become ready; give all of them the missing \
             key again, or repair their KMS plugin; if the key is lost, restore a backup, or delete \
             that Secret's key in etcd with `etcdctl del`")
            .manual(CHOICE);
    SearchDomainWildcard "search-domain-wildcard"
        => row("the search domain {} answers every name, so pods get wrong addresses",
            "remove its wildcard record, or remove the domain from the resolv.conf that the kubelet \
             gives to pods; then restart the pods, which keep the search list of their start")
            .manual(NETWORK);
    NameServerAbsent "name-server-absent"
        => row("CoreDNS forwards to a name server that is off, or has another address",
            "start that server, or correct resolv.conf on the nodes and run `kubectl -n kube-system \
             rollout restart deployment coredns`")
            .manual(NETWORK);
    BmcUnusable "bmc-unusable"
        => row("the daemon could not fence the node if it failed",
            "correct `bmc` of the node, spec.fencing or the BMC itself: see docs/tasks/fencing.md")
            .severity(Warning)
            .manual(HARDWARE);
}
