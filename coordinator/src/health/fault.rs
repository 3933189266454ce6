//! The faults that facts show: how bad each is, and which work it stops.

use std::fmt;

use quorate_proto::{LackingWorkload, NodeName};

use super::State;
use crate::plan::wrong_data::WrongData;
use crate::spec::Role;

/// A part of the cluster that does not work, or a change that is not complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Fault {
    WrongData(WrongData),
    Node {
        node: NodeName,
        role: Role,
        fault: NodeFault,
    },
    Restoring,
    RotatingCa,
    RotatingKeys,
    /// The nodes make their backups with different passwords.
    RotatingPassword,
    /// With the end of a sentence about the last backup of the node.
    BackupFails(NodeName, String),
    Alarm(String),
    /// No agent reports a member. etcd may work nevertheless.
    EtcdUnreachable,
    NoLeader,
    MemberJoining(String),
    MemberUnknown(String),
    NoApiServer,
    VirtualIpMissing,
    /// An unreachable load balancer may have the address.
    VirtualIpUnseen,
    VirtualIpSplit,
    /// An API server lists the nodes, but has not answered in time about the following.
    VitalsUnknown,
    NoDns,
    /// A workload of the pod network, or kube-proxy.
    Workload(LackingWorkload),
    /// With the name of the controller.
    Leaderless(String),
}

/// A fault of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NodeFault {
    Unreachable,
    /// The failover has taken it out of service, although its agent answers this machine.
    OutOfService,
    InMaintenance,
    Drained,
    CertificateExpired,
    /// With the path of the first certificate that has not been renewed in time.
    CertificateExpiring(String),
    Stopped(String),
    Crashing(String),
    /// Its machine runs again, but still has the taint of `quorate repair --powered-off`.
    Tainted,
    PodMissing(&'static str),
    ApiServerDown,
    NotReady,
    MemberMissing,
    MemberUnhealthy,
    /// Most members reach it, but not all. The quorum may then depend on one of them.
    MemberDisputed,
}

/// The kinds of unattended work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    /// A renewal, a defragmentation or a drill, which need only etcd and the API servers.
    OnServers,
    /// A reboot or an update, during which the other nodes do all the work of one.
    Reboot,
}

impl Fault {
    /// Returns the state of a cluster that has only this fault.
    pub(crate) fn state(&self) -> State {
        match self {
            Self::RotatingCa
            | Self::RotatingKeys
            | Self::RotatingPassword
            | Self::BackupFails(..)
            | Self::Node { fault: NodeFault::Drained | NodeFault::MemberDisputed, .. } => {
                State::Healthy
            }
            Self::WrongData(wrong) if wrong.is_contained => State::Degraded,
            Self::Node { .. }
            | Self::Restoring
            | Self::EtcdUnreachable
            | Self::MemberJoining(_)
            | Self::MemberUnknown(_)
            | Self::VirtualIpUnseen
            | Self::VirtualIpSplit
            | Self::Workload(_)
            | Self::Leaderless(_)
            | Self::VitalsUnknown => State::Degraded,
            Self::WrongData(_)
            | Self::Alarm(_)
            | Self::NoLeader
            | Self::NoApiServer
            | Self::VirtualIpMissing
            | Self::NoDns => State::Down,
        }
    }

