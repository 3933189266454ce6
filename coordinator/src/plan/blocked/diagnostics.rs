//! The message and the hint of each reason why a procedure cannot be planned.

use quorate_proto::{Diagnose, Diagnostic, NodeName};

use super::{Blocked, CLEAR};
use crate::plan::Absence;

/// The kind of [`Blocked::ClocksApart`].
pub(in crate::plan) const CLOCKS_APART: &str = "clocks-apart";
const START_MEMBERS: &str =
    "check that they reach each other at port 2380, and run `quorate apply`, which starts them";
/// Names no command, because a plan cannot know whether the machine is only restarting.
const IF_LOST: &str =
    "If the machine is permanently lost, follow docs/runbooks/control-plane-lost.md";

impl Blocked {
    /// The kind of the diagnostic of [`Self::ClockOfNode`].
    pub(crate) const CLOCK_OF_NODE: &str = "clock-of-node";
}

impl Diagnose for Blocked {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::NoControlPlane => {
                Diagnostic::new("no-control-plane", "no node has the role control-plane")
                    .hint("give at least one node roles: [control-plane]")
            }
            Self::NodesUnreachable { nodes } => absent(nodes),
            Self::EnrolledAs { node, role, wanted } => Diagnostic::new(
                "enrolled-as",
                format!(
                    "{node} has the role {wanted} in cluster.yaml but was enrolled with role \
                     {role}"
                ),
            )
            .on(node)
            .hint(format!(
                "remove that role from {node} in cluster.yaml, or run `quorate-agent reset \
                     --identity` on {node} and enrol it with a token from `quorate node token \
                     {node} --role {wanted}`"
            )),
            Self::ForeignCluster { node, ca, other, other_ca } => Diagnostic::new(
                "foreign-cluster",
                format!(
                    "{node} and {other} belong to different clusters: their certificate \
                     authorities are {ca} and {other_ca}"
                ),
            )
            .on(node)
            .on(other)
            .hint(format!(
                "correct cluster.yaml or, on the node of the cluster that you do not keep, \
                     {CLEAR}"
            )),
            Self::JoinedElsewhere { node } => Diagnostic::new(
                "joined-elsewhere",
                format!(
                    "{node} has joined a cluster to which no control plane of cluster.yaml \
                     belongs"
                ),
            )
            .on(node)
            .hint(format!(
                "if all control planes were lost, run `quorate restore`, which needs a \
                     backup; if {node} comes from another cluster, {CLEAR} there"
            )),
            Self::AuthorityWithoutKey { node } => Diagnostic::new(
                "authority-without-key",
                format!(
                    "{node} has /etc/kubernetes/pki/ca.crt without ca.key, which is needed to \
                     sign the certificates of joining nodes"
                ),
            )
            .on(node)
            .hint(
                "let your authority sign an intermediate one for this cluster, and put its \
                 certificate and key there; or remove ca.crt, and kubeadm creates an authority",
            ),
            Self::JoinedAsAnother { node, other } => Diagnostic::new(
                "joined-as-another",
                format!(
                    "{node} joined the cluster as {other}, and its kubelet still runs as that \
                     node"
                ),
            )
            .on(node)
            .hint(format!(
                "rename it to {other} in cluster.yaml or, to join it as {node}, {CLEAR} \
                     there, then run `quorate node remove {other}`"
            )),
            Self::Untrusted(_)
            | Self::AgentsTooOld(_)
            | Self::Edited(_)
            | Self::Refused(_)
            | Self::Withheld(_) => in_one(self.diagnostics()),
            Self::Disruption { node, missing } => Diagnostic::new(
                "disruption",
                format!(
                    "refusing to interrupt {node} while control plane {missing} is down or \
                     unreachable: etcd could lose its quorum"
                ),
            )
            .on(node)
            .hint(format!("start {missing}, or revert the change in cluster.yaml. {IF_LOST}")),
            Self::InMaintenance { node, missing } => Diagnostic::new(
                "in-maintenance",
                format!(
                    "refusing to interrupt {node} while control plane {missing} is in \
                     maintenance: etcd could lose its quorum"
                ),
            )
            .on(node)
            .hint(format!(
                "run `quorate node uncordon {missing}` when the work on its machine is \
                     complete, then run the same command again"
            )),
            Self::NoBackups => Diagnostic::new("no-backups", "cluster.yaml has backup: none")
                .hint("remove this line, then run `quorate apply`"),
            Self::UnmanagedEtcd => Diagnostic::new(
                "unmanaged-etcd",
                "quorate does not manage the etcd at spec.etcd.external.endpoints",
            )
            .hint(
                "back it up, restore it and maintain it with its own tools, and keep a copy of \
                 /etc/kubernetes/pki",
            ),
            Self::NoDrill => Diagnostic::new(
                "no-drill",
                "no node has both an API server and the backups of the external etcd",
            )
            .hint(
                "set spec.backup.repository to a place that all nodes share; without a drill, \
                 each backup is still tested with a temporary etcd",
            ),
            Self::RestoreIncomplete { command } => Diagnostic::new(
                "restore-incomplete",
                "a restore has stopped etcd, and is not complete",
            )
            .hint(format!(
                "run `{command}`, which continues it, or `quorate restore --abort`, which \
                     gives etcd its former data"
            )),
            Self::AuthorityLost => Diagnostic::new(
                "authority-lost",
                "no control plane has the certificate authority of the cluster, and cluster.yaml \
                 has backup: none",
            )
            .hint(
                "copy /etc/kubernetes/pki of a control plane from your own backup to the first \
                 new machine",
            ),
            Self::RestoreNodeLost { node } => Diagnostic::new(
                "restore-node-lost",
                format!(
                    "{node} was to get the restored data, and has no etcd member in cluster.yaml"
                ),
            )
            .on(node)
            .hint("run `quorate restore --abort`, then restore to another node"),
            Self::EtcdServes => Diagnostic::new(
                "etcd-serves",
                "etcd has its quorum, and a restore would discard all later changes",
            )
            .hint(
                "add --replace to do so; after an interrupted restore, `quorate apply` completes \
                 it",
            ),
            Self::MayServeFormerData { node, why } => Diagnostic::new(
                "may-serve-former-data",
                format!(
                    "{node} is unreachable ({why}), and would serve former data to clients when \
                     it is back"
                ),
            )
            .on(node)
            .hint(
                "start its machine and its agent. If the machine is permanently lost, remove it \
                 from cluster.yaml, and never start it again",
            ),
            Self::NoBackup { id } => Diagnostic::new(
                "no-backup",
                format!(
                    "no node has {}",
                    id.as_ref().map_or_else(
                        || "a backup of etcd".to_owned(),
                        |id| format!("the backup {id} of etcd")
                    )
                ),
            )
            .hint(
                "`quorate backup list` shows the backups; those of etcd have a version in the \
                 column ETCD",
            ),
            Self::Architecture(error) => error.diagnostic(),
            Self::BackupVersion { id, version, wanted } => Diagnostic::new(
                "backup-version",
                format!(
                    "backup {id} is of Kubernetes {version}, whose data {wanted} does not read"
                ),
            )
            .hint(format!(
                "set spec.kubernetes.version to {version}, or choose another backup with \
                     `quorate backup list`"
            )),
            Self::NoSurvivor => Diagnostic::new("no-survivor", "no such node has data of etcd")
                .hint("restore a backup: `quorate backup list` shows them"),
            Self::SeveralSurvivors { nodes, newest } => Diagnostic::new(
                "several-survivors",
                format!(
                    "several members have data, and may have a quorum when all of them run: {}",
                    names(nodes)
                ),
            )
            .hint(format!(
                "{START_MEMBERS}. If they are too few, name the one with the newest data: \
                     --from-survivor {} --replace",
                newest.as_ref().map_or("NODE", NodeName::as_str)
            )),
            Self::QuorumCanReturn { nodes } => Diagnostic::new(
                "quorum-can-return",
                format!(
                    "the members that have data are enough for a quorum, which loses nothing: {}",
                    names(nodes)
                ),
            )
            .hint(format!(
                "{START_MEMBERS}. If the data of all but one are damaged, name that one and \
                     add --replace"
            )),
            Self::OlderSurvivor { node, newest, behind } => Diagnostic::new(
                "older-survivor",
                format!("{node} lacks the last {behind} entries that {newest} has"),
            )
            .on(node)
            .hint(format!(
                "run `quorate restore --from-survivor {newest}`; if the data of {newest} are \
                     damaged, add --replace instead"
            )),
            Self::BalancerUnreachable { node, balancer, why } => Diagnostic::new(
                "balancer-unreachable",
                format!(
                    "refusing to interrupt {node} while the load balancer {balancer} is \
                     unreachable ({why}) and may send it connections"
                ),
            )
            .on(node)
            .hint(format!(
                "run `systemctl start quorate-agent` on {balancer} or, if its machine is \
                     lost, replace it by another load balancer in cluster.yaml"
            )),
            Self::NotBack { node, why } => Diagnostic::new(
                "not-back",
                format!("{node}, which is to change or is changing, is unreachable: {why}"),
            )
            .on(node)
            .hint("start its machine and its agent, then run the same command again"),
            Self::LockedOut { node, why } => Diagnostic::new(
                "locked-out",
                format!(
                    "{node} {why}, and would be locked out when the certificate authority changes"
                ),
            )
            .hint(format!(
                "repair the node with `quorate apply`, after you have added it to \
                     cluster.yaml if it is not there, or remove it with `quorate node remove \
                     {node}`; then run the same command again"
            )),
            Self::NoCluster => Diagnostic::new("no-cluster", "there is no cluster yet")
                .hint("run `quorate apply`, which creates it with the version in cluster.yaml"),
            Self::OtherVersion { node, component, found, wanted } => Diagnostic::new(
                "other-version",
                format!(
                    "{node} runs {component} {found}, which quorate does not change to {wanted}"
                ),
            )
            .on(node)
            .hint(format!(
                "set spec.kubernetes.version to {found}, a newer patch version or the next \
                     minor version; for a later one, run `quorate upgrade --via VERSION` with a \
                     version of each minor version between. To undo an upgrade, run \
                     `quorate upgrade --rollback`"
            )),
            Self::UnspecifiedKubelets { nodes, wanted } => Diagnostic::new(
                "unspecified-kubelets",
                format!(
                    "nodes that are not in cluster.yaml have kubelets that Kubernetes {wanted} \
                     does not support: {}",
                    crate::spec::first_few(nodes, 8)
                ),
            )
            .hint("upgrade or replace these nodes, then run the same command again"),
            Self::PatchTooOld { found, first } => Diagnostic::new(
                "patch-too-old",
                format!(
                    "refusing to create a cluster with Kubernetes {found}: its kubeadm cannot \
                     continue an interrupted join of etcd"
                ),
            )
            .hint(format!("set spec.kubernetes.version to {first} or newer")),
            Self::EtcdVersion { node, found, wanted, next } => Diagnostic::new(
                "etcd-version",
                format!("{node} runs etcd {found}, which cannot change to {wanted} directly"),
            )
            .on(node)
            .hint(format!(
                "set spec.etcd.external to {next} or a newer patch version, then run the same \
                     command again"
            )),
            Self::EndpointPort { former } => Diagnostic::new(
                "endpoint-port",
                format!(
                    "the endpoint of the cluster is {former}, and load balancers listen at one \
                     port only"
                ),
            )
            .hint(format!(
                "set spec.endpoint.port to {}, or choose another spec.endpoint.host",
                former.port
            )),
            Self::LocalEndpoint => Diagnostic::new(
                "local-endpoint",
                "the load balancer on each node is the endpoint, which cannot change",
            )
            .hint("set spec.endpoint and spec.loadBalancer.nodeLocal back"),
            Self::FormerEndpoint { host } => Diagnostic::new(
                "former-endpoint",
                format!("clients still use the former endpoint {host}"),
            )
            .hint(format!(
                "add {host} to spec.kubeadm.certSANs, and remove it when no kubeconfig names \
                     it any more"
            )),
            Self::DataWithoutAuthority { node, what } => Diagnostic::new(
                "data-without-authority",
                format!(
                    "{node} has {what}, but no matching certificate authority in \
                     /etc/kubernetes/pki"
                ),
            )
            .on(node)
            .hint(format!(
                "restore the certificates from a backup or, if its data is not needed, \
                     {CLEAR} on {node}"
            )),
            Self::SplitEtcd { node, other } => Diagnostic::new(
                "split-etcd",
                format!("{node} and {other} run separate etcd clusters"),
            )
            .on(node)
            .on(other)
            .hint(
                "find the one with your objects, and run `quorate restore --from-survivor NODE \
                 --replace` with its node, which moves the other data aside",
            ),
            Self::EtcdInUse { node } => Diagnostic::new(
                "etcd-in-use",
                format!(
                    "etcd on {node} has data, but no control plane runs an API server: `kubeadm \
                     init` would mix two clusters"
                ),
            )
            .on(node)
            .hint(
                "if all control planes were lost, run `quorate restore`; if the data is not \
                 needed, run `systemctl disable --now etcd` on all etcd nodes, and move their \
                 /var/lib/etcd/member to a safe place",
            ),
            Self::SameMachine { node, other, machine_id } => Diagnostic::new(
                "same-machine",
                format!(
                    "{node} and {other} have the same machine-id {machine_id}: they were cloned, \
                     or are one machine"
                ),
            )
            .on(node)
            .on(other)
            .hint(
                "run `rm /etc/machine-id && systemd-machine-id-setup` on the clone, then reboot \
                 it",
            ),
            Self::ClocksApart { behind, ahead, apart_ms, limit_ms } => Diagnostic::new(
                CLOCKS_APART,
                format!(
                    "the clocks of {behind} and {ahead} differ by {apart_ms} ms, but certificates \
                     and etcd tolerate {limit_ms} ms"
                ),
            )
            .on(behind)
            .on(ahead)
            .hint("synchronise both clocks, for example with `systemctl enable --now chrony`"),
            Self::ClockOfNode { node, apart_s, limit_s } => Diagnostic::new(
                Self::CLOCK_OF_NODE,
                format!(
                    "the clocks of {node} and this machine differ by {apart_s} s, but signed \
                     commands tolerate {limit_s} s"
                ),
            )
            .on(node)
            .hint("synchronise both clocks, for example with `systemctl enable --now chrony`"),
            Self::TooSmall { node, what, found, needed, or } => Diagnostic::new(
                "too-small",
                format!("{node} is too small: it has {found} of {needed} required {what}"),
            )
            .on(node)
            .hint(format!("add resources to the machine, or {or}")),
            Self::UnknownMember { member } => Diagnostic::new(
                "unknown-member",
                format!("etcd member {member} belongs to no node of cluster.yaml"),
            )
            .hint(format!("add its node to cluster.yaml, or run {}", member.removal())),
            Self::UnhealthyVoter { member } => Diagnostic::new(
                "unhealthy-voter",
                format!("etcd member {member} is unhealthy, so no other member can join"),
            )
            .hint(format!(
                "start its machine; on a control plane `pgrep -a etcd` shows whether the \
                     member is running, on a node of its own `systemctl status etcd`. {IF_LOST}"
            )),
            Self::UnfinishedMember { member } => Diagnostic::new(
                "unfinished-member",
                format!(
                    "etcd member {member} has not finished joining and its node is unreachable, \
                     so no other member can join"
                ),
            )
            .hint(format!(
                "start its machine, or run `systemctl start quorate-agent` there. {IF_LOST}"
            )),
            Self::StillSpecified { node } => Diagnostic::new(
                "still-specified",
                format!(
                    "{node} is still in cluster.yaml, so the next `quorate apply` would join it \
                     again"
                ),
            )
            .on(node)
            .hint(format!("remove {node} from it first")),
            Self::NamelessMember { member, node } => Diagnostic::new(
                "nameless-member",
                format!(
                    "etcd member {:x} (at {}, never started) has no name and may belong to {node}",
                    member.id, member.peer_url
                ),
            )
            .on(node)
            .hint(format!(
                "run {} if it belongs to {node}; otherwise remove the node that it belongs to \
                     first",
                member.removal()
            )),
            Self::MemberAlive { member } => Diagnostic::new(
                "member-alive",
                format!("etcd member {member} is healthy, so its machine is running"),
            )
            .hint(format!(
                "add its node to cluster.yaml to keep it, or add --alive to {} to remove it \
                     anyway",
                member.removal()
            )),
            Self::EndpointThere { node, endpoint } => Diagnostic::new(
                "endpoint-there",
                format!(
                    "the endpoint {endpoint} leads to {node}: without it no client reaches the \
                     cluster"
                ),
            )
            .on(node)
            .hint(format!(
                "keep {node} in cluster.yaml, change spec.endpoint, and run `quorate endpoint \
                     change`; then remove {node}"
            )),
            Self::ReplacementJoining { node, new } => Diagnostic::new(
                "replacement-joining",
                format!(
                    "{new} has not finished joining etcd, and {node} has failed: etcd accepts \
                     neither change"
                ),
            )
            .on(node)
            .hint(format!(
                "remove {new} from cluster.yaml, run `quorate node remove {new} --reset`, add \
                     {new} again, then run the same command again"
            )),
            Self::NoApiServer => Diagnostic::new(
                "no-api-server",
                "no API server answers with the list of nodes",
            )
            .hint(
                "`quorate status` shows what has failed; if that was only for a moment, run the \
                 same command again. To repair it before an upgrade, set the version back for a \
                 `quorate apply`",
            ),
            Self::LastEtcdAuthority { node, other } => Diagnostic::new(
                "last-etcd-authority",
                format!(
                    "{node} may have the only key of etcd's certificate authority, without which \
                     no node can join and no certificate is renewed"
                ),
            )
            .on(node)
            .on(other)
            .hint(format!(
                "if {node} has /etc/kubernetes/pki/etcd/ca.key, copy it to the same path on \
                     {other}, with mode 0600, otherwise start the agents of the other members; \
                     then run the same command again"
            )),
            Self::MayBeJoining { node } => Diagnostic::new(
                "may-be-joining",
                format!(
                    "{node} is unreachable and may be joining etcd, and only one member can \
                     change at a time"
                ),
            )
            .on(node)
            .hint(format!(
                "run `systemctl start quorate-agent` on {node}, or remove it from \
                     cluster.yaml as well"
            )),
            Self::MembershipChanging { node, goal } => Diagnostic::new(
                "membership-changing",
                format!("{node} is running {goal}, and only one etcd member can change at a time"),
            )
            .on(node)
            .hint("wait until `quorate status` shows that it has finished"),
            Self::NoLeader => {
                Diagnostic::new("no-leader", "etcd has no leader, so its membership cannot change")
                    .hint(
                        "start the machines of the members that are down; if all are running, see \
                 `journalctl -u kubelet` on control planes, or `journalctl -u etcd` on nodes of \
                 role etcd. If most members are permanently lost, follow \
                 docs/runbooks/quorum-lost.md",
                    )
            }
            Self::EtcdUnreachable => Diagnostic::new(
                "etcd-unreachable",
                "no etcd member is reachable, although the cluster was initialised",
            )
            .hint(
                "start the machines of the members that are down; on the others see \
                 /var/log/pods/kube-system_etcd-* and `journalctl -u kubelet` or, with an \
                 external etcd, `journalctl -u etcd`",
            ),
            Self::CanaryFollows { node } => Diagnostic::new(
                "canary-follows",
                format!(
                    "{node} cannot be upgraded first: an external etcd comes before the control \
                     planes, and these before workers"
                ),
            )
            .on(node)
            .hint("select a node that comes first with --canary, or upgrade all nodes"),
            Self::RemovedApis { version, apis } => Diagnostic::new(
                "removed-apis",
                format!(
                    "clients use APIs that {version} does not have: {}",
                    Vec::from_iter(apis.iter().map(String::as_str)).join(", ")
                ),
            )
            .hint(
                "find them by the annotation k8s.io/removed-release in the audit log, and change \
                 them. Then add --allow-removed-apis, since API servers report requests until \
                 they restart",
            ),
            Self::Quorum(refusal) => {
                let mut refusal = refusal.diagnostic();
                refusal.message.insert_str(0, "refusing to change the membership of etcd: ");
                refusal
            }
            Self::Undetermined { step, why } => Diagnostic::new(
                "undetermined",
                format!("cannot determine whether {step} is satisfied: {why}"),
            )
            .hint(format!(
                "run the same command again; if that does not help, run `quorate doctor`, or \
                     see `journalctl -u kubelet` on {}",
                step.node
            )),
        }
    }
}

