//! What a remedy acts on.

use std::fmt;

use quorate_proto::diagnosis::Cause;
use quorate_proto::goal::Component;

/// The part of a node or of the cluster that a finding is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Target {
    /// The node or the cluster as a whole.
    Whole,
    Component(Component),
    /// The pods of CoreDNS.
    Dns,
    /// Another pod of the system, as `NAMESPACE/NAME`.
    Pod(String),
    /// The node's copy of the cluster's certificate authority.
    Authority,
    /// The node's CNI configuration.
    PodNetwork,
    /// A file, a plugin or an object. Remedies only print its name.
    Named(String),
}

impl Target {
    /// Returns the target of a service or a static pod.
    pub(super) fn component(name: &str) -> Self {
        Component::of(name).map_or_else(|| Self::named(name), Self::Component)
    }

    pub(super) fn named(name: &str) -> Self {
        if name.is_empty() { Self::Whole } else { Self::Named(name.to_owned()) }
    }

    /// Returns the target of a cause whose symptom has none, or is logged by another component.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most causes have that of their symptom")]
    pub(super) fn of(cause: Cause, of_symptom: &Self) -> Self {
        match cause {
            Cause::CriDisabled | Cause::RuntimeHangs | Cause::RuntimeDatabaseDamaged => {
                Self::Component(Component::Containerd)
            }
            Cause::NodeNotReady | Cause::KubeletNotRunning => Self::Component(Component::Kubelet),
            Cause::MemberUnhealthy => Self::Component(Component::Etcd),
            Cause::ApiServerNotReady => Self::Component(Component::ApiServer),
            Cause::BackendDisabled => Self::Component(Component::Haproxy),
            Cause::VirtualIpMissing => Self::Component(Component::Keepalived),
            Cause::DnsWithoutPods
            | Cause::DnsDown
            | Cause::NamesUnresolved
            | Cause::OutsideNamesUnresolved => Self::Dns,
            Cause::ForeignAuthority => Self::Authority,
            Cause::CniForeign => Self::PodNetwork,
            Cause::SettingsDiffer
            | Cause::EndpointUnreachable
            | Cause::ObjectMissing
            | Cause::RuntimeProgramMissing => Self::Whole,
            _ => of_symptom.clone(),
        }
    }
}

/// The stored progress of a repair has these names in its keys, so they must not change.
impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Whole => "",
            Self::Component(component) => component.id(),
            Self::Dns => "coredns",
            Self::Authority => "the certificate authority",
            Self::PodNetwork => "the pod network",
            Self::Pod(name) | Self::Named(name) => name,
        })
    }
}
