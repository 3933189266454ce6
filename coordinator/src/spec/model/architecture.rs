//! Selects the archives and the bundle of a node by the architecture of its processor.

use std::collections::BTreeMap;
use std::fmt;

use quorate_proto::goal::{Archive, EtcdRelease, PackageSource};
use quorate_proto::{Diagnose, Diagnostic, Facts, NodeName};
use schemars::JsonSchema;
use serde::Deserialize;

use super::cluster::{ClusterSpec, NodeSpec, Role};

/// The architecture of a processor, by its name in Kubernetes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Architecture {
    Amd64,
    Arm64,
}

impl Architecture {
    /// Parses a name of Kubernetes and Debian, or of uname and rpm.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        match name {
            "amd64" | "x86_64" => Some(Self::Amd64),
            "arm64" | "aarch64" => Some(Self::Arm64),
            _ => None,
        }
    }

    fn of(facts: &Facts) -> Option<Self> {
        Self::parse(&facts.machine.architecture)
    }
}

impl fmt::Display for Architecture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        })
    }
}

/// The sources that are for one architecture. They replace the general ones in [`ClusterSpec`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Architectures {
    pub(in crate::spec) bundles: Specific<PackageSource>,
    pub(in crate::spec) images: Specific<Vec<Archive>>,
    pub(in crate::spec) etcd: Specific<EtcdRelease>,
}

/// One kind of source, by architecture.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::spec) struct Specific<T> {
    pub(in crate::spec) own: BTreeMap<Architecture, T>,
    /// Whether other architectures have no source. The general one is a copy from `own` then, which
    /// stands in for the source of an unreachable node.
    pub(in crate::spec) is_exhaustive: bool,
}

impl<T> Default for Specific<T> {
    fn default() -> Self {
        Self { own: BTreeMap::new(), is_exhaustive: false }
    }
}

impl<T> Specific<T> {
    fn select<'a>(&'a self, wanted: Option<Architecture>, general: Option<&'a T>) -> Option<&'a T> {
        let Some(wanted) = wanted else { return general };
        self.own.get(&wanted).or_else(|| general.filter(|_| !self.is_exhaustive))
    }

    /// Rejects a node without a source. `remedy` has `ARCH` for its architecture.
    fn require(
        &self,
        facts: &Facts,
        source: &'static str,
        remedy: &'static str,
    ) -> Result<(), NoSource> {
        match Architecture::of(facts) {
            Some(architecture) if self.is_exhaustive && !self.own.contains_key(&architecture) => {
                Err(NoSource {
                    node: facts.node.clone(),
                    architecture,
                    source_name: source,
                    remedy,
                })
            }
            _ => Ok(()),
        }
    }
}

/// A node for whose architecture the specification has no archive or bundle.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub struct NoSource {
    pub node: NodeName,
    architecture: Architecture,
    source_name: &'static str,
    remedy: &'static str,
}

impl Diagnose for NoSource {
    fn diagnostic(&self) -> Diagnostic {
        let Self { node, architecture, source_name, remedy } = self;
        let message = format!(
            "{node} has the architecture {architecture}, for which cluster.yaml has no {source_name}"
        );
        let hint = remedy.replace("ARCH", &architecture.to_string());
        Diagnostic::new("no-source", message).on(node).hint(hint)
    }
}

/// The sources of one node.
pub(crate) struct Sources<'a> {
    pub(crate) packages: Option<&'a PackageSource>,
    pub(crate) images: &'a [Archive],
    pub(crate) etcd: Option<&'a EtcdRelease>,
}

impl ClusterSpec {
    /// Returns the sources of a node; the general ones if it is unreachable.
    pub(crate) fn sources(&self, facts: Option<&Facts>) -> Sources<'_> {
        self.sources_for(facts.and_then(Architecture::of))
    }

    fn sources_for(&self, wanted: Option<Architecture>) -> Sources<'_> {
        let Architectures { bundles, images, etcd } = &*self.architectures;
        Sources {
            packages: bundles.select(wanted, self.packages.repository.as_ref()),
            images: images.select(wanted, Some(&self.images)).map_or(&[], Vec::as_slice),
            etcd: etcd.select(wanted, self.external_etcd.as_ref()),
        }
    }

    /// Returns the specification with only the archives that a bundle of an architecture contains.
    pub(crate) fn for_bundle(&self, architecture: Option<Architecture>) -> Self {
        let Sources { images, etcd, .. } = self.sources_for(architecture);
        let architectures = Box::default();
        Self {
            images: images.to_vec(),
            external_etcd: etcd.cloned(),
            architectures,
            ..self.clone()
        }
    }

    /// Checks that a node has the sources that its roles need.
    pub(crate) fn check_sources(&self, node: &NodeSpec, facts: &Facts) -> Result<(), NoSource> {
        let remedy = "run `quorate bundle create` on a machine with ARCH, serve that bundle too, and \
                      add its url and indexFile to spec.bundle.others";
        self.architectures.bundles.require(facts, "bundle", remedy)?;
        if node.has_kubelet() {
            let remedy = "add archives with `architecture: ARCH` to spec.images";
            self.architectures.images.require(facts, "image archives", remedy)?;
        }
        if node.roles.contains(&Role::Etcd) { self.check_etcd_archive(facts) } else { Ok(()) }
    }

    /// Checks that a node can install the programs of the external etcd, if there is one.
    pub(crate) fn check_etcd_archive(&self, facts: &Facts) -> Result<(), NoSource> {
        let remedy = "add `archives: {ARCH: {url: URL, sha256: DIGEST}}` to spec.etcd.external, with \
                      the release for linux-ARCH";
        self.architectures.etcd.require(facts, "archive of etcd", remedy)
    }
}
