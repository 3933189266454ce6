//! Resolves the targets of a query to resources, by the names that kubectl accepts.

use quorate_proto::backup_objects::{Query, Target};

use super::catalogue::Resource;
use crate::host::{HostError, Result};

/// The objects of one resource that a query selects.
#[derive(Debug, Clone, Copy)]
pub(super) struct Selected<'a> {
    pub(super) resource: &'a Resource,
    /// `None` for all namespaces, and for a resource without namespaces.
    pub(super) namespace: Option<&'a str>,
    pub(super) name: Option<&'a str>,
    /// Whether the query names the resource.
    pub(super) is_explicit: bool,
}

/// Returns the selected resources. Without targets, a namespace selects its content and itself.
///
/// # Errors
/// If a target names no resource.
pub(super) fn resolve<'a>(
    query: &'a Query,
    resources: &[&'a Resource],
) -> Result<Vec<Selected<'a>>> {
    let namespace = query.namespace.as_deref();
    let select = |resource: &'a Resource, name, is_explicit| Selected {
        resource,
        namespace: namespace.filter(|_| resource.is_namespaced),
        name,
        is_explicit,
    };
    let mut selected: Vec<Selected<'a>> = Vec::new();
    if query.targets.is_empty() {
        for &resource in resources {
            if resource.name == "namespaces" {
                selected.insert(0, select(resource, namespace, false));
            } else if resource.is_namespaced || namespace.is_none() {
                selected.push(select(resource, None, false));
            }
        }
    }
    for Target { resource: wanted, name, .. } in &query.targets {
        let name = name.as_deref();
        for resource in named(wanted, resources)? {
            if !selected
                .iter()
                .any(|known| known.resource.name == resource.name && known.name == name)
            {
                selected.push(select(resource, name, true));
            }
        }
    }
    Ok(selected)
}

/// Returns the resource with a name, or else those of the category with that name.
fn named<'a>(wanted: &str, resources: &[&'a Resource]) -> Result<Vec<&'a Resource>> {
    let lower = wanted.to_lowercase();
    let (name, qualifier) =
        lower.split_once('.').map_or((&*lower, None), |(name, rest)| (name, Some(rest)));
    let in_group =
        || resources.iter().copied().filter(|resource| is_qualified_by(resource, qualifier));
    let found = in_group()
        .find(|resource| resource.plural == name || resource.kind.eq_ignore_ascii_case(name))
        .or_else(|| in_group().find(|resource| resource.aliases.iter().any(|alias| alias == name)));
    let found = match found {
        Some(resource) => vec![resource],
        None => resources
            .iter()
            .copied()
            .filter(|resource| resource.categories.contains(&lower))
            .collect(),
    };
    if found.is_empty() {
        return Err(HostError::Refused(format!(
            "the backup has no resource type {wanted:?}; `kubectl api-resources` lists the names, but \
             the objects of aggregated APIs are in no backup"
        )));
    }
    Ok(found)
}

/// The qualifier is a group, or a version and a group, as in `deployments.v1.apps`.
fn is_qualified_by(resource: &Resource, qualifier: Option<&str>) -> bool {
    let Some(qualifier) = qualifier else { return true };
    let with_version = |(version, group): (&str, &str)| {
        resource
            .api_versions
            .contains(&format!("{group}/{version}").trim_start_matches('/').to_owned())
    };
    resource.group == qualifier || qualifier.split_once('.').is_some_and(with_version)
}
