//! The nodes that a request is about.

use std::collections::BTreeSet;
use std::fmt;

use quorate_proto::NodeName;
use serde::{Deserialize, Serialize};

use crate::spec::{ClusterSpec, NodeSpec};
use crate::workflow::Problem;

/// Nodes of the specification. The order in which they were named has no meaning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Selection {
    /// All that are suitable for the request.
    All,
    Named(BTreeSet<NodeName>),
}

impl Selection {
    /// Returns the named nodes, or all suitable ones, in the order of the specification.
    pub(crate) fn of<'s>(
        &self,
        spec: &'s ClusterSpec,
        is_suitable: impl Fn(&NodeSpec) -> bool,
    ) -> Result<Vec<&'s NodeSpec>, Problem> {
        let Self::Named(names) = self else {
            return Ok(spec.nodes.iter().filter(|node| is_suitable(node)).collect());
        };
        if let Some(name) = names.iter().find(|name| spec.node(name).is_none()) {
            let unknown = Problem::invalid(format!("the specification has no node {name}"));
            return Err(unknown.unchanged().hint("`quorate status` lists the nodes"));
        }
        Ok(spec.nodes.iter().filter(|node| names.contains(&node.name)).collect())
    }

    pub(in crate::workflow) fn is_within(&self, other: &Self) -> bool {
        match (self, other) {
            (_, Self::All) => true,
            (Self::All, Self::Named(_)) => false,
            (Self::Named(names), Self::Named(others)) => names.is_subset(others),
        }
    }
}

/// As arguments of a command.
impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Named(names) = self else { return f.write_str("--all") };
        f.write_str(&Vec::from_iter(names.iter().map(NodeName::as_str)).join(" "))
    }
}