    /// Returns the command that completes it, if it is a rotation.
    pub(crate) fn rotation(&self) -> Option<&'static str> {
        let commands = [
            (Self::RotatingCa, "certs rotate-ca"),
            (Self::RotatingKeys, "certs rotate-keys"),
            (Self::RotatingPassword, "backup rotate-key"),
        ];
        commands.into_iter().find_map(|(fault, command)| (fault == *self).then_some(command))
    }

    pub(super) fn stops(&self, work: Work) -> bool {
        match self {
            Self::RotatingPassword
            | Self::BackupFails(..)
            | Self::Node { fault: NodeFault::CertificateExpiring(_), .. } => false,
            // None of these may let the certificates of the cluster expire, or stay expired.
            Self::Node { role: Role::Worker, .. }
            | Self::Node {
                fault:
                    NodeFault::CertificateExpired
                    | NodeFault::Stopped(_)
                    | NodeFault::PodMissing(_)
                    | NodeFault::Crashing(_)
                    | NodeFault::Tainted,
                ..
            }
            | Self::VirtualIpMissing
            | Self::VirtualIpUnseen
            | Self::VirtualIpSplit
            | Self::NoDns
            | Self::Workload(_)
            | Self::Leaderless(_)
            | Self::VitalsUnknown => work == Work::Reboot,
            Self::Node { .. }
            | Self::WrongData(_)
            | Self::Restoring
            | Self::RotatingCa
            | Self::RotatingKeys
            | Self::Alarm(_)
            | Self::EtcdUnreachable
            | Self::NoLeader
            | Self::MemberJoining(_)
            | Self::MemberUnknown(_)
            | Self::NoApiServer => true,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WrongData(wrong) => f.write_str(&wrong.lines().join("; ")),
            Self::Node { node, fault, .. } => write!(f, "{node} {fault}"),
            Self::Restoring => f.write_str("a restore is not complete"),
            Self::RotatingCa => f.write_str("`quorate certs rotate-ca` is not complete"),
            Self::RotatingKeys => f.write_str("`quorate certs rotate-keys` is not complete"),
            Self::RotatingPassword => f.write_str(
                "not all nodes have the same new backup password: `quorate backup rotate-key` is not complete",
            ),
            Self::BackupFails(node, why) => write!(f, "the last backup of {node} {why}"),
            Self::Alarm(alarm) => write!(f, "etcd has the alarm {alarm}"),
            Self::EtcdUnreachable => f.write_str("no etcd member answers"),
            Self::NoLeader => f.write_str("etcd has no leader"),
            Self::MemberJoining(member) => write!(f, "etcd member {member} does not vote yet"),
            Self::MemberUnknown(member) => write!(f, "etcd member {member} belongs to no node"),
            Self::NoApiServer => f.write_str("no API server answers"),
            Self::VirtualIpMissing => f.write_str("no load balancer has the virtual IP address"),
            Self::VirtualIpUnseen => f.write_str("no reachable node has the virtual IP address"),
            Self::VirtualIpSplit => f.write_str("several nodes have the virtual IP address"),
            Self::VitalsUnknown => f.write_str("no API server reports the state of DNS and the pod network"),
            Self::NoDns => f.write_str("no pod serves the cluster's DNS"),
            Self::Workload(LackingWorkload { name, desired: None, .. }) => {
                write!(f, "{name} is missing")
            }
            Self::Workload(LackingWorkload { name, ready, desired: Some(desired) }) => {
                write!(f, "{name} has {ready} of {desired} pods ready")
            }
            Self::Leaderless(controller) => write!(f, "no {controller} is leading"),
        }
    }
}

/// Continues a sentence after the name of the node.
impl fmt::Display for NodeFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable => f.write_str("is unreachable"),
            Self::OutOfService => {
                f.write_str("is out of service, because the control planes do not reach it")
            }
            Self::InMaintenance => f.write_str("is in maintenance"),
            Self::Drained => f.write_str("is drained"),
            Self::CertificateExpired => f.write_str("has an expired certificate"),
            Self::CertificateExpiring(path) => {
                write!(f, "has a certificate that expires soon, {path}")
            }
            Self::Stopped(program) => write!(f, "is not running {program}"),
            Self::Crashing(program) => write!(f, "runs {program}, which keeps crashing"),
            Self::Tainted => {
                f.write_str("runs again, but still has the taint that keeps pods away")
            }
            Self::PodMissing(pod) => write!(f, "has no manifest for {pod}"),
            Self::ApiServerDown => f.write_str("does not serve the API"),
            Self::NotReady => f.write_str("is not Ready"),
            Self::MemberMissing => f.write_str("has no etcd member"),
            Self::MemberUnhealthy => f.write_str("has an unhealthy etcd member"),
            Self::MemberDisputed => f.write_str("has an etcd member that not all others reach"),
        }
    }
}
