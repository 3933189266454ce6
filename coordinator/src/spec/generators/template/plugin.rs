//! The network plugins that a new specification can have.

use quorate_proto::Version;

use crate::spec::checks::addons::network::{CALICO, CILIUM};
use crate::spec::model::releases;

/// A network plugin that quorate installs by its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum NetworkPlugin {
    Flannel,
    Cilium,
    Calico,
}

impl NetworkPlugin {
    /// Returns the newest known release of Kubernetes that the plugin supports.
    pub(crate) fn newest_kubernetes(self) -> Version {
        releases::default_release(match self {
            // It names no versions of Kubernetes, and has run with each.
            Self::Flannel => *Version::MINORS.end(),
            Self::Cilium => CILIUM.newest_minor,
            Self::Calico => CALICO.newest_minor,
        })
    }

    pub(crate) fn title(self) -> String {
        match self {
            Self::Flannel => "flannel".to_owned(),
            Self::Cilium => format!("Cilium {}", CILIUM.version),
            Self::Calico => format!("Calico {}", CALICO.version),
        }
    }

    /// Returns the value of `spec.network.plugin`. Without the version of a chart, a new release of
    /// quorate would change it.
    pub(super) fn field(self) -> String {
        match self {
            Self::Flannel => "flannel".to_owned(),
            Self::Cilium => format!("{{cilium: {{version: {}}}}}", CILIUM.version),
            Self::Calico => format!("{{calico: {{version: {}}}}}", CALICO.version),
        }
    }
}
