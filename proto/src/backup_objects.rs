//! The request of `quorate backup diff` and `quorate backup get`, and the parts of its answer.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::goal::Invalid;
use crate::{Backup, Right, Secret, plain};

/// The longest name of an object or a resource in Kubernetes.
const LONGEST_NAME: usize = 253;

/// Selects objects of a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Query {
    pub wanted: Wanted,
    /// The beginning of the backup's ID; `None` selects the newest backup.
    pub snapshot: Option<String>,
    /// `None` selects all namespaces.
    pub namespace: Option<String>,
    /// An empty list selects all resources.
    pub targets: Vec<Target>,
    /// Whether objects that exist in the cluster are left out, unless a target names them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_missing: bool,
}

/// The content of an answer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Wanted {
    /// The differences from the cluster, without those that controllers make all the time.
    #[default]
    Changes,
    /// All differences from the cluster.
    AllChanges,
    /// The objects, prepared for `kubectl apply`.
    Objects,
    /// The same as `Changes`, and the cluster's created and changed objects for `kubectl apply`, in
    /// the versions that the backup's API server serves.
    Undone,
    /// The same for the data that the node's last restore has replaced: the objects that were
    /// written after this revision of etcd, and that differ from those of the restored cluster.
    Discarded(u64),
}

impl Wanted {
    /// Returns whether the answer has both differences and objects, as a rollback needs them.
    pub fn is_of_rollback(self) -> bool {
        matches!(self, Self::Undone | Self::Discarded(_))
    }
}

/// A resource, or one of its objects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Target {
    /// Any name that `kubectl get` accepts, such as `sts`, `widgets.example.org` or `all`.
    pub resource: String,
    pub name: Option<String>,
}

impl Target {
    /// Returns a target for a whole resource, or for the object with a name.
    pub fn new(resource: &str, name: Option<&str>) -> Self {
        Self { resource: resource.to_owned(), name: name.map(str::to_owned) }
    }
}

impl Query {
    /// Returns the right that the operator needs. Objects can be Secrets.
    pub fn right(&self) -> Right {
        match self.wanted {
            Wanted::Objects | Wanted::Undone | Wanted::Discarded(_) => Right::Repository,
            Wanted::Changes | Wanted::AllChanges => Right::Objects,
        }
    }

    /// Checks that each text is a single line of limited length, and no relative path.
    ///
    /// # Errors
    /// The first text that is not.
    pub fn validate(&self) -> Result<(), Invalid> {
        let of_targets = self.targets.iter().flat_map(|target| {
            [Some(&target.resource), target.name.as_ref()].into_iter().flatten()
        });
        let mut texts = self.snapshot.iter().chain(&self.namespace).chain(of_targets);
        match texts.find(|text| !is_name(text)) {
            Some(text) => Err(Invalid::Word(text.chars().take(LONGEST_NAME).collect())),
            None => Ok(()),
        }
    }
}

/// Returns whether a text can be the name of an object, a resource or a namespace.
pub fn is_name(text: &str) -> bool {
    let is_forbidden = |letter: char| letter == '/' || letter.is_control();
    !["", ".", ".."].contains(&text) && text.len() <= LONGEST_NAME && !text.contains(is_forbidden)
}

/// Formats the query as the arguments of `quorate backup`, for the audit log.
impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.wanted {
            Wanted::Changes => "diff",
            Wanted::AllChanges => "diff --all",
            Wanted::Objects => "get",
            Wanted::Undone => "diff (with the objects, for a rollback)",
            Wanted::Discarded(_) => "diff (with the objects from before the restore of a rollback)",
        })?;
        if self.wanted == Wanted::Objects && !self.only_missing {
            f.write_str(" --include-existing")?;
        }
        if let Some(id) = &self.snapshot {
            write!(f, " --snapshot {id}")?;
        }
        match &self.namespace {
            Some(namespace) => write!(f, " --namespace {namespace}")?,
            None => f.write_str(" --all-namespaces")?,
        }
        self.targets.iter().try_for_each(|Target { resource, name }| match name {
            Some(name) => write!(f, " {resource}/{name}"),
            None => write!(f, " {resource}"),
        })
    }
}

/// A part of an answer. Only an answer that has [`Part::Ended`] is complete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    /// The node's current activity.
    Progress(String),
    /// The backup that the node has selected.
    Selected(Box<Backup>),
    /// The revision of etcd up to which the answer to [`Wanted::Discarded`] has the changes.
    Revision(u64),
    /// An object as JSON, from [`Part::object`].
    Object(Secret),
    /// A difference. `fields` has the paths of changed fields, and never their values.
    Changed {
        change: Change,
        object: ObjectName,
        fields: Vec<String>,
    },
    /// A remark about an object or a resource. Many of them can have the same `text`.
    Note {
        about: String,
        text: String,
        needs_action: bool,
    },
    /// A resource or an API group that could not be read completely.
    Unread {
        resource: String,
        why: String,
    },
    Ended {
        failure: Option<String>,
    },
}

impl Part {
    /// Returns the part for an object. Characters that could control a terminal are escaped,
    /// because the coordinator removes them from all replies.
    pub fn object(object: &Value) -> Self {
        let json = Secret::new(object.to_string());
        if plain(json.expose()) == json.expose() {
            return Self::Object(json);
        }
        let escaped = json.expose().chars().map(|letter| {
            let text = letter.to_string();
            // All such characters have a code of four digits.
            if plain(&text) == text { text } else { format!("\\u{:04x}", u32::from(letter)) }
        });
        Self::Object(Secret::new(escaped.collect()))
    }
}

/// What has happened to an object since the backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Change {
    Deleted,
    Changed,
    Created,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Deleted => "deleted",
            Self::Changed => "changed",
            Self::Created => "created",
        })
    }
}

/// Identifies an object in a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectName {
    /// Empty for the core group.
    pub group: String,
    pub kind: String,
    /// `None` for a kind without namespaces.
    pub namespace: Option<String>,
    pub name: String,
}

/// Formats the name as `kubectl get --output name` does, such as `deployment.apps/web`.
impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dot = if self.group.is_empty() { "" } else { "." };
        write!(f, "{}{dot}{}/{}", self.kind.to_lowercase(), self.group, self.name)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn object_survives_the_filter_for_terminals() {
        let object = json!({"k\u{200b}": "ä\u{1b}[2J\u{7f}\u{9b}\u{202e}\u{feff}\n😀"});
        let Part::Object(json) = Part::object(&object) else { panic!("it is an object") };
        assert_eq!(serde_json::from_str::<Value>(&plain(json.expose())).unwrap(), object);
    }

    #[test]
    fn namespace_that_is_a_path_is_rejected() {
        let is_valid = |namespace: &str| {
            Query { namespace: Some(namespace.to_owned()), ..Query::default() }.validate().is_ok()
        };
        assert_eq!(
            ["shop", "", "..", "a/b", "a\n"].map(is_valid),
            [true, false, false, false, false]
        );
    }
}