/// Returns one reason of [`Blocked::Refused`].
pub(in crate::plan) fn refusal(node: &NodeName, why: &str) -> Diagnostic {
    Diagnostic::from_text("refused", &format!("{node}: {why}")).on(node)
}

fn names(nodes: &[NodeName]) -> String {
    Vec::from_iter(nodes.iter().map(NodeName::as_str)).join(", ")
}

/// Returns several reasons as one, with a line for each.
fn in_one(reasons: Vec<Diagnostic>) -> Diagnostic {
    let lines = Vec::from_iter(reasons.iter().map(Diagnostic::in_one_line));
    let mut all = Diagnostic::new("blocked", lines.join("\n"));
    all.hints.extend(reasons.into_iter().flat_map(|reason| reason.hints));
    all.hints.dedup();
    all
}

/// Returns the reason why a cluster is not initialised without these nodes.
fn absent(nodes: &[(NodeName, Absence)]) -> Diagnostic {
    let (state, remedy) = if nodes.iter().all(|(_, absence)| absence.is_out_of_order()) {
        ("out of order", "repair the cause")
    } else {
        ("unreachable", "start the agent with `systemctl start quorate-agent`")
    };
    let list = Vec::from_iter(nodes.iter().map(|(node, why)| format!("{node} ({why})"))).join(", ");
    let message = format!("refusing to initialise a new cluster while nodes are {}: {list}", state);
    let refusal = Diagnostic::new("nodes-unreachable", message);
    let refusal = nodes.iter().fold(refusal, |refusal, (node, _)| refusal.on(node));
    refusal.hint(format!("{remedy}, or remove the node from cluster.yaml"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::MemberAt;
    use crate::plan::quorum::Refusal;

    #[test]
    fn only_a_declared_loss_names_the_removal() {
        let member = || MemberAt {
            node: Some("cp-2".to_owned()),
            started: true,
            id: 2,
            peer_url: "https://10.0.0.12:2380".to_owned(),
        };
        let gives_up = |blocked: &Blocked| {
            blocked.diagnostic().hints.iter().any(|hint| {
                hint.text.contains("`quorate node remove") || hint.text.contains("`quorate restore")
            })
        };
        for blocked in [
            Blocked::Disruption { node: "cp-1".parse().unwrap(), missing: "cp-2".to_owned() },
            Blocked::UnhealthyVoter { member: member() },
            Blocked::UnfinishedMember { member: member() },
            Blocked::NoLeader,
            Blocked::Quorum(Refusal::Unhealthy),
        ] {
            assert!(!gives_up(&blocked), "{blocked}");
        }
        assert!(gives_up(&Blocked::UnknownMember { member: member() }));
    }
}
